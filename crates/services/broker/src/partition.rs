//! One partition hosted here: its log, this broker's role in it, and its waiters.
//!
//! A partition is a short critical section, not a thread. Each input takes the lock, updates the log and collects the waiters that are now
//! due. They are woken after the lock is released:
//!
//! ```text
//!  append ──► log: stamp, journal, tail ──► waiter registered ┐
//!  flusher ─► durable end moved ──► high watermark moved ─────┴─► due acks and readers ──► woken, unlocked
//! ```
//!
//! [`thalweg_replication_core::Replica`] decides who leads, which replicas are in sync and what is committed, even if there is only one
//! replica. It lives under the same lock, and [`settle`] executes its actions.

mod checked;
mod condition;
mod deleting;
mod downstream;
mod first_batches;
mod following;
mod hub;
mod leading;
mod lines;
mod mirror;
mod reading;
mod settle;
mod tiered;
mod transactions;
mod trash;
mod usage;
mod waiters;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use bytes::BytesMut;
use parking_lot::Mutex;
use thalweg_log_core::{Chain, Guards, LogConfig, LogOffsets, TimestampLimits};
use thalweg_metadata_core::Mirror;
use thalweg_record::Produced;
use thalweg_replication_core::{self as replication, Fitness, Replica, Role};
use thalweg_storage::{Appended, Log, StorageError};
use thalweg_types::{
    Acks, CompressionType, Durability, LeaderEpoch, LogIndex, Moment, NodeId, Offset,
    PartitionEpoch, TopicIdPartition, TopicPartition,
};
use tokio::sync::{Notify, oneshot, watch};

use crate::error::{AckError, AppendError, NotLeading, RoleError};
use crate::topic_metrics::TopicCounters;
use crate::trace::{Stage, Timeline};
pub(crate) use checked::Checked;
pub(crate) use condition::LogStanding;
pub use condition::{Condition, CoordinatorCondition};
use deleting::DeletionWaiters;
pub(crate) use downstream::Downstream;
use following::{Cut, ToLeader};
pub(crate) use following::{PushError, ReceivedPush};
pub(crate) use hub::{PartitionHub, SharedLease, Upstream};
use leading::Link;
pub(crate) use leading::{NextPush, OutOfSyncReplica, OwnedPush};
use lines::Lines;
pub(crate) use lines::{LineBudget, TransactionalBatch};
pub(crate) use mirror::{CopierTerms, admit_copier};
pub(crate) use reading::{View, holding_of};
use tiered::Tiered;
pub(crate) use tiered::{LeaderJob, RemoteCompaction, TieringPolicy, TieringView};
pub(crate) use transactions::{LineStep, Offered, VerificationRequest};
pub(crate) use trash::Abandoned;
use waiters::{AckPosition, AckVerdict, AckWaiters, Reached};

/// A partition replica on this broker.
#[derive(Debug)]
pub struct Partition {
    /// Changes when the topic goes into the trash or leaves it.
    name: ArcSwap<TopicPartition>,
    id: TopicIdPartition,
    log: Arc<Log>,
    rules: ArcSwap<AppendRules>,
    hub: Arc<PartitionHub>,
    traffic: ArcSwap<TopicCounters>,
    /// This replica's part of the topic's traffic.
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    /// Keeps the order of batches while one waits for the schema registry.
    pub(crate) schema_turn: tokio::sync::Mutex<()>,
    /// Announces a new fact about the remote log, and a replica that waits to restart at its end.
    pub(crate) remote_log_changes: watch::Sender<()>,
    this: Weak<Self>,
    /// Held while a follower's log is truncated and while metadata is applied, so that the role cannot change during a truncation. Taken
    /// before `inner`.
    cutting: Mutex<()>,
    inner: Mutex<PartitionInner>,
}

