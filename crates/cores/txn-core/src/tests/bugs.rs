//! Bugs that other coordinators have had, each as the sequence of calls that showed it.

use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::{Abort, Commit};

use super::world::{ID, TIMEOUT_MS, World, add, at, end, init};
use crate::{EPOCH_MAX, Event, MarkerOutcome, Refusal, Request, State};

#[test]
fn kafka_17754_a_late_end_does_not_end_the_next_transaction() {
    let mut world = World::new();
    let first = world.begin();
    let second = world.end(first, V2, Commit).unwrap();
    world.mark();
    world.add(second, &[0]).unwrap();
    for result in [Commit, Abort] {
        assert_eq!(world.end(first, V2, result), Err(Refusal::Fenced));
    }
    assert_eq!(world.state(), State::Ongoing);
}

#[test]
fn kip_890_a_late_batch_opens_no_transaction() {
    for protocol in [V1, V2] {
        let mut world = World::new();
        let producer = world.begin();
        world.end(producer, protocol, Abort).unwrap();
        for state in [State::Prepare(Abort), State::Complete(Abort)] {
            match protocol {
                V1 => assert_eq!(world.verify(producer, 0), Err(Refusal::NotInTransaction)),
                V2 => assert_eq!(world.add(producer, &[0]), Err(Refusal::Fenced)),
            }
            assert_eq!(world.state(), state);
            world.mark();
        }
    }
}

#[test]
fn kafka_14904_an_add_that_is_not_committed_yet_blocks_no_call() {
    let mut world = World::new();
    // The core never learns of commits, so it has no state in which it could refuse these.
    let producer = world.begin();
    assert_eq!(world.verify(producer, 0), Ok(()));
    assert_eq!(world.add(producer, &[2]), Ok(()));
    assert_eq!(world.verify(producer, 2), Ok(()));
}

#[test]
fn kafka_18464_an_abort_right_after_a_commit_does_not_fence_its_own_producer() {
    let mut world = World::new();
    let first = world.begin();
    let second = world.end(first, V2, Commit).unwrap();
    let aborted = world.call(end(ID, second, V2, Abort));
    world.mark();
    assert_eq!(world.granted(aborted), Ok(at(first, 2)));
}

#[test]
fn kafka_19367_an_abort_by_init_raises_the_epoch_once() {
    let mut world = World::new();
    let producer = world.begin();
    let tokens = [(); 2].map(|()| world.call(init(ID, Some(producer))));
    assert!(world.markers.iter().all(|order| order.marker.producer_epoch.0 == 1));
    world.mark();
    assert_eq!(tokens.map(|token| world.granted(token)), [(); 2].map(|()| Ok(at(producer, 1))));
}

#[test]
fn kafka_14880_an_id_whose_first_record_is_lost_does_not_stay() {
    let mut world = World::new();
    world.init(None).unwrap();
    world.log.clear();
    world.reload();
    assert_eq!(world.core.counts().ids, 0);
    world.has_controller = false;
    world.call(init(ID, None));
    world.pass(5_000);
    assert_eq!(world.core.counts().ids, 0, "nor does one that got no producer id");
}

#[test]
fn kafka_18660_at_the_last_epoch_markers_keep_the_old_id_and_the_producer_gets_a_new_one() {
    let (mut world, old) = World::at_epoch(EPOCH_MAX.0);
    world.add(old, &[0]).unwrap();
    let new = world.end(old, V2, Commit).unwrap();
    assert!(new.id != old.id && new.epoch.0 == 0);
    let marker = world.markers[0].marker;
    assert_eq!((marker.producer_id, marker.producer_epoch.0), (old.id, i16::MAX));
    let added = world.call(Request::AddPartitions(add(ID, new, &[0])));
    assert_eq!(world.add(at(old, i16::MAX), &[0]), Err(Refusal::Fenced));
    world.mark();
    assert_eq!((world.added(added), world.stored().producer), (Ok(()), new));
}

#[test]
fn kafka_20090_a_timeout_at_the_last_epoch_gives_no_producer_the_markers_epoch() {
    let (mut world, old) = World::at_epoch(EPOCH_MAX.0);
    world.add(old, &[0]).unwrap();
    world.has_controller = false;
    world.reload();
    world.pass(TIMEOUT_MS + 1_000);
    assert_eq!(world.state(), State::Ongoing, "no producer id is in stock");
    world.give_ids();
    world.pass(world.config.retry_ms);
    let new = world.end(old, V2, Abort).unwrap();
    assert!(new.id != old.id && new.epoch.0 == 0);
    world.mark();
    assert_eq!(world.init(Some(old)), Ok(new));
}

#[test]
fn kafka_20310_the_next_producer_id_survives_failovers() {
    let (mut world, old) = World::at_epoch(EPOCH_MAX.0);
    world.add(old, &[0]).unwrap();
    let new = world.end(old, V2, Commit);
    for _ in 0..2 {
        world.reload();
        assert_eq!(world.end(old, V2, Commit), new);
        world.mark();
    }
    let (mut world, old) = World::at_epoch(EPOCH_MAX.0);
    let new = world.init(Some(old)).unwrap();
    world.reload();
    assert!(new.id != old.id);
    assert_eq!(world.init(Some(old)), Ok(new));
}

#[test]
fn kafka_19999_a_marker_that_a_later_transaction_refuses_is_not_repeated_for_ever() {
    let mut world = World::new();
    let producer = world.begin();
    world.end(producer, V2, Commit).unwrap();
    world.settle(0, MarkerOutcome::Superseded);
    world.pass(TIMEOUT_MS);
    world.settle(0, MarkerOutcome::Committed);
    assert_eq!((world.state(), world.markers.len()), (State::Complete(Commit), 0));
}

#[test]
fn kafka_16352_the_results_of_one_end_do_not_count_for_the_next() {
    let mut world = World::new();
    let first = world.begin();
    let second = world.end(first, V2, Commit).unwrap();
    let stale = world.markers.clone();
    world.mark();
    world.add(second, &[0, 1]).unwrap();
    world.end(second, V2, Commit).unwrap();
    for order in stale {
        world.event(Event::Marker(order, MarkerOutcome::Committed));
    }
    assert_eq!(world.core.counts().markers, 2);
}

#[test]
fn kafka_13099_many_ids_expire_in_parts() {
    let mut world = World::new();
    for number in 0..2_500 {
        world.init_id(&number.to_string()).unwrap();
    }
    world.now.moment = world.now.moment.saturating_add_ms(world.config.id_expiration_ms);
    let parts = [(); 4].map(|()| world.core.handle_deadline(world.now).records.len());
    assert_eq!((parts, world.core.next_deadline()), ([1_000, 1_000, 500, 0], None));
}
