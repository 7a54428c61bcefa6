//! One FetchStream: the server sends stored records and then new ones, as long as the client has granted credit.
//!
//! ```text
//!            ┌────────── credit left, nothing in hand: ask the brokers, wait for records ──────────┐
//!  start ─►  │                                                                                     ▼
//!            └──────── in hand: send a message, charge it ◄──── wait for credit if there is none ◄─┘
//! ```
//!
//! Credit is not enough: the client must also have room, and the gateway memory ([`Hands`]). What was fetched is decoded batch by batch, so
//! a stream never holds more than one fetch and the records of one batch.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use thalweg_access::Rights;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, FetchedPartition};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, IsolationLevel, PartitionIndex, TopicName};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::{Status, Streaming};

use super::credit::Credit;
use super::fetched::{InHand, with_pieces};
use super::hands::{Brought, Hands};
use super::starts::Resolved;
use super::unlisted::Unlisted;
use super::{fetch, reading, starts};
use crate::convert;
use crate::decode::{Form, RECORD_OVERHEAD_BYTES};
use crate::room::Room;
use crate::shared::{Shared, stopping_error};
use crate::streams::{Leased, responses_of};
use proto::fetch_stream_request::Message;

const WAIT_MS_DEFAULT: u32 = 500;
const MESSAGE_BYTES_DEFAULT: u32 = 1024 * 1024;

/// Messages made but not yet taken by the connection: one on its way, one ready.
const MESSAGES_WAITING_MAX: usize = 2;

/// Pause before brokers are asked again when no leader answers for a partition.
const LEADERLESS_PAUSE: Duration = Duration::from_millis(50);

/// A stream waits so long for all its start offsets. Then it begins with the partitions that have one.
const STARTS_WAIT_MAX: Duration = Duration::from_millis(250);

type Messages = mpsc::Sender<Result<Leased<Encoded<proto::FetchStreamResponse>>, Status>>;

/// The messages of one stream. The work is done in a task of its own until the client is gone, the deadline has passed, or nothing
/// is left to follow.
pub(super) fn records(
    shared: Arc<Shared>,
    requests: Streaming<proto::FetchStreamRequest>,
    context: CallContext,
    room: Room,
) -> BoxStream<'static, Result<Encoded<proto::FetchStreamResponse>, Status>> {
    let (messages, stream) = mpsc::channel(MESSAGES_WAITING_MAX);
    let task = tokio::spawn(async move {
        let mut unlisted = Unlisted::default();
        let result = tokio::select! {
            biased;
            () = messages.closed() => return,
            () = shared.stopped() => Err(stopping_error()),
            () = context.deadline.passed() => Err(Error::new(
                ErrorCode::RequestTimedOut,
                "the stream's deadline has passed",
            ).not_applied()),
            result = follow(&shared, &context, room, requests, &messages, &mut unlisted) => result,
        };
        if let Err(error) = result {
            // The sends fail only if the client has disconnected.
            if error == stopping_error()
                && let Some(last) = unlisted.into_message()
            {
                let _ = messages.send(Ok((Encoded::of(&last), None))).await;
            }
            let _ = messages.send(Err(error.into())).await;
        }
    });
    responses_of(task, stream)
}

