//! One share-partition in a leader's memory: how it is loaded, and how callers wait until their changes are committed.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_invariants::{Mutant, mutant};
use thalweg_kafka::Response;
use thalweg_kafka::messages::describe_share_group_offsets::AskedGroup;
use thalweg_kafka::messages::store_windows::{ChangedBlock, ChangedWindow};
use thalweg_kafka::messages::{
    DescribeShareGroupOffsetsRequest, LoadWindowRequest, StoreWindowsRequest,
};
use thalweg_panics::contain;
use thalweg_share_core::{
    Block, Outcomes, ShareConfig, ShareError, SharePartition, SharePartitionStatus,
};
use thalweg_types::coordination::Now;
use thalweg_types::{
    ErrorCode, GroupId, LeaderEpoch, Moment, Offset, PartitionIndex, ShareStart, TopicId,
    TopicIdPartition, Uuid,
};
use tokio::sync::{self, Notify, OwnedSemaphorePermit};

use super::{IfMissing, ManagerInner};
use crate::host::View;

pub(super) struct LoadedPartition {
    pub(super) at: TopicIdPartition,
    id: Uuid,
    epoch: LeaderEpoch,
    pub(super) state: Mutex<State>,
    /// The last ticket whose changes are committed, or `None` once the share-partition is unloaded.
    stored: Mutex<Option<Ticket>>,
    /// Wakes the calls that wait for `stored`. A `watch` would wake them in a random order, and no simulation could be repeated.
    store_ended: Notify,
    wake_store_task: Arc<Notify>,
    /// Wakes the first waiting fetch.
    pub(super) changed: Notify,
    /// Allows one acquisition at a time, because two would read the same records.
    pub(super) acquiring: sync::Mutex<()>,
    /// The queue of waiting fetches. The mutex is fair, so they get it in order of arrival.
    pub(super) waiting_fetches: sync::Mutex<()>,
    _permit: OwnedSemaphorePermit,
}

/// A request for a store. It covers all changes that were made before the ticket was issued.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

#[derive(Default)]
pub(super) struct State {
    pub(super) share_partition: SharePartition,
    last_requested: Ticket,
    last_sent: Ticket,
    sequence: i64,
    pub(super) used_at: Moment,
    /// A fetch was woken, and no other fetch is woken before this moment.
    pub(super) reserved_until: Moment,
    pub(super) is_writing_dead_letters: bool,
    pub(super) dead_letter_failure: String,
    expired_locks: u64,
}

impl LoadedPartition {
    pub(super) async fn load(
        manager: &ManagerInner,
        (group, at): (&GroupId, TopicIdPartition),
        config: &ShareConfig,
        if_missing: IfMissing,
        wake_store_task: Arc<Notify>,
        permit: OwnedSemaphorePermit,
    ) -> Result<Self, ShareError> {
        let host = &manager.host;
        let view = host.view(at, config.isolation)?;
        let request = LoadWindowRequest {
            group_id: group.shared().into(),
            topic_id: at.topic_id.0,
            partition: at.partition.0,
            leader_epoch: view.epoch.0,
            must_exist: if_missing == IfMissing::Fail,
            only_reads: false,
        };
        let Response::LoadWindow(response) = host.ask(group, request.into()).await? else {
            return Err(ErrorCode::UnknownServerError.into());
        };
        check(response.error_code, response.error_message.as_deref())?;
        let blocks = response
            .blocks
            .iter()
            .map(|block| Block::decode(&block.runs).map(|runs| (block.index, runs)));
        let blocks = blocks.collect::<Result<_, _>>();
        let blocks = blocks
            .map_err(|error| ShareError::new(ErrorCode::UnknownServerError, error.to_string()))?;
        let (mut frontier, mut sequence) = (Offset(response.frontier), 0);
        if frontier == Offset::NONE {
            frontier = first_position(manager, at, &view, config).await?;
            // Store the start position at once. Otherwise the next leader would resolve "latest" to a later offset, and skip records.
            if !mutant!(Mutant::M55) {
                sequence = 1;
                let windows = vec![store_entry(at, response.window_id, sequence, frontier)];
                let codes = store(
                    manager,
                    group,
                    StoreWindowsRequest { group_id: group.shared().into(), windows },
                )
                .await?;
                check(codes[0], None)?;
            }
        }
        let log_end = match LeaderEpoch(response.frontier_epoch) {
            LeaderEpoch::NONE => None,
            epoch => host.epoch_end(at, epoch)?,
        };
        let now = host.now();
        let share_partition = SharePartition::load(frontier, blocks, log_end, config, now);
        Ok(Self {
            at,
            id: response.window_id,
            epoch: view.epoch,
            state: Mutex::new(State {
                share_partition,
                sequence,
                used_at: now.moment,
                ..State::default()
            }),
            stored: Mutex::new(Some(Ticket::default())),
            store_ended: Notify::new(),
            wake_store_task,
            changed: Notify::new(),
            acquiring: sync::Mutex::new(()),
            waiting_fetches: sync::Mutex::new(()),
            _permit: permit,
        })
    }