/// The rules that the topic's config sets for every batch, besides those that the log checks itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendRules {
    /// `max.message.bytes`.
    pub(crate) batch_bytes_max: usize,
    /// `max.decompressed.message.bytes`.
    pub(crate) decompressed_record_bytes_max: usize,
    /// `cleanup.policy` contains `compact`.
    pub(crate) keys_required: bool,
    /// `thalweg.schema.check` contains `key`, and `value`.
    pub(crate) checks_schemas: [bool; 2],
    /// `thalweg.key.index`; `None` is `auto`.
    pub(crate) key_index: Option<bool>,
    /// The log checks these too, but cannot name the records.
    pub(crate) timestamps: TimestampLimits,
    /// `compression.type`; `None` keeps what the producer chose.
    pub(crate) compression: Option<Compression>,
}

/// The compression that a topic requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compression {
    pub(crate) codec: CompressionType,
    /// `None`: the codec's default.
    pub(crate) level: Option<i32>,
}

#[derive(Debug)]
struct PartitionInner {
    replica: Replica,
    /// A leader epoch whose start could not be written to the log yet. Nothing is appended until it is.
    unbegun: Option<LeaderEpoch>,
    acks: AckWaiters,
    deletions: DeletionWaiters,
    /// The log start that the metadata has.
    committed_start: Offset,
    readers: Vec<Arc<Notify>>,
    /// When the timer will next wake this partition.
    wake_at: Option<Moment>,
    /// As the leader of an internal topic's partition: the chain that the last batch belongs to.
    chain: Chain,
    /// As the leader: the verifications of transactions, and the batches that wait for them.
    guards: Guards,
    lines: Lines,
    /// As the leader: the followers that are pushed to.
    links: Vec<Link>,
    /// The replicas that a move is adding.
    adding: Vec<NodeId>,
    /// As a follower: what is to be sent to the leader.
    to_leader: ToLeader,
    /// As a follower: the pending truncation, and the epoch in which it was ordered.
    cut: Option<(LeaderEpoch, Cut)>,
    /// `None` if the topic is not tiered.
    tiered: Option<Box<Tiered>>,
    /// A task looks after the remote log, or is about to.
    has_tiering_task: bool,
    /// `None` if the topic has never had a source.
    mirror: Option<Arc<Mirror>>,
}

/// An append that took place; its acknowledgement may still be on its way.
#[derive(Debug)]
pub struct Pending {
    pub appended: Appended,
    /// When the append took place.
    pub(crate) since: Instant,
    pub(crate) timeline: Option<Arc<Timeline>>,
    verdict: Option<oneshot::Receiver<AckVerdict>>,
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Partition
// ---------------------------------------------------------------------------------------------------------------------------------

impl Partition {
    /// Creates a partition without a role. It serves nothing until [`Self::handle_metadata`].
    pub(crate) fn new(
        name: TopicPartition,
        id: TopicIdPartition,
        log: Arc<Log>,
        rules: AppendRules,
        hub: Arc<PartitionHub>,
    ) -> Arc<Self> {
        let inner = PartitionInner {
            replica: hub.replica(Fitness::Fit),
            unbegun: None,
            acks: AckWaiters::default(),
            deletions: DeletionWaiters::default(),
            committed_start: Offset::ZERO,
            readers: Vec::new(),
            wake_at: None,
            chain: Chain::default(),
            guards: Guards::default(),
            lines: Lines::default(),
            links: Vec::new(),
            adding: Vec::new(),
            to_leader: ToLeader::default(),
            cut: None,
            tiered: None,
            has_tiering_task: false,
            mirror: None,
        };
        let (rules, inner) = (ArcSwap::from_pointee(rules), Mutex::new(inner));
        let cutting = Mutex::default();
        Arc::new_cyclic(|this| Self {
            traffic: ArcSwap::new(hub.topics.of(&name.topic)),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            schema_turn: tokio::sync::Mutex::default(),
            remote_log_changes: watch::Sender::default(),
            name: ArcSwap::from_pointee(name),
            id,
            log,
            rules,
            hub,
            this: this.clone(),
            cutting,
            inner,
        })
    }

