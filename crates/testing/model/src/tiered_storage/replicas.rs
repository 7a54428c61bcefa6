//! Two replicas of a partition with a remote log, and one transaction (O3, O4, O5).
//!
//! Replication is ideal here, since it has its own model: a follower knows where its log leaves the leader's. The leader may commit alone and
//! either replica may be elected, so an election is unclean whenever the winner lacks a committed record. Each broker's bucket has all
//! of the remote log or nothing.

use thalweg_log_core::{
    EpochIndex, LogConfig, PartitionLog, ProducerStates, RecoveredLog, SegmentFacts,
};
use thalweg_record::{Attributes, BatchHeader};
use thalweg_tiered_storage_core::replica as rules;
use thalweg_txn_core::Producer;
use thalweg_types::{
    LeaderEpoch, ObjectId, ObjectName, Offset, ProducerEpoch, ProducerId, RemoteLog, Sequence,
    Timestamp,
};

use super::scope::{HANGING, ReplicaBounds, SKIPPED_OPEN, UPLOADED_AFTER_RESTORE};
use super::{CLUSTER, Sight, World, require};
use crate::log::{index, offset};
use crate::oracle::Broken;
use crate::transactions::partition::{CONTROL, TRANSACTIONAL, header};

const NOW: Timestamp = Timestamp(0);

/// So many that a follower may always skip them.
const REMOTE_BYTES: u64 = 1 << 40;

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) struct State {
    replicas: [Replica; 2],
    leader: usize,
    epoch: LeaderEpoch,
    remote_log: RemoteLog,
    /// The history that the remote log belongs to, up to its next offset.
    remote: Vec<Entry>,
    /// Which bucket has the manifest.
    bucket: Option<usize>,
    /// How much of the leader's history is committed.
    committed: usize,
    transaction: Transaction,
    is_restored: bool,
    left: ReplicaBounds,
}

#[derive(Debug, Clone, Default, PartialEq, Hash)]
struct Replica {
    /// From offset 0. Only the oracle and the ideal handshake look at what is not in the log.
    history: Vec<Entry>,
    /// The producers up to here came from a manifest.
    restarted_at: usize,
    start: usize,
    high_watermark: usize,
}

/// A batch of one record. Its offset and its epoch tell it from all others.
type Entry = (LeaderEpoch, Kind);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    Plain,
    Transactional,
    Marker,
}

#[derive(Debug, Clone, Copy, PartialEq, Hash)]
enum Transaction {
    Open,
    /// The coordinator sends its marker to each leader until one has committed it.
    Ending,
    /// No marker will come.
    Over,
    /// An unclean election has lost the committed marker. The transaction may hang, as it may without a remote log.
    MarkerLost,
}

/// Replicas and offsets are named by their places.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Append(Kind),
    /// The leader's high watermark passes one more record.
    Commit,
    /// The follower truncates or restarts if it must, and otherwise copies one record and the high watermark.
    Follow,
    /// The follower restarts at the remote log's end of its own accord.
    Skip,
    /// The leader uploads one record, if it may.
    Upload,
    /// Retention or DeleteRecords moves the remote log's start by one.
    Trim,
    /// The replica drops one record, if it may.
    Drop(usize),
    Elect(usize),
    /// A new cluster has the remote log and empty logs, and this replica leads.
    Restore(usize),
}

impl World for State {
    type Bounds = ReplicaBounds;
    type Step = Step;

    const SIGHTS: [Sight<Self>; 3] = [
        (SKIPPED_OPEN, |state| {
            let follower = &state.replicas[1 - state.leader];
            let (skipped, copied) = follower.history.split_at(follower.restarted_at);
            has(skipped, Kind::Transactional) && has(copied, Kind::Marker)
        }),
        (UPLOADED_AFTER_RESTORE, |state| {
            state.is_restored && state.remote_log.end_epoch == state.epoch
        }),
        (HANGING, |state| {
            let first_open = || state.leader().log().producers().first_open();
            state.transaction == Transaction::MarkerLost
                && first_open().is_some_and(|first| first < state.remote_log.end)
        }),
    ];

    fn new(left: ReplicaBounds) -> Self {
        Self {
            replicas: Default::default(),
            leader: 0,
            epoch: LeaderEpoch(0),
            remote_log: RemoteLog::NONE,
            remote: Vec::new(),
            bucket: None,
            committed: 0,
            transaction: if left.has_transaction { Transaction::Open } else { Transaction::Over },
            is_restored: false,
            left,
        }
    }

