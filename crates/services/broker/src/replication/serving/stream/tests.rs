//! The content and order of the responses to a follower.

use std::collections::HashSet;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bytes::BytesMut;
use thalweg_env::SimClock;
use thalweg_proto::internal::replication::v1::answer::Verdict;
use thalweg_record::BatchBuilder;
use thalweg_replication_core::{Fitness, Handshake, Partition as Registration};
use thalweg_types::{Acks, CompressionType, DirId, LeaderEpoch, Offset, Timestamp, Uuid};

use super::*;
use crate::fixture;
use crate::fixture::Fixture;

const FOLLOWER: NodeId = NodeId(2);

/// Handshakes, each of which begins a session that has something to be pushed.
const HANDSHAKES: u32 = 10_000;

/// A partition with a batch that the follower lacks, led in epoch 1.
fn partition(fixture: &Fixture, index: i32) -> Arc<Partition> {
    partition_with(fixture, index, fixture::batch(3))
}

fn partition_with(fixture: &Fixture, index: i32, batch: BytesMut) -> Arc<Partition> {
    let partition = fixture.partition_at(index);
    let replicas = vec![NodeId(1), FOLLOWER];
    fixture::take_over(&partition, &Registration { replicas, ..fixture::led_by(1, 1) });
    let produced = crate::fixture::checked(&batch);
    partition.append(batch, &produced, Acks::Leader, None, None).unwrap();
    partition
}

fn stream(fixture: &Fixture) -> Arc<FollowerStream> {
    let window = 1 << 30;
    let hello =
        proto::Hello { window_bytes: window, partition_window_bytes: window, ..Default::default() };
    Arc::new(FollowerStream::new(
        FOLLOWER,
        (BrokerEpoch(1), 1),
        &hello,
        &fixture.hub,
        &Arc::default(),
    ))
}

fn handshake(attempt: u32) -> Handshake {
    Handshake {
        marks: Default::default(),
        node: FOLLOWER,
        broker_epoch: BrokerEpoch(1),
        dir_id: DirId(Uuid::from_bytes([2; 16])),
        leader_epoch: LeaderEpoch(1),
        log_start: Offset::ZERO,
        log_end: Offset::ZERO,
        last_epoch: LeaderEpoch::NONE,
        flushed_end: Offset::ZERO,
        fitness: Fitness::Fit,
        attempt,
    }
}

fn sessions_begun_by(message: &proto::ReplicateResponse) -> impl Iterator<Item = u32> {
    message.answers.iter().filter_map(|answer| match answer.verdict {
        Some(Verdict::Accepted(accepted)) => Some(accepted.session),
        _ => None,
    })
}

#[test]
fn only_an_in_sync_replica_borrows_from_the_window_and_it_leaves_a_share() {
    let fixture = Fixture::stepped();
    let replicas = vec![NodeId(1), FOLLOWER];
    let (lagging, in_sync) = (partition(&fixture, 0), fixture.partition_at(1));
    let registration = Registration { isr: replicas.clone(), replicas, ..fixture::led_by(1, 1) };
    fixture::take_over(&in_sync, &registration);
    let stream = stream(&fixture);
    stream.state.lock().window = Window::new(10_000, 1_000);
    let has_turn_after = |partition: &Arc<Partition>, sent_bytes| {
        stream.state.lock().window.sent(vec![(partition.id(), sent_bytes)]);
        stream.list(Arc::clone(partition));
        stream.next_listed().is_some()
    };
    assert!(!has_turn_after(&lagging, 1_000));
    assert!(has_turn_after(&in_sync, 1_000));
    assert!(!has_turn_after(&in_sync, 6_000));
    assert!(has_turn_after(&partition(&fixture, 2), 0));
}

