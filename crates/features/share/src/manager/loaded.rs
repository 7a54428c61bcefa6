//! One window in memory: its load, and the way from a change to its commit.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_invariants::{Mutant, mutant};
use thalweg_kafka::Response;
use thalweg_kafka::messages::store_windows::{ChangedBlock, ChangedWindow};
use thalweg_kafka::messages::{LoadWindowRequest, StoreWindowsRequest};
use thalweg_share_core::{Block, Described, Refusal, ShareConfig, Tally, Window};
use thalweg_types::coordination::Now;
use thalweg_types::{
    ErrorCode, GroupId, LeaderEpoch, Moment, Offset, ShareStart, TopicIdPartition, Uuid,
};
use tokio::sync::{self, Notify, OwnedSemaphorePermit};

use super::{IfMissing, Shared};
use crate::host::View;

pub(super) struct Live {
    pub(super) at: TopicIdPartition,
    id: Uuid,
    epoch: LeaderEpoch,
    pub(super) state: Mutex<State>,
    /// The last ticket whose changes are committed; `None` once the window is lost.
    stored: Mutex<Option<Ticket>>,
    /// Wakes the calls that wait for `stored`. A `watch` would wake them in a random order, and no simulation could be repeated.
    store_ended: Notify,
    keeper: Arc<Notify>,
    /// Wakes the first waiting fetch.
    pub(super) changed: Notify,
    /// One grant at a time, or two would read the same records.
    pub(super) granting: sync::Mutex<()>,
    /// The waiting fetches, in order of arrival.
    pub(super) line: sync::Mutex<()>,
    _place: OwnedSemaphorePermit,
}

/// Stands for all changes up to the moment when it was drawn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

#[derive(Default)]
pub(super) struct State {
    pub(super) window: Window,
    drawn: Ticket,
    sent: Ticket,
    sequence: i64,
    pub(super) used_at: Moment,
    /// A fetch was woken and has until then to come for the records.
    pub(super) promised_until: Moment,
    pub(super) is_writing_letters: bool,
    pub(super) letter_failure: String,
    expired_locks: u64,
}