    pub fn name(&self) -> TopicPartition {
        TopicPartition::clone(&self.name.load())
    }

    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub(crate) fn downgrade(&self) -> Weak<Self> {
        self.this.clone()
    }

    pub(crate) fn rules(&self) -> AppendRules {
        **self.rules.load()
    }

    // Inputs ----------------------------------------------------------------------------------------------------------------------

    /// Applies the partition's registration and the topic's current config. A damaged replica that `is_dispensable` is emptied first, which
    /// waits for the disk.
    ///
    /// # Errors
    ///
    /// This broker leads in a new epoch, but the journal has no room to begin it, or to drop deleted records. Call again.
    pub(crate) fn handle_metadata(
        &self,
        metadata: &replication::Metadata<'_>,
        is_dispensable: bool,
        config: LogConfig,
        rules: AppendRules,
    ) -> Result<(), RoleError> {
        self.rules.store(Arc::new(rules));
        let _role_may_change = self.cutting.lock();
        self.enter(|entered| {
            if is_dispensable
                && entered.inner.replica.may_discard_log(metadata.partition.leader_epoch)
            {
                self.rebuild(&mut entered.inner);
            }
            if !entered.hold_for_restart(metadata) {
                entered.drop_deleted(metadata)?;
                entered.take_role(metadata);
            }
            // The leader's registration may be newer than this metadata, which must not weaken its durability.
            let durability = entered.inner.durability().unwrap_or(config.durability);
            self.log.configure(LogConfig { durability, ..config });
            entered.settle();
            Ok(entered.inner.begin_epoch(&self.log)?)
        })
    }

    /// The log has damage that no repair can fix, and another in-sync replica is whole: this one becomes suspect (D3).
    pub(crate) fn handle_damage(&self) {
        self.enter(|entered| {
            entered.inner.replica.handle_fitness(Fitness::Suspect);
            entered.list_for_leader();
        });
    }

    /// Whether the replica became suspect while serving.
    pub(crate) fn is_damaged(&self) -> bool {
        self.inner.lock().replica.fitness() == Fitness::Suspect
    }

    /// See [`Replica::may_discard_log`].
    pub(crate) fn may_discard_log(&self, epoch: LeaderEpoch) -> bool {
        self.inner.lock().replica.may_discard_log(epoch)
    }

    /// Empties a replica that was found damaged while serving and could not be moved aside. The leader has all its records.
    fn rebuild(&self, inner: &mut PartitionInner) {
        if inner.replica.as_leader().is_some() {
            return;
        }
        match self.log.restart(Offset::ZERO) {
            Ok(()) => {
                tracing::warn!(
                    partition = %self.name,
                    "damaged replica discarded; copying it from the leader"
                );
                inner.replica = self.hub.replica(Fitness::Fit);
                inner.links.clear();
                inner.to_leader = ToLeader::default();
                (inner.cut, inner.wake_at) = (None, None);
            }
            Err(error) => {
                tracing::error!(
                    partition = %self.name, %error,
                    "cannot discard the log of a damaged replica"
                );
            }
        }
    }

    /// Appends one checked batch as the leader, if the condition holds. On return the batch is in the journal, and the [`Pending`] waits
    /// for its acknowledgement.
    pub(crate) fn append(
        &self,
        batch: BytesMut,
        produced: &Produced,
        acks: Acks,
        condition: Option<&Condition>,
        timeline: Option<Arc<Timeline>>,
    ) -> Result<Pending, AppendError> {
        self.append_admitted(batch, produced, acks, condition, timeline, || Ok(()))
    }

