//! One run of a whole cluster: three controllers, three brokers, two coordinators, two clients, faults for a while, and then none.
//!
//! In the end every record and committed offset is read again, and the clients' histories are checked. All replicas must be in sync, with
//! the same bytes or, if they are compacted, the same last values.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use thalweg_bucket::Bucket;
use thalweg_env::fs::SimFs;
use thalweg_env::simulation::Simulation;
use thalweg_invariants::{Mutant, Plant};
use thalweg_rpc::simulation::Network;
use thalweg_testkit::checker::{self, Verdict};
use tokio::time::sleep;
use turmoil::Sim;

use crate::brokers::{self, BROKERS, Seen};
use crate::clock::Jumps;
use crate::controllers::{self, CONTROLLERS, Timing};
use crate::coordinators::{self, COORDINATORS};
use crate::kafka::Bootstrap;
use crate::lasting::{Lasting, LastingFault, STALL_GAP};
use crate::nemesis::{Machine, Nemesis};
use crate::outages::Outages;
use crate::pace::WORK_TIME;
use crate::panics::{self, Panics};
use crate::replicas::Compared;
use crate::report::{Ended, Report};
use crate::restore::Restore;
use crate::rot::Rot;
use crate::run::{NOTE_EVERY, TIME_MAX, images, simulation, unless_powerless};
use crate::traffic::{self, Record};
use crate::{checks, groups, network, replicas, topics};

/// Hosts with producers, readers and group members.
const CLIENTS: u32 = 2;

/// Reads everything in the end.
const LAST: &str = "last";

fn client(number: u32) -> String {
    format!("client-{number}")
}

#[derive(Debug, Clone, Copy)]
pub struct Variant {
    /// A broker is restored from a copy. Then no bits flip, which the copy would bring back.
    pub restores: bool,
    /// The clients' topics are tiered, and backups and garbage collection run often.
    pub tiered_storage: bool,
    /// The only fault of the run.
    pub lasting: Option<LastingFault>,
}

/// What goes wrong until the work ends.
struct Misfortunes {
    nemesis: Nemesis,
    rot: Rot,
    jumps: Jumps,
    restore: Option<Restore>,
    outages: Option<Outages>,
    lasting: Option<Lasting>,
}

/// Runs a seed, with a bug planted or without.
pub fn run_cluster(seed: u64, bug: Option<Mutant>, variant: Variant) -> Report {
    let _plant = bug.map(Plant::new);
    let _simulation = Simulation::begin(seed);
    let _network = Network::begin(network::dial());
    let _panics = Panics::heard();
    let mut seen = Seen::default();
    seen.stall_gap = variant.lasting.map(|_| STALL_GAP).unwrap_or_default();
    let record = Record::new(seen.trace.clone());
    let offsets = groups::History::default();
    let mut sim = simulation(seed);
    let (bucket, outages) = variant.tiered_storage.then(|| Outages::new(seed)).unzip();
    let machines = add_machines(&mut sim, seed, bucket.as_ref(), &seen);
    for number in 1..=CLIENTS {
        sim.client(client(number), work(number, variant, record.clone(), offsets.clone()));
    }
    sim.client(LAST, read_all(record.clone(), offsets.clone()));
    let clients = (1..=CLIENTS).map(client).collect();
    let mut misfortunes = Misfortunes {
        rot: Rot::new(seed, &machines),
        jumps: Jumps::new(seed, &machines),
        nemesis: Nemesis::new(seed, machines, clients, seen.trace.clone()),
        restore: variant.restores.then(|| Restore::new(seed)),
        outages,
        lasting: variant.lasting.map(Lasting::new),
    };
    let driven = drive(&mut sim, &mut misfortunes, &seen);
    let Misfortunes { nemesis, rot, restore, outages, .. } = misfortunes;
    let restored = u8::from(restore.is_some_and(|it| it.is_done()));
    let simulated = sim.elapsed();
    drop(sim);
    let verdict = checker::check(&record.history());
    let (compared, failed) = match driven {
        Ok(compared) => (compared, None),
        Err(violation) => (Compared::default(), Some(violation)),
    };
    let broken = verdict.violations.first().map(ToString::to_string);
    // What is not read in the end for another reason is not lost.
    let is_read = failed.as_ref().is_none_or(|_| record.is_read());
    let broken = broken.filter(|_| is_read);
    let wrong = record.first_wrong();
    let violation =
        panics::first().or(broken).or(wrong).or(failed).or_else(|| offsets.check().err());
    let trace = seen.trace.lines();
    let faults = nemesis.faults;
    let (flipped, repaired) = (rot.flip_count, seen.sum_of("repaired_ranges_total"));
    let figures = figures(&verdict, compared, &record, &offsets);
    let cleaned = compared.cleaned_in_bucket;
    let requests = outages
        .map(|it| format!(", {cleaned} cleaned in the bucket, {}", it.figures()))
        .unwrap_or_default();
    Ended { seed, trace, faults, simulated, violation }.with(format!(
        "{figures}, {flipped} flipped, {repaired} repaired, {restored} restored{requests}"
    ))
}

fn figures(
    verdict: &Verdict,
    compared: Compared,
    record: &Record,
    offsets: &groups::History,
) -> String {
    let (by_kafka, commits) = (record.kafka_acknowledged_count(), offsets.acknowledged_count());
    let Verdict { acknowledged, failed, unknown, unknown_applied, drained, .. } = verdict;
    let Compared { records, removed, removed_commits, erasing, .. } = compared;
    format!(
        "{acknowledged} acknowledged, {failed} refused, {unknown} unknown of which {unknown_applied} written, {drained} drained, \
         {records} compared, {by_kafka} Kafka records, {commits} commits, {removed} compacted, \
         {removed_commits} superseded commits removed, {erasing} replicas erased tombstones"
    )
}

