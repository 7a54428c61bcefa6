//! The one way in which records get from the brokers to a gRPC or HTTP client (docs/internals/reading.md).
//!
//! ```text
//!  add ─► look-up ─► fetch ─► in hand ─► cut: a message, with its memory
//!            ▲         │  ▲      │
//!            └─────────┘  └──────┘ given back, if there is no memory or the client takes nothing
//!   the log may have changed
//! ```
//!
//! A call adds its partitions, and then takes [`Event`]s. A position moves only with the message that has the records before it, or when
//! the call has heard of a [`Gap`].

mod fetches;
mod gap;
mod hands;
mod in_hand;
mod lookups;
mod matcher;
mod permitted;
mod track;

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use indexmap::IndexMap;
use thalweg_metadata_core::access::QuotaKind::{ConsumerBytes, RequestTime};
use thalweg_routes::{OffsetQuery, Position, TopicShape};
use thalweg_rpc::Error;
use thalweg_rpc::unsent::{MessageMemory, Share};
use thalweg_types::{Caller, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, sleep, sleep_until};

pub(super) use crate::decode::Purpose;
use crate::decode::{Form, Limits, RECORD_OVERHEAD_BYTES, SLICE_TIME};
use crate::room::ResponseRoom;
use crate::shared::{Shared, unknown_topic};
use fetches::Fetches;
pub(super) use gap::{Cause, Gap};
use hands::Hands;
pub(super) use in_hand::Piece;
use lookups::{Lookups, Question};
pub(super) use matcher::Matcher;
pub(super) use permitted::check as check_right;
use track::Stage;
pub(super) use track::{Start, Track};

/// A reader waits so long for all its start offsets. Then it begins with the partitions that have one.
pub(super) const STARTS_WAIT_MAX: Duration = Duration::from_millis(250);

/// Pause before brokers are asked again, if they could not answer or their records could not be sent.
const PAUSE: Duration = Duration::from_millis(50);

/// An idle reader looks at its topic when the metadata changes, but at most this often.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// A group's member takes as much memory as so many more partitions, and half as much again for each of its own.
const MEMBER_PARTITIONS: usize = 22;

pub(super) struct Reader {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    pub(super) terms: Terms,
    /// In the order in which they were added.
    tracks: IndexMap<TopicPartition, Track>,
    tracks_memory: Option<Share>,
    whole: Option<Whole>,
    lookups: Lookups,
    fetches: Fetches,
    hands: Hands,
    /// For the next [`Event::Placed`].
    placed: Vec<(TopicPartition, Option<OffsetQuery>)>,
    events: VecDeque<Event>,
}

/// How a call reads.
pub(super) struct Terms {
    pub(super) form: Form,
    pub(super) isolation: IsolationLevel,
    pub(super) rack: String,
    pub(super) matcher: Option<Arc<Matcher>>,
    /// Of one message.
    pub(super) max_bytes: usize,
    pub(super) min_bytes: usize,
    pub(super) max_wait: Duration,
    /// After so long without a leader, a partition fails.
    pub(super) leader_wait_max: Duration,
    /// A stream fetches when its client has room, and ahead if that is fast. Any other call fetches once for each message.
    pub(super) is_stream: bool,
    /// Its client takes only a few records at a time.
    pub(super) is_paced: bool,
    /// Its call is a member of a group, which takes more memory.
    pub(super) is_member: bool,
    pub(super) survey: Survey,
}

/// Whether a reader first asks where each log begins and ends, without waiting for its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Survey {
    None,
    AndStop,
    AndFollow,
}

/// The topic of a reader that cannot outlive it.
struct Whole {
    topic: TopicName,
    /// As it was when partitions were last taken up, and at the last look.
    shape: TopicShape,
    seen: TopicShape,
    /// The `max_bytes` of added partitions, if those are read.
    added_bytes: Option<usize>,
}