    fn steps(&self, steps: &mut Vec<Step>) {
        let (left, history) = (self.left, &self.leader().history);
        let is_unfinished = matches!(self.transaction, Transaction::Open | Transaction::Ending);
        let needs_marker = has(history, Kind::Transactional) && !has(history, Kind::Marker);
        let mut offer = |step, is_possible: bool| steps.extend(is_possible.then_some(step));
        offer(Step::Append(Kind::Plain), left.records > 0);
        let is_open = self.transaction == Transaction::Open;
        offer(Step::Append(Kind::Transactional), left.records > 0 && is_open);
        offer(Step::Append(Kind::Marker), is_unfinished && needs_marker);
        offer(Step::Commit, self.leader().high_watermark < history.len());
        offer(Step::Follow, true);
        offer(Step::Skip, self.remote_log.has_records());
        // O4: the previous manifest must be in the leader's bucket.
        offer(Step::Upload, self.bucket.is_none() || self.has_manifest(self.leader));
        offer(Step::Trim, left.trims > 0);
        for (at, replica) in self.replicas.iter().enumerate() {
            let may_drop = history.starts_with(&replica.history) || left.drops_before_handshake;
            offer(Step::Drop(at), may_drop && replica.start < replica.high_watermark);
            offer(Step::Elect(at), left.elections > 0 && at != self.leader);
            offer(Step::Restore(at), left.restores > 0 && self.remote_log.has_records());
        }
    }

    fn take(&mut self, step: Step) -> Result<(), Broken> {
        let follower = 1 - self.leader;
        match step {
            Step::Append(kind) => self.append(kind),
            Step::Commit => self.commit(),
            Step::Follow => self.follow(follower),
            Step::Skip => {
                if rules::skips_to_end(&self.remote_log, &self.replicas[follower].log().offsets()) {
                    self.restart(follower);
                }
            }
            Step::Upload => self.upload()?,
            Step::Trim => self.trim(),
            Step::Drop(at) => self.drop_record(at),
            Step::Elect(at) => self.elect(at)?,
            Step::Restore(at) => self.restore(at)?,
        }
        self.judge()
    }
}

impl State {
    fn append(&mut self, kind: Kind) {
        match kind {
            Kind::Marker => self.transaction = Transaction::Ending,
            Kind::Plain | Kind::Transactional => self.left.records -= 1,
        }
        self.replicas[self.leader].history.push((self.epoch, kind));
    }

    fn commit(&mut self) {
        let leader = &mut self.replicas[self.leader];
        leader.high_watermark += 1;
        self.committed = self.committed.max(leader.high_watermark);
        if has(&leader.history[..self.committed], Kind::Marker) {
            self.transaction = Transaction::Over;
        }
    }

    fn follow(&mut self, at: usize) {
        let Ok([leader, follower]) = self.replicas.get_disjoint_mut([self.leader, at]) else {
            return;
        };
        let pairs = leader.history.iter().zip(&follower.history);
        let common = pairs.take_while(|(one, other)| one == other).count();
        if common < leader.start.max(follower.start) {
            self.restart(at);
        } else if common < follower.history.len() {
            follower.history.truncate(common);
            follower.high_watermark = follower.high_watermark.min(common);
        } else {
            follower.history.extend(leader.history.get(common));
            let known = leader.high_watermark.min(follower.history.len());
            follower.high_watermark = follower.high_watermark.max(known);
        }
    }

    /// Returns false if the replica needs the manifest and cannot read it.
    fn restart(&mut self, at: usize) -> bool {
        let is_possible = !self.remote_log.has_records() || self.has_manifest(at);
        if is_possible {
            let (history, end) = (self.remote.clone(), self.remote.len());
            self.replicas[at] =
                Replica { history, restarted_at: end, start: end, high_watermark: end };
        }
        is_possible
    }

    fn upload(&mut self) -> Result<(), Broken> {
        let (leader, from) = (self.leader(), index(self.remote_log.next_offset()));
        if offset(from) >= rules::upload_limit(&leader.log().offsets()) {
            return Ok(());
        }
        let (end_epoch, kind) = leader.history[from];
        let is_ended = has(&leader.history[..self.committed], Kind::Marker);
        let is_decided = from < self.committed && (kind != Kind::Transactional || is_ended);
        require(from >= leader.start && is_decided, "O3")?;
        // Otherwise the manifest's epochs would not be in order.
        require(end_epoch >= self.remote_log.end_epoch, "O3")?;
        self.remote = leader.history[..=from].to_vec();
        let manifest =
            Some(ObjectId { cluster: CLUSTER, name: ObjectName::first_of(LeaderEpoch(0)) });
        let (end, bytes) = (offset(from + 1), REMOTE_BYTES);
        self.remote_log = RemoteLog { end, end_epoch, bytes, manifest, ..self.remote_log };
        self.bucket = Some(self.bucket_of(self.leader));
        Ok(())
    }

