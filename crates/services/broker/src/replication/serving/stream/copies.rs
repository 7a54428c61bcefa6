//! Copies: the pushes to replicas that a move is adding, until they have nearly caught up.
//!
//! Only copies are throttled (BAL5) and paced (BAL4). A batch can occupy a slow link for a long time, so a push goes in parts, each in a
//! response of its own, and other partitions' pushes go in between. The partition learns of the push with its last part, so no producer
//! waits for a replica whose records are still held back here.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use thalweg_panics::Critical;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_types::{Offset, TopicIdPartition};

use super::{
    FinishedRead, FollowerStream, PUSH_BYTES, PendingRead, READS_MAX, ResponseBuilder, StreamState,
};
use crate::blocking::spawn_blocking;
use crate::partition::{NextPush, Partition};
use crate::replication::serving::disk_window::DiskWindow;
use crate::replication::serving::pace::{Now, Pace};
use crate::replication::serving::throttle::Throttle;
use crate::replication::wire;

/// How far copies or other pushes can get ahead while both wait for the connection.
const LEAD_BYTES_MAX: isize = 512 << 10;

/// What the copies to all followers of this leader share.
#[derive(Debug, Default)]
pub(in crate::replication::serving) struct CopyBudget {
    throttle: Mutex<Throttle>,
    /// Bytes of other pushes that no stream has turned into credit yet.
    live_bytes: AtomicUsize,
}

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// In turn order.
    waiting: VecDeque<Arc<Partition>>,
    reads: usize,
    loaded: VecDeque<LoadedCopy>,
    is_first_begun: bool,
    /// The follower's rate limit.
    throttle: Throttle,
    pub(super) pace: Pace,
    disk: DiskWindow,
    /// Bytes of copies sent lately, less those of other pushes.
    lead_bytes: isize,
}

#[derive(Debug)]
struct LoadedCopy {
    read: FinishedRead,
    /// The rest of the encoded push. `None` if the read failed, or the follower takes no parts.
    unsent: Option<Bytes>,
}

impl Copies {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.reads == 0 && self.loaded.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.loaded.clear();
    }

    /// A push reaches the disk only with its last part, so one that has begun goes on. So does one on credit, or its move might never end.
    fn disk_wait_ms(&mut self, now: Now) -> Option<u64> {
        let may_go = self.is_first_begun || self.pace.has_credit();
        self.disk.wait_ms(now.monotonic_us).filter(|_| !may_go)
    }
}

impl FollowerStream {
    /// A response with a copy, or one with other pushes. If both are ready, they get equal shares of the connection.
    pub(super) fn compose_in_turn(self: &Arc<Self>) -> ResponseBuilder {
        let state = self.state.lock();
        let is_first = !state.copies.is_empty() && state.copies.lead_bytes < 0;
        drop(state);
        if is_first && let Some(copy) = self.compose_copy() {
            return copy;
        }
        let live = self.compose();
        let mut state = self.state.lock();
        let copies = &mut state.copies;
        copies.lead_bytes =
            copies.lead_bytes.saturating_sub_unsigned(live.bytes).max(-LEAD_BYTES_MAX);
        let has_copies = !copies.is_empty();
        drop(state);
        if live.bytes > 0 {
            self.budget.live_bytes.fetch_add(live.bytes, Relaxed);
        }
        if has_copies && live.is_empty() { self.compose_copy().unwrap_or(live) } else { live }
    }

    pub(super) fn queue_copy(&self, partition: Arc<Partition>) {
        let copies = &mut self.state.lock().copies;
        if copies.is_empty() {
            // Traffic from before the move earns nothing.
            self.budget.live_bytes.store(0, Relaxed);
            copies.pace.forfeit_credit();
        }
        copies.waiting.push_back(partition);
    }

