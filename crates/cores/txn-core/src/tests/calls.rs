//! The life of a transaction, call by call.

use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{CoordinatorEpoch, ErrorCode, Marker, ProducerId};

use super::world::{ID, TIMEOUT_MS, World, add, at, end, init, partition};
use crate::request::AddPartitions;
use crate::{AbortCause, Event, MarkerOutcome, Producer, Refusal, Request, Response, State};

#[test]
fn the_second_protocol_raises_the_epoch_with_every_end() {
    let mut world = World::new();
    let producer = world.begin();
    assert_eq!(world.end(producer, V2, Commit), Ok(at(producer, 1)));
    let marker = Marker {
        producer_id: producer.id,
        producer_epoch: at(producer, 1).epoch,
        coordinator_epoch: CoordinatorEpoch(1),
        result: Commit,
        protocol: V2,
    };
    let ordered: Vec<_> =
        world.markers.iter().map(|it| (it.partition.clone(), it.marker)).collect();
    assert_eq!(ordered, [(partition("t", 0), marker), (partition("t", 1), marker)]);
    world.mark();
    let states: Vec<_> = world.records(0).map(|it| it.transaction.unwrap().state.name()).collect();
    assert_eq!(states, ["Empty", "Ongoing", "PrepareCommit", "CompleteCommit"]);
}

#[test]
fn the_first_protocol_keeps_its_epoch() {
    let mut world = World::new();
    let producer = world.init(None).unwrap();
    for (result, other) in [(Commit, Abort), (Abort, Commit)] {
        world.add(producer, &[0]).unwrap();
        for state in [State::Prepare(result), State::Complete(result)] {
            assert_eq!(world.end(producer, V1, result), Ok(producer));
            assert_eq!(world.end(producer, V1, other), Err(Refusal::InvalidState(state)));
            let is_own =
                |marker: Marker| (marker.producer_epoch, marker.protocol) == (producer.epoch, V1);
            assert!(world.markers.iter().all(|order| is_own(order.marker)));
            world.mark();
        }
    }
}

#[test]
fn an_abort_of_nothing_raises_the_epoch_without_markers() {
    let mut world = World::new();
    let producer = world.init(None).unwrap();
    let invalid = Err(Refusal::InvalidState(State::Empty));
    assert_eq!(world.end(producer, V2, Commit), invalid);
    assert_eq!(world.end(producer, V1, Abort), invalid);
    for _ in 0..2 {
        assert_eq!(world.end(producer, V2, Abort), Ok(at(producer, 1)));
    }
    assert_eq!((world.state(), world.markers.len()), (State::Complete(Abort), 0));
}

#[test]
fn only_a_new_partition_costs_a_record() {
    let mut world = World::new();
    let producer = world.init(None).unwrap();
    world.add(producer, &[]).unwrap();
    assert_eq!(world.state(), State::Empty);
    world.add(producer, &[0, 0, 1]).unwrap();
    world.add(producer, &[1]).unwrap();
    assert_eq!(world.log.len(), 2);
}

#[test]
fn a_verification_judges_each_partition_and_adds_none() {
    let mut world = World::new();
    let producer = world.begin();
    let verify = AddPartitions { verify_only: true, ..add(ID, producer, &[2, 1]) };
    let judged =
        vec![(partition("t", 2), Err(Refusal::NotInTransaction)), (partition("t", 1), Ok(()))];
    assert_eq!(world.ask(Request::AddPartitions(verify)), Response::AddPartitions(judged));
    assert_eq!(world.stored().partitions.len(), 2);
}

#[test]
fn a_group_is_added_as_its_partition_of_the_offsets_topic() {
    let producer = Producer::first(ProducerId(1));
    let of_group = |count| AddPartitions::of_group(ID.into(), producer, &"my-group".into(), count);
    assert_eq!(of_group(50).unwrap().partitions, [partition("__consumer_offsets", 36)]);
    assert_eq!(of_group(0), None);
}

#[test]
fn a_new_producer_aborts_the_transaction_and_fences_the_old_one() {
    let mut world = World::new();
    let old = world.begin();
    let token = world.call(init(ID, None));
    assert!(world.waits(token));
    assert_eq!(world.end(old, V2, Abort), Err(Refusal::Fenced));
    world.mark();
    assert_eq!(world.granted(token), Ok(at(old, 2)));
    for zombie in [old, at(old, 1)] {
        assert_eq!(world.init(Some(zombie)), Err(Refusal::Fenced));
        assert_eq!(world.add(zombie, &[0]), Err(Refusal::Fenced));
    }
}

#[test]
fn a_repeated_request_for_the_next_epoch_gets_the_same_also_after_a_failover() {
    let mut world = World::new();
    let producer = world.init(None).unwrap();
    for _ in 0..3 {
        assert_eq!(world.init(Some(producer)), Ok(at(producer, 1)));
        world.reload();
    }
    world.add(at(producer, 1), &[0]).unwrap();
    assert_eq!(world.init(Some(producer)), Err(Refusal::Fenced));
    assert_eq!(world.state(), State::Ongoing, "a late copy aborts nothing");
}