/// The follower ignores an early push, and it is never resent: the replica would stay behind until the stream breaks.
#[test]
fn no_push_is_ahead_of_the_answer_that_begins_its_session() {
    let fixture = Fixture::stepped();
    let (partition, stream) = (partition(&fixture, 0), stream(&fixture));
    let (is_done, started) = (AtomicBool::new(false), Barrier::new(2));
    thread::scope(|scope| {
        let sending = scope.spawn(|| {
            started.wait();
            let (mut begun, mut pushed, mut responses) = (HashSet::new(), 0, 0);
            loop {
                let was_done = is_done.load(Ordering::Acquire);
                let ResponseBuilder { message, sizes, .. } = stream.compose();
                begun.extend(sessions_begun_by(&message));
                for push in &message.pushes {
                    assert!(begun.contains(&push.session), "{} after {begun:?}", push.session);
                    pushed += 1;
                }
                stream.state.lock().window.sent(sizes);
                responses += 1;
                stream.taken(responses).unwrap();
                if was_done {
                    return (begun.len(), pushed);
                }
            }
        });
        // Start both threads together, so that they overlap if there are enough processors.
        started.wait();
        for attempt in 1..=HANDSHAKES {
            partition.handle_handshake(&handshake(attempt), &stream).unwrap();
        }
        is_done.store(true, Ordering::Release);
        let (begun, pushed) = sending.join().unwrap();
        assert_eq!(begun, HANDSHAKES as usize);
        assert!(pushed > 0, "the last session at least has its push");
    });
}

/// The order also holds for an answer that is queued while the response is being built.
#[test]
fn answers_given_while_a_response_is_made_go_with_its_pushes() {
    let fixture = Fixture::stepped();
    let (first, second) = (partition(&fixture, 0), partition(&fixture, 1));
    let stream = stream(&fixture);
    first.handle_handshake(&handshake(1), &stream).unwrap();
    let response = thread::scope(|scope| {
        let composing = first.log().inspect(|_| {
            // `compose` takes the first partition and then blocks on its log's lock, which is held here.
            let composing = scope.spawn(|| stream.compose());
            while !stream.state.lock().listed.is_empty() {
                thread::yield_now();
            }
            second.handle_handshake(&handshake(1), &stream).unwrap();
            composing
        });
        composing.join().unwrap()
    });
    assert_eq!(response.message.pushes.len(), 2);
    assert_eq!(sessions_begun_by(&response.message).count(), 2);
}

/// The partition's next push, as if it had been read from disk.
fn read(partition: &Arc<Partition>, stream: &Arc<FollowerStream>) -> FinishedRead {
    partition.handle_handshake(&handshake(1), stream).unwrap();
    let NextPush::Ready { push, .. } = partition.next_push(stream, PUSH_BYTES) else {
        panic!("it lacks a batch, which is in memory");
    };
    FinishedRead {
        partition: Arc::clone(partition),
        cursor: push.cursor,
        batches: Ok(push.batches),
    }
}

/// A follower that has just started asks again when the leader epoch rises, so the partition is on the list twice.
#[test]
fn what_is_being_read_is_not_pushed_twice() {
    let fixture = Fixture::stepped();
    drop(partition(&fixture, 0));
    fixture.log_dir.shutdown().unwrap();
    let fixture = fixture.reopen();
    let (partition, stream) = (fixture.partition(), stream(&fixture));
    let replicas = vec![NodeId(1), FOLLOWER];
    fixture::take_over(&partition, &Registration { replicas, ..fixture::led_by(1, 1) });
    for attempt in [1, 2] {
        partition.handle_handshake(&handshake(attempt), &stream).unwrap();
    }
    assert_eq!(stream.state.lock().listed.len(), 2);

    let NextPush::Cold { cursor, slice } = partition.next_push(&stream, PUSH_BYTES) else {
        panic!("its batch is on the disk");
    };
    assert!(matches!(partition.next_push(&stream, PUSH_BYTES), NextPush::Nothing));
    let (push, _) = partition.finish_push(&stream, cursor, slice.load().unwrap()).unwrap();
    assert!(push.bytes > 0);

    let batch = fixture::batch(1);
    partition.append(batch.clone(), &fixture::checked(&batch), Acks::Leader, None, None).unwrap();
    assert!(matches!(partition.next_push(&stream, PUSH_BYTES), NextPush::Ready { .. }));
}