    /// Like [`Self::append`], with a further check that runs under the partition's lock.
    pub(crate) fn append_admitted(
        &self,
        batch: BytesMut,
        produced: &Produced,
        acks: Acks,
        condition: Option<&Condition>,
        timeline: Option<Arc<Timeline>>,
        admit: impl FnOnce() -> Result<(), AppendError>,
    ) -> Result<Pending, AppendError> {
        self.enter(|entered| {
            let epoch = entered.inner.replica.admit_append(acks)?;
            entered.inner.begin_epoch(&self.log)?;
            admit()?;
            self.admit_client(&entered.inner, &produced.header, epoch)?;
            match condition {
                Some(condition) => {
                    self.admit(&entered.inner, condition, epoch, &produced.header)?
                }
                None => self.admit_sequence(&produced.header)?,
            }
            let appended = self.log.append_as_leader(batch, produced, epoch)?;
            if !appended.duplicate {
                entered.inner.continue_chain(condition, epoch);
            }
            entered.handle_local();
            entered.settle();
            let timeline = timeline.inspect(|timeline| timeline.reach(Stage::Appended));
            Ok(self.pending(&mut entered.inner, appended, AckPosition::of(acks), timeline))
        })
    }

    /// A journal flush has moved this log's durable end.
    pub(crate) fn flushed(&self) {
        self.enter(|entered| {
            entered.inner.acks.trace(Stage::Flushed, || self.log.offsets().recovery_point());
            entered.handle_local();
            entered.list_for_leader();
        });
    }

    /// The timer has reached `deadline`, which this partition had asked for.
    pub(crate) fn handle_deadline(&self, deadline: Moment) {
        self.enter(|entered| {
            // An earlier deadline may have replaced this one.
            if entered.inner.wake_at == Some(deadline) {
                entered.inner.wake_at = None;
                entered.inner.replica.handle_deadline(entered.now);
            }
        });
    }

    /// Deletes the segments that are past retention, but no record at or after `kept_from` for its age. May wait for the disk.
    pub(crate) fn apply_retention(&self, kept_from: Offset) -> Result<(), StorageError> {
        let before = self.log.offsets().log_start();
        let (is_leader, now) =
            (self.inner.lock().replica.as_leader().is_some(), self.hub.clock().agreed_for_disks());
        if is_leader {
            self.log.apply_retention_keeping(now, kept_from)
        } else {
            self.log.apply_follower_retention(now)
        }?;
        if self.log.offsets().log_start() > before {
            self.enter(|entered| {
                entered.handle_local();
                entered.list_log_start();
            });
        }
        Ok(())
    }

    /// Refuses further appends. Waiters keep waiting until the leadership has moved (R12).
    pub(crate) fn stop_appending(&self) {
        self.enter(|entered| entered.inner.replica.handle_shutdown());
    }

    /// See [`Replica::handle_drain`].
    pub(crate) fn drain(&self, ending: LeaderEpoch) -> bool {
        self.enter(|entered| entered.inner.replica.handle_drain(ending, entered.now))
    }

    /// Whether a producer waits for an acknowledgement.
    pub(crate) fn has_waiters(&self) -> bool {
        !self.inner.lock().acks.is_empty()
    }

    /// Fails every pending acknowledgement, and wakes the readers.
    pub(crate) fn fail_waiters(&self, error: AckError) {
        self.enter(|entered| {
            entered.inner.acks.fail_all(error, &mut entered.due);
            entered.due.readers(&entered.inner.readers);
        });
    }

    /// Ends this replica for the life of the process: it fails its waiters and serves nothing more.
    pub(crate) fn retire(&self, error: AckError) {
        self.fail_waiters(error);
        let nobody = replication::Partition {
            leader: None,
            // No registration is newer.
            leader_epoch: LeaderEpoch(i32::MAX),
            partition_epoch: PartitionEpoch(i32::MAX),
            replicas: Vec::new(),
            isr: Vec::new(),
            eligible: Vec::new(),
            min_isr: 1,
            durability: Durability::Fsync,
            unproven: Vec::new(),
            recovering: false,
            unclean_epoch: None,
        };
        let applied = LogIndex(u64::MAX);
        let metadata = replication::Metadata { applied, partition: &nobody, peers: &[] };
        self.enter(|entered| {
            entered.take_role(&metadata);
            entered.inner.tiered = None;
            self.remote_log_changes.send_replace(());
            entered.due.readers(&entered.inner.readers);
        });
    }

