//! Follows partitions for a FetchStream or a Read: fetches them in turn, and cuts what comes into the pieces of messages.
//!
//! ```text
//!            ┌────────────── nothing in hand: ask the brokers, wait for records ───────────────────┐
//!  start ─►  │                                                                                     ▼
//!            └──────── in hand: make a message ◄──────── wait until the client has room ◄──────────┘
//! ```
//!
//! The client must have room, and the gateway memory ([`Hands`]). What was fetched is decoded batch by batch, so a stream never holds more
//! than one fetch and the records of one batch.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use thalweg_access::Rights;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::{
    Bounds, FetchCall, FetchPartition, FetchedPartition, Resting, is_about_leader,
};
use thalweg_rpc::unsent::Lease;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{Caller, IsolationLevel, PartitionIndex, TopicName};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::fetched::{InHand, Piece};
use super::hands::{Brought, Hands};
use super::{fetch, reading, too_late};
use crate::decode::{Form, RECORD_OVERHEAD_BYTES};
use crate::shared::{Shared, stopping_error};
use crate::streams::Leased;

pub(super) const MESSAGE_BYTES_DEFAULT: u32 = 1024 * 1024;

/// Messages made but not yet taken by the connection: one on its way, one ready.
pub(super) const MESSAGES_WAITING_MAX: usize = 2;

/// A stream waits so long for all its start offsets. Then it begins with the partitions that have one.
pub(super) const STARTS_WAIT_MAX: Duration = Duration::from_millis(250);

/// Pause before brokers are asked again when no leader answers for a partition.
const LEADERLESS_PAUSE: Duration = Duration::from_millis(50);

pub(super) type Messages<M> = mpsc::Sender<Result<Leased<Encoded<M>>, Status>>;

/// The partitions followed.
pub(super) struct Reader {
    pub(super) terms: Terms,
    /// The last fetch found nothing to send.
    is_idle: bool,
    /// The partitions to fetch next. A partition with unsent data is left out and rejoins at the back, so each gets to be filled first.
    pub(super) partitions: Vec<FetchPartition>,
    resting: Resting<FetchPartition>,
    /// Partitions that no leader answers for, and since when.
    leaderless: HashMap<(TopicName, PartitionIndex), Instant>,
}

/// How the client wants to read.
pub(super) struct Terms {
    pub(super) form: Form,
    pub(super) isolation: IsolationLevel,
    pub(super) rack: String,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_wait: Duration,
    /// After so long without a leader, a partition fails.
    pub(super) leader_wait_max: Duration,
}

/// The content of one message.
pub(super) struct Cut {
    /// Not empty. A partition whose piece has an error is followed no longer.
    pub(super) pieces: Vec<Piece>,
    pub(super) charged_bytes: u64,
    pub(super) lease: Lease,
}

impl Reader {
    pub(super) fn new(terms: Terms) -> Self {
        let (partitions, resting, leaderless) = Default::default();
        Self { terms, is_idle: false, partitions, resting, leaderless }
    }

    pub(super) fn has_work(&self, hands: &Hands) -> bool {
        !self.partitions.is_empty() || !hands.list.is_empty()
    }

    /// Whether the next step is a message. Call it before every wait, because it gives back the records that cannot be kept.
    pub(super) fn is_due(&mut self, hands: &mut Hands, may_send: bool) -> bool {
        let may_send = may_send && hands.is_ready();
        self.partitions.extend(hands.shed(may_send));
        let rested =
            if self.has_work(hands) { self.resting.take_due() } else { self.resting.take_all() };
        self.partitions.extend(rested);
        may_send && !hands.list.is_empty()
    }

    // ------------------------------------------------------------------- Fetching

    /// Fetches at most `credit_bytes`. With records in hand, it waits for the client's room instead. `None` means that [`Self::is_due`]
    /// is to be called again. The future may be dropped.
    pub(super) async fn wait(
        &self,
        shared: &Shared,
        hands: &Hands,
        credit_bytes: usize,
    ) -> Option<Brought> {
        if !hands.list.is_empty() {
            hands.room.ready().await;
            return None;
        }
        let terms = &self.terms;
        let max_bytes = hands.stream_bytes(terms.max_bytes).min(credit_bytes.max(1));
        // Once the client's wait has passed, the next record is sent at once. Only a missing leader still needs a look at the time.
        let (min_bytes, max_wait) = if self.is_idle || terms.min_bytes == 1 {
            (1, shared.ticks.stretch(terms.max_wait.max(shared.leader_wait_max / 2)))
        } else {
            (terms.min_bytes.min(max_bytes), terms.max_wait)
        };
        let max_wait = self.resting.max_wait(max_wait);
        let call = FetchCall {
            partitions: self.partitions.clone(),
            bounds: Bounds { min_bytes, max_bytes, max_wait, isolation: terms.isolation },
            rack: terms.rack.clone(),
        };
        tokio::select! {
            biased;
            brought = hands.fetch(call, true) => Some(brought),
            () = self.resting.interruption() => None,
        }
    }