fn add_machines(
    sim: &mut Sim<'_>,
    seed: u64,
    bucket: Option<&Bucket>,
    seen: &Seen,
) -> Vec<Machine> {
    let mut machines = Vec::new();
    let mut disk = |name: String, stop: Option<Arc<AtomicBool>>| {
        let disk = SimFs::new(seed.wrapping_mul(31).wrapping_add(machines.len() as u64));
        machines.push(Machine { name, disk: Some(disk.clone()), stop });
        disk
    };
    let timing = Timing {
        session: Some(brokers::SESSION_TIMEOUT),
        returning: Some(brokers::RETURN_TIMEOUT),
    };
    for id in 1..=CONTROLLERS {
        let (disk, seen) = (disk(controllers::name(id), None), seen.clone());
        sim.host(controllers::name(id), move || {
            let (feeds, trace) = (Arc::clone(&seen.feeds), seen.trace.clone());
            let (clock, delays) = (seen.wrong_clock.clone(), Arc::clone(&seen.flush_delays));
            let life = controllers::live(id, disk.clone(), timing, feeds, trace, clock, delays);
            unless_powerless(disk.clone(), life)
        });
    }
    for id in 1..=BROKERS {
        let stop = Arc::new(AtomicBool::new(false));
        let disk = disk(brokers::name(id), Some(Arc::clone(&stop)));
        let (bucket, seen) = (bucket.cloned(), seen.clone());
        sim.host(brokers::name(id), move || {
            let life =
                brokers::live(id, disk.clone(), bucket.clone(), Arc::clone(&stop), seen.clone());
            unless_powerless(disk.clone(), life)
        });
    }
    for id in 1..=COORDINATORS {
        let (name, stop, seen) = (coordinators::name(id), Arc::default(), seen.clone());
        machines.push(Machine { name: name.clone(), disk: None, stop: Some(Arc::clone(&stop)) });
        sim.host(name, move || coordinators::live(id, Arc::clone(&stop), seen.clone()));
    }
    machines
}

fn bootstrap() -> Bootstrap {
    let coordinators = (1..=COORDINATORS).map(coordinators::name);
    Bootstrap((1..=BROKERS).map(brokers::name).chain(coordinators).collect())
}

async fn work(
    number: u32,
    variant: Variant,
    record: Record,
    offsets: groups::History,
) -> turmoil::Result {
    if number == 1 {
        tokio::try_join!(topics::create(&record.trace, variant), topics::configure_brokers())?;
    }
    topics::await_created().await?;
    let bootstrap = bootstrap();
    tokio::try_join!(
        traffic::work(number, &bootstrap, &record),
        groups::work(number, &bootstrap, &offsets, &record.trace)
    )?;
    record.client_ended();
    Ok(())
}

/// A fresh reader, when everybody else has ended.
async fn read_all(record: Record, offsets: groups::History) -> turmoil::Result {
    while !record.is_quiet(CLIENTS) {
        sleep(Duration::from_millis(100)).await;
    }
    let bootstrap = bootstrap();
    tokio::try_join!(
        traffic::read_all(&bootstrap, &record),
        groups::read_all(&bootstrap, &offsets, &record.trace)
    )?;
    Ok(())
}

/// Until everything has healed and everybody has the same.
fn drive(
    sim: &mut Sim<'_>,
    Misfortunes { nemesis, rot, jumps, restore, outages, lasting }: &mut Misfortunes,
    seen: &Seen,
) -> Result<Compared, String> {
    let mut noted = Duration::ZERO;
    let mut has_healed = false;
    let mut unsettled = None;
    loop {
        let is_over = sim.step().map_err(|error| format!("a host ended: {error}"))?;
        let now = sim.elapsed();
        if let Some(panic) = panics::first() {
            return Err(panic);
        }
        if let Some(lasting) = lasting.as_mut().filter(|_| now < WORK_TIME) {
            lasting.act(sim, nemesis, seen)?;
        } else if now < WORK_TIME {
            nemesis.act(sim);
            jumps.act(now, &seen.wrong_clock, &seen.trace);
            outages.iter_mut().for_each(|it| it.act(now, &seen.trace));
            match restore {
                Some(restore) => restore.act(sim, nemesis, seen).map_err(|it| it.to_string())?,
                None => rot.act(now, seen),
            }
        } else if !has_healed {
            has_healed = true;
            nemesis.heal(sim);
            Lasting::heal(nemesis, seen);
            outages.iter().for_each(Outages::heal);
        }
        if now >= noted + NOTE_EVERY {
            noted = now;
            let images = images(&seen.feeds);
            let known: Vec<_> = images.iter().map(|(_, image)| image.position().index.0).collect();
            let ends = replicas::ends(&seen.logs);
            seen.trace.note_at(now, format_args!("known: {known:?}; ends: {ends}"));
            checks::check_agreement(&images)?;
            let newest = images.iter().map(|(_, image)| image).max_by_key(|it| it.position().index);
            newest.map_or(Ok(()), |image| replicas::check_starts(image, &seen.logs))?;
            if is_over && has_healed {
                unsettled = newest.and_then(|image| replicas::unsettled(image, &seen.logs));
                unsettled = unsettled.or_else(|| rot.unrepaired(seen));
                if let Some(image) = newest.filter(|_| unsettled.is_none()) {
                    return match seen.sum_of("missing_objects") {
                        0 => replicas::compare(image, &seen.logs),
                        count => {
                            Err(format!("O6: the last garbage collection misses {count} objects"))
                        }
                    };
                }
            }
        }
        if now >= TIME_MAX {
            let what = unsettled.unwrap_or_else(|| "the clients do not come to an end".to_owned());
            return Err(format!("V7: {what}, though everything has healed"));
        }
    }
}
