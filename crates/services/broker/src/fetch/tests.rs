//! Long poll, limits and look-ups over a real log directory.

use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_log_core::{CleanupPolicy, LogConfig};
use thalweg_record::{BatchBuilder, Batches, ProduceLimits, check_produced};
use thalweg_storage::CleanerConfig;
use thalweg_types::{
    Acks, CompressionType, CoordinatorEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId,
    Sequence, Timestamp, TransactionProtocol, TransactionResult,
};

use super::*;
use crate::fixture::{Fixture, batch, checked};
use thalweg_routes::OffsetQuery;

fn produce(partition: &Partition, records: usize) {
    let batch = batch(records);
    let produced = check_produced(&batch, &ProduceLimits::default()).unwrap();
    partition.append(batch, &produced, Acks::All, None, None).unwrap();
}

fn call(partition: &Arc<Partition>, offset: i64) -> FetchCall {
    FetchCall {
        partitions: vec![FetchPartition {
            target: Ok(Arc::clone(partition)),
            wanted: Wanted {
                offset: Offset(offset),
                max_bytes: 1 << 20,
                reader_epoch: LeaderEpoch::NONE,
            },
        }],
        first: 0,
        bounds: Bounds {
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_wait: Duration::from_secs(20),
            isolation: IsolationLevel::ReadUncommitted,
        },
        replicas: Replicas::default(),
    }
}

fn base_offsets(fetched: &Fetched) -> Vec<i64> {
    let batches = fetched.batches.iter().flat_map(|slice| Batches::new(slice));
    batches.map(|batch| batch.unwrap().0.base_offset.0).collect()
}

async fn only(call: FetchCall) -> Result<Fetched, FetchError> {
    fetch(&call, None).await.pop().unwrap()
}

#[tokio::test]
async fn a_fetch_gets_whole_batches_from_the_one_that_holds_its_offset() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    for _ in 0..3 {
        produce(&partition, 2);
    }
    fixture.log_dir.step_flush().unwrap();

    let fetched = only(call(&partition, 3)).await.unwrap();

    assert_eq!(base_offsets(&fetched), [2, 4]);
    assert_eq!(fetched.high_watermark, Offset(6));
}

#[tokio::test]
async fn what_is_not_committed_is_not_readable() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    produce(&partition, 1);
    fixture.log_dir.step_flush().unwrap();
    produce(&partition, 1);

    let fetched = only(call(&partition, 0)).await.unwrap();

    assert_eq!(base_offsets(&fetched), [0]);
}

#[tokio::test]
async fn a_long_poll_ends_when_something_is_committed() {
    let fixture = Fixture::running();
    let partition = fixture.leading();
    let waiting = tokio::spawn(only(call(&partition, 0)));
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(!waiting.is_finished());

    produce(&partition, 1);

    let fetched = tokio::time::timeout(Duration::from_secs(30), waiting).await.unwrap();
    assert_eq!(base_offsets(&fetched.unwrap().unwrap()), [0]);
}

#[tokio::test]
async fn a_long_poll_without_news_ends_at_its_time_and_leaves_no_reader_behind() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let asked = Instant::now();

    let wait = Duration::from_millis(30);
    let mut request = call(&partition, 0);
    request.bounds.max_wait = wait;
    let fetched = only(request).await.unwrap();

    assert!(fetched.batches.is_empty());
    assert!(asked.elapsed() >= wait);
    assert_eq!(partition.reader_count(), 0);
}

#[tokio::test]
async fn an_offset_outside_the_log_is_told_at_once() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();

    for offset in [-1, 1, i64::MAX] {
        let error = only(call(&partition, offset)).await.unwrap_err();
        assert!(matches!(error, FetchError::OutOfRange { .. }), "{offset}: {error}");
    }
}

#[tokio::test]
async fn a_batch_larger_than_the_limit_is_sent_when_it_is_the_first() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    for _ in 0..2 {
        produce(&partition, 50);
    }
    fixture.log_dir.step_flush().unwrap();

    let mut request = call(&partition, 0);
    request.bounds.max_bytes = 1;
    let fetched = only(request).await.unwrap();

    assert_eq!(base_offsets(&fetched), [0]);
}

