//! O10: a compacted topic with tiered storage is compacted there, by its leader. The replicas only end their segments, and drop what is clean.

use std::sync::Arc;

use thalweg_env::{OsRandom, Random as _};
use thalweg_log_core::compaction::{self, Backlog, MapLimits, Mapping, Occasion, Plan, Wait};
use thalweg_log_core::{CompactionConfig, PartitionLog};
use thalweg_storage::{Activity, CompactionStatus, RoundReport};
use thalweg_tiered_storage::{Compacted, Compaction, CompactionTerms};
use thalweg_tiered_storage_core::compaction as rules;
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::retention::Ages;
use thalweg_types::Offset;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::leading::{Leadership, bytes_between};
use super::{Failure, TieringTask, turn};
use crate::blocking::blocking;
use crate::partition::{Partition, RemoteCompaction, TieringView};

/// Rounds of one broker at a time. They share the memory of `log.cleaner.dedupe.buffer.size`.
pub(super) const ROUNDS_MAX: usize = 2;

/// What a leader remembers about the compaction of its remote log.
#[derive(Default)]
pub(super) struct Compacting {
    running: Option<Running>,
    /// The circumstances in which there was last nothing to do. Until they change, the manifest is checked only after a pause.
    idle: Option<(Instant, Circumstances)>,
    status: Option<CompactionStatus>,
    last_round: Option<RoundReport>,
}

/// The remote log's revision, the operator's request, the beginning of the active segment, and the topic's configs.
type Circumstances = (u64, Offset, Offset, CompactionConfig);

struct Running {
    compaction: Compaction,
    began: Instant,
    total_bytes: u64,
    _turn: OwnedSemaphorePermit,
}

impl TieringTask {
    /// Ends the active segment when the local cleaner would. On a follower, that lets compacted records leave the disk.
    pub(super) async fn roll(
        &mut self,
        partition: &Partition,
        view: &TieringView,
    ) -> Result<(), Failure> {
        let (log, pause) = (partition.log(), self.broker.hub.cleaner.lock().backoff);
        // Without a pause, a stream of overdue records would have its remote log rewritten without a break.
        let is_due = |log: &PartitionLog| {
            let is_requested = log.active_segment().base_offset < view.requested_to;
            (is_requested || self.rolled_at.is_none_or(|at| at.elapsed() >= pause))
                && compaction::needs_roll(log, &self.occasion(view))
        };
        if view.policy.compaction.is_some() && log.inspect(is_due) {
            self.rolled_at = Some(Instant::now());
            let log = Arc::clone(log);
            blocking(move || log.roll()).await?;
        }
        Ok(())
    }

    /// One step of a round, if one runs or is due. `uploaded` is how the upload before it went.
    pub(super) async fn compact(
        &self,
        leadership: &mut Leadership,
        partition: &Partition,
        view: &TieringView,
        uploaded: Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some((config, remote_log)) = view.policy.compaction.zip(partition.remote_log()) else {
            leadership.rest();
            return uploaded;
        };
        let view = TieringView { remote_log, ..*view };
        let outcome = match uploaded {
            Ok(()) => Box::pin(self.step_round(leadership, partition, &view, config)).await,
            failed => failed,
        };
        let Compacting { running, status, .. } = &mut leadership.compacting;
        running.take_if(|_| outcome.is_err());
        let status = status.clone().or_else(|| Some(partition.remote_compaction()?.status));
        let failure = outcome.as_ref().err().map(ToString::to_string);
        partition
            .handle_remote_compaction(status.map(|status| RemoteCompaction { status, failure }));
        outcome
    }