async fn follow(
    shared: &Arc<Shared>,
    context: &CallContext,
    room: Room,
    mut requests: Streaming<proto::FetchStreamRequest>,
    messages: &Messages,
    unlisted: &mut Unlisted,
) -> Result<(), Error> {
    let Some(first) = requests.message().await.map_err(unreadable)? else { return Ok(()) };
    let Some(Message::Start(mut start)) = first.message else {
        return Err(Error::invalid_request("the first message must be start"));
    };
    let mut grants = Grants { requests, credit: Credit::new(start.credit_bytes)?, is_final: false };
    grants.credit.begin_waiting();
    let (caller, starts) = (&context.caller, std::mem::take(&mut start.partitions));
    let mut reader = Reader::new(start)?;
    let mut hands = Hands::new(Arc::clone(shared), Arc::clone(caller), room);
    let starts = fetch::partitions(starts)?;
    let is_looked_up: Vec<_> = starts.iter().map(|start| start.query.is_some()).collect();
    let mut starts = starts::resolving(shared, caller, starts, reader.isolation)?.fuse();
    let mut found: Vec<_> = starts.by_ref().take_until(sleep(STARTS_WAIT_MAX)).collect().await;
    found.sort_by_key(|(place, _)| *place);
    loop {
        for (place, resolved) in found.drain(..) {
            if is_looked_up[place] && resolved.1.is_ok() {
                unlisted.add(&resolved.0);
            }
            reader.add(resolved, &mut hands.list);
        }
        let may_send =
            grants.credit.left_bytes() > 0 && messages.capacity() > 0 && hands.is_ready();
        reader.partitions.extend(hands.shed(may_send));
        if may_send && !hands.list.is_empty() {
            let Some(mut lease) = hands.lease(reader.max_bytes).await else { continue };
            // The place comes first, so that a stop cannot drop a message whose partitions count as listed.
            let Ok(place) = messages.reserve().await else { return Ok(()) };
            withhold_forbidden(&mut hands.list, shared.authorizer.admit(caller)?);
            let message = reader.next_message(&mut hands.list, lease.bytes(), unlisted).await;
            hands.release();
            if let Some((message, charged_bytes)) = message {
                grants.credit.charge(charged_bytes);
                lease.resize(message.0.len());
                place.send(Ok((message, Some(lease))));
            }
            continue;
        }
        let has_work = !reader.partitions.is_empty() || !hands.list.is_empty();
        let kept_until = hands.kept_until();
        tokio::select! {
            biased;
            Some(one) = starts.next() => found.push(one),
            step = reader.wait(shared, &hands, &mut grants, messages), if has_work => match step? {
                Step::End => return Ok(()),
                Step::Send => {}
                Step::Take(brought) => {
                    reader.take(hands.accept(brought)?, &mut hands.list, shared.leader_wait_max);
                    if hands.list.is_empty() && !reader.leaderless.is_empty() {
                        hands.release();
                        sleep(LEADERLESS_PAUSE).await;
                    }
                }
            },
            () = sleep_until(kept_until.unwrap_or_else(Instant::now)), if kept_until.is_some() => {}
            // Every partition has failed and been reported.
            else => return Ok(()),
        }
    }
}

/// Replaces fetched records by an error if the client's permission was revoked while they waited for credit.
fn withhold_forbidden(in_hand: &mut VecDeque<InHand>, rights: Rights<'_>) {
    for hand in in_hand.iter_mut().filter(|hand| !hand.is_empty()) {
        if let Err(error) = reading::check(rights, &hand.partition.topic) {
            *hand = InHand::failed(hand.partition.clone(), error);
        }
    }
}

// ------------------------------------------------------------------- Grants

/// The client's side of the stream, and what it has granted there.
struct Grants {
    requests: Streaming<proto::FetchStreamRequest>,
    credit: Credit,
    /// The client has closed its side: there will be no more.
    is_final: bool,
}

impl Grants {
    /// Waits for the next grant. Never resolves if no grant can arrive any more.
    async fn granted(&mut self) -> Result<(), Error> {
        if self.is_final {
            return std::future::pending().await;
        }
        match self.requests.message().await.map_err(unreadable)? {
            None => {
                self.is_final = true;
                self.credit.stop_waiting();
                Ok(())
            }
            Some(proto::FetchStreamRequest { message: Some(Message::CreditBytes(bytes)) })
                if bytes > 0 =>
            {
                self.credit.grant(bytes)
            }
            Some(_) => Err(Error::invalid_request(
                "every message after the first must grant credit_bytes of more than 0",
            )),
        }
    }

    /// Waits until something may be sent; false when that will never be.
    async fn available(&mut self) -> Result<bool, Error> {
        loop {
            match (self.credit.waived_at(), self.credit.left_bytes()) {
                (_, 1..) => return Ok(true),
                _ if self.is_final => return Ok(false),
                (Some(moment), _) => timeout_at(moment, self.granted()).await.unwrap_or(Ok(()))?,
                (None, _) => self.granted().await?,
            }
        }
    }
}

// ------------------------------------------------------------------- Reader

/// What a stream has waited for.
enum Step {
    Take(Brought),
    Send,
    /// The client will never grant more credit, or is gone.
    End,
}

/// The partitions followed.
struct Reader {
    form: Form,
    isolation: IsolationLevel,
    rack: String,
    min_bytes: usize,
    max_bytes: usize,
    max_wait: Duration,
    /// The last fetch found nothing to send.
    is_idle: bool,
    /// The partitions to fetch next. A partition with unsent data is left out and rejoins at the back, so each gets to be filled first.
    partitions: Vec<FetchPartition>,
    /// Partitions that no leader answers for, and since when.
    leaderless: HashMap<(TopicName, PartitionIndex), Instant>,
}