    /// Notifies `reader` of every change that a reader can see, until [`Self::forget_reader`]. Register before reading, so that no change
    /// is missed.
    pub(crate) fn notify_on_change(&self, reader: Arc<Notify>) {
        self.inner.lock().readers.push(reader);
    }

    /// Undoes [`Self::notify_on_change`].
    pub(crate) fn forget_reader(&self, reader: &Arc<Notify>) {
        self.inner.lock().readers.retain(|other| !Arc::ptr_eq(other, reader));
    }

    // Outputs ---------------------------------------------------------------------------------------------------------------------

    pub(crate) fn is_leader(&self) -> bool {
        self.inner.lock().replica.as_leader().is_some()
    }

    #[cfg(test)]
    pub(crate) fn reader_count(&self) -> usize {
        self.inner.lock().readers.len()
    }

    // Helpers ---------------------------------------------------------------------------------------------------------------------

    /// `position` is what the acknowledgement waits for; `None` for `acks=0`.
    fn pending(
        &self,
        inner: &mut PartitionInner,
        mut appended: Appended,
        position: Option<AckPosition>,
        timeline: Option<Arc<Timeline>>,
    ) -> Pending {
        appended.log_start_offset = inner.visible_start(appended.log_start_offset);
        let end = appended.awaited_end;
        let verdict = position
            .filter(|position| inner.reached(self.log.offsets()).by(*position) < end)
            .map(|position| inner.acks.add(position, end, timeline.clone()));
        Pending { appended, since: Instant::now(), timeline, verdict }
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// PartitionInner
// ---------------------------------------------------------------------------------------------------------------------------------

impl PartitionInner {
    /// The leader epoch, if this broker leads and may serve the partition.
    fn leading(&self) -> Result<LeaderEpoch, NotLeading> {
        match self.replica.role() {
            Role::Leader(leader) if self.replica.may_serve_readers() => Ok(leader.epoch()),
            Role::Leader(_) => Err(NotLeading::SelfFenced),
            Role::Follower(follower) => {
                let (leader, epoch) = (follower.leader(), follower.epoch());
                Err(NotLeading::NotLeader { leader, epoch })
            }
            Role::Idle { epoch, .. } => {
                Err(NotLeading::NotLeader { leader: NodeId::NONE, epoch: *epoch })
            }
        }
    }

    /// The offsets up to which waiters may be acknowledged.
    fn reached(&self, offsets: LogOffsets) -> Reached {
        let (durable_end, high_watermark) = (offsets.durable_end(), offsets.high_watermark());
        // R11: a leader that may have been replaced acknowledges only committed records.
        let durable_end =
            if self.replica.may_acknowledge_alone() { durable_end } else { high_watermark };
        let standing = if self.replica.surely_leads() { high_watermark } else { Offset::NONE };
        Reached { durable_end, high_watermark, standing }
    }

    /// The durability in the leader's registration; `None` if this broker does not lead.
    fn durability(&self) -> Option<Durability> {
        self.replica.as_leader().map(|leader| leader.partition().durability)
    }

    /// Writes the start of the leader epoch to the log, if that is still pending.
    fn begin_epoch(&mut self, log: &Log) -> Result<(), thalweg_storage::AppendError> {
        if let Some(epoch) = self.unbegun {
            log.begin_leader_epoch(epoch)?;
            self.unbegun = None;
        }
        Ok(())
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Pending
// ---------------------------------------------------------------------------------------------------------------------------------

impl Pending {
    /// Waits until the records may be acknowledged. The caller bounds the wait by the producer's timeout.
    pub(crate) async fn acknowledged(self) -> Result<Appended, AckError> {
        if let Some(verdict) = self.verdict {
            // The sender is dropped without a verdict only when the whole broker goes away.
            verdict.await.unwrap_or(Err(AckError::ShuttingDown))?;
        }
        Ok(self.appended)
    }
}

#[cfg(test)]
mod tests;
