//! A leader's step: it uploads when an object is full, when local retention wants a segment, or when a backup asks. It also applies retention.

use std::sync::Arc;
use std::time::Duration;

use thalweg_log_core::compaction::Marks;
use thalweg_log_core::{LogConfig, PartitionLog, retention};
use thalweg_metadata_core::Image;
use thalweg_tiered_storage::{Names, Pass, Retention, RewriteProgress};
use thalweg_tiered_storage_core::replica::upload_limit;
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_types::{
    AgreedTime, BackupStage, ClusterId, LeaderEpoch, Offset, RemoteLog, Timestamp,
};
use tokio::time::Instant;

use super::compacting::Compacting;
use super::source::LogSource;
use super::{CLAIM_CHECK_AGE_MAX, Failure, TieringTask, turn};
use crate::metrics::Waiting;
use crate::partition::{Partition, TieringView, View};

/// The size of a full object.
const OBJECT_BYTES: u64 = 32 << 20;

/// For local retention, a partly filled object is uploaded once per retention check, or up to this many times in a row after an idle
/// period. Without a limit, `local.retention.bytes=0` would cost two requests for every batch.
const EARLY_UPLOADS_MAX: u32 = 8;

/// The partitions of a broker share the coordinators' answers about queues for this long.
const HOLDS_AGE_MAX: Duration = Duration::from_secs(10);

/// What a leader remembers during one epoch.
pub(super) struct Leadership {
    pub(super) epoch: LeaderEpoch,
    pub(super) names: Names,
    pub(super) compacting: Compacting,
    /// The newest backup that has asked for uploads, and the high watermark then.
    backup: (u64, Offset),
    pub(super) rewrite_progress: RewriteProgress,
    /// When retention last ran, and the remote log's start then.
    pub(super) retained: Option<(Instant, Offset)>,
    /// The uploads for local retention so far have used up the checks until then.
    early_until: Instant,
    /// The estimate at which an object should be full. It rises after a pass has found too little.
    full_at_bytes: u64,
    /// The remote log's end, and since when records have waited there.
    waiting_since: Option<(Offset, Timestamp)>,
}

impl TieringTask {
    pub(super) async fn lead(
        &mut self,
        partition: &Arc<Partition>,
        view: &TieringView,
        leader: &View,
    ) -> Result<(), Failure> {
        let (remote_log, known) = (view.remote_log, self.leadership.take());
        let mut leadership = match known.filter(|known| known.epoch == leader.epoch) {
            Some(known) => known,
            None => Leadership::new(self.broker.cluster_id()?, leader.epoch, self.broker.random),
        };
        let outcome = if let Some((job, answer)) = partition.take_leader_job() {
            let done = Box::pin(self.do_job(job, &mut leadership, partition, view, leader)).await;
            // The caller may have stopped waiting.
            let _ = answer.send(done.map_err(|error| error.to_string()));
            partition.remote_log_changes.send_replace(());
            Ok(())
        } else if let Some(start) = self.moved_start(partition, view).await {
            let moved = RemoteLog { revision: remote_log.revision + 1, start, ..remote_log };
            partition.commit_remote_log(leader.epoch, moved).await.map_err(Failure::from)
        } else {
            let uploaded = self.upload(&mut leadership, partition, view, leader).await;
            match self.compact(&mut leadership, partition, view, uploaded).await {
                Ok(()) => Box::pin(self.rewrite_next(&mut leadership, partition, view)).await,
                failed => failed,
            }
        };
        self.leadership = Some(leadership);
        outcome
    }

    /// The start to commit for a remote log without records. The first fact comes before any object, so that garbage collection knows the folder.
    async fn moved_start(&self, partition: &Partition, view: &TieringView) -> Option<Offset> {
        let (remote_log, now) = (
            Some(view.remote_log).filter(|it| !it.has_records())?,
            self.broker.clock.agreed_for_disks(),
        );
        let retained = |kept_from| {
            partition
                .log()
                .inspect(|log| retained_start(log, view.policy.retention, now, kept_from))
        };
        let mut start = retained(Offset::MAX);
        if start > remote_log.start {
            start = retained(self.kept_from(partition, view).await);
        }
        (remote_log.revision == 0 || start > remote_log.start)
            .then_some(start.max(remote_log.start))
    }

