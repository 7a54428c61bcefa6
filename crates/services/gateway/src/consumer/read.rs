//! One Read: a [`Reader`] of a whole topic, from a start or a cursor, up to its present end or indefinitely.
//!
//! The cursor moves only with the response that has the records, so a client can go on from any response without a gap or a repeat.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::{Cursor, OffsetQuery, TopicShape};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, timeout, timeout_at};

use super::fetch;
use super::messages::{self, with_records};
use super::offsets::offset_query;
use super::reader::{
    self, Appetite, Cause, Cut, Event, Gap, Matcher, Piece, Reader, STARTS_WAIT_MAX, Start, Survey,
    Terms, Track,
};
use super::table::{Table, ends};
use crate::convert;
use crate::decode::{Form, Purpose};
use crate::registry::Registry;
use crate::room::ResponseRoom;
use crate::shared::{OWN_CHANGE_WAIT_MAX, Shared, unknown_topic};
use crate::streams::interrupted;

/// A following stream waits so long to check all positions of its cursor before its first response.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(1);

/// An error about deleted records waits so long for the other partitions' losses.
const COUNT_TIME_MAX: Duration = Duration::from_secs(2);

/// A stream that has caught up, and whose cursor is longer than this and than its records, lets more records gather.
const SHORT_CURSOR_BYTES_MAX: usize = 1024;
/// It waits so long for each byte of the cursor, which keeps the cursors below 100 kB a second.
const CURSOR_BYTE_PAUSE: Duration = Duration::from_micros(10);

type Messages = messages::Messages<proto::ReadResponse>;

struct Read<'a> {
    messages: &'a Messages,
    reader: Reader,
    room: ResponseRoom,
    skips_deleted: bool,
    table: Option<Table>,
    /// The last response, without its records.
    sent: proto::ReadResponse,
    /// The cursor may have changed since then.
    has_news: bool,
}

pub(super) async fn read(
    shared: Arc<Shared>,
    registry: Arc<Registry>,
    request: proto::ReadRequest,
    context: CallContext,
    room: ResponseRoom,
    messages: Messages,
) -> Result<(), Error> {
    let work = async {
        let (skips_deleted, sent) = (request.skip_deleted, proto::ReadResponse::default());
        let table = Table::of(&shared, &request)?;
        let (reader, wait_max) = open(&shared, &registry, request, &context, room.clone()).await?;
        let mut read =
            Read { messages: &messages, reader, room, skips_deleted, table, sent, has_news: true };
        read.begin(wait_max).await?;
        read.run().await
    };
    tokio::select! {
        biased;
        result = interrupted(&shared, &context, &messages) => result,
        result = work => result,
    }
}

/// The reader, and how long the first response may wait for partitions without a leader.
async fn open(
    shared: &Arc<Shared>,
    registry: &Arc<Registry>,
    request: proto::ReadRequest,
    context: &CallContext,
    room: ResponseRoom,
) -> Result<(Reader, Duration), Error> {
    let (topic, start) = (convert::topic_name(&request.topic)?, start(&request)?);
    convert::at_most("the number of partitions", request.partitions.len(), fetch::PARTITIONS_MAX)?;
    let max_bytes = fetch::bytes_or("max_bytes", request.max_bytes, messages::BYTES_DEFAULT)?;
    let partition_bytes =
        fetch::bytes_or("partition_max_bytes", request.partition_max_bytes, u32::MAX)? as usize;
    let isolation = convert::isolation_level(request.isolation_level)?;
    let terms = Terms {
        matcher: Matcher::of(request.filter, Purpose::Reading, registry, context)?,
        survey: if request.follow { Survey::AndFollow } else { Survey::AndStop },
        ..Terms::new(Form::Records, isolation, convert::rack(request.rack)?, max_bytes as usize)
    };
    reader::check_right(shared.rights(context)?, &topic)?;
    let named = BTreeSet::from_iter(request.partitions);
    let (shape, cursor) = find_topic(shared, &topic, &request.cursor).await?;
    // A client would repeat the call for ever if an absent partition had Kafka's retriable code.
    Cursor::check_named(topic.as_str(), shape, &named)
        .map_err(|it| Error::invalid_request(it.message))?;
    let positions = cursor.as_ref().map_or(&[][..], |cursor| &cursor.positions);
    let start = if cursor.is_some() { OffsetQuery::Earliest } else { start };
    let track = |index: i32| {
        let position = usize::try_from(index).ok().and_then(|index| *positions.get(index)?);
        let track = Track::new(
            Some(shape.id),
            position.map_or(Start::Query(start), Start::At),
            partition_bytes,
        );
        (TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) }, track)
    };
    let mut reader = Reader::new(shared, &context.caller, room, terms);
    if named.is_empty() {
        reader.add((0..shape.partition_count).map(track))?;
    } else {
        reader.add(named.iter().copied().map(track))?;
    }
    // The first partitions can fill a response. So a client that takes one from each call gets others first as it advances.
    let progress =
        positions.iter().flatten().fold(0_usize, |sum, it| sum.wrapping_add(it.offset.0 as usize));
    reader.begin_with(progress.wrapping_mul(0x9e37_79b9) >> 16);
    reader.tie_to(topic, shape, (request.follow && named.is_empty()).then_some(partition_bytes));
    let wait_max = match (request.follow, start) {
        (true, _) if cursor.is_some() => CHECK_WAIT_MAX,
        // A partition that a cursor lacks is read from its first record, so only that start can be found later.
        (true, OffsetQuery::Earliest) => STARTS_WAIT_MAX,
        _ => Duration::MAX,
    };
    Ok((reader, wait_max))
}

