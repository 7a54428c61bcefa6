//! A simulated broker: the shell around the cores that a real one is, with its process, its disk and its clock.
//!
//! What it keeps that no core can: metadata is applied in order and without gaps; nothing leads or follows before the broker's own
//! registration is applied; a failed flush is the end of the process; a replica of which nothing is known is set aside, and deleted only
//! when a committed fact says so; a stream from a follower counts only until a newer one from it is there.

mod backups;
mod cleaner;
mod confirmations;
mod cuts;
mod health;
mod holds;
mod lifecycle;
mod metadata;
mod replicas;
mod serving;
mod streams;
mod transactions;

use std::collections::BTreeMap;

use thalweg_env::{Clock as _, ClusterClock};
use thalweg_log_core::{Chain, Guards};
use thalweg_metadata_core::{Candidate, HoldId, Image};
use thalweg_replication_core::{ControllerLease, Fitness, Identity, Lease, Replica, Timing};
use thalweg_types::{
    Acks, BrokerEpoch, ClusterId, DirId, IncarnationId, LeaderEpoch, Moment, NodeId, Offset,
    Timestamp, TopicIdPartition, Uuid,
};

use crate::clocks::{self, NodeClock};
use crate::disk::DiskLog;
use crate::env::Env;
use crate::log::Log;
use crate::message::{Ask, CONTROLLERS, FIRST_CONTROLLER, Host, Message};
use crate::network::Time;
use crate::quorum::{RETURN_MS, SESSION_MS};
use crate::rng::Rng;
pub(crate) use cleaner::Cleaner;
use cuts::Cut;
use holds::Holds;
use transactions::Question;

pub(crate) const TIMING: Timing = Timing { lag_ms_max: 3_000, retry_ms: 100 };

pub(crate) struct Broker {
    pub(crate) host: Host,
    /// Counts the starts of its process.
    pub(crate) life: u64,
    pub(crate) is_up: bool,
    pub(crate) disk: Disk,
    backup: Option<Disk>,
    incarnation: IncarnationId,
    /// `None` until it is registered.
    session: Option<(NodeId, BrokerEpoch)>,
    /// Of the life before, when it ended cleanly.
    proof: Option<BrokerEpoch>,
    image: Image,
    clock: NodeClock,
    contact: ControllerLease,
    arrived: confirmations::Arrived,
    /// What that was worth when it was looked at last.
    lease: Lease,
    pub(crate) parts: BTreeMap<TopicIdPartition, Part>,
    /// Found on disk, and not known yet.
    stray: BTreeMap<TopicIdPartition, (Log, Fitness)>,
    /// To leaders.
    streams: BTreeMap<Host, u64>,
    /// The newest from each follower.
    newest: BTreeMap<Host, u64>,
    asked: BTreeMap<u64, Asked>,
    /// To coordinators of transactions.
    questions: BTreeMap<u64, Question>,
    controller: usize,
    /// Writes that the flush under way covers.
    flushing: Option<u64>,
    is_dirty: bool,
    observations: health::Observations,
    pub(crate) wants_shutdown: bool,
    /// Known to the simulation only.
    has_ended_cleanly: bool,
    pub(crate) faults: Faults,
    pub(crate) holds: Holds,
    /// Only in runs with compacted topics.
    pub(crate) cleaner: Option<Cleaner>,
    rng: Rng,
    later_rng: Rng,
}

/// What outlives the process.
#[derive(Clone)]
pub(crate) struct Disk {
    dir_id: DirId,
    node: Option<NodeId>,
    cluster: Option<ClusterId>,
    /// The clean-shutdown marker.
    marker: Option<BrokerEpoch>,
    /// A marker whose removal was not flushed: it is there again after a loss of power.
    removed_marker: Option<BrokerEpoch>,
    /// The latest first.
    incarnations: Vec<IncarnationId>,
    /// The last that the broker acted on.
    metadata: Image,
    pub(crate) logs: BTreeMap<TopicIdPartition, DiskLog>,
}

/// What is wrong with the machine.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Faults {
    pub(crate) slow_disk: bool,
    pub(crate) hung_disk: bool,
    pub(crate) fail_flush: bool,
    pub(crate) disk_full: bool,
    /// The high watermark that a log notes down for its next life is an old one.
    pub(crate) keeps_old_positions: bool,
    /// Cuts wait for the disk, and other things happen first.
    pub(crate) late_cuts: bool,
    /// Metadata entries that come together are followed together: nobody sees what was between them.
    pub(crate) coalesces: bool,
    /// Who catches up is pushed to at a rate.
    pub(crate) throttles: bool,
    /// Its heartbeats say how it is.
    pub(crate) reports_health: bool,
    /// Of the wall clock.
    pub(crate) skew_ms: i64,
    /// Of the monotonic clock, in thousandths.
    pub(crate) rate: u64,
}

/// One replica.
pub(crate) struct Part {
    pub(crate) replica: Replica,
    pub(crate) log: Log,
    waiters: Vec<Waiter>,
    chain: Chain,
    guards: Guards,
    /// Accepted handshakes, by follower and session: on which stream.
    sessions: BTreeMap<(NodeId, u32), u64>,
    /// When it is woken next.
    wake_at: Option<Moment>,
    /// By follower: before when it is not pushed to while it catches up, and whether it will be looked at then.
    catch_up: BTreeMap<NodeId, (Time, bool)>,
    /// Ordered in this epoch, and not made yet.
    cut: Option<(LeaderEpoch, Cut)>,
}

