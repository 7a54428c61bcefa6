//! Random histories, compared with a model that remembers each partition by itself.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Action {
    Grow,
    Subscribe,
    Commit(i32),
    DeleteOffset(i32),
    DeleteGroup,
    CreateAgain,
    Failover,
    /// Only the last record of each key stays, and no tombstone.
    Compact,
}

#[derive(Debug, Default)]
struct Model {
    is_used: bool,
    committed: BTreeSet<i32>,
    added: BTreeSet<i32>,
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => Just(Action::Grow),
        2 => Just(Action::Subscribe),
        4 => (0..8).prop_map(Action::Commit),
        2 => (0..8).prop_map(Action::DeleteOffset),
        1 => Just(Action::DeleteGroup),
        1 => Just(Action::CreateAgain),
        2 => Just(Action::Failover),
        1 => Just(Action::Compact),
    ]
}

fn compact(world: &mut World) {
    let last: BTreeMap<_, _> =
        world.log.iter().enumerate().map(|(at, (key, _))| (key.clone(), at)).collect();
    let records = std::mem::take(&mut world.log).into_iter().enumerate();
    let kept = records.filter(|(at, (key, value))| last[key] == *at && value.is_some());
    world.log = kept.map(|(_, record)| record).collect();
    world.reload();
}

proptest! {
    #[test]
    fn exactly_the_partitions_added_since_the_first_use_are_read_from_their_beginning(
        actions in prop::collection::vec(action(), 1..40),
    ) {
        let (mut world, mut model) = (world(), Model::default());
        let (mut id, mut count) = (1, 2);
        for action in actions {
            match action {
                Action::Grow => {
                    model.added.extend(model.is_used.then_some(count));
                    count += 1;
                    world.change_topics(|topics| topics.set("t", id, count));
                }
                Action::Subscribe => {
                    heartbeat(&mut world, 0, &["t"], None);
                    heartbeat(&mut world, -1, &[], None);
                    model.is_used = true;
                }
                Action::Commit(partition) => {
                    commit_in(&mut world, "t", partition % count, 5);
                    model.is_used = true;
                    model.committed.insert(partition % count);
                    model.added.remove(&(partition % count));
                }
                Action::DeleteOffset(partition) => {
                    delete(&mut world, [partition % count]);
                    model.added.remove(&(partition % count));
                    if model.committed.remove(&(partition % count)) && model.committed.is_empty() {
                        model = Model::default();
                    }
                }
                Action::DeleteGroup => {
                    world.ask(Request::DeleteGroups(vec![GROUP.into()]));
                    model = Model::default();
                }
                Action::CreateAgain => {
                    (id, count, model) = (id + 10, 2, Model::default());
                    world.change_topics(|topics| topics.set("t", id, count));
                }
                Action::Failover => world.reload(),
                Action::Compact => compact(&mut world),
            }
            let expected = Vec::from_iter(model.added.iter().copied());
            prop_assert_eq!(&added(&mut world), &expected);
            prop_assert_eq!(&marked(&mut world, Some(partitions("t", 0..count))), &expected);
        }
    }
}