    /// Time until a copy that is held back may go. `None` if a read or an acknowledgement will wake the stream.
    pub(super) fn copy_wait_ms(&self, state: &mut StreamState) -> Option<u64> {
        if !state.has_room_for_copy() {
            return None;
        }
        match self.throttle_wait_ms(&mut state.copies) {
            0 => {
                let (copies, now) = (&mut state.copies, self.pace_time());
                copies.disk_wait_ms(now).or_else(|| copies.pace.wait_ms(now))
            }
            wait_ms => Some(wait_ms),
        }
    }

    /// The follower has flushed a partition up to `end`.
    pub(in crate::replication::serving) fn copies_flushed(
        &self,
        id: TopicIdPartition,
        end: Offset,
    ) {
        self.update_disk_window(|copies| {
            let (round_trip_us, now) = (copies.pace.usual_round_trip_us(), self.pace_time());
            copies.disk.flushed(id, end, round_trip_us, now.monotonic_us);
        });
    }

    /// The follower begins a new session for a partition.
    pub(in crate::replication::serving) fn forget_copies(&self, id: TopicIdPartition) {
        self.update_disk_window(|copies| copies.disk.forget(id));
    }

    fn update_disk_window(&self, update: impl FnOnce(&mut Copies)) {
        if self.has_unflushed_copies.load(Relaxed) {
            let mut state = self.state.lock();
            update(&mut state.copies);
            self.has_unflushed_copies.store(!state.copies.disk.is_empty(), Relaxed);
            drop(state);
            self.filled.notify_one();
        }
    }

    pub(super) fn pace_time(&self) -> Now {
        let clock = self.hub.clock();
        Now { monotonic_us: clock.monotonic_ns() / 1_000, wall_ms: clock.now().0 }
    }

    fn compose_copy(self: &Arc<Self>) -> Option<ResponseBuilder> {
        let mut response = ResponseBuilder::default();
        while response.is_empty()
            && self.skip_ended_copies(&mut response)
            && let Some(read) = self.take_copy(&mut response)
        {
            // After a last part, the follower has the push already.
            let unsent = &mut ResponseBuilder::default();
            let target = if response.message.part.is_some() { unsent } else { &mut response };
            match self.take_loaded(read, target) {
                Some(it) if it.is_copied_on(self) => self.state.lock().copies.waiting.push_back(it),
                Some(it) => self.state.lock().listed.push_back(it),
                None => {}
            }
        }
        self.start_copy_reads(&mut response);
        if response.is_empty() {
            return None;
        }
        let mut state = self.state.lock();
        response.message.answers = std::mem::take(&mut state.answers);
        let copies = &mut state.copies;
        copies.lead_bytes =
            copies.lead_bytes.saturating_add_unsigned(response.bytes).min(LEAD_BYTES_MAX);
        copies.throttle.spend(response.bytes);
        self.budget.throttle.lock().spend(response.bytes);
        Some(response)
    }

    /// Drops the loaded copies whose sessions have ended. Their logs may have been cut during the read, and they would use up the throttle.
    /// Returns whether the response can take a part of the next one.
    fn skip_ended_copies(self: &Arc<Self>, response: &mut ResponseBuilder) -> bool {
        let first = || {
            let state = self.state.lock();
            state.copies.loaded.front().map(|it| (Arc::clone(&it.read.partition), it.read.cursor))
        };
        while let Some((partition, cursor)) = first() {
            if partition.is_in_session(self, &cursor) {
                return true;
            }
            let copies = &mut self.state.lock().copies;
            copies.loaded.pop_front();
            if std::mem::take(&mut copies.is_first_begun) {
                response.message.part = Some(proto::PushPart::default());
                break;
            }
        }
        false
    }