    /// The leader's view of the partition. If this node no longer leads in the epoch of the load, the share-partition is unloaded, and this
    /// call fails from then on. While the lease is only in doubt, it fails too, but the members keep their locks.
    pub(super) fn view(
        &self,
        manager: &ManagerInner,
        config: &ShareConfig,
    ) -> Result<View, ShareError> {
        match manager.host.view(self.at, config.isolation) {
            Ok(view) if view.epoch == self.epoch && !self.is_unloaded() => Ok(view),
            Err(error) if manager.host.leader_epoch(self.at) == Some(self.epoch) => Err(error),
            other => {
                self.unload();
                Err(other.err().unwrap_or_else(unloaded_error))
            }
        }
    }

    /// Whether it is still loaded after a look at the leadership. It can then take acknowledgements, because the coordinator fences the
    /// stores of a replaced leader.
    pub(super) fn stays_loaded(&self, manager: &ManagerInner, config: &ShareConfig) -> bool {
        self.view(manager, config).is_ok() || !self.is_unloaded()
    }

    /// Runs `work` on the state, after expiring locks and delays up to the present. Every change goes through here, so that none is based
    /// on an outdated state.
    pub(super) fn with<T>(
        &self,
        manager: &ManagerInner,
        config: &ShareConfig,
        work: impl FnOnce(&mut State, Now) -> T,
    ) -> T {
        let mut state = self.state.lock();
        let now = manager.host.now();
        let result = contain(|| {
            state.share_partition.advance(config, now);
            work(&mut state, now)
        });
        let result = result.unwrap_or_else(|panicked| {
            // The state may be half changed. The next call loads it again, as a new leader would.
            self.unload();
            std::panic::resume_unwind(Box::new(panicked))
        });
        let outcomes = state.share_partition.take_outcomes();
        state.expired_locks += outcomes.expired;
        drop(state);
        if outcomes != Outcomes::default() {
            manager.totals.lock().outcomes += outcomes;
            self.changed.notify_waiters();
        }
        result
    }

    /// Asks the store task to store all changes so far. If there are none, the store only confirms that this leader has not been fenced.
    pub(super) fn store(&self) -> Ticket {
        let mut state = self.state.lock();
        state.last_requested.0 += 1;
        self.wake_store_task.notify_one();
        state.last_requested
    }

    pub(super) async fn stored(&self, ticket: Ticket) -> Result<(), ShareError> {
        loop {
            let ended = self.store_ended.notified();
            if self.stored.lock().ok_or_else(unloaded_error)? >= ticket {
                return Ok(());
            }
            ended.await;
        }
    }

    /// Returns what the store task has to send, or `None` if no store was requested.
    pub(super) fn begin_store(&self, config: &ShareConfig) -> Option<(Ticket, ChangedWindow)> {
        let mut state = self.state.lock();
        if state.last_sent == state.last_requested || self.is_unloaded() {
            return None;
        }
        state.last_sent = state.last_requested;
        state.sequence += i64::from(state.share_partition.has_changes());
        let changes = state.share_partition.take_changes(config);
        let blocks = changes
            .blocks
            .iter()
            .map(|(index, block)| ChangedBlock { index: *index, runs: block.encode() });
        Some((
            state.last_sent,
            ChangedWindow {
                blocks: blocks.collect(),
                ..store_entry(self.at, self.id, state.sequence, changes.frontier)
            },
        ))
    }