impl Reader {
    fn new(start: proto::FetchStreamStart) -> Result<Self, Error> {
        let min_bytes = convert::at_most("min_bytes", start.min_bytes, fetch::BYTES_MAX)?.max(1);
        let max_bytes = fetch::bytes_or("max_bytes", start.max_bytes, MESSAGE_BYTES_DEFAULT)?;
        let max_wait_ms =
            match convert::at_most("max_wait_ms", start.max_wait_ms, fetch::WAIT_MS_MAX)? {
                0 => WAIT_MS_DEFAULT,
                ms => ms,
            };
        Ok(Self {
            form: Form::from_wire(start.format)?,
            isolation: convert::isolation_level(start.isolation_level)?,
            rack: convert::rack(start.rack)?,
            min_bytes: min_bytes.min(max_bytes) as usize,
            max_bytes: max_bytes as usize,
            max_wait: Duration::from_millis(max_wait_ms.into()),
            is_idle: false,
            partitions: Vec::new(),
            leaderless: HashMap::new(),
        })
    }

    fn add(&mut self, (partition, found): Resolved, in_hand: &mut VecDeque<InHand>) {
        match found {
            Ok(()) => self.partitions.push(partition),
            Err(error) => in_hand.push_back(InHand::failed(partition, error)),
        }
    }

    /// Waits until the records in hand may be sent, or fetches if there are none. The future may be dropped.
    async fn wait(
        &self,
        shared: &Shared,
        hands: &Hands,
        grants: &mut Grants,
        messages: &Messages,
    ) -> Result<Step, Error> {
        if !grants.available().await? || messages.reserve().await.is_err() {
            return Ok(Step::End);
        }
        if !hands.list.is_empty() {
            hands.room.ready().await;
            return Ok(Step::Send);
        }
        let max_bytes = self.max_bytes.min(grants.credit.left_bytes().max(1));
        // Once the client's wait has passed, the next record is sent at once. Only a missing leader still needs a look at the time.
        let (min_bytes, max_wait) = if self.is_idle || self.min_bytes == 1 {
            (1, shared.ticks.stretch(self.max_wait.max(shared.leader_wait_max / 2)))
        } else {
            (self.min_bytes.min(max_bytes), self.max_wait)
        };
        let call = FetchCall {
            partitions: self.partitions.clone(),
            bounds: Bounds { min_bytes, max_bytes, max_wait, isolation: self.isolation },
            rack: self.rack.clone(),
        };
        let mut asking = std::pin::pin!(hands.fetch(call, true));
        loop {
            tokio::select! {
                biased;
                // Polled first. Otherwise a stream that needs no credit and never waits for records would never see a grant.
                granted = grants.granted() => granted?,
                brought = &mut asking => return Ok(Step::Take(brought)),
            }
        }
    }

    /// Queues the results that have data or an error for sending. The other partitions are fetched again.
    fn take(
        &mut self,
        fetched: Vec<FetchedPartition>,
        in_hand: &mut VecDeque<InHand>,
        leader_wait_max: Duration,
    ) {
        let asked = std::mem::take(&mut self.partitions);
        for (partition, fetched) in asked.into_iter().zip(fetched) {
            let is_empty = fetched.result.is_ok() && fetch::size_bytes(&fetched) == 0;
            if self.is_brief_leader_error(&fetched, leader_wait_max) || is_empty {
                self.partitions.push(partition);
            } else {
                in_hand.push_back(InHand::new(partition, fetched, self.form));
            }
        }
        self.is_idle = in_hand.is_empty();
    }

    /// Whether the result is a leader error that has lasted less than `wait_max`. The reader then continues as if there were no new
    /// records.
    fn is_brief_leader_error(&mut self, fetched: &FetchedPartition, wait_max: Duration) -> bool {
        let name = (fetched.topic.clone(), fetched.partition);
        match &fetched.result {
            Err(error) if is_about_leader(error) => {
                let since = *self.leaderless.entry(name).or_insert_with(Instant::now);
                since.elapsed() < wait_max
            }
            Ok(_) | Err(_) => {
                self.leaderless.remove(&name);
                false
            }
        }
    }

