//! Bad input (B39), and floods of ids and partitions (B40).

use thalweg_types::ProducerId;
use thalweg_types::TransactionProtocol::V2;
use thalweg_types::TransactionResult::Commit;

use super::world::{ID, World, add, at, end, init, partition};
use crate::request::{AddPartitions, End, InitProducer};
use crate::{ID_BYTES_MAX, Producer, Refusal, Request, Response, State, TransactionConfig};

#[test]
fn ids_and_timeouts_out_of_range_store_nothing() {
    let mut world = World::new();
    for bytes in [0, ID_BYTES_MAX + 1] {
        assert_eq!(world.init_id(&"x".repeat(bytes)), Err(Refusal::InvalidId(bytes)));
    }
    let with = |timeout_ms| {
        Request::InitProducer(InitProducer { id: ID.into(), timeout_ms, producer: None })
    };
    for asked_ms in [i32::MIN, 0, 900_001] {
        let refusal = Refusal::InvalidTimeout { asked_ms, max_ms: 900_000 };
        assert_eq!(world.ask(with(asked_ms)), Response::InitProducer(Err(refusal)));
    }
    assert!(world.log.is_empty());
    assert!(matches!(world.ask(with(900_000)), Response::InitProducer(Ok(_))));
    assert!(world.init_id(&"x".repeat(ID_BYTES_MAX)).is_ok());
}

#[test]
fn calls_with_a_foreign_id_or_epoch_change_nothing() {
    let mut world = World::new();
    let producer = world.begin();
    let other = world.init_id("other").unwrap();
    let before = world.core.clone();
    let strangers =
        [other, Producer::first(ProducerId::NONE)].map(|it| (it, Refusal::UnknownProducer));
    let epochs = [i16::MIN, -1, 1, i16::MAX].map(|epoch| (at(producer, epoch), Refusal::Fenced));
    for (wrong, refusal) in strangers.into_iter().chain(epochs) {
        assert_eq!(world.end(wrong, V2, Commit), Err(refusal.clone()));
        assert_eq!(world.add(wrong, &[5]), Err(refusal.clone()));
        assert_eq!(world.verify(wrong, 0), Err(refusal));
        assert_eq!(world.init(Some(wrong)), Err(Refusal::Fenced));
    }
    assert_eq!(world.add_to("unknown", producer, &[0]), Err(Refusal::UnknownProducer));
    assert_eq!(world.core, before);
}

#[test]
fn an_idle_id_expires_and_its_producer_is_fenced() {
    let mut world =
        World::with_config(TransactionConfig { id_expiration_ms: 1_000, ..Default::default() });
    let producer = world.begin();
    world.pass(5_000);
    let next = world.end(producer, V2, Commit).unwrap();
    world.pass(5_000);
    world.mark();
    world.pass(600);
    world.reload();
    world.pass(399);
    assert_eq!(world.state(), State::Complete(Commit));
    world.pass(1);
    world.reload();
    assert_eq!(world.add(next, &[0]), Err(Refusal::UnknownProducer));
    assert_ne!(world.init(Some(next)).unwrap().id, producer.id);
    // Another producer that names the same must not get the same epoch.
    assert_eq!(world.init(Some(next)), Err(Refusal::Fenced));
}

#[test]
fn a_flood_of_ids_replaces_only_those_that_have_long_been_idle() {
    let config = TransactionConfig { ids_max: 3, idle_ms_min: 1_000, ..Default::default() };
    let mut world = World::with_config(config);
    world.begin();
    for id in ["z", "a"] {
        world.init_id(id).unwrap();
        world.pass(100);
    }
    world.pass(799);
    assert_eq!(world.init_id("new"), Err(Refusal::TooManyIds(3)));
    world.pass(1_000);
    world.reload();
    world.init_id("new").unwrap();
    assert!(world.core.iter().map(|(id, _)| id.as_str()).eq(["a", ID, "new"]));
    assert!(world.replayed().iter().eq(world.core.iter()));
    assert_eq!(world.core.counts().totals.replaced_ids, 1);
}

#[test]
fn a_flood_of_ids_evicts_its_own_kind_and_spares_a_stopped_job() {
    let config = TransactionConfig { ids_max: 8, idle_ms_min: 1_000, ..Default::default() };
    for commits in [false, true] {
        let mut world = World::with_config(config.clone());
        // Its id is used more than those of the flood.
        world.init(None).unwrap();
        let stopped = world.begin();
        world.end(stopped, V2, Commit).unwrap();
        world.mark();
        for number in 0..30 {
            world.pass(1_000);
            let id = format!("flood-{number}");
            let producer = world.init_id(&id).unwrap();
            if commits {
                world.add_to(&id, producer, &[0]).unwrap();
                let (id, protocol, result) = (id.as_str().into(), V2, Commit);
                world.call(Request::End(End { id, producer, protocol, result }));
                world.mark();
            }
        }
        assert_eq!(world.core.counts().totals.replaced_ids, 23);
        assert_eq!(world.state(), State::Complete(Commit));
    }
}

#[test]
fn partitions_are_bounded_per_transaction_and_in_total() {
    let config =
        TransactionConfig { partitions_max: 3, partitions_total_max: 4, ..Default::default() };
    let mut world = World::with_config(config);
    let producer = world.begin();
    assert!(matches!(world.add(producer, &[2, 3]), Err(Refusal::TooLarge { count: 3, .. })));
    assert_eq!(world.add(producer, &[1, 2]), Ok(()));
    let other = world.init_id("other").unwrap();
    assert_eq!(world.add_to("other", other, &[0, 1]), Err(Refusal::TooManyPartitions(4)));
    world.end(producer, V2, Commit).unwrap();
    world.mark();
    assert_eq!(world.add_to("other", other, &[0, 1]), Ok(()));
}

#[test]
fn a_transaction_never_outgrows_its_record() {
    let mut world = World::new();
    let producer = world.init(None).unwrap();
    let mut add_topics = |count: usize| {
        let partitions = (0..count).map(|number| partition(&format!("{number:0249}"), 0)).collect();
        let token = world
            .call(Request::AddPartitions(AddPartitions { partitions, ..add(ID, producer, &[]) }));
        world.added(token)
    };
    assert!(matches!(add_topics(2_009), Err(Refusal::TooLarge { .. })));
    assert_eq!(add_topics(2_008), Ok(()));
    assert!(world.log[1].1.as_ref().unwrap().len() <= world.config.partitions_bytes_max);
}

#[test]
fn calls_beyond_the_limit_do_not_wait() {
    let mut world = World::with_config(TransactionConfig { waiting_max: 1, ..Default::default() });
    let producer = world.begin();
    let next = world.end(producer, V2, Commit).unwrap();
    let waiting = world.call(init(ID, None));
    let refused = world.call(end(ID, next, V2, Commit));
    assert!(world.waits(waiting));
    assert_eq!(world.granted(refused), Err(Refusal::StillEnding));
}

#[test]
fn the_id_of_a_subscriber_expires_within_minutes() {
    let mut world = World::new();
    for id in ["__finish/g/member", "other"] {
        world.init_id(id).unwrap();
    }
    world.reload();
    world.pass(5 * 60_000);
    assert!(world.core.iter().map(|(id, _)| id.as_str()).eq(["other"]));
}