impl Live {
    pub(super) async fn load(
        shared: &Shared,
        (group, at): (&GroupId, TopicIdPartition),
        config: &ShareConfig,
        if_missing: IfMissing,
        keeper: Arc<Notify>,
        place: OwnedSemaphorePermit,
    ) -> Result<Self, Refusal> {
        let host = &shared.host;
        let view = host.view(at, config.isolation)?;
        let request = LoadWindowRequest {
            group_id: group.shared().into(),
            topic_id: at.topic_id.0,
            partition: at.partition.0,
            leader_epoch: view.epoch.0,
            must_exist: if_missing == IfMissing::Fail,
        };
        let Response::LoadWindow(loaded) = host.ask(group, request.into()).await? else {
            return Err(ErrorCode::UnknownServerError.into());
        };
        check(loaded.error_code, loaded.error_message.as_deref())?;
        let blocks = loaded
            .blocks
            .iter()
            .map(|block| Block::decode(&block.runs).map(|runs| (block.index, runs)));
        let blocks = blocks.collect::<Result<_, _>>();
        let blocks = blocks
            .map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))?;
        let (mut frontier, mut sequence) = (Offset(loaded.frontier), 0);
        if frontier == Offset::NONE {
            frontier = first_position(shared, at, &view, config).await?;
            // Or the next leader would skip to a later "latest".
            if !mutant!(Mutant::M55) {
                sequence = 1;
                let windows = vec![changed_window(at, loaded.window_id, sequence, frontier)];
                let codes = store(
                    shared,
                    group,
                    StoreWindowsRequest { group_id: group.shared().into(), windows },
                )
                .await?;
                check(codes[0], None)?;
            }
        }
        let log_end = match LeaderEpoch(loaded.frontier_epoch) {
            LeaderEpoch::NONE => None,
            epoch => host.epoch_end(at, epoch)?,
        };
        let now = host.now();
        let window = Window::load(frontier, blocks, log_end, config, now);
        Ok(Self {
            at,
            id: loaded.window_id,
            epoch: view.epoch,
            state: Mutex::new(State { window, sequence, used_at: now.moment, ..State::default() }),
            stored: Mutex::new(Some(Ticket::default())),
            store_ended: Notify::new(),
            keeper,
            changed: Notify::new(),
            granting: sync::Mutex::new(()),
            line: sync::Mutex::new(()),
            _place: place,
        })
    }

    /// Fails for good once this node has stopped leading in the window's epoch.
    pub(super) fn view(&self, shared: &Shared, config: &ShareConfig) -> Result<View, Refusal> {
        match shared.host.view(self.at, config.isolation) {
            Ok(view) if view.epoch == self.epoch && !self.is_lost() => Ok(view),
            other => {
                self.lose();
                Err(other.err().unwrap_or_else(lost))
            }
        }
    }

    /// Every use of the window goes through here, so that it is never behind the clock.
    pub(super) fn with<T>(
        &self,
        shared: &Shared,
        config: &ShareConfig,
        work: impl FnOnce(&mut State, Now) -> T,
    ) -> T {
        let mut state = self.state.lock();
        let now = shared.host.now();
        state.window.advance(config, now);
        let result = work(&mut state, now);
        let tally = state.window.take_tally();
        state.expired_locks += tally.expired;
        drop(state);
        if tally != Tally::default() {
            shared.totals.lock().tally += tally;
            self.changed.notify_waiters();
        }
        result
    }

    /// Has the keeper store all changes so far. Without any, the store only proves that the window is still the group's.
    pub(super) fn store(&self) -> Ticket {
        let mut state = self.state.lock();
        state.drawn.0 += 1;
        self.keeper.notify_one();
        state.drawn
    }

    pub(super) async fn stored(&self, ticket: Ticket) -> Result<(), Refusal> {
        loop {
            let ended = self.store_ended.notified();
            if self.stored.lock().ok_or_else(lost)? >= ticket {
                return Ok(());
            }
            ended.await;
        }
    }

    /// What the keeper has to send, if anybody waits for a store.
    pub(super) fn begin_store(&self, config: &ShareConfig) -> Option<(Ticket, ChangedWindow)> {
        let mut state = self.state.lock();
        if state.sent == state.drawn || self.is_lost() {
            return None;
        }
        state.sent = state.drawn;
        state.sequence += i64::from(state.window.has_changes());
        let changes = state.window.take_changes(config);
        let blocks = changes
            .blocks
            .iter()
            .map(|(index, block)| ChangedBlock { index: *index, runs: block.encode() });
        Some((
            state.sent,
            ChangedWindow {
                blocks: blocks.collect(),
                ..changed_window(self.at, self.id, state.sequence, changes.frontier)
            },
        ))
    }

    pub(super) fn end_store(&self, ticket: Ticket) {
        self.stored.lock().iter_mut().for_each(|stored| *stored = ticket);
        self.store_ended.notify_waiters();
    }

    pub(super) fn lose(&self) {
        *self.stored.lock() = None;
        self.store_ended.notify_waiters();
        self.changed.notify_waiters();
    }

    pub(super) fn is_lost(&self) -> bool {
        self.stored.lock().is_none()
    }

    pub(super) fn describe(&self, shared: &Shared, config: &ShareConfig) -> Described {
        self.with(shared, config, |state, _| Described {
            figures: state.window.figures(),
            longest_lane: state.window.longest_lane(),
            expired_locks: state.expired_locks,
            letter_failure: state.letter_failure.clone(),
        })
    }
}

/// One attempt. Returns a code for each window.
pub(super) async fn store(
    shared: &Shared,
    group: &GroupId,
    request: StoreWindowsRequest,
) -> Result<Vec<i16>, Refusal> {
    let count = request.windows.len();
    match shared.host.ask(group, request.into()).await? {
        Response::StoreWindows(response) if response.window_codes.len() == count => {
            Ok(response.window_codes)
        }
        Response::StoreWindows(response) => check(response.error_code, None)
            .and_then(|()| Err(ErrorCode::UnknownServerError.into())),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

async fn first_position(
    shared: &Shared,
    at: TopicIdPartition,
    view: &View,
    config: &ShareConfig,
) -> Result<Offset, Refusal> {
    Ok(match config.start {
        ShareStart::Earliest => view.start,
        ShareStart::Latest => view.end,
        ShareStart::Ago(ms) => {
            let time =
                shared.host.now().wall.saturating_add_ms(-i64::try_from(ms).unwrap_or(i64::MAX));
            shared
                .host
                .offset_at(at, time.max(Default::default()))
                .await?
                .map_or(view.end, |found| found.min(view.end))
        }
    })
}

fn changed_window(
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

pub(super) fn check(code: i16, message: Option<&str>) -> Result<(), Refusal> {
    match (ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError), message) {
        (ErrorCode::None, _) => Ok(()),
        (code, Some(message)) => Err(Refusal::new(code, message)),
        (code, None) => Err(code.into()),
    }
}

fn lost() -> Refusal {
    Refusal::new(
        ErrorCode::FencedStateEpoch,
        "the partition has a new leader, or the group was reset",
    )
}