/// What a call's client could take now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Appetite {
    /// No more is fetched.
    pub(super) bytes: usize,
    pub(super) may_send: bool,
}

#[derive(Debug)]
pub(super) enum Event {
    /// Call [`Reader::cut`].
    Records,
    /// These partitions have their first position. Each comes with the query that has found it.
    Placed(Vec<(TopicPartition, Option<OffsetQuery>)>),
    /// The partition waits for [`Reader::go_on`].
    Gap(TopicPartition, Gap),
    /// The partition is read no longer.
    Failed(TopicPartition, Error),
    /// A survey or a look-up has ended, and found nothing wrong.
    Seen,
    /// A fetch has found no records.
    Idle,
}

/// The content of one message.
pub(super) struct Cut {
    /// At most one for each partition. One without bytes only moves its position.
    pub(super) pieces: Vec<Piece>,
    pub(super) lease: MessageMemory,
}

impl Appetite {
    pub(super) const NONE: Self = Self::of(0);

    pub(super) const fn of(bytes: usize) -> Self {
        Self { bytes, may_send: bytes > 0 }
    }
}

impl Terms {
    /// Of a stream that waits for leaders, and sends each record at once.
    pub(super) fn new(
        form: Form,
        isolation: IsolationLevel,
        rack: String,
        max_bytes: usize,
    ) -> Self {
        Self {
            form,
            isolation,
            rack,
            matcher: None,
            max_bytes,
            min_bytes: 1,
            // It costs nothing while it waits.
            max_wait: Duration::from_secs(30),
            leader_wait_max: Duration::MAX,
            is_stream: true,
            is_paced: false,
            is_member: false,
            survey: Survey::None,
        }
    }
}

impl Reader {
    pub(super) fn new(
        shared: &Arc<Shared>,
        caller: &Arc<Caller>,
        room: ResponseRoom,
        terms: Terms,
    ) -> Self {
        Self {
            lookups: Lookups::new(Arc::clone(shared), Arc::clone(caller), terms.isolation),
            hands: Hands::new(Arc::clone(shared), Arc::clone(caller), room),
            shared: Arc::clone(shared),
            caller: Arc::clone(caller),
            terms,
            tracks: IndexMap::new(),
            tracks_memory: None,
            whole: None,
            fetches: Fetches::default(),
            placed: Vec::new(),
            events: VecDeque::new(),
        }
    }

    // ------------------------------------------------------------------- Partitions

    /// Fails before it takes any partition, if there is no memory for them all.
    pub(super) fn add(
        &mut self,
        tracks: impl ExactSizeIterator<Item = (TopicPartition, Track)>,
    ) -> Result<(), Error> {
        self.hold(self.tracks.len() + tracks.len())?;
        self.tracks.reserve_exact(tracks.len());
        let image = self.shared.feed.image();
        for (name, mut track) in tracks {
            track.topic_id = track.topic_id.or_else(|| Some(image.topic(name.topic.as_str())?.id));
            match track.start {
                Start::At(_) => self.placed.push((name.clone(), None)),
                Start::Query(query) => {
                    self.lookups.ask(&name, &mut track, Question::Start(query));
                    self.fetches.pause(STARTS_WAIT_MAX);
                }
            }
            self.tracks.insert(name, track);
        }
        self.wake();
        Ok(())
    }

    /// Makes the reader fail once this topic is gone. With `added_bytes`, it takes up the topic's new partitions.
    pub(super) fn tie_to(
        &mut self,
        topic: TopicName,
        shape: TopicShape,
        added_bytes: Option<usize>,
    ) {
        self.whole = Some(Whole { topic, shape, seen: shape, added_bytes });
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.tracks.retain(|name, _| is_kept(name));
        self.placed.retain(|(name, _)| is_kept(name));
        self.forget(|name| !is_kept(name));
        // Giving memory back cannot fail.
        let _ = self.hold(self.tracks.len());
    }