    fn trim(&mut self) {
        let start = Offset(self.remote_log.start.0 + 1);
        if start <= self.leader().log().offsets().last_stable() {
            self.left.trims -= 1;
            self.remote_log.start = start;
            if start > self.remote_log.end {
                self.remote = self.leader().history[..index(start)].to_vec();
            }
        }
    }

    fn drop_record(&mut self, at: usize) {
        let read_end = if self.has_manifest(at) { self.remote_log.end } else { Offset::ZERO };
        let replica = &mut self.replicas[at];
        if offset(replica.start) < rules::drop_limit(&self.remote_log, read_end) {
            replica.start += 1;
        }
    }

    fn elect(&mut self, at: usize) -> Result<(), Broken> {
        let committed = self.leader().history[..self.committed].to_vec();
        let is_clean = self.replicas[at].history.starts_with(&committed);
        if !self.lead(at) {
            return Ok(());
        }
        self.left.elections -= 1;
        let history = &self.replicas[at].history;
        if is_clean {
            self.committed = self.committed.max(self.leader().high_watermark);
            return require(history.starts_with(&committed), "I1");
        }
        if has(&committed, Kind::Marker) {
            self.transaction = Transaction::MarkerLost;
        }
        self.committed = history.len();
        Ok(())
    }

    fn restore(&mut self, at: usize) -> Result<(), Broken> {
        if self.has_manifest(at) {
            self.left.restores -= 1;
            self.replicas = Default::default();
            (self.transaction, self.is_restored) = (Transaction::Over, true);
            require(self.lead(at), "O5")?;
            self.committed = self.leader().history.len();
        }
        Ok(())
    }

    /// Returns false if the replica cannot lead.
    fn lead(&mut self, at: usize) -> bool {
        let log = self.replicas[at].log();
        let must_restart =
            rules::must_restart_to_lead(&self.remote_log, &log.offsets(), log.epochs());
        let is_ready = !must_restart || self.restart(at);
        if is_ready {
            (self.leader, self.epoch) = (at, LeaderEpoch(self.epoch.0 + 1));
        }
        is_ready
    }

    fn judge(&self) -> Result<(), Broken> {
        let (remote_log, leader) = (&self.remote_log, self.leader());
        let continues = !remote_log.has_records() || leader.history.starts_with(&self.remote);
        require(continues && leader.history.len() >= self.remote.len(), "O5")?;
        for (at, replica) in self.replicas.iter().enumerate() {
            let start = offset(replica.start);
            let is_in_bucket = self.has_manifest(at) && start <= remote_log.end;
            require(rules::visible_start(remote_log, start) == remote_log.start, "O4")?;
            require(start <= remote_log.start || is_in_bucket, "O4")?;
        }
        if self.transaction == Transaction::Over && leader.high_watermark == leader.history.len() {
            require(leader.log().offsets().last_stable() == offset(leader.high_watermark), "X6")?;
        }
        Ok(())
    }

    fn leader(&self) -> &Replica {
        &self.replicas[self.leader]
    }

    fn bucket_of(&self, at: usize) -> usize {
        if self.left.has_wrong_bucket { at } else { 0 }
    }

    fn has_manifest(&self, at: usize) -> bool {
        self.bucket == Some(self.bucket_of(at))
    }
}

impl Replica {
    /// The real log, as a start of the broker would find it.
    fn log(&self) -> PartitionLog {
        let (config, log_start) = (LogConfig::default(), offset(self.start));
        let (mut epochs, mut producers) = (EpochIndex::default(), ProducerStates::default());
        let mut segment = SegmentFacts::empty_at(log_start, NOW);
        for (at, (leader_epoch, kind)) in self.history.iter().copied().enumerate() {
            let base_offset = offset(at);
            let header = BatchHeader { base_offset, leader_epoch, ..kind.header() };
            epochs.assign(leader_epoch, base_offset);
            producers.apply(&header, NOW);
            if at + 1 == self.restarted_at {
                producers = rules::restarted_producers(producers);
            }
            if at >= self.start {
                segment.push(&header, &config, NOW);
            }
        }
        let (high_watermark, segments) = (offset(self.high_watermark), vec![segment]);
        let found = RecoveredLog { log_start, high_watermark, segments, epochs, producers };
        PartitionLog::recover(found, config, 0, NOW)
    }
}

impl Kind {
    fn header(self) -> BatchHeader {
        let (attributes, id) = match self {
            Self::Plain => (0, ProducerId::NONE),
            Self::Transactional => (TRANSACTIONAL, ProducerId(0)),
            Self::Marker => (TRANSACTIONAL | CONTROL, ProducerId(0)),
        };
        header(Attributes(attributes), Producer { id, epoch: ProducerEpoch(0) }, Sequence::ZERO)
    }
}

fn has(entries: &[Entry], kind: Kind) -> bool {
    entries.iter().any(|entry| entry.1 == kind)
}
