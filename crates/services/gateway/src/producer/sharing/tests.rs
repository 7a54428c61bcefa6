//! Callers in front of a broker that the test plays, on a paused clock.

use futures_util::FutureExt as _;
use thalweg_record::BatchHeader;
use thalweg_types::Timestamp;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::*;

const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_secs(1);

struct Sent {
    call: ProduceCall,
    answer: oneshot::Sender<Result<Produced, Error>>,
}

struct Rig {
    sharing: Arc<Sharing>,
    sent: mpsc::UnboundedReceiver<Sent>,
    topic_bytes_max: usize,
    compression: CompressionType,
}

type Caller = JoinHandle<Result<i64, (ErrorCode, Outcome)>>;

impl Port for mpsc::UnboundedSender<Sent> {
    fn append(&self, call: ProduceCall) -> BoxFuture<'_, Result<Produced, Error>> {
        let (answer, answered) = oneshot::channel();
        let _ = self.send(Sent { call, answer });
        answered.map(Result::unwrap).boxed()
    }
}

impl Sent {
    fn record_count(&self) -> i32 {
        BatchHeader::parse(&self.call.batch).unwrap().record_count
    }

    fn store(self, offset: i64) {
        let (base_offset, log_start_offset) = (Offset(offset), Offset::ZERO);
        let produced =
            Produced { base_offset, log_start_offset, log_append_time: None, duplicate: false };
        self.answer.send(Ok(produced)).unwrap();
    }

    fn fail(self, code: ErrorCode) {
        self.answer.send(Err(code.into())).unwrap();
    }
}

impl Rig {
    /// With two writes under way, which did not wait for each other.
    async fn busy() -> (Self, [Caller; 2], [Sent; 2]) {
        let (port, sent) = mpsc::unbounded_channel();
        let (topic_bytes_max, compression) = (usize::MAX, CompressionType::None);
        let mut rig = Self { sharing: Sharing::new(port), sent, topic_bytes_max, compression };
        let callers = [rig.write(1, LONG), rig.write(1, LONG)];
        let sent = rig.expect([1, 1]).await;
        (rig, callers, sent)
    }

    fn write(&self, count: u32, timeout: Duration) -> Caller {
        self.write_to(("t", 0, Acks::All), count, timeout)
    }

    fn write_to(&self, to: (&str, i32, Acks), count: u32, timeout: Duration) -> Caller {
        let mut builder = BatchBuilder::new(CompressionType::None);
        (0..count).for_each(|_| builder.push(Timestamp(1), None, Some(&[7; 100]), &[]).unwrap());
        let call = ProduceCall {
            topic: TopicName::new(to.0).unwrap(),
            partition: PartitionIndex(to.1),
            batch: builder.finish().unwrap(),
            acks: to.2,
            timeout,
            expected_offset: None,
            transaction: None,
            partition_count: None,
        };
        let (sharing, bytes_max) = (Arc::clone(&self.sharing), self.topic_bytes_max);
        let count = (count, self.compression);
        tokio::spawn(async move {
            let result = sharing.produce(call, count, bytes_max, &AtomicBool::new(false)).await;
            result.map(|it| it.base_offset.0).map_err(|error| (error.code, error.outcome))
        })
    }