    /// Takes what [`Self::wait`] has fetched. The partitions must not have changed in between.
    pub(super) async fn accept(
        &mut self,
        hands: &mut Hands,
        brought: Brought,
    ) -> Result<(), Error> {
        let fetched = hands.accept(brought)?;
        self.resting.note(&fetched, self.terms.min_bytes);
        self.take(fetched, &mut hands.list);
        if hands.list.is_empty() && !self.leaderless.is_empty() {
            hands.release();
            sleep(LEADERLESS_PAUSE).await;
        }
        Ok(())
    }

    /// Queues the results that have data or an error for sending. The other partitions rest, or are fetched again.
    fn take(&mut self, fetched: Vec<FetchedPartition>, in_hand: &mut VecDeque<InHand>) {
        let asked = std::mem::take(&mut self.partitions);
        for (partition, fetched) in asked.into_iter().zip(fetched) {
            let is_empty = fetched.result.is_ok() && fetch::size_bytes(&fetched) == 0;
            if self.is_brief_leader_error(&fetched) || is_empty {
                self.partitions.extend(self.resting.add(partition, &fetched).err());
            } else {
                in_hand.push_back(InHand::new(partition, fetched, self.terms.form));
            }
        }
        self.is_idle = in_hand.is_empty();
    }

    /// Whether the result is a leader error that has not lasted too long. The reader then continues as if there were no new records.
    fn is_brief_leader_error(&mut self, fetched: &FetchedPartition) -> bool {
        let name = (fetched.topic.clone(), fetched.partition);
        match &fetched.result {
            Err(error) if is_about_leader(error) => {
                let since = *self.leaderless.entry(name).or_insert_with(Instant::now);
                since.elapsed() < self.terms.leader_wait_max
            }
            Ok(_) | Err(_) => {
                self.leaderless.remove(&name);
                false
            }
        }
    }

    // ------------------------------------------------------------------- Sending

    /// Cuts the next message from the records in hand. `None` if there is no memory for it, or nothing to say.
    pub(super) async fn cut(
        &mut self,
        shared: &Shared,
        caller: &Caller,
        hands: &mut Hands,
    ) -> Result<Option<Cut>, Error> {
        let Some(lease) = hands.lease(self.terms.max_bytes).await else { return Ok(None) };
        withhold_forbidden(&mut hands.list, shared.authorizer.admit(caller)?);
        let (pieces, bytes) = self.next_pieces(&mut hands.list, lease.bytes()).await;
        hands.release();
        Ok((!pieces.is_empty()).then_some(Cut { pieces, charged_bytes: bytes as u64, lease }))
    }

    /// Also returns their charge.
    async fn next_pieces(
        &mut self,
        in_hand: &mut VecDeque<InHand>,
        room_bytes: usize,
    ) -> (Vec<Piece>, usize) {
        let mut pieces = Vec::new();
        let (mut used_bytes, max_bytes) = (0, self.terms.max_bytes.min(room_bytes));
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
        (pieces, used_bytes)
    }
}

/// Does a stream's work until it ends, the client is gone, the gateway stops or the deadline has passed.
pub(super) async fn while_open<M>(
    shared: &Shared,
    context: &CallContext,
    messages: &Messages<M>,
    work: Pin<&mut impl Future<Output = Result<(), Error>>>,
) -> Result<(), Error> {
    tokio::select! {
        biased;
        () = messages.closed() => Ok(()),
        () = shared.stopped() => Err(stopping_error()),
        () = context.deadline.passed() => Err(too_late()),
        result = work => result,
    }
}

/// Replaces fetched records by an error if the client's permission was revoked while they waited for the client.
fn withhold_forbidden(in_hand: &mut VecDeque<InHand>, rights: Rights<'_>) {
    for hand in in_hand.iter_mut().filter(|hand| !hand.is_empty()) {
        if let Err(error) = reading::check(rights, &hand.partition.topic) {
            *hand = InHand::failed(hand.partition.clone(), error);
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_record::BatchBuilder;
    use thalweg_routes::Wanted;
    use thalweg_types::{CompressionType, ErrorCode, LeaderEpoch, Offset, Timestamp};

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
        let mut reader = Reader::new(Terms {
            form: Form::Records,
            isolation: IsolationLevel::ReadUncommitted,
            rack: String::new(),
            min_bytes: 1,
            max_bytes: 1_000,
            max_wait: Duration::ZERO,
            leader_wait_max: Duration::MAX,
        });
        reader.partitions = (0..4).map(partition).collect();
        reader.leaderless = (2..4).map(|index| (name(index), Instant::now())).collect();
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
        reader.take(fetched.collect(), &mut in_hand);
        assert_eq!(reader.leaderless.keys().collect::<Vec<_>>(), [&name(2)]);
        let (pieces, _) = reader.next_pieces(&mut in_hand, 1_000).await;
        let told = pieces.iter().map(|one| (one.answer.partition, one.answer.error.is_some()));
        assert_eq!(told.collect::<Vec<_>>(), [(0, false), (1, true)]);
        let next = reader.partitions.iter().map(|one| (one.partition.0, one.wanted.offset.0));
        assert_eq!(next.collect::<Vec<_>>(), [(2, 0), (3, 0), (0, 1)]);
    }
}