/// Who waits for the high watermark, or for the leader's own disk.
struct Waiter {
    asker: Host,
    id: u64,
    base: Offset,
    end: Offset,
    acks: Acks,
}

enum Asked {
    Register,
    Heartbeat { sent_at: Moment },
    Hold { hold: HoldId },
    Alter { partition: TopicIdPartition, epoch: LeaderEpoch, attempt: u32 },
    Unfit,
}

impl Broker {
    pub(crate) fn new(seed: u64, host: Host) -> Self {
        let mut rng = Rng::new(seed, &format!("broker {host}"));
        let dir_id = DirId(Uuid::from_random_bits(rng.bits_128()));
        Self {
            host,
            life: 0,
            is_up: false,
            disk: Disk {
                dir_id,
                node: None,
                cluster: None,
                marker: None,
                removed_marker: None,
                incarnations: Vec::new(),
                metadata: Image::default(),
                logs: BTreeMap::new(),
            },
            backup: None,
            incarnation: IncarnationId(Uuid::ZERO),
            session: None,
            proof: None,
            image: Image::default(),
            clock: NodeClock::new(),
            contact: ControllerLease::new(SESSION_MS, RETURN_MS),
            arrived: confirmations::Arrived::default(),
            lease: Lease::Ended,
            parts: BTreeMap::new(),
            stray: BTreeMap::new(),
            streams: BTreeMap::new(),
            newest: BTreeMap::new(),
            asked: BTreeMap::new(),
            questions: BTreeMap::new(),
            controller: 0,
            flushing: None,
            is_dirty: false,
            observations: health::Observations::default(),
            wants_shutdown: false,
            has_ended_cleanly: false,
            faults: Faults {
                slow_disk: false,
                hung_disk: false,
                fail_flush: false,
                disk_full: false,
                keeps_old_positions: false,
                late_cuts: false,
                coalesces: false,
                throttles: false,
                reports_health: false,
                skew_ms: 0,
                rate: 1_000,
            },
            holds: Holds::new(seed, host),
            cleaner: None,
            rng,
            later_rng: Rng::new(seed, &format!("later broker {host}")),
        }
    }

    // ---- Clocks ----

    /// Its monotonic clock.
    pub(crate) fn moment(&self, env: &Env) -> Moment {
        Moment(env.now * self.faults.rate / 1_000_000)
    }

    /// When its clock shows `moment`.
    fn time_of(&self, moment: Moment) -> u64 {
        (moment.0 + 1) * 1_000_000 / self.faults.rate + 1
    }

    fn clock(&self, env: &Env) -> &ClusterClock {
        self.clock.at(clocks::wall(env.now, self.faults.skew_ms), self.moment(env))
    }

    /// Simulated records have no timestamps. What a start finds gets the true time in their place.
    fn wall(&self, env: &Env) -> Timestamp {
        let clock = self.clock(env);
        clock.cluster_time().map_or_else(|| clocks::wall(env.now, 0), |_| clock.now())
    }

    // ---- Accessors ----

    pub(crate) fn node(&self) -> Option<NodeId> {
        self.session.map(|(node, _)| node)
    }

    /// The node its disk belongs to, running or not.
    pub(crate) fn disk_node(&self) -> Option<NodeId> {
        self.disk.node
    }

    pub(crate) fn session(&self) -> Option<(NodeId, BrokerEpoch)> {
        self.session
    }

    /// R11: whether it takes for granted that it was not replaced.
    pub(crate) fn is_sure(&self, env: &Env) -> bool {
        self.is_up && self.contact.at(self.moment(env)) == Lease::Sure
    }

    pub(crate) fn image(&self) -> &Image {
        &self.image
    }

    /// The files of a replica that is not in use.
    pub(crate) fn files(&self, id: TopicIdPartition) -> Option<&DiskLog> {
        let stray = self.stray.get(&id).map(|(log, _)| &log.disk);
        stray.or_else(|| self.disk.logs.get(&id))
    }

    /// Its offer for an unclean election. R9: a damaged replica is not offered, however long its log.
    pub(crate) fn candidate(&self, id: TopicIdPartition) -> Option<Candidate> {
        let (node, broker_epoch) = self.session?;
        let part = self.parts.get(&id).filter(|part| part.replica.fitness() != Fitness::Suspect)?;
        let durable_end = part.log.core.offsets().durable_end();
        let last = part.log.disk.batches().take_while(|it| it.base() < durable_end).last();
        let last_epoch = last.map_or(LeaderEpoch::NONE, |last| last.header.leader_epoch);
        Some(Candidate { node, broker_epoch, last_epoch, durable_end })
    }

    fn identity(&self) -> Option<Identity> {
        let (node, broker_epoch) = self.session?;
        Some(Identity { node, broker_epoch, dir_id: self.disk.dir_id })
    }

    /// Where a node is, as its registration says.
    fn host_of(&self, node: NodeId) -> Option<Host> {
        crate::partition::host_of(&self.image, node)
    }

    // ---- Asking controllers ----

    fn ask(&mut self, env: &mut Env, asked: Asked, ask: Ask) {
        let id = env.fresh_id();
        self.asked.insert(id, asked);
        let to = FIRST_CONTROLLER + self.controller;
        env.send(self.host, to, Message::Ask { life: self.life, id, ask });
    }

    fn try_another_controller(&mut self) {
        self.controller = (self.controller + 1) % CONTROLLERS;
    }
}