    /// Lets all tasks run, and expects new batches of so many records.
    async fn expect<const N: usize>(&mut self, counts: [i32; N]) -> [Sent; N] {
        sleep(Duration::from_millis(1)).await;
        let sent: Vec<_> = std::iter::from_fn(|| self.sent.try_recv().ok()).collect();
        assert_eq!(Vec::from_iter(sent.iter().map(Sent::record_count)), counts);
        sent.try_into().ok().unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn writes_that_have_waited_take_one_batch_and_get_their_own_offsets() {
    for (stored_at, expected) in [(10, [10, 13, 14]), (-1, [-1; 3])] {
        let (mut rig, _, [first, second]) = Rig::busy().await;
        let callers = [3, 1, 2].map(|count| rig.write(count, LONG));
        rig.expect([]).await;
        first.store(0);
        let [shared] = rig.expect([6]).await;
        second.store(1);
        shared.store(stored_at);
        for (caller, offset) in callers.into_iter().zip(expected) {
            assert_eq!(caller.await.unwrap(), Ok(offset));
        }
        assert!(rig.sharing.queues.lock().by_key.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn other_partitions_other_acks_large_writes_and_full_batches_do_not_wait() {
    let (mut rig, _, _held) = Rig::busy().await;
    rig.topic_bytes_max = 1_000;
    for to in [("u", 0, Acks::All), ("t", 1, Acks::All), ("t", 0, Acks::Leader)] {
        rig.write_to(to, 1, LONG);
    }
    rig.write(2, LONG);
    let _held = rig.expect([2, 1, 1, 1]).await;
    (0..11).for_each(|_| drop(rig.write(1, LONG)));
    assert!(rig.expect([5, 5]).await.iter().all(|sent| sent.call.batch.len() <= 1_000));
}

#[tokio::test(start_paused = true)]
async fn a_burst_at_a_busy_gateway_takes_one_batch_for_each_idle_partition() {
    let (mut rig, _, _held) = Rig::busy().await;
    (0..30).for_each(|number| drop(rig.write_to(("u", number % 3, Acks::All), 1, LONG)));
    rig.expect([10; 3]).await;
}

#[tokio::test(start_paused = true)]
async fn after_any_refusal_each_caller_gets_the_answer_to_its_own_batch() {
    // The second is also what a broker says of a schema id that it cannot look up.
    for code in [ErrorCode::InvalidRecord, ErrorCode::NotEnoughReplicas] {
        let (mut rig, _, [first, _held]) = Rig::busy().await;
        let (bad, good) = (rig.write(1, LONG), rig.write(2, LONG));
        first.store(0);
        let [shared] = rig.expect([3]).await;
        shared.fail(code);
        let [of_bad, of_good] = rig.expect([1, 2]).await;
        of_bad.fail(code);
        of_good.store(2);
        assert_eq!(bad.await.unwrap(), Err((code, Outcome::NotApplied)));
        assert_eq!(good.await.unwrap(), Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_again_after_an_unknown_outcome_or_after_the_deadline() {
    for (delay, code, expected) in [
        (SHORT, ErrorCode::NetworkException, (ErrorCode::NetworkException, Outcome::Unknown)),
        (LONG, ErrorCode::LeaderNotAvailable, (ErrorCode::LeaderNotAvailable, Outcome::NotApplied)),
        (LONG, ErrorCode::InvalidRecord, (ErrorCode::RequestTimedOut, Outcome::NotApplied)),
    ] {
        let (mut rig, _, [first, _held]) = Rig::busy().await;
        let callers = [rig.write(1, LONG), rig.write(1, LONG)];
        first.store(0);
        let [shared] = rig.expect([2]).await;
        sleep(delay).await;
        shared.fail(code);
        rig.expect([]).await;
        for caller in callers {
            assert_eq!(caller.await.unwrap(), Err(expected));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_caller_keeps_its_deadline() {
    let (mut rig, _, [first, _held]) = Rig::busy().await;
    let began = Instant::now();
    assert_eq!(
        rig.write(9, SHORT).await.unwrap(),
        Err((ErrorCode::RequestTimedOut, Outcome::NotApplied))
    );
    assert_eq!(began.elapsed(), SHORT);
    for (count, timeout) in [(1, LONG), (2, SHORT), (4, LONG - DEADLINE_SPREAD_MAX), (8, SHORT)] {
        rig.write(count, timeout);
    }
    first.store(0);
    assert_eq!(rig.expect([10, 5]).await.map(|sent| sent.call.timeout), [SHORT, LONG]);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_goes_away_harms_no_other() {
    let (mut rig, ahead, _held) = Rig::busy().await;
    let [waiting, sent, staying] = [1, 2, 4].map(|count| rig.write(count, LONG));
    rig.expect([]).await;
    waiting.abort();
    ahead.iter().for_each(Caller::abort);
    let [shared] = rig.expect([6]).await;
    sent.abort();
    let last = [rig.write(1, LONG), rig.write(1, LONG)];
    rig.expect([]).await;
    shared.store(10);
    assert_eq!(staying.await.unwrap(), Ok(12));

    let [unwanted] = rig.expect([2]).await;
    last.iter().for_each(Caller::abort);
    rig.expect([]).await;
    assert!(unwanted.answer.is_closed() && rig.sharing.queues.lock().by_key.is_empty());
}

#[tokio::test(start_paused = true)]
async fn writes_share_a_batch_with_those_of_their_codec_and_keep_that_when_they_go_alone() {
    let (mut rig, _, _under_way) = Rig::busy().await;
    let codec = |it: &Sent| BatchHeader::parse(&it.call.batch).unwrap().attributes.compression();
    let _plain = rig.write(4, LONG);
    rig.compression = CompressionType::Zstd;
    let _compressed = [rig.write(3, LONG), rig.write(3, LONG)];
    let [shared] = rig.expect([6]).await;
    assert_eq!(codec(&shared), Some(CompressionType::Zstd));

    shared.fail(ErrorCode::InvalidRecord);
    let _large = rig.write(200, LONG);
    for alone in rig.expect([200, 3, 3]).await {
        assert_eq!(codec(&alone), Some(CompressionType::Zstd));
    }
}

#[tokio::test(start_paused = true)]
async fn writes_to_a_distant_partition_wait_for_a_pause_and_not_for_a_round_trip() {
    let (mut rig, _, [first, _held]) = Rig::busy().await;
    let trip = Duration::from_millis(60);
    (0..2).for_each(|_| drop(rig.write(1, LONG)));
    sleep(trip).await;
    first.store(0);
    let _held = rig.expect([2]).await;
    (0..3).for_each(|_| drop(rig.write(1, LONG)));
    rig.expect([]).await;
    sleep(DISTANT_PAUSE).await;
    let _held = rig.expect([3]).await;

    // Now it has stalled.
    sleep(2 * trip).await;
    let unsent = Err((ErrorCode::RequestTimedOut, Outcome::NotApplied));
    assert_eq!(rig.write(1, SHORT).await.unwrap(), unsent);
}