#[test]
fn what_is_read_for_a_replica_far_behind_holds_up_no_other() {
    let fixture = Fixture::stepped();
    let mut large = BatchBuilder::new(CompressionType::None);
    large.push(Timestamp(1_000), None, Some(&[0; RESPONSE_BYTES]), &[]).unwrap();
    let behind = partition_with(&fixture, 0, large.finish().unwrap());
    let (in_sync, stream) = (partition(&fixture, 1), stream(&fixture));
    let loaded = read(&behind, &stream);
    stream.state.lock().loaded.push_back(loaded);
    in_sync.handle_handshake(&handshake(1), &stream).unwrap();

    assert_eq!(stream.compose().message.pushes.len(), 2);
}

/// A finished read is sent at once, so reads would use up all the room that the follower frees.
#[tokio::test]
async fn nothing_is_read_while_there_is_no_room_on_the_wire() {
    let fixture = Fixture::stepped();
    let (partition, stream) = (partition(&fixture, 0), stream(&fixture));
    let FinishedRead { cursor, .. } = read(&partition, &stream);
    let id = partition.id();
    {
        let mut state = stream.state.lock();
        state.unread.push_back(PendingRead { partition, cursor, slice: ReadSlice::default() });
        state.window.sent(vec![(id, WINDOW_BYTES_MAX)]);
    }

    stream.compose();
    assert_eq!(stream.state.lock().unread.len(), 1);

    stream.taken(1).unwrap();
    stream.compose();
    assert!(stream.state.lock().unread.is_empty());
}

/// A partition whose follower has flushed the three records that it was sent. They are committed now, which the follower does not know.
fn committed(fixture: &Fixture, stream: &Arc<FollowerStream>) -> Arc<Partition> {
    let partition = fixture.partition();
    let replicas = vec![NodeId(1), FOLLOWER];
    fixture::take_over(
        &partition,
        &Registration { isr: replicas.clone(), replicas, ..fixture::led_by(1, 1) },
    );
    append(&partition);
    let has_all = Handshake {
        log_end: Offset(3),
        flushed_end: Offset(3),
        last_epoch: LeaderEpoch(1),
        ..handshake(1)
    };
    partition.handle_handshake(&has_all, stream).unwrap();
    assert_eq!(pushes(stream), []);
    fixture.log_dir.step_flush().unwrap();
    partition
}

fn append(partition: &Partition) {
    let batch = fixture::batch(3);
    let produced = fixture::checked(&batch);
    partition.append(batch, &produced, Acks::All, None, None).unwrap();
}

/// The number of batches and the high watermark of each push in the next response.
fn pushes(stream: &Arc<FollowerStream>) -> Vec<(usize, i64)> {
    stream
        .compose()
        .message
        .pushes
        .iter()
        .map(|push| (push.batches.len(), push.high_watermark))
        .collect()
}

fn deferring() -> (Fixture, Arc<SimClock>, Arc<FollowerStream>) {
    let clock = Arc::new(SimClock::new(Timestamp(0)));
    let fixture = Fixture::stepped().with_clock(Arc::clone(&clock) as _);
    let stream = stream(&fixture);
    stream.set_defers_commits(true);
    (fixture, clock, stream)
}

#[test]
fn a_commit_is_sent_at_once_unless_the_follower_can_wait() {
    let fixture = Fixture::stepped();
    let stream = stream(&fixture);
    committed(&fixture, &stream);
    assert_eq!(pushes(&stream), [(0, 3)]);
}

#[test]
fn a_deferred_commit_is_sent_alone_at_its_deadline() {
    let (fixture, clock, stream) = deferring();
    committed(&fixture, &stream);
    clock.advance_ms(49);
    assert_eq!((pushes(&stream), stream.wait_ms()), (vec![], Some(1)));
    clock.advance_ms(1);
    assert_eq!((pushes(&stream), stream.wait_ms()), (vec![(0, 3)], None));
}