    /// The offset from which queues keep the partition's records from expiring.
    async fn kept_from(&self, partition: &Partition, view: &TieringView) -> Offset {
        if view.policy.retention.ms.is_none() {
            return Offset::MAX;
        }
        let broker = &self.broker;
        let age_max = broker.retention_interval.min(HOLDS_AGE_MAX);
        broker.hub.queue_holds.read(&broker.feed, age_max).await.kept_remotely_from(partition.id())
    }

    pub(super) async fn upload(
        &self,
        leadership: &mut Leadership,
        partition: &Arc<Partition>,
        view: &TieringView,
        leader: &View,
    ) -> Result<(), Failure> {
        let (TieringView { remote_log, policy, .. }, broker) = (*view, &self.broker);
        let (log, now) = (partition.log(), broker.clock.agreed_for_disks());
        let (from, limit) = (remote_log.next_offset(), upload_limit(&leader.offsets));
        let (ready_bytes, unuploaded_bytes, unwanted_to, ended_to, marks) = log.inspect(|log| {
            let unwanted_to = self.local_retention(view).start(log.segments(), limit, now);
            // Ended segments are compacted as soon as the remote log has them.
            let ended_to =
                policy.compaction.map_or(Offset::ZERO, |_| log.active_segment().base_offset);
            let (ready, all) =
                (bytes_between(log, from, limit), bytes_between(log, from, Offset::MAX));
            (ready, all, unwanted_to, ended_to, log.compaction().marks)
        });
        let since = leadership.note_waiting(from, unuploaded_bytes, broker.clock.now());
        let waiting = Waiting { bytes: unuploaded_bytes, since, remote_bytes: remote_log.bytes };
        broker.metrics.note_waiting(partition.id(), Some(waiting));

        // O10: each replica has compacted its log in its own way, so one of them must upload all of that part.
        let is_whole =
            remote_log.manifest.is_none() && (policy.compaction.is_some() || marks != Marks::NONE);
        let backup_end = leadership.backup_end(&broker.feed.image(), leader);
        let is_needed = from < if is_whole { limit } else { ended_to.max(backup_end).min(limit) };
        let saved = broker.retention_interval * (EARLY_UPLOADS_MAX - 1);
        let may_be_early =
            leadership.early_until <= Instant::now() + saved || *broker.disk_low.borrow();
        let is_early = !is_needed && from < unwanted_to && may_be_early;
        let is_urgent = is_needed || is_early;
        let is_full = ready_bytes >= leadership.full_at_bytes;
        let local_start = leader.offsets.log_start();
        let uploads = policy.is_copying && from >= local_start && (is_urgent || is_full);
        // The objects that DeleteRecords has passed go at once.
        let is_due = |(at, start): (Instant, Offset)| {
            at.elapsed() >= broker.retention_interval || start != remote_log.start
        };
        let retains = remote_log.manifest.is_some() && leadership.retained.is_none_or(is_due);
        if uploads || retains {
            let kept_from = self.kept_from(partition, view).await;
            let (tiered_storage, turn) = turn(broker, &self.turns).await?;
            let is_first = remote_log.manifest.is_none();
            broker.check_claim(if is_first { Duration::ZERO } else { CLAIM_CHECK_AGE_MAX }).await?;
            let next = tiered_storage.advance(Pass {
                id: partition.id(),
                remote_log,
                names: &mut leadership.names,
                source: Arc::new(LogSource(Arc::clone(log))),
                upload_to: if uploads { limit } else { from },
                is_urgent,
                is_whole,
                retention: policy.retention,
                kept_from,
                unuploaded_bytes,
                ages: log.inspect(|log| Ages::of(log, broker.clock.agreed())),
            });
            let next = next.await?;
            if is_first {
                broker.check_claim(Duration::ZERO).await?;
            }
            drop(turn);
            if is_whole && log.compaction().marks != marks {
                return Err(
                    "a last round of compaction has changed the log during its upload".into()
                );
            }
            let was_too_little = uploads && next.is_none_or(|next| next.end == remote_log.end);
            leadership.full_at_bytes =
                if was_too_little { ready_bytes + OBJECT_BYTES / 4 } else { OBJECT_BYTES };
            if let Some(next) = next {
                partition.commit_after(leader.epoch, &remote_log, next).await?;
            }
            leadership.retained = Some((Instant::now(), remote_log.start));
            if uploads && is_early && !*broker.disk_low.borrow() {
                leadership.early_until =
                    leadership.early_until.max(Instant::now()) + broker.retention_interval;
            }
        }
        if from < local_start {
            let name = partition.name();
            return Err(format!(
                "the remote log ends at offset {from}, but the log starts at {local_start}. To lose the older \
                 records for good, run `thalweg topic delete-records {} --partition {} --before {local_start}`",
                name.topic, name.partition
            )
            .into());
        }
        Ok(())
    }
}