    pub(super) fn end_store(&self, ticket: Ticket) {
        self.stored.lock().iter_mut().for_each(|stored| *stored = ticket);
        self.store_ended.notify_waiters();
    }

    pub(super) fn unload(&self) {
        *self.stored.lock() = None;
        self.store_ended.notify_waiters();
        self.changed.notify_waiters();
    }

    pub(super) fn is_unloaded(&self) -> bool {
        self.stored.lock().is_none()
    }

    pub(super) fn describe(
        &self,
        manager: &ManagerInner,
        config: &ShareConfig,
    ) -> SharePartitionStatus {
        self.with(manager, config, |state, now| state.status(config, now))
    }
}

impl State {
    pub(super) fn status(&self, config: &ShareConfig, now: Now) -> SharePartitionStatus {
        SharePartitionStatus {
            counts: self.share_partition.counts(),
            due: self.share_partition.due(config, now.wall),
            longest_key_queue: self.share_partition.longest_key_queue(),
            expired_locks: self.expired_locks,
            dead_letter_failure: self.dead_letter_failure.clone(),
        }
    }
}

/// Sends one store, without retries. Returns an error code for each share-partition.
pub(super) async fn store(
    manager: &ManagerInner,
    group: &GroupId,
    request: StoreWindowsRequest,
) -> Result<Vec<i16>, ShareError> {
    let count = request.windows.len();
    match manager.host.ask(group, request.into()).await? {
        Response::StoreWindows(response) if response.window_codes.len() == count => {
            Ok(response.window_codes)
        }
        Response::StoreWindows(response) => check(response.error_code, None)
            .and_then(|()| Err(ErrorCode::UnknownServerError.into())),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

/// The oldest unfinished offset of each partition in which the group has a position, as its coordinator has stored it.
pub(super) async fn starts(
    manager: &ManagerInner,
    group: &GroupId,
) -> Result<Vec<(TopicIdPartition, Offset)>, ShareError> {
    let groups = vec![AskedGroup { group_id: group.shared().into(), topics: None }];
    let answer =
        manager.host.ask(group, DescribeShareGroupOffsetsRequest { groups }.into()).await?;
    let Response::DescribeShareGroupOffsets(answer) = answer else {
        return Err(ErrorCode::UnknownServerError.into());
    };
    answer.groups.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
    let mut starts = Vec::new();
    for topic in answer.groups.iter().flat_map(|group| &group.topics) {
        starts.extend(topic.partitions.iter().map(|position| {
            let partition = PartitionIndex(position.partition_index);
            let at = TopicIdPartition { topic_id: TopicId(topic.topic_id), partition };
            (at, Offset(position.start_offset))
        }));
    }
    Ok(starts)
}

pub(super) async fn first_position(
    manager: &ManagerInner,
    at: TopicIdPartition,
    view: &View,
    config: &ShareConfig,
) -> Result<Offset, ShareError> {
    Ok(match config.start {
        ShareStart::Earliest => view.start,
        ShareStart::Latest => view.end,
        ShareStart::Ago(ms) => {
            let time =
                manager.host.now().wall.saturating_add_ms(-i64::try_from(ms).unwrap_or(i64::MAX));
            manager
                .host
                .offset_at(at, time.max(Default::default()))
                .await?
                .map_or(view.end, |found| found.min(view.end))
        }
    })
}

fn store_entry(
    at: TopicIdPartition,
    window_id: Uuid,
    sequence: i64,
    frontier: Offset,
) -> ChangedWindow {
    ChangedWindow {
        topic_id: at.topic_id.0,
        partition: at.partition.0,
        window_id,
        sequence,
        frontier: frontier.0,
        blocks: Vec::new(),
    }
}

fn check(code: i16, message: Option<&str>) -> Result<(), ShareError> {
    match (ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError), message) {
        (ErrorCode::None, _) => Ok(()),
        (code, Some(message)) => Err(ShareError::new(code, message)),
        (code, None) => Err(code.into()),
    }
}

fn unloaded_error() -> ShareError {
    ShareError::new(
        ErrorCode::FencedStateEpoch,
        "the partition has a new leader, or the group was reset",
    )
}
