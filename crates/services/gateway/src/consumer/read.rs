//! One Read: the records of a whole topic, from a start or a cursor, up to its present end or indefinitely.
//!
//! ```text
//!  a partition ─► lookups ─► reader ─► responses, each with the cursor ─► its end, without `follow`
//!                    ▲          │
//!                    └──────────┘ its offset is out of range, or its broker does not know it yet
//! ```
//!
//! The cursor moves only with the response that has the records, so a client can go on from any response without a gap or a repeat.

mod lookups;

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::{Cursor, FetchPartition, OffsetQuery, TopicShape, Wanted, awaits_leader};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{Caller, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicName};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::fetched::{Piece, with_records};
use super::hands::{Brought, Hands};
use super::offsets::offset_query;
use super::reader::{self, Cut, Reader, STARTS_WAIT_MAX, Terms};
use super::{fetch, reading};
use crate::convert;
use crate::decode::Form;
use crate::room::Room;
use crate::shared::{OWN_CHANGE_WAIT_MAX, Shared, unknown_topic};
use crate::streams::responses_of;
use lookups::{Found, Lookups, Question};

/// The wait of an idle stream's fetch. It costs nothing meanwhile.
const FETCH_WAIT: Duration = Duration::from_secs(30);

/// An idle stream looks at its topic when the metadata changes, but at most this often.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Retention may delete a partition's first record just after it was looked up. For so long, the reader then gets the new first one.
const FIRST_RECORD_TIME: Duration = Duration::from_secs(5);

/// A stream that has caught up, and whose cursor is longer than this and than its records, lets more records gather.
const SHORT_CURSOR_BYTES_MAX: usize = 1024;
/// It waits so long for each byte of the cursor, which keeps the cursors below 100 kB a second.
const CURSOR_BYTE_PAUSE: Duration = Duration::from_micros(10);

type Messages = reader::Messages<proto::ReadResponse>;

struct Read<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
    messages: &'a Messages,
    request: Request,
    /// As it was when partitions were last taken up.
    shape: TopicShape,
    cursor: Cursor,
    /// The cursor has changed since the last response.
    is_cursor_new: bool,
    /// Without `follow`: where each partition ends.
    ends: HashMap<i32, Offset>,
    /// The partitions that start at their first record and have sent nothing yet, each with the time when that was found.
    unread: HashMap<i32, Instant>,
    lookups: Lookups<'a>,
    reader: Reader,
    hands: Hands,
    /// The earliest time for the next fetch.
    fetch_at: Option<Instant>,
}

/// What a valid request asks for, apart from its [`Terms`].
struct Request {
    topic: TopicName,
    /// Empty: all.
    partitions: BTreeSet<i32>,
    /// For the partitions that the cursor lacks.
    start: OffsetQuery,
    follows: bool,
    skips_deleted: bool,
}

/// The responses of one call. The work is done in a task of its own.
pub(super) fn records(
    shared: Arc<Shared>,
    request: proto::ReadRequest,
    context: CallContext,
    room: Room,
) -> BoxStream<'static, Result<Encoded<proto::ReadResponse>, tonic::Status>> {
    let (messages, stream) = mpsc::channel(reader::MESSAGES_WAITING_MAX);
    let task = tokio::spawn(async move {
        let work = pin!(async {
            let mut read = Read::new(&shared, &context.caller, &messages, request, room).await?;
            read.begin().await?;
            read.run().await
        });
        if let Err(error) = reader::while_open(&shared, &context, &messages, work).await {
            // The send fails only if the client has disconnected.
            let _ = messages.send(Err(error.into())).await;
        }
    });
    responses_of(task, stream)
}