impl Leadership {
    fn new(cluster: ClusterId, epoch: LeaderEpoch, random: u64) -> Self {
        Self {
            epoch,
            names: Names::new(cluster, epoch, random),
            compacting: Compacting::default(),
            backup: (0, Offset::ZERO),
            rewrite_progress: RewriteProgress::default(),
            retained: None,
            early_until: Instant::now(),
            full_at_bytes: OBJECT_BYTES,
            waiting_since: None,
        }
    }

    /// Called when the broker cannot act as the leader. The names are kept, because it may lead again in the same epoch (O2).
    pub(super) fn rest(&mut self) {
        self.compacting = Compacting::default();
    }

    /// The offset that the remote log must reach for the newest backup. The backup task read the high watermarks before it asked.
    fn backup_end(&mut self, image: &Image, leader: &View) -> Offset {
        let newest = image.backups().next_back().filter(|it| it.stage == BackupStage::Uploading);
        if let Some(backup) = newest.filter(|it| it.name.number != self.backup.0) {
            self.backup = (backup.name.number, leader.offsets.high_watermark());
        }
        self.backup.1
    }

    /// Since when records have waited at `from` without an upload.
    fn note_waiting(&mut self, from: Offset, bytes: u64, now: Timestamp) -> Option<Timestamp> {
        self.waiting_since = self.waiting_since.filter(|(at, _)| *at == from).or(Some((from, now)));
        self.waiting_since = self.waiting_since.filter(|_| bytes > 0);
        self.waiting_since.map(|(_, since)| since)
    }
}

/// The start that retention leaves of a log whose remote log has no records.
fn retained_start(
    log: &PartitionLog,
    Retention { ms, bytes }: Retention,
    now: AgreedTime,
    kept_from: Offset,
) -> Offset {
    let config = LogConfig { retention_ms: ms, retention_bytes: bytes, ..log.config().clone() };
    let plan = retention::plan(log.segments(), &log.offsets(), &config, now, kept_from);
    let expired = log.segments()[..plan.delete.len()].last();
    expired.map_or(Offset::ZERO, |last| last.next_offset).max(log.offsets().log_start())
}

/// Estimates the bytes of these offsets, as if the records of a segment were of one size.
pub(crate) fn bytes_between(log: &PartitionLog, from: Offset, to: Offset) -> u64 {
    let later = log.segments().iter().rev().take_while(|segment| segment.next_offset > from);
    let shares = later.map(|segment| {
        let (base, next) = (segment.base_offset, segment.next_offset);
        let count = (next.min(to).0 - base.max(from).0).max(0).unsigned_abs();
        u128::from(segment.size_bytes) * u128::from(count)
            / u128::from(next.0.abs_diff(base.0).max(1))
    });
    u64::try_from(shares.sum::<u128>()).unwrap_or(u64::MAX)
}