#[tokio::test]
async fn written_behind_and_forgotten_in_memory_the_same_bytes_come_from_the_segment() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    for _ in 0..3 {
        produce(&partition, 2);
    }
    fixture.log_dir.step_flush().unwrap();
    let from_memory = only(call(&partition, 0)).await.unwrap();
    fixture.log_dir.shutdown().unwrap();
    let reopened = fixture.reopen();
    let partition = reopened.leading_again();

    let from_disk = only(call(&partition, 0)).await.unwrap();

    assert_eq!(from_disk.batches.concat(), from_memory.batches.concat());
}

#[tokio::test]
async fn what_is_read_from_the_disk_at_once_comes_back_in_the_order_asked() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let asked: Vec<i64> = (0..3 * READS_MAX as i64).rev().collect();
    asked.iter().for_each(|_| produce(&partition, 1));
    fixture.log_dir.step_flush().unwrap();
    fixture.log_dir.shutdown().unwrap();
    let reopened = fixture.reopen();
    let partition = reopened.leading_again();
    let mut call = call(&partition, 0);
    call.bounds.max_bytes = 50 << 20;
    call.partitions =
        asked.iter().flat_map(|offset| self::call(&partition, *offset).partitions).collect();

    let answer = fetch(&call, None).await;

    let firsts: Vec<_> = answer.iter().map(|one| base_offsets(one.as_ref().unwrap())[0]).collect();
    assert_eq!(firsts, asked);
}

#[tokio::test]
async fn the_ends_of_the_log_and_a_time_in_it_are_found() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    produce(&partition, 4);
    fixture.log_dir.step_flush().unwrap();
    let list = async |query| {
        let isolation = IsolationLevel::ReadUncommitted;
        let found = list_offset(&partition, query, isolation, LeaderEpoch::NONE).await.unwrap();
        found.map(|found| (found.offset.0, found.timestamp.0))
    };

    assert_eq!(list(OffsetQuery::Earliest).await, Some((0, -1)));
    assert_eq!(list(OffsetQuery::Latest).await, Some((4, -1)));
    assert_eq!(list(OffsetQuery::MaxTimestamp).await, Some((0, 1_000)));
    assert_eq!(list(OffsetQuery::Timestamp(Timestamp(1))).await, Some((0, 1_000)));
    assert_eq!(list(OffsetQuery::Timestamp(Timestamp(1_001))).await, None);
}

#[tokio::test]
async fn an_unknown_partition_does_not_keep_the_others_waiting() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let mut call = call(&partition, 0);
    call.partitions.push(FetchPartition {
        target: Err(Unknown::TopicOrPartition),
        wanted: Wanted { offset: Offset(0), max_bytes: 1, reader_epoch: LeaderEpoch::NONE },
    });

    let answer = fetch(&call, None).await;

    assert!(answer[0].is_ok());
    assert!(matches!(answer[1], Err(FetchError::Unknown(Unknown::TopicOrPartition))));
    assert_eq!(partition.name().partition, PartitionIndex(0));
}

#[tokio::test]
async fn what_is_looked_at_first_gets_the_room_and_answers_keep_the_order_asked() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    produce(&partition, 50);
    fixture.log_dir.step_flush().unwrap();
    let mut call = call(&partition, 0);
    call.bounds.max_bytes = 1;
    for _ in 0..2 {
        call.partitions.push(FetchPartition {
            target: Ok(Arc::clone(&partition)),
            wanted: Wanted {
                offset: Offset(0),
                max_bytes: 1 << 20,
                reader_epoch: LeaderEpoch::NONE,
            },
        });
    }

    for first in 0..3 {
        call.first = first;
        let answer = fetch(&call, None).await;
        let has_records = |one: &Result<Fetched, _>| !one.as_ref().unwrap().batches.is_empty();
        let with_records: Vec<_> = answer.iter().map(has_records).collect();
        let expected: Vec<_> = (0..3).map(|place| place == first).collect();
        assert_eq!(with_records, expected);
    }
}

#[tokio::test]
async fn an_answer_is_no_larger_than_memory_allows_and_holds_its_share_until_it_is_gone() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    for _ in 0..50 {
        produce(&partition, 1000);
    }
    fixture.log_dir.step_flush().unwrap();
    let all: usize = only(call(&partition, 0)).await.unwrap().batches.iter().map(Bytes::len).sum();
    assert!(all > 300_000, "{all}");
    // The smallest budget, which allows 64 KiB for one response.
    let memory = FetchMemory::new(0);

    let answer = fetch(&call(&partition, 0), Some(&memory)).await.pop().unwrap().unwrap();
    let bytes: usize = answer.batches.iter().map(Bytes::len).sum();
    assert!(!base_offsets(&answer).is_empty());
    assert!(bytes <= 64 * 1024, "{bytes}");

    let same = call(&partition, 0);
    let mut others = Vec::new();
    for _ in 0..3 {
        others.extend(fetch(&same, Some(&memory)).await);
    }
    assert!(others.iter().all(Result::is_ok));
    let mut one_more = Box::pin(fetch(&same, Some(&memory)));
    let wait = Duration::from_millis(20);
    assert!(tokio::time::timeout(wait, &mut one_more).await.is_err());
    assert!(memory.is_short());
    drop(answer);
    assert!(one_more.await.pop().unwrap().is_ok());
}