fn start(request: &proto::ReadRequest) -> Result<OffsetQuery, Error> {
    use proto::OffsetSpec::{Earliest, Latest, Timestamp, Unspecified};
    let problem = match (proto::OffsetSpec::try_from(request.start), request.timestamp_ms) {
        (Ok(Unspecified | Earliest), 0) => return Ok(OffsetQuery::Earliest),
        (Ok(Latest), 0) => return Ok(OffsetQuery::Latest),
        (Ok(Timestamp), time_ms) => return offset_query("start", request.start, time_ms),
        (Ok(Unspecified | Earliest | Latest), _) => {
            "start must be OFFSET_SPEC_TIMESTAMP with timestamp_ms"
        }
        _ => "start must be OFFSET_SPEC_EARLIEST, OFFSET_SPEC_LATEST or OFFSET_SPEC_TIMESTAMP",
    };
    Err(Error::invalid_request(problem))
}

/// The gateway that gave the cursor out may have heard of new partitions before this one.
async fn find_topic(
    shared: &Shared,
    topic: &TopicName,
    text: &str,
) -> Result<(TopicShape, Option<Cursor>), Error> {
    let until =
        Instant::now() + if text.contains(':') { Duration::ZERO } else { OWN_CHANGE_WAIT_MAX };
    loop {
        let parsed = shared.feed.with_image(|image| {
            let known = image.topic(topic.as_str()).ok_or_else(|| unknown_topic(topic))?;
            let shape = TopicShape { id: known.id, partition_count: known.partition_count() };
            Ok::<_, Error>((
                shape,
                (!text.is_empty()).then(|| Cursor::parse(text, topic.as_str(), image)),
            ))
        });
        let (shape, cursor) = parsed?;
        match cursor.transpose() {
            Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => {
                let waited = timeout_at(until, reader::changed(shared, topic, shape)).await;
                waited.map_err(|_| Error::invalid_request(error.message))?;
            }
            cursor => return Ok((shape, cursor?)),
        }
    }
}