#[test]
fn a_producer_recovers_from_its_timeout() {
    for protocol in [V1, V2] {
        let mut world = World::new();
        let producer = world.begin();
        world.pass(TIMEOUT_MS - 1);
        world.add(producer, &[2]).unwrap();
        world.pass(1);
        assert_eq!(world.state(), State::Prepare(Abort));
        // The producer goes on at the markers' epoch, so a late copy of them must not end that epoch.
        assert!(world.markers.iter().all(|order| order.marker.protocol == V2));
        world.reload();
        let refusal = world.end(producer, protocol, Commit).unwrap_err();
        assert_eq!(refusal, Refusal::Aborted(AbortCause::Timeout));
        assert_eq!(refusal.code(), ErrorCode::ProducerFenced);
        assert_eq!(world.add(producer, &[0]), Err(refusal));
        assert_eq!(world.end(producer, protocol, Abort), Ok(at(producer, 1)));
        world.mark();
        assert_eq!(world.init(Some(producer)), Ok(at(producer, 1)));
        assert_eq!(world.add(at(producer, 1), &[0]), Ok(()));
    }
}

#[test]
fn a_takeover_keeps_the_deadline_and_a_wrong_clock_adds_one_timeout_at_most() {
    for (jump_ms, left_ms) in [(0, TIMEOUT_MS - 1_000), (-86_400_000, TIMEOUT_MS), (86_400_000, 0)]
    {
        let mut world = World::new();
        world.begin();
        world.pass(1_000);
        world.now.wall = world.now.wall.saturating_add_ms(jump_ms);
        world.reload();
        assert_eq!(world.core.next_deadline(), Some(world.now.moment.saturating_add_ms(left_ms)));
    }
}

#[test]
fn a_jump_of_the_wall_clock_does_not_move_the_timeout() {
    let mut world = World::new();
    let producer = world.begin();
    let deadline = world.core.next_deadline();
    world.pass(1_000);
    world.now.wall = world.now.wall.saturating_add_ms(-86_400_000);
    world.add(producer, &[2]).unwrap();
    assert_eq!(world.core.next_deadline(), deadline);
}

#[test]
fn calls_wait_for_the_markers_and_keep_their_order() {
    let mut world = World::new();
    let producer = world.begin();
    let next = world.end(producer, V2, Commit).unwrap();
    let cancelled = world.call(Request::AddPartitions(add(ID, next, &[7])));
    let added = world.call(Request::AddPartitions(add(ID, next, &[2])));
    let ended = world.call(end(ID, next, V2, Abort));
    world.core.cancel(cancelled);
    world.settle(0, MarkerOutcome::Committed);
    assert!(world.waits(added) && world.waits(ended));
    world.mark();
    assert_eq!((world.added(added), world.granted(ended)), (Ok(()), Ok(at(producer, 2))));
    assert!(world.waits(cancelled));
    assert!(world.stored().partitions.iter().eq(&[partition("t", 2)]));
}

#[test]
fn a_call_waits_five_seconds_at_most() {
    let mut world = World::new();
    world.begin();
    let token = world.call(init(ID, None));
    world.pass(4_999);
    assert!(world.waits(token));
    world.pass(1);
    assert_eq!(world.granted(token).unwrap_err().code(), ErrorCode::ConcurrentTransactions);
}

#[test]
fn a_marker_is_ordered_until_it_is_settled() {
    for last in [MarkerOutcome::Committed, MarkerOutcome::Superseded, MarkerOutcome::TopicDeleted] {
        let mut world = World::new();
        let producer = world.begin();
        world.end(producer, V2, Commit).unwrap();
        let orders = world.markers.clone();
        for _ in 0..50 {
            world.settle(1, MarkerOutcome::Failed);
            assert_eq!(world.markers, orders[..1], "there is a pause");
            world.pass(TIMEOUT_MS);
            assert_eq!(world.markers, orders, "only the failed one is repeated");
        }
        world.settle(0, MarkerOutcome::Committed);
        assert_eq!(world.state(), State::Prepare(Commit));
        world.settle(0, last);
        assert_eq!(world.state(), State::Complete(Commit));
    }
}

#[test]
fn the_next_coordinator_orders_all_markers_again() {
    let mut world = World::new();
    let producer = world.begin();
    world.end(producer, V2, Commit).unwrap();
    world.settle(0, MarkerOutcome::Committed);
    world.reload();
    let epochs: Vec<_> = world.markers.iter().map(|it| it.marker.coordinator_epoch.0).collect();
    assert_eq!(epochs, [2, 2]);
    assert_eq!(world.end(producer, V2, Commit), Ok(at(producer, 1)));
}

#[test]
fn producer_ids_are_ordered_when_first_needed_and_again_after_a_failure() {
    let mut world = World::new();
    world.has_controller = false;
    world.reload();
    assert!(!world.wants_ids);
    let refused = world.call(init("a", None));
    assert!(std::mem::take(&mut world.wants_ids));
    world.event(Event::NoProducerIds);
    assert!(!world.wants_ids);
    world.pass(5_000);
    assert_eq!(world.granted(refused), Err(Refusal::NoProducerIds));
    let served = world.call(init("b", None));
    world.give_ids();
    assert_eq!(world.granted(served), Ok(Producer::first(ProducerId(100))));
    let ids_until_order =
        (0..).take_while(|n| world.init_id(&n.to_string()).is_ok() && !world.wants_ids);
    assert_eq!(ids_until_order.count(), 899, "more are ordered while some are left");
}