#[tokio::test]
async fn a_read_tells_of_the_tombstones_that_were_erased_while_it_was_under_way() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let log = partition.log();
    let mut config = log.config();
    config.cleanup_policy = CleanupPolicy { delete: false, compact: true };
    config.compaction.delete_retention_ms = 0;
    log.configure(config);
    let cleaner = CleanerConfig { threads: 1, ..CleanerConfig::default() };
    fixture.log_dir.configure_cleaner(cleaner);
    for (key, value) in [(b"a", Some(&b"old"[..])), (b"a", None), (b"b", Some(b"last"))] {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(1_000), Some(key), value, &[]).unwrap();
        let batch = builder.finish().unwrap();
        let produced = checked(&batch);
        partition.append(batch, &produced, Acks::All, None, None).unwrap();
    }
    fixture.log_dir.step_flush().unwrap();
    let call = call(&partition, 1);
    let found = scan(&call, call.bounds.max_bytes, None);

    let began = Instant::now();
    while log.erased_to() == Offset::ZERO {
        assert!(began.elapsed() < Duration::from_secs(60), "{:?}", log.compaction());
        log.request_compaction();
        fixture.log_dir.step_flush().unwrap();
        fixture.log_dir.step_write_behind().unwrap();
        fixture.log_dir.step_clean();
    }

    let overtaken = load_all(&call, None, found).await.remove(0).unwrap();
    assert_eq!((overtaken.erased_to, overtaken.clean_to), (Offset(2), Offset(0)));
    let fetched = only(call).await.unwrap();
    assert_eq!((fetched.erased_to, fetched.clean_to), (Offset(2), Offset(3)));
    assert_eq!((base_offsets(&fetched), fetched.last_epoch), (vec![2], LeaderEpoch(1)));
}

#[tokio::test]
async fn a_committed_read_that_compaction_overtakes_is_made_again() {
    let fixture = Fixture::stepped();
    let partition = fixture.leading();
    let (log, protocol) = (partition.log(), TransactionProtocol::V1);
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    log.configure(LogConfig { cleanup_policy, ..log.config() });
    let cleaner = CleanerConfig { threads: 1, ..CleanerConfig::default() };
    fixture.log_dir.configure_cleaner(cleaner);
    let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
    let builder = BatchBuilder::new(CompressionType::None);
    let mut builder = builder.producer(producer_id, producer_epoch, Sequence(0)).transactional();
    builder.push(Timestamp(1_000), Some(b"aborted"), Some(b"value"), &[]).unwrap();
    let aborted = builder.finish().unwrap();
    let produced = checked(&aborted);
    log.append_in_transaction(aborted, &produced, LeaderEpoch(1), protocol, true).unwrap();
    let (coordinator_epoch, result) = (CoordinatorEpoch(1), TransactionResult::Abort);
    let marker = Marker { producer_id, producer_epoch, coordinator_epoch, result, protocol };
    partition.append_marker(marker).unwrap();
    produce(&partition, 1);
    fixture.log_dir.step_flush().unwrap();
    let mut call = call(&partition, 0);
    call.bounds.isolation = IsolationLevel::ReadCommitted;
    let [found, found_too] = [(); 2].map(|()| scan(&call, call.bounds.max_bytes, None));

    log.request_compaction();
    for _ in 0..5 {
        fixture.log_dir.step_flush().unwrap();
        fixture.log_dir.step_write_behind().unwrap();
        fixture.log_dir.step_clean();
    }

    let overtaken = load_all(&call, None, found_too).await.remove(0);
    assert!(matches!(overtaken, Err(FetchError::Log(ReadError::Outdated { .. }))), "{overtaken:?}");
    let fetched = answer(&call, None, found).await.remove(0).unwrap();
    assert!(base_offsets(&fetched).first().is_some_and(|first| *first > 0), "{fetched:?}");
}