    /// Tells each partition which offsets to read next, and how many bytes of them at a time. `None` pauses it.
    pub(super) fn steer(
        &mut self,
        aim: impl Fn(&TopicPartition) -> Option<(Range<Offset>, usize)>,
    ) {
        let (mut moved, mut is_changed) = (HashSet::new(), false);
        for (name, track) in &mut self.tracks {
            let aim = aim(name);
            if std::mem::replace(&mut track.is_paused, aim.is_none()) != aim.is_none() {
                is_changed = true;
                moved.extend(track.is_paused.then(|| name.clone()));
            }
            let Some((offsets, max_bytes)) = aim else { continue };
            is_changed |= std::mem::replace(&mut track.end, offsets.end) != offsets.end;
            track.max_bytes = max_bytes;
            if offsets.start != track.position.offset {
                // A stream that goes back stays in the log that it has read, so it must still notice if that was replaced.
                let stays = self.terms.is_stream && offsets.start < track.position.offset;
                let known = if stays { track.position } else { Position::at(offsets.start) };
                track.move_to(Position { offset: offsets.start, ..known });
                moved.insert(name.clone());
            } else if track.stage == Stage::Stopped {
                track.stage = Stage::Behind;
                moved.insert(name.clone());
            }
        }
        if is_changed || !moved.is_empty() {
            self.forget(|name| moved.contains(name));
            self.wake();
        }
    }

    /// Moves a partition past its gap.
    pub(super) fn go_on(&mut self, name: &TopicPartition, position: Position) {
        if let Some(track) = self.tracks.get_mut(name) {
            if position.offset < track.position.offset {
                // The log may never reach its former end again.
                (track.first_end, track.end) = (None, Offset::MAX);
            }
            track.move_to(position);
            self.wake();
        }
    }

    pub(super) fn tracks(&self) -> &IndexMap<TopicPartition, Track> {
        &self.tracks
    }

    /// Of the topic that the reader is tied to, as it was when partitions were last taken up.
    pub(super) fn shape(&self) -> Option<TopicShape> {
        self.whole.as_ref().map(|whole| whole.shape)
    }

    fn hold(&mut self, count: usize) -> Result<(), Error> {
        let user = &self.caller.identity.principal;
        let count =
            if self.terms.is_member { MEMBER_PARTITIONS + count + count / 2 } else { count };
        self.shared.budgets.hold_partitions(&mut self.tracks_memory, user, count)
    }

    /// Drops what was fetched or found for these partitions.
    fn forget(&mut self, is_meant: impl Fn(&TopicPartition) -> bool) {
        self.hands.give_back(&is_meant);
        self.events.retain(
            |it| !matches!(it, Event::Gap(name, _) | Event::Failed(name, _) if is_meant(name)),
        );
        self.fetches.cancel();
    }