impl<'a> Read<'a> {
    async fn new(
        shared: &'a Arc<Shared>,
        caller: &'a Arc<Caller>,
        messages: &'a Messages,
        request: proto::ReadRequest,
        room: Room,
    ) -> Result<Self, Error> {
        let (request, terms, mut cursor) = validate(request)?;
        let topic = &request.topic;
        reading::check(shared.authorizer.admit(caller)?, topic)?;
        let look = || TopicShape::of(&shared.feed, topic.as_str());
        let mut shape = look().ok_or_else(|| unknown_topic(topic))?;
        // The gateway that gave the cursor out may have heard of new partitions before this one.
        let until = Instant::now() + OWN_CHANGE_WAIT_MAX;
        while cursor.is_ahead_of(shape)
            && timeout_at(until, changed(shared, topic, shape)).await.is_ok()
        {
            shape = look().ok_or_else(|| unknown_topic(topic))?;
        }
        // A client would repeat the call for ever if an absent partition had Kafka's retriable code.
        let fitted = cursor.fit(topic.as_str(), shape, &request.partitions);
        fitted.map_err(|error| Error::invalid_request(error.message))?;
        Ok(Self {
            lookups: Lookups::new(shared, caller, topic.clone(), terms.isolation),
            hands: Hands::new(Arc::clone(shared), Arc::clone(caller), room),
            reader: Reader::new(terms),
            shared,
            caller,
            messages,
            request,
            shape,
            cursor,
            is_cursor_new: true,
            ends: HashMap::new(),
            unread: HashMap::new(),
            fetch_at: None,
        })
    }

    /// Finds where the partitions start and end, and sends the first cursor.
    async fn begin(&mut self) -> Result<(), Error> {
        let Request { start, follows, .. } = self.request;
        for (partition, offset) in self.cursor.offsets.clone() {
            if follows {
                self.follow(partition, Offset(offset));
            } else {
                self.lookups.ask(partition, Question::End(Offset(offset)));
            }
        }
        for partition in self.cursor.missing(self.shape, &self.request.partitions) {
            self.lookups.ask(partition, Question::Start { start, with_end: !follows });
        }
        // A partition that a cursor lacks is read from its first record, so only that start can be found later.
        let may_leave_some = follows && matches!(start, OffsetQuery::Earliest);
        let all = async {
            while !self.lookups.is_empty() {
                let found = self.lookups.next().await?;
                self.place(found).await?;
            }
            Ok::<_, Error>(())
        };
        let wait_max = if may_leave_some { STARTS_WAIT_MAX } else { Duration::MAX };
        timeout(wait_max, all).await.unwrap_or(Ok(()))?;
        self.send_cursor().await;
        Ok(())
    }

    async fn run(&mut self) -> Result<(), Error> {
        loop {
            // Partitions are fetched by name, so this must come between a fetch and its response.
            self.look_at_topic()?;
            if self.reader.is_due(&mut self.hands, self.messages.capacity() > 0) {
                if let Some(cut) =
                    self.reader.cut(self.shared, self.caller, &mut self.hands).await?
                {
                    self.send_records(cut).await?;
                }
                continue;
            }
            let has_work = self.reader.has_work(&self.hands);
            let is_over = !has_work && self.lookups.is_empty() && !self.request.follows;
            let may_tell = self.lookups.is_empty() && self.messages.capacity() > 0;
            if self.is_cursor_new && (is_over || may_tell) {
                self.send_cursor().await;
            }
            if is_over {
                return Ok(());
            }
            let Self { shared, messages, fetch_at, ref reader, ref hands, .. } = *self;
            tokio::select! {
                biased;
                found = self.lookups.next() => self.place(found?).await?,
                brought = wait(shared, reader, hands, messages, fetch_at), if has_work => if let Some(brought) = brought {
                    self.reader.accept(&mut self.hands, brought).await?;
                    self.stop_at_ends();
                },
                () = changed(shared, &self.request.topic, self.shape) => {}
                () = hands.overdue() => {}
            }
        }
    }

    // ------------------------------------------------------------------- Partitions