    /// Adds the next part to the response, if one may go. Returns the read if that was its last part, or if it goes whole.
    fn take_copy(&self, response: &mut ResponseBuilder) -> Option<FinishedRead> {
        let mut state = self.state.lock();
        if !state.has_room_for_copy() {
            return None;
        }
        let StreamState { copies, window, .. } = &mut *state;
        copies.pace.earn(0, self.budget.live_bytes.swap(0, Relaxed));
        if self.throttle_wait_ms(copies) > 0 {
            copies.pace.forfeit_credit();
            return None;
        }
        let now = self.pace_time();
        if copies.disk_wait_ms(now).is_some() {
            return None;
        }
        if let LoadedCopy { read, unsent: Some(unsent) } = copies.loaded.front_mut()? {
            let wanted = unsent.len().min(self.part_bytes_max());
            response.bytes = copies.pace.take(wanted, window.sent_count() + 1, now)?;
            response.sizes.push((read.partition.id(), response.bytes));
            let bytes = unsent.split_to(response.bytes);
            response.message.part = Some(proto::PushPart { bytes, is_last: unsent.is_empty() });
            copies.is_first_begun = !unsent.is_empty();
            if copies.is_first_begun {
                return None;
            }
            let bytes = read.batches.iter().flatten().map(Bytes::len).sum();
            copies.disk.sent(read.partition.id(), read.cursor.from, bytes, now.monotonic_us);
            self.has_unflushed_copies.store(true, Relaxed);
        }
        copies.loaded.pop_front().map(|copy| copy.read)
    }

    /// One second's worth. A part is charged after it is sent, so a larger one would let a small partition pass any throttle.
    fn part_bytes_max(&self) -> usize {
        let of_leader = self.hub.configs().leader_catch_up_rate;
        let rate = of_leader.min(self.hub.follower_catch_up_rate(self.node));
        usize::try_from(rate).unwrap_or(usize::MAX).max(1)
    }

    /// How long copies must wait, under both the leader's and the follower's rate limit.
    fn throttle_wait_ms(&self, copies: &mut Copies) -> u64 {
        let (now, of_leader) = (self.hub.now(), self.hub.configs().leader_catch_up_rate);
        let all = self.budget.throttle.lock().wait_ms(of_leader, now);
        all.max(copies.throttle.wait_ms(self.hub.follower_catch_up_rate(self.node), now))
    }

    fn start_copy_reads(self: &Arc<Self>, response: &mut ResponseBuilder) {
        let next = || {
            let copies = &mut self.state.lock().copies;
            let has_room = copies.reads + copies.loaded.len() < READS_MAX;
            copies.waiting.pop_front_if(|_| has_room)
        };
        while let Some(partition) = next() {
            match partition.next_copy(self, PUSH_BYTES) {
                NextPush::Cold { cursor, slice } => {
                    self.state.lock().copies.reads += 1;
                    let stream = Arc::clone(self);
                    spawn_blocking(move || {
                        stream.load_copy(PendingRead { partition, cursor, slice })
                    });
                }
                NextPush::Closed { session } => response.close(partition.id(), session),
                _ => {}
            }
        }
    }

    /// Waits for the disk.
    fn load_copy(&self, PendingRead { partition, cursor, slice }: PendingRead) {
        let _critical = Critical::enter("a read for a new replica");
        let batches = slice.load();
        let unsent = batches.as_ref().ok().map(|batches| {
            let push = partition.preview_push(cursor, batches.clone());
            wire::push_to_proto(partition.id(), &push.cursor, push.batches, push.appended_at)
                .encode_to_vec()
                .into()
        });
        let read = FinishedRead { partition, cursor, batches };
        let mut state = self.state.lock();
        state.copies.reads -= 1;
        state.copies.loaded.push_back(LoadedCopy { read, unsent });
        drop(state);
        self.filled.notify_one();
    }
}

impl StreamState {
    /// Whether a copy is loaded, and the follower's windows admit it.
    fn has_room_for_copy(&self) -> bool {
        let next = self.copies.loaded.front().map(|copy| copy.read.partition.id());
        next.is_some_and(|id| self.window.has_room() && self.window.has_room_for(id))
    }
}