    fn look_at_topic(&mut self) -> Result<(), Error> {
        let Some(Whole { topic, shape: known, seen, added_bytes }) = &mut self.whole else {
            return Ok(());
        };
        let shape = TopicShape::of(&self.shared.feed, topic.as_str());
        let Some(shape) = shape.filter(|shape| shape.id == known.id) else {
            let message = format!("topic {topic} has been deleted");
            return Err(Error { message, ..unknown_topic(topic) });
        };
        let added = known.partition_count..shape.partition_count;
        *seen = shape;
        let Some(max_bytes) = added_bytes.filter(|_| !added.is_empty()) else { return Ok(()) };
        *known = shape;
        let (topic, start) = (topic.clone(), Start::At(Position::at(Offset::ZERO)));
        self.add(added.map(|index| {
            let name = TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) };
            (name, Track::new(Some(shape.id), start, max_bytes))
        }))
    }

    // ------------------------------------------------------------------- Waiting

    /// Whether an event will come without any appetite.
    pub(super) fn is_looking(&self) -> bool {
        self.has_events() || !self.lookups.is_empty() || self.fetches.is_surveying()
    }

    /// Whether the next event is there already.
    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty() || !self.placed.is_empty()
    }

    /// Whether nothing is left to read or to tell.
    pub(super) fn is_over(&self) -> bool {
        !self.has_events() && self.tracks.values().all(Track::is_over)
    }

    pub(super) fn has_records(&self) -> bool {
        !self.hands.list.is_empty()
    }

    /// Whether the last message had no memory. The next fetch waits for it.
    pub(super) fn is_short(&self) -> bool {
        self.hands.is_short()
    }

    /// Lets so much time pass before the next fetch.
    pub(super) fn pause(&mut self, time: Duration) {
        self.fetches.pause(time);
    }

    /// Works until there is something to tell. The future may be dropped, and must be when the appetite changes.
    pub(super) async fn next(&mut self, appetite: Appetite) -> Result<Event, Error> {
        loop {
            while let Some(answer) = self.lookups.next().now_or_never() {
                self.take_answer(answer);
            }
            self.take_fetched()?;
            // Partitions are fetched by name, so this must come between a fetch and its message.
            self.look_at_topic()?;
            let is_due = appetite.may_send && (!self.terms.is_stream || self.hands.is_ready());
            if !self.placed.is_empty() {
                return Ok(Event::Placed(std::mem::take(&mut self.placed)));
            }
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.shed(is_due, appetite);
            self.start_survey();
            self.start_fetch(appetite);
            let Self { shared, whole, lookups, fetches, hands, .. } = self;
            let (has_records, paused_until) = (!hands.list.is_empty(), fetches.paused_until());
            tokio::select! {
                biased;
                answer = lookups.next() => self.take_answer(answer),
                () = fetches.arrival() => {}
                () = std::future::ready(()), if has_records && is_due => return Ok(Event::Records),
                () = hands.room.ready(), if has_records && appetite.may_send => {}
                () = hands.overdue() => {}
                () = or_never(paused_until.map(sleep_until)) => {}
                () = or_never(whole.as_ref().map(|it| changed(shared, &it.topic, it.seen))) => {}
            }
        }
    }

    /// Records that are not sent next must be counted, or go back.
    fn shed(&mut self, is_due: bool, appetite: Appetite) {
        let given_back = self.hands.shed(is_due);
        for (place, name) in given_back.iter().enumerate() {
            let Some((index, _, track)) = self.tracks.get_full_mut(name) else { continue };
            track.stage = Stage::Behind;
            if place == 0 {
                // The first has had its turn.
                self.fetches.turn = index + 1;
                self.fetches.cancel();
            }
        }
        if !given_back.is_empty() && !appetite.may_send && self.terms.is_stream {
            self.fetches.pause(PAUSE);
        }
    }

    // ------------------------------------------------------------------- Sending

    /// Makes the next message of the records in hand, with at most `records_max` of them, and `records_max_of` each partition.
    /// `None` if there is no memory for it, or nothing to say. Dropping the future loses records, so it must end the call.
    pub(super) async fn cut(
        &mut self,
        mut records_max: usize,
        records_max_of: impl Fn(&TopicPartition) -> usize,
    ) -> Result<Option<Cut>, Error> {
        let granted = self.hands.lease(self.terms.max_bytes, self.terms.matcher.is_some()).await;
        self.withhold_forbidden()?;
        let Some(lease) = granted else { return Ok(self.cut_passed()) };
        let max_bytes = self.terms.max_bytes.min(lease.bytes());
        let (mut pieces, mut used_bytes, began) = (Vec::new(), 0, Instant::now());
        for _ in 0..self.hands.list.len() {
            let Some(hand) = self.hands.list.front_mut() else { break };
            let track = &mut self.tracks[&hand.name];
            let left_bytes = max_bytes - used_bytes;
            let limits = Limits {
                bytes: left_bytes.min(track.max_bytes),
                first_bytes: if used_bytes == 0 { lease.bytes() } else { left_bytes },
                count: records_max.min(records_max_of(&hand.name)),
            };
            let (mut piece, error) = hand.take(limits).await;
            let has_moved = std::mem::replace(&mut track.position, hand.position) != hand.position;
            piece.answer = track.answer(&hand.name);
            if has_moved {
                track.unread_since = None;
                used_bytes += piece.bytes.max(RECORD_OVERHEAD_BYTES);
                records_max -= piece.offsets.len();
                pieces.push(piece);
            }
            let is_full = used_bytes >= max_bytes || !has_moved;
            match error {
                Some(error) => {
                    let name = hand.name.clone();
                    self.stop(&name, Event::Failed(name.clone(), error));
                }
                None if hand.is_empty() => drop(self.hands.list.pop_front()),
                None if is_full && self.terms.is_stream => break,
                // A client that takes a few records at a time need not finish this partition's whole fetch before it sees the others.
                None => self.hands.list.rotate_left(1),
            }
            let is_late = self.terms.matcher.is_some() && began.elapsed() >= SLICE_TIME;
            if used_bytes >= max_bytes || records_max == 0 || is_late {
                break;
            }
        }
        self.hands.release();
        Ok((!pieces.is_empty()).then_some(Cut { pieces, lease }))
    }

    /// A message is charged as it leaves. A filter also pays for the records that it has passed over,
    /// and for its time.
    pub(super) fn charge_filter(&mut self, pieces: &[Piece]) {
        let account = self.hands.room.account.as_ref().filter(|_| self.terms.matcher.is_some());
        let Some(account) = account else { return };
        let sum = |bytes: fn(&Piece) -> usize| pieces.iter().map(bytes).sum::<usize>();
        account
            .charge(ConsumerBytes, sum(|it| it.scanned.bytes).saturating_sub(sum(|it| it.bytes)));
        account.charge_time(pieces.iter().map(|piece| piece.scanned.time).sum());
        self.fetches.pause(account.owed(RequestTime));
    }

    /// A match that has to wait for its memory is fetched again. The records that the filter has passed on its way there are not.
    fn cut_passed(&mut self) -> Option<Cut> {
        let hand = self.hands.list.front_mut().filter(|_| self.terms.matcher.is_some())?;
        let (mut piece, track) = (hand.passed(), &mut self.tracks[&hand.name]);
        let has_moved = std::mem::replace(&mut track.position, hand.position) != hand.position;
        piece.answer = track.answer(&hand.name);
        has_moved.then(|| Cut { pieces: vec![piece], lease: self.hands.room.outlet.lease(0) })
    }

    /// A permission may have been revoked while the records waited for their client.
    fn withhold_forbidden(&mut self) -> Result<(), Error> {
        let rights = self.shared.authorizer.admit(&self.caller)?;
        let refused =
            |name: &TopicPartition| Some((name.clone(), check_right(rights, &name.topic).err()?));
        let refused: Vec<_> = self.hands.list.iter().filter_map(|it| refused(&it.name)).collect();
        for (name, error) in refused {
            self.stop(&name, Event::Failed(name.clone(), error));
        }
        Ok(())
    }

    fn stop(&mut self, name: &TopicPartition, event: Event) {
        self.tracks[name].stage = Stage::Stopped;
        self.hands.list.retain(|hand| hand.name != *name);
        self.events.push_back(event);
    }
}

/// Resolves when the topic is no longer as it was known.
pub(super) async fn changed(shared: &Shared, topic: &TopicName, known: TopicShape) {
    let mut changes = shared.feed.changed();
    let is_changed = || TopicShape::of(&shared.feed, topic.as_str()) != Some(known);
    changes.mark_unchanged();
    while !is_changed() {
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
        if !is_changed() {
            sleep(LOOK_PAUSE).await;
        }
    }
}

/// Never resolves if there is no future.
pub(super) async fn or_never<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}