impl Read<'_> {
    /// Finds where the partitions start and end, and sends the first cursor.
    async fn begin(&mut self, wait_max: Duration) -> Result<(), Error> {
        let until = Instant::now().checked_add(wait_max);
        while self.reader.is_looking() {
            tokio::select! {
                biased;
                event = self.reader.next(Appetite::NONE) => self.take(event?).await?,
                () = reader::or_never(until.map(tokio::time::sleep_until)) => break,
            }
        }
        self.send(None).await;
        Ok(())
    }

    async fn run(&mut self) -> Result<(), Error> {
        loop {
            let is_over = self.reader.terms.survey == Survey::AndStop && self.reader.is_over();
            let has_place = self.messages.capacity() > 0;
            if self.has_news && (is_over || (has_place && !self.reader.is_looking())) {
                self.send(None).await;
                continue;
            }
            if is_over {
                return Ok(());
            }
            tokio::select! {
                biased;
                _ = self.messages.reserve(), if !has_place => {}
                event = self.reader.next(Appetite::of(if has_place { usize::MAX } else { 0 })) => self.take(event?).await?,
            }
        }
    }

    async fn take(&mut self, event: Event) -> Result<(), Error> {
        match event {
            Event::Records => {
                if let Some(mut cut) = self.reader.cut(usize::MAX, |_| usize::MAX).await? {
                    if let Some(table) = &self.table {
                        table.thin(ends(&self.reader), &mut cut.pieces).await?;
                    }
                    self.send(Some(cut)).await;
                }
            }
            Event::Gap(name, gap)
                if self.skips_deleted && !matches!(gap.cause, Cause::BeyondEnd(_)) =>
            {
                self.reader.go_on(&name, gap.resume);
            }
            Event::Gap(name, gap) => return Err(self.refusal(&name, gap).await),
            Event::Failed(name, error) => {
                return Err(Error {
                    message: format!("partition {}: {}", name.partition, error.message),
                    ..error
                });
            }
            Event::Placed(_) | Event::Seen => self.has_news = true,
            Event::Idle => {}
        }
        Ok(())
    }

    /// It also counts the deleted records of the other partitions.
    async fn refusal(&mut self, name: &TopicPartition, gap: Gap) -> Error {
        let mut count = 0_u64;
        let counting = async {
            while gap.cause == Cause::Deleted && self.reader.is_looking() {
                match self.reader.next(Appetite::NONE).await {
                    Ok(Event::Gap(_, other)) if other.cause == Cause::Deleted => {
                        count += other.count()
                    }
                    Ok(_) => {}
                    Err(_) => break,
                }
            }
        };
        let _ = timeout(COUNT_TIME_MAX, counting).await;
        let elsewhere = if count > 0 {
            format!(", and {count} more in other partitions")
        } else {
            String::new()
        };
        let advice = match gap.cause {
            Cause::BeyondEnd(_) => "Start again without a cursor",
            _ => {
                "To go on, call Read with this cursor and skip_deleted, or start again without a cursor"
            }
        };
        gap.error(format_args!("partition {}", name.partition), &format!("{elsewhere}. {advice}"))
    }

    /// Sends nothing if there is nothing new to say.
    async fn send(&mut self, cut: Option<Cut>) {
        let Cut { mut pieces, mut lease } =
            cut.unwrap_or_else(|| Cut { pieces: Vec::new(), lease: self.room.outlet.lease(0) });
        let mut response = proto::ReadResponse {
            cursor: self.cursor(),
            caught_up: self.sent.caught_up
                || self.reader.tracks().values().all(Track::has_caught_up),
            ..Default::default()
        };
        self.has_news = false;
        if pieces.is_empty()
            && (&response.cursor, response.caught_up) == (&self.sent.cursor, self.sent.caught_up)
        {
            return;
        }
        if self.sent.undecided_reason.is_empty() {
            response.undecided_reason = pieces
                .iter_mut()
                .find_map(|it| it.scanned.undecided_reason.take())
                .unwrap_or_default();
            self.sent.undecided_reason.clone_from(&response.undecided_reason);
        }
        self.pace(&pieces, &response.cursor);
        let message = with_records(&response, pieces);
        (self.sent.cursor, self.sent.caught_up) = (response.cursor, response.caught_up);
        lease.resize(message.0.len());
        // The send fails only if the client is gone, which ends the task.
        let _ = self.messages.send(Ok((message, Some(lease)))).await;
    }

    fn cursor(&self) -> String {
        let Some(shape) = self.reader.shape() else { return String::new() };
        let mut positions = vec![None; shape.partition_count.unsigned_abs() as usize];
        for (name, track) in self.reader.tracks() {
            positions[name.partition.0.unsigned_abs() as usize] =
                Some(track.position).filter(|it| it.offset >= Offset::ZERO);
        }
        Cursor { topic_id: shape.id, positions }.to_string()
    }

    fn pace(&mut self, pieces: &[Piece], cursor: &str) {
        let record_bytes: usize = pieces.iter().map(|piece| piece.bytes).sum();
        self.reader.charge_filter(pieces);
        // Without a pause, each single new record of a topic with thousands of partitions would come with kilobytes of cursor.
        let is_at_end = |piece: &Piece| piece.answer.next_offset >= piece.answer.last_stable_offset;
        let is_swamped = cursor.len() > record_bytes.max(SHORT_CURSOR_BYTES_MAX);
        if is_swamped && self.sent.caught_up && !pieces.is_empty() && pieces.iter().all(is_at_end) {
            self.reader.pause(CURSOR_BYTE_PAUSE * u32::try_from(cursor.len()).unwrap_or(u32::MAX));
        }
    }
}