    /// Fails if the topic is gone, and takes up its new partitions.
    fn look_at_topic(&mut self) -> Result<(), Error> {
        let Request { topic, partitions, follows, .. } = &self.request;
        let shape = TopicShape::of(&self.shared.feed, topic.as_str());
        let Some(shape) = shape.filter(|shape| shape.id == self.shape.id) else {
            let message = format!("topic {topic} has been deleted");
            return Err(Error { message, ..unknown_topic(topic) });
        };
        if *follows && partitions.is_empty() {
            for partition in self.cursor.grow(shape) {
                self.is_cursor_new = true;
                self.follow(partition, Offset(0));
            }
        }
        self.shape = shape;
        Ok(())
    }

    async fn place(&mut self, found: Found) -> Result<(), Error> {
        let Found { partition, question, offset, end } = found;
        match question {
            Question::Start { start: OffsetQuery::Earliest, .. } => {
                self.unread.insert(partition, Instant::now());
            }
            Question::OutOfRange(_) => {
                let is_unread =
                    self.unread.get(&partition).is_some_and(|at| at.elapsed() < FIRST_RECORD_TIME);
                if !is_unread && !self.request.skips_deleted {
                    return Err(self.lookups.deleted(&self.cursor, partition, offset).await);
                }
            }
            Question::Start { .. } | Question::End(_) | Question::Retry(_) => {}
        }
        self.is_cursor_new |= self.cursor.offsets.insert(partition, offset.0) != Some(offset.0);
        self.ends.extend(end.map(|end| (partition, end)));
        self.follow(partition, offset);
        Ok(())
    }

    fn follow(&mut self, partition: i32, offset: Offset) {
        if self.ends.get(&partition).is_none_or(|end| offset < *end) {
            let (max_bytes, reader_epoch) = (self.reader.terms.max_bytes, LeaderEpoch::NONE);
            self.reader.partitions.push(FetchPartition {
                topic: self.request.topic.clone(),
                partition: PartitionIndex(partition),
                wanted: Wanted { offset, max_bytes, reader_epoch },
            });
        }
    }

    fn stop_at_ends(&mut self) {
        for hand in &mut self.hands.list {
            if let Some(end) = self.ends.get(&hand.partition.partition.0) {
                hand.stop_at(*end);
            }
        }
    }

    // ------------------------------------------------------------------- Responses

    async fn send_cursor(&mut self) {
        let response = with_records(Vec::new(), self.cursor.to_compact());
        let lease = self.hands.room.outlet.lease(response.0.len());
        self.is_cursor_new = false;
        // The send fails only if the client is gone, which ends the task.
        let _ = self.messages.send(Ok((response, Some(lease)))).await;
    }

    /// If a partition has failed for good, it still sends the records that were read before.
    async fn send_records(&mut self, Cut { pieces, mut lease, .. }: Cut) -> Result<(), Error> {
        let results: Vec<_> = pieces.iter().map(|piece| self.advance(piece)).collect();
        if !self.ends.is_empty() {
            let is_open =
                |it: &FetchPartition| Some(&it.wanted.offset) < self.ends.get(&it.partition.0);
            self.reader.partitions.retain(is_open);
        }
        if self.is_cursor_new {
            let cursor = self.cursor.to_compact();
            self.fetch_at = pause_after(&pieces, &cursor).map(|pause| Instant::now() + pause);
            let response = with_records(pieces, cursor);
            lease.resize(response.0.len());
            self.is_cursor_new = false;
            let _ = self.messages.send(Ok((response, Some(lease)))).await;
        }
        results.into_iter().collect()
    }

    /// Moves the cursor past a piece, and decides what follows from its error.
    fn advance(&mut self, piece: &Piece) -> Result<(), Error> {
        let proto::FetchedPartition { partition, next_offset, ref error, .. } = piece.answer;
        if self.cursor.offsets.insert(partition, next_offset) != Some(next_offset) {
            self.is_cursor_new = true;
            self.unread.remove(&partition);
        }
        let Some(error) = error.clone().map(Error::from_detail) else { return Ok(()) };
        let question = match error.code {
            ErrorCode::OffsetOutOfRange => Question::OutOfRange(Offset(next_offset)),
            _ if awaits_leader(&error) => Question::Retry(Offset(next_offset)),
            _ => return Err(lookups::of_partition(partition, error)),
        };
        self.lookups.ask(partition, question);
        Ok(())
    }
}

