//! F30: one fault that lasts, in place of the random ones. The cluster must get on while it does (V10).

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_types::{LeaderEpoch, Offset, PartitionIndex, TopicIdPartition};
use turmoil::Sim;

use crate::brokers::{self, BROKERS, Seen};
use crate::clock::TEN_YEARS_MS;
use crate::controllers::{self, CONTROLLERS};
use crate::coordinators::{self, COORDINATORS};
use crate::nemesis::Nemesis;
use crate::run::{TIME_MAX, images};
use crate::topics;

/// When the fault begins, when the cluster must have found its way around it, and when it must have got on. The fault lasts longer.
const TIMES: [Duration; 3] =
    [Duration::from_secs(3), Duration::from_secs(12), Duration::from_millis(15_900)];

/// Several stalls within the window by which disks are judged would be a second fault, for which the broker rightly loses its leaderships.
pub(crate) const STALL_GAP: Duration = brokers::SESSION_TIMEOUT.saturating_mul(3);

const SLOW_FLUSH: Duration = Duration::from_millis(400);

/// Unless it says otherwise, it befalls the leader of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LastingFault {
    DiskFull,
    DiskHangs,
    DiskSlow,
    CutFromBrokers,
    CutFromControllers,
    /// The active controller reaches only the other controllers.
    ControllerCut,
    /// No controller runs.
    NoControllers,
    /// One controller runs, and it was the active one.
    NoQuorum,
    /// No controller runs, and the leader dies too. Every partition with replicas has one there, so none may commit.
    NoControllersAndBroker,
    ClockAhead,
    /// Of the active controller.
    ControllerClockAhead,
}

/// The leader epoch and the high watermark of each partition with replicas.
type Progress = BTreeMap<TopicIdPartition, (LeaderEpoch, Offset)>;

#[derive(Debug)]
pub(crate) struct Lasting {
    fault: LastingFault,
    steps_done: usize,
    settled: Progress,
}

impl Lasting {
    pub(crate) fn new(fault: LastingFault) -> Self {
        Self { fault, steps_done: 0, settled: Progress::new() }
    }

    /// Does what is due by now.
    pub(crate) fn act(
        &mut self,
        sim: &mut Sim<'_>,
        nemesis: &mut Nemesis,
        seen: &Seen,
    ) -> Result<(), String> {
        if TIMES.get(self.steps_done).is_none_or(|due| sim.elapsed() < *due) {
            return Ok(());
        }
        self.steps_done += 1;
        let newest = images(&seen.feeds).into_iter().max_by_key(|(_, it)| it.position().index);
        let (_, image) = newest.ok_or("no host runs")?;
        match self.steps_done {
            1 => self.begin(sim, nemesis, seen, &image).ok_or("the cluster did not come up")?,
            2 => self.settled = progress(&image, seen),
            _ => {
                for (id, now) in progress(&image, seen) {
                    let then = self.settled[&id];
                    let gets_on = self.fault != LastingFault::NoControllersAndBroker;
                    if now.0 != then.0 || (now.1 > then.1) != gets_on {
                        return Err(format!("V10: {id} went from {then:?} to {now:?}"));
                    }
                }
            }
        }
        Ok(())
    }

    fn begin(
        &self,
        sim: &mut Sim<'_>,
        nemesis: &mut Nemesis,
        seen: &Seen,
        image: &Image,
    ) -> Option<()> {
        let leader = image.partition(topics::ALL[0].name, PartitionIndex(0))?.leader?;
        let sick = seen.logs.lock().iter().find(|(_, (id, _))| *id == leader)?.0.clone();
        seen.trace.note_at(sim.elapsed(), format_args!("{:?}, and {sick} leads", self.fault));
        nemesis.faults += 1;
        let brokers = (1..=BROKERS).map(brokers::name);
        let delay = |time| seen.flush_delays.lock().extend([(sick.clone(), time)]);
        match self.fault {
            LastingFault::DiskFull => nemesis.disk(&sick).set_capacity_bytes(0),
            LastingFault::DiskHangs => delay(Duration::MAX),
            LastingFault::DiskSlow => delay(SLOW_FLUSH),
            LastingFault::ClockAhead => seen.wrong_clock.set(Some((sick, TEN_YEARS_MS))),
            LastingFault::ControllerClockAhead => {
                seen.wrong_clock.set(Some((active_controller(seen)?, TEN_YEARS_MS)));
            }
            LastingFault::CutFromBrokers => nemesis.cut_for_good(sim, &sick, brokers),
            LastingFault::CutFromControllers => {
                nemesis.cut_for_good(sim, &sick, (1..=CONTROLLERS).map(controllers::name));
            }
            LastingFault::NoControllers
            | LastingFault::NoQuorum
            | LastingFault::NoControllersAndBroker => {
                let spared =
                    active_controller(seen).filter(|_| self.fault == LastingFault::NoQuorum);
                let ended = (1..=CONTROLLERS)
                    .map(controllers::name)
                    .filter(|it| Some(it) != spared.as_ref());
                let broker = (self.fault == LastingFault::NoControllersAndBroker).then_some(sick);
                ended
                    .chain(broker)
                    .for_each(|name| drop(nemesis.cut_power_for(sim, &name, TIME_MAX)));
            }
            LastingFault::ControllerCut => {
                let nodes = brokers.chain((1..=COORDINATORS).map(coordinators::name));
                nemesis.cut_for_good(sim, &active_controller(seen)?, nodes);
            }
        }
        Some(())
    }

    /// The nemesis mends the network.
    pub(crate) fn heal(nemesis: &Nemesis, seen: &Seen) {
        seen.flush_delays.lock().clear();
        seen.wrong_clock.set(None);
        (1..=BROKERS).for_each(|id| nemesis.disk(&brokers::name(id)).set_capacity_bytes(u64::MAX));
    }
}

fn active_controller(seen: &Seen) -> Option<String> {
    let lines = seen.trace.lines();
    let said = lines.iter().rev().find_map(|line| line.strip_suffix(" is active: true"))?;
    said.split_whitespace().next_back().map(str::to_owned)
}

fn progress(image: &Image, seen: &Seen) -> Progress {
    let dirs: Vec<_> = seen.logs.lock().values().filter_map(|(_, dir)| dir.upgrade()).collect();
    let replicated = topics::ALL.iter().filter(|topic| topic.replicas > 1);
    let mut progress = Progress::new();
    for topic in replicated.filter_map(|topic| image.topic(topic.name)) {
        for (partition, state) in &topic.partitions {
            let id = TopicIdPartition { topic_id: topic.id, partition: *partition };
            let logs = dirs.iter().flat_map(|dir| dir.logs()).filter(|log| log.id() == id);
            let committed = logs.map(|log| log.offsets().high_watermark()).max();
            progress.insert(id, (state.leader_epoch, committed.unwrap_or(Offset::ZERO)));
        }
    }
    progress
}