    /// Builds the next message from the fetched data, and returns it with its charge. `None` if there is nothing to send.
    async fn next_message(
        &mut self,
        in_hand: &mut VecDeque<InHand>,
        room_bytes: usize,
        unlisted: &mut Unlisted,
    ) -> Option<(Encoded<proto::FetchStreamResponse>, u64)> {
        let mut pieces = Vec::new();
        let (mut used_bytes, max_bytes) = (0, self.max_bytes.min(room_bytes));
        while used_bytes < max_bytes
            && let Some(hand) = in_hand.front_mut()
            && (used_bytes == 0 || hand.next_bytes().await <= max_bytes - used_bytes)
        {
            let from = hand.partition.wanted.offset;
            let piece = hand.answer(max_bytes - used_bytes, usize::MAX).await;
            let (answer, mut bytes) = (&piece.answer, piece.bytes);
            if bytes == 0 && answer.next_offset > from.0 {
                // Only hidden batches: a client that reads up to an offset must learn that it is there. It is not free, because clients
                // grant what they were charged, and a grant of 0 is an error.
                bytes = RECORD_OVERHEAD_BYTES;
            }
            if hand.is_empty()
                && let Some(hand) = in_hand.pop_front()
                && answer.error.is_none()
            {
                self.partitions.push(hand.partition);
            }
            used_bytes += bytes;
            if answer.error.is_some() || bytes > 0 {
                pieces.push(piece);
            }
        }
        pieces.iter().for_each(|piece| unlisted.remove(&piece.answer));
        let charged_bytes = used_bytes as u64;
        let message = proto::FetchStreamResponse { charged_bytes, ..Default::default() };
        (!pieces.is_empty()).then(|| (with_pieces(&message, pieces), charged_bytes))
    }
}

pub(super) fn is_about_leader(error: &Error) -> bool {
    matches!(
        error.code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::BrokerNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::ThrottlingQuotaExceeded
    )
}

pub(crate) fn unreadable(status: Status) -> Error {
    Error::refused_by_library(&status).unwrap_or_else(|| Error::from(status)).not_applied()
}

#[cfg(test)]
mod tests {
    use thalweg_record::BatchBuilder;
    use thalweg_routes::Wanted;
    use thalweg_types::{CompressionType, LeaderEpoch, Offset, Timestamp};

    use super::*;
    use thalweg_routes::Fetched;

    fn partition(index: i32) -> FetchPartition {
        FetchPartition {
            topic: TopicName::new("orders").unwrap(),
            partition: PartitionIndex(index),
            wanted: Wanted {
                offset: Offset::ZERO,
                max_bytes: 1_000,
                reader_epoch: LeaderEpoch::NONE,
            },
        }
    }

    fn name(index: i32) -> (TopicName, PartitionIndex) {
        (partition(index).topic, PartitionIndex(index))
    }

    fn one_record() -> Fetched {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(1), None, Some(b"a"), &[]).unwrap();
        let batch = builder.finish().unwrap().freeze();
        Fetched { batches: vec![batch], ..nothing() }
    }

    fn nothing() -> Fetched {
        Fetched {
            high_watermark: Offset(1),
            last_stable_offset: Offset(1),
            log_start_offset: Offset::ZERO,
            batches: Vec::new(),
            aborted: Vec::new(),
            read_at: None,
        }
    }

    #[tokio::test]
    async fn what_has_sent_something_goes_behind_the_others_and_what_has_failed_is_left_out() {
        let mut reader = Reader {
            form: Form::Records,
            isolation: IsolationLevel::ReadUncommitted,
            rack: String::new(),
            min_bytes: 1,
            max_bytes: 1_000,
            max_wait: Duration::ZERO,
            is_idle: false,
            partitions: (0..4).map(partition).collect(),
            leaderless: (2..4).map(|index| (name(index), Instant::now())).collect(),
        };
        let results = [
            Ok(one_record()),
            Err(ErrorCode::OffsetOutOfRange.into()),
            Err(ErrorCode::LeaderNotAvailable.into()),
            Ok(nothing()),
        ];
        let fetched = (0..4).map(partition).zip(results).map(|(asked, result)| FetchedPartition {
            topic: asked.topic,
            partition: asked.partition,
            result,
            origin: None,
        });
        let mut in_hand = VecDeque::new();
        reader.take(fetched.collect(), &mut in_hand, Duration::MAX);
        assert_eq!(reader.leaderless.keys().collect::<Vec<_>>(), [&name(2)]);
        let message = reader.next_message(&mut in_hand, 1_000, &mut Unlisted::default()).await;
        let message = message.unwrap().0.decode().unwrap();
        let told = message.partitions.iter().map(|one| (one.partition, one.error.is_some()));
        assert_eq!(told.collect::<Vec<_>>(), [(0, false), (1, true)]);
        let next = reader.partitions.iter().map(|one| (one.partition.0, one.wanted.offset.0));
        assert_eq!(next.collect::<Vec<_>>(), [(2, 0), (3, 0), (0, 1)]);
    }
}