    async fn step_round(
        &self,
        leadership: &mut Leadership,
        partition: &Partition,
        view: &TieringView,
        config: CompactionConfig,
    ) -> Result<(), Failure> {
        let Leadership { epoch, names, compacting, .. } = leadership;
        let (remote_log, cleaner) = (view.remote_log, *self.broker.hub.cleaner.lock());
        let active = partition.log().inspect(|log| log.active_segment().base_offset);
        let circumstances = (remote_log.revision, view.requested_to, active, config);
        let rests = |(since, then): &(Instant, _)| {
            *then == circumstances && since.elapsed() < cleaner.backoff
        };
        if compacting.idle.as_ref().is_some_and(rests) {
            return Ok(());
        }
        let (tiered_storage, _turn) = turn(&self.broker, &self.turns).await?;
        let manifest = tiered_storage.manifest_of(partition.id(), &remote_log).await?;
        let (backlog, planned) =
            partition.log().inspect(|log| self.plan(log, &manifest, view, &config));
        let last_round = compacting.last_round;
        let mut report =
            |activity| compacting.status = Some(CompactionStatus { backlog, activity, last_round });
        let running = match (compacting.running.take(), planned) {
            _ if cleaner.threads == 0 => Err(Activity::Disabled),
            (Some(running), _) => Ok(running),
            (None, Ok(plan)) => self.begin(partition, view, &config, &plan, &backlog),
            (None, Err(wait)) => Err(Activity::Waiting(wait)),
        };
        let mut running = match running {
            Ok(running) => running,
            Err(activity) => {
                let is_idle = !matches!(activity, Activity::Due);
                compacting.idle = is_idle.then(|| (Instant::now(), circumstances));
                report(activity);
                return Ok(());
            }
        };
        let total_bytes = running.total_bytes;
        let done_bytes = running.compaction.mapped_bytes + running.compaction.bytes_before;
        report(Activity::Running { done_bytes: done_bytes.min(total_bytes), total_bytes });
        let step = tiered_storage.compact(
            running.compaction,
            &remote_log,
            names,
            self.broker.clock.agreed(),
        );
        let Compacted { compaction, remote_log: next } = step.await?;
        running.compaction = compaction;
        if let Some(next) = next {
            partition.commit_after(*epoch, &remote_log, next).await?;
        }
        if running.compaction.is_done() {
            compacting.last_round = Some(self.announce(partition, &running));
            // A round that has changed nothing would be due again at once.
            compacting.idle = Some((Instant::now(), circumstances));
        } else {
            (compacting.running, compacting.idle) = (Some(running), None);
            partition.remote_log_changes.send_replace(());
        }
        Ok(())
    }

    /// The backlog also counts what is not uploaded yet.
    fn plan(
        &self,
        log: &PartitionLog,
        manifest: &Manifest,
        view: &TieringView,
        config: &CompactionConfig,
    ) -> (Backlog, Result<Plan, Wait>) {
        let (remote_log, occasion) = (&view.remote_log, self.occasion(view));
        let (mut backlog, active) =
            (rules::backlog(manifest, remote_log.start), log.active_segment());
        backlog.dirty_bytes += bytes_between(log, remote_log.next_offset(), Offset::MAX);
        // An object only knows its newest record.
        let local = log.segment_holding(backlog.dirty_start).and_then(|it| it.first_timestamp);
        backlog.oldest_dirty = backlog.oldest_dirty.into_iter().chain(local).min();
        let mut cleanable = rules::cleanable(
            manifest,
            backlog.dirty_start,
            active.base_offset,
            config,
            Ages::of(log, occasion.now),
        );
        if cleanable.obstacle == Wait::Clean && remote_log.next_offset() < active.next_offset {
            let is_ended = remote_log.next_offset() < active.base_offset;
            cleanable.obstacle = if is_ended { Wait::Uncommitted } else { Wait::ActiveSegment };
        }
        let planned = if remote_log.has_records() {
            compaction::plan_for(config, &backlog, &cleanable, &occasion)
        } else {
            Err(cleanable.obstacle)
        };
        (backlog, planned)
    }

    /// Fails if the round has to wait for others.
    fn begin(
        &self,
        partition: &Partition,
        view: &TieringView,
        config: &CompactionConfig,
        plan: &Plan,
        backlog: &Backlog,
    ) -> Result<Running, Activity> {
        let turn = Arc::clone(&self.rounds).try_acquire_owned().or(Err(Activity::Due))?;
        let map = self.broker.hub.cleaner.lock().map;
        let limits = MapLimits { bytes_max: map.bytes_max / ROUNDS_MAX, ..map };
        let mapping = Mapping::new(plan.dirty.start, limits, OsRandom.next_u128());
        let (delete_retention_ms, span_ms_max) =
            (config.delete_retention_ms, view.policy.span_ms_max);
        let terms = CompactionTerms { delete_retention_ms, span_ms_max };
        Ok(Running {
            compaction: Compaction::new(partition.id(), mapping, plan.dirty.end, terms),
            began: Instant::now(),
            total_bytes: backlog.clean_bytes + 2 * backlog.dirty_bytes,
            _turn: turn,
        })
    }

    fn announce(&self, partition: &Partition, running: &Running) -> RoundReport {
        let Compaction { bytes_before, bytes_after, keyless_count, .. } = running.compaction;
        let (ended_at, duration) = (self.broker.clock.now(), running.began.elapsed());
        let elapsed_ms = duration.as_millis();
        tracing::info!(partition = %partition.name(), bytes_before, bytes_after, elapsed_ms, "remote log compacted");
        RoundReport { ended_at, duration, bytes_before, bytes_after, keyless_count }
    }

    /// The remote log is the only copy of its tombstones, so none waits for a replica.
    fn occasion(&self, view: &TieringView) -> Occasion {
        let now = self.broker.clock.agreed();
        Occasion { now, requested_to: view.requested_to, erase_below: Some(Offset::MAX) }
    }
}
