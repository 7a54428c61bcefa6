//! What operators see and do.

use std::sync::Arc;

use thalweg_types::TransactionProtocol::V2;
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{ErrorCode, ProducerId};

use super::world::{ID, TIMEOUT_MS, World, at, partition};
use crate::request::List;
use crate::response::{Described, Listed};
use crate::{
    AbortCause, Counts, EPOCH_MAX, MarkerOutcome, Refusal, Request, Response, State, Totals,
};

fn list(world: &mut World, list: List) -> Result<Listed, Refusal> {
    match world.ask(Request::List(list)) {
        Response::List(listed) => listed,
        other => panic!("{other:?}"),
    }
}

fn listed_ids(world: &mut World, filter: List) -> Vec<String> {
    list(world, filter).unwrap().transactions.iter().map(|it| it.id.to_string()).collect()
}

#[test]
fn a_description_names_the_partitions_that_still_lack_their_marker() {
    let mut world = World::new();
    let producer = world.begin();
    let started_at = world.now.wall;
    world.pass(TIMEOUT_MS);
    world.settle(0, MarkerOutcome::Committed);
    let described = Described {
        producer: at(producer, 1),
        state: State::Prepare(Abort),
        timeout_ms: TIMEOUT_MS as i32,
        started_at,
        partitions: vec![partition("t", 1)],
        abort_cause: Some(AbortCause::Timeout),
    };
    let expected = vec![
        ("".into(), Err(Refusal::InvalidId(0))),
        (ID.into(), Ok(described)),
        ("nobody".into(), Err(Refusal::NotFound)),
    ];
    let ids = ["nobody", ID, "", ID].map(Into::into).to_vec();
    assert_eq!(world.ask(Request::Describe(ids)), Response::Describe(expected));
}

#[test]
fn a_list_passes_every_filter() {
    let mut world = World::new();
    let producer = world.begin();
    world.pass(1_000);
    let other = world.init_id("größe-1").unwrap();
    world.add_to("größe-1", other, &[0]).unwrap();
    world.init_id("idle").unwrap();
    let all = List::default;
    let ongoing = || List { states: vec!["Ongoing".into()], ..all() };
    assert_eq!(listed_ids(&mut world, all()), ["größe-1", ID, "idle"]);
    assert_eq!(listed_ids(&mut world, ongoing()), ["größe-1", ID]);
    let producer_ids =
        Arc::new((1_000_000..1_100_000).map(ProducerId).chain([producer.id]).collect());
    assert_eq!(listed_ids(&mut world, List { producer_ids, ..all() }), [ID]);
    assert_eq!(listed_ids(&mut world, List { duration_ms: Some(999), ..ongoing() }), [ID]);
    assert!(listed_ids(&mut world, List { duration_ms: Some(1_000), ..ongoing() }).is_empty());
    for (pattern, count) in [("", 3), ("id", 1), ("id.*", 2), ("d", 0), (r"größe-\d", 1)] {
        let filter = List { pattern: Some(pattern.into()), ..all() };
        assert_eq!(listed_ids(&mut world, filter).len(), count, "{pattern}");
    }
}

#[test]
fn wrong_filters_are_named() {
    let mut world = World::new();
    world.begin();
    let states = vec!["ongoing".into(), "Dead".into()];
    let listed = list(&mut world, List { states, ..List::default() });
    assert_eq!(listed, Ok(Listed { unknown_states: vec!["ongoing".into()], transactions: vec![] }));
    let refusal =
        list(&mut world, List { pattern: Some("(".into()), ..List::default() }).unwrap_err();
    assert_eq!(refusal.code(), ErrorCode::InvalidRegularExpression);
    let flood = List { states: vec!["Empty".into(); 10_001], ..List::default() };
    assert_eq!(list(&mut world, flood), Err(Refusal::TooManyItems(10_000)));
}

#[test]
fn an_operators_abort_fences_the_producer_and_may_be_repeated() {
    for epoch in [5, EPOCH_MAX.0] {
        let (mut world, producer) = World::at_epoch(epoch);
        assert_eq!(world.abort(None), Err(Refusal::InvalidState(State::Empty)));
        world.add(producer, &[0]).unwrap();
        assert_eq!(world.abort(Some(at(producer, 4))), Err(Refusal::Fenced));
        for state in [State::Prepare(Abort), State::Complete(Abort)] {
            assert_eq!((world.abort(Some(producer)), world.abort(None)), (Ok(()), Ok(())));
            assert_eq!(world.abort(Some(at(producer, 3))), Err(Refusal::InvalidState(state)));
            assert_eq!(world.init(Some(producer)), Err(Refusal::Fenced));
            assert!(world.end(producer, V2, Abort).is_err());
            world.mark();
        }
    }
}

#[test]
fn an_operator_cannot_undo_a_commit() {
    let mut world = World::new();
    assert_eq!(world.abort(None), Err(Refusal::NotFound));
    let producer = world.begin();
    world.end(producer, V2, Commit).unwrap();
    assert_eq!(world.abort(Some(producer)), Err(Refusal::InvalidState(State::Prepare(Commit))));
}

#[test]
fn counts_show_what_is_open_and_what_has_happened() {
    let mut world = World::new();
    let first = world.begin();
    let second = world.end(first, V2, Commit).unwrap();
    world.mark();
    world.add(second, &[0, 1]).unwrap();
    let oldest_started_at = Some(world.now.wall);
    world.pass(TIMEOUT_MS);
    world.settle(0, MarkerOutcome::Failed);
    let other = world.init_id("other").unwrap();
    world.add_to("other", other, &[0]).unwrap();
    let totals =
        Totals { commits: 1, aborts: 1, timeouts: 1, failed_markers: 1, ..Totals::default() };
    let expected = Counts {
        ids: 2,
        ongoing: 1,
        ending: 1,
        markers: 2,
        waiting_calls: 0,
        oldest_started_at,
        totals,
    };
    assert_eq!(world.core.counts(), expected);
}