fn validate(request: proto::ReadRequest) -> Result<(Request, Terms, Cursor), Error> {
    use proto::OffsetSpec::{Earliest, Latest, Timestamp, Unspecified};
    let topic = convert::topic_name(&request.topic)?;
    convert::at_most("the number of partitions", request.partitions.len(), fetch::PARTITIONS_MAX)?;
    let start = match (proto::OffsetSpec::try_from(request.start), request.timestamp_ms) {
        (Ok(Unspecified | Earliest), 0) => OffsetQuery::Earliest,
        (Ok(Latest), 0) => OffsetQuery::Latest,
        (Ok(Timestamp), time_ms) => offset_query("start", request.start, time_ms)?,
        (Ok(Unspecified | Earliest | Latest), _) => {
            let problem = "start must be OFFSET_SPEC_TIMESTAMP with timestamp_ms";
            return Err(Error::invalid_request(problem));
        }
        _ => {
            let problem =
                "start must be OFFSET_SPEC_EARLIEST, OFFSET_SPEC_LATEST or OFFSET_SPEC_TIMESTAMP";
            return Err(Error::invalid_request(problem));
        }
    };
    let (start, cursor) = match Cursor::parse(&request.cursor)? {
        Some(cursor) => (OffsetQuery::Earliest, cursor),
        None if request.cursor.is_empty() => (start, Cursor::default()),
        None => {
            let problem = "cursor is neither that of a response, nor a list such as 0:17,1:5";
            return Err(Error::invalid_request(problem));
        }
    };
    let max_bytes = fetch::bytes_or("max_bytes", request.max_bytes, reader::MESSAGE_BYTES_DEFAULT)?;
    let terms = Terms {
        form: Form::Records,
        isolation: convert::isolation_level(request.isolation_level)?,
        rack: convert::rack(request.rack)?,
        min_bytes: 1,
        max_bytes: max_bytes as usize,
        max_wait: FETCH_WAIT,
        leader_wait_max: Duration::MAX,
    };
    let request = Request {
        topic,
        partitions: request.partitions.into_iter().collect(),
        start,
        follows: request.follow,
        skips_deleted: request.skip_deleted,
    };
    Ok((request, terms, cursor))
}

/// Waits until the records in hand may be sent, or fetches if there are none. The future may be dropped.
async fn wait(
    shared: &Shared,
    reader: &Reader,
    hands: &Hands,
    messages: &Messages,
    fetch_at: Option<Instant>,
) -> Option<Brought> {
    // This fails only if the client is gone, which ends the task.
    drop(messages.reserve().await);
    if let Some(time) = fetch_at.filter(|time| *time > Instant::now()) {
        sleep_until(time).await;
    }
    reader.wait(shared, hands, usize::MAX).await
}

/// Resolves when the topic is no longer as it was known.
async fn changed(shared: &Shared, topic: &TopicName, known: TopicShape) {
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

/// Without this pause, each single new record of a topic with thousands of partitions would come with kilobytes of cursor.
fn pause_after(pieces: &[Piece], cursor: &str) -> Option<Duration> {
    let record_bytes: usize = pieces.iter().map(|piece| piece.bytes).sum();
    let has_caught_up = |piece: &Piece| piece.answer.next_offset >= piece.answer.last_stable_offset;
    let is_swamped = cursor.len() > record_bytes.max(SHORT_CURSOR_BYTES_MAX);
    (is_swamped && pieces.iter().all(has_caught_up))
        .then(|| CURSOR_BYTE_PAUSE * u32::try_from(cursor.len()).unwrap_or(u32::MAX))
}