#[test]
fn a_deferred_commit_travels_with_the_next_batch_and_only_there() {
    let (fixture, clock, stream) = deferring();
    append(&committed(&fixture, &stream));
    assert_eq!(pushes(&stream), [(1, 3)]);
    clock.advance_ms(50);
    assert_eq!(pushes(&stream), []);
}

#[test]
fn a_deferred_commit_joins_the_push_of_another_partition() {
    let (fixture, clock, stream) = deferring();
    committed(&fixture, &stream);
    clock.advance_ms(20);
    partition(&fixture, 1).handle_handshake(&handshake(1), &stream).unwrap();
    assert_eq!(pushes(&stream), [(1, 0), (0, 3)]);
}

/// A stream that has one large batch for a replica that a move adds.
async fn copying() -> (Fixture, Arc<FollowerStream>, Arc<Partition>) {
    let fixture = Fixture::stepped().with_clock(Arc::new(SimClock::new(Timestamp(1_000))));
    let stream = stream(&fixture);
    let moving = partition_with(&fixture, 0, fixture::batch(10_000));
    fixture.log_dir.step_flush().unwrap();
    moving.handle_adding(&[FOLLOWER]);
    moving.handle_handshake(&handshake(1), &stream).unwrap();
    assert_eq!(next(&stream).await.answers.len(), 1);
    (fixture, stream, moving)
}

async fn next(stream: &Arc<FollowerStream>) -> proto::ReplicateResponse {
    tokio::time::timeout(Duration::from_secs(60), stream.next()).await.unwrap().unwrap().unwrap()
}

#[tokio::test]
async fn live_records_pass_between_the_parts_of_a_copied_batch() {
    let (fixture, stream, moving) = copying().await;
    let mut parts = wire::PushParts::default();
    assert_eq!(parts.add(next(&stream).await.part.unwrap()), Ok(None));
    assert!(stream.compose_in_turn().is_empty(), "the first part is not acknowledged");

    partition(&fixture, 1).handle_handshake(&handshake(1), &stream).unwrap();
    assert_eq!(next(&stream).await.pushes.len(), 1);

    let push = loop {
        let sent_count = stream.state.lock().window.sent_count();
        stream.taken(sent_count).unwrap();
        if let Some(push) = parts.add(next(&stream).await.part.unwrap()).unwrap() {
            break push;
        }
    };
    assert_eq!(push.batches.concat().len() as u64, moving.log().size_bytes());
    append(&moving);
    assert_eq!(next(&stream).await.pushes.len(), 1, "it has caught up, and is live now");
}

#[tokio::test]
async fn a_copy_outruns_the_writes_to_its_partition_whatever_the_delay() {
    let (_fixture, stream, moving) = copying().await;
    next(&stream).await.part.unwrap();
    let batch = fixture::batch(1_000);
    moving.append(batch.clone(), &fixture::checked(&batch), Acks::Leader, None, None).unwrap();
    assert!(stream.compose_in_turn().message.part.unwrap().bytes.len() > batch.len());
}

#[tokio::test]
async fn a_deposed_leader_abandons_its_copy_and_the_next_one_arrives_whole() {
    let (fixture, stream, moving) = copying().await;
    let (mut parts, other) = (wire::PushParts::default(), partition(&fixture, 1));
    parts.add(next(&stream).await.part.unwrap()).unwrap();
    fixture::follow(&moving, 3, 2);
    assert_eq!(parts.add(stream.compose_in_turn().message.part.unwrap()), Ok(None));
    assert!(stream.state.lock().copies.is_empty());

    stream.taken(2).unwrap();
    fixture.log_dir.step_flush().unwrap();
    other.handle_adding(&[FOLLOWER]);
    other.handle_handshake(&handshake(1), &stream).unwrap();
    assert_eq!(next(&stream).await.answers.len(), 1);
    let push = parts.add(next(&stream).await.part.unwrap()).unwrap().unwrap();
    assert_eq!(push.partition, Some(wire::id_to_proto(other.id())));
}
