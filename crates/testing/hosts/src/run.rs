//! One run of the quorum alone: three controllers, a node, a client, faults for half a minute, and then none. And what all runs have in common.

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::fs::SimFs;
use thalweg_env::simulation::Simulation;
use thalweg_invariants::{Mutant, Plant};
use thalweg_metadata_core::Image;
use thalweg_rpc::simulation::Network;
use turmoil::{Builder, Sim};

use crate::client::{self, CLIENT, NODE, Shared, WORK_TIME};
use crate::clock::WrongClock;
use crate::controllers::{self, CONTROLLERS, Feeds, Timing, name};
use crate::disk::FlushDelays;
use crate::nemesis::{Machine, Nemesis};
use crate::panics::{self, Panics};
use crate::report::{Ended, Report};
use crate::stalls::Stalls;
use crate::trace::Trace;
use crate::{checks, network};

/// Time passes in steps of this.
const TICK: Duration = Duration::from_millis(2);

/// How often it is noted how far everybody is.
pub(crate) const NOTE_EVERY: Duration = Duration::from_millis(250);

/// Until which everything must have healed and everybody know the same.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(200);

/// An empty network.
pub(crate) fn simulation<'a>(seed: u64) -> Sim<'a> {
    Builder::new()
        .simulation_duration(TIME_MAX)
        .tick_duration(TICK)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(15))
        .tcp_capacity(1 << 16)
        .rng_seed(seed)
        .build()
}

/// The life of a host; an error is none when its disk has lost its power, for then the host is about to end.
pub(crate) async fn unless_powerless(
    disk: SimFs,
    life: impl Future<Output = turmoil::Result>,
) -> turmoil::Result {
    match life.await {
        Err(_) if !disk.is_powered() => std::future::pending().await,
        ended => ended,
    }
}

/// Runs a seed of the quorum, with a bug planted or without.
pub fn run_quorum(seed: u64, bug: Option<Mutant>) -> Report {
    let _plant = bug.map(Plant::new);
    let _simulation = Simulation::begin(seed);
    let _network = Network::begin(network::dial());
    let (trace, history, feeds) = (Trace::default(), Shared::default(), Feeds::default());
    let _panics = Panics::heard();
    let (mut machines, delays) = (Vec::new(), FlushDelays::default());
    let mut sim = simulation(seed);
    for id in 1..=CONTROLLERS {
        let disk = SimFs::new(seed.wrapping_add(id));
        machines.push(Machine { name: name(id), disk: Some(disk.clone()), stop: None });
        let (feeds, trace, delays) = (Arc::clone(&feeds), trace.clone(), Arc::clone(&delays));
        sim.host(name(id), move || {
            let (disk, feeds, trace) = (disk.clone(), Arc::clone(&feeds), trace.clone());
            let life = controllers::live(
                id,
                disk.clone(),
                Timing::default(),
                feeds,
                trace,
                WrongClock::default(),
                Arc::clone(&delays),
            );
            unless_powerless(disk, life)
        });
    }
    let (known, noted) = (Arc::clone(&feeds), trace.clone());
    sim.host(NODE, move || client::live_as_node(Arc::clone(&known), noted.clone()));
    sim.client(CLIENT, client::create_topics(Arc::clone(&history), trace.clone()));
    let clients = vec![NODE.to_owned(), CLIENT.to_owned()];
    let mut nemesis = Nemesis::new(seed, machines, clients, trace.clone());
    let violation =
        drive(&mut sim, (&mut nemesis, Stalls::new(seed, &delays)), &trace, (&history, &feeds))
            .err();
    let simulated = sim.elapsed();
    drop(sim);
    let history = history.lock();
    let (created, refused, unknown) =
        (history.created.len(), history.refused.len(), history.unknown.len());
    let (trace, faults) = (trace.lines(), nemesis.faults);
    Ended { seed, trace, faults, simulated, violation }
        .with(format!("{created} created, {refused} refused, {unknown} unknown"))
}

fn drive(
    sim: &mut Sim<'_>,
    (nemesis, mut stalls): (&mut Nemesis, Stalls),
    trace: &Trace,
    (history, feeds): (&Shared, &Feeds),
) -> Result<(), String> {
    let mut noted = Duration::ZERO;
    let mut has_healed = false;
    loop {
        let is_over = sim.step().map_err(|error| format!("a host ended: {error}"))?;
        let now = sim.elapsed();
        if let Some(panic) = panics::first() {
            return Err(panic);
        }
        if now < WORK_TIME {
            nemesis.act(sim);
            // Its last slow flush is still under way.
            if let Some(slow) = stalls.act(now, trace) {
                nemesis.perhaps_crash(sim, &slow);
            }
        } else if !has_healed {
            has_healed = true;
            nemesis.heal(sim);
            stalls.heal();
        }
        if now >= noted + NOTE_EVERY {
            noted = now;
            let images = images(feeds);
            let ends: Vec<_> = images.iter().map(|(_, image)| image.position().index.0).collect();
            trace.note_at(now, format_args!("known: {ends:?}"));
            checks::check_agreement(&images)?;
        }
        if is_over && has_healed {
            let history = history.lock();
            let last =
                history.last_index.ok_or("nothing could be created after everything healed")?;
            let images = images(feeds);
            if images.iter().all(|(_, image)| image.position().index.0 >= last) {
                images
                    .iter()
                    .try_for_each(|(host, image)| checks::check_image(host, image, &history))?;
                return checks::check_agreement(&images);
            }
        }
        if now >= TIME_MAX {
            return Err("V7: somebody does not learn what is committed".to_owned());
        }
    }
}

/// What every host knows.
pub(crate) fn images(feeds: &Feeds) -> Vec<(String, Arc<Image>)> {
    let feeds = feeds.lock();
    feeds.iter().map(|(host, feed)| (host.clone(), feed.image())).collect()
}
