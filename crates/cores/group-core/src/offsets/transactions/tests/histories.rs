//! Random histories of commits and markers, with failovers inside markers and compaction at any time.
//!
//! The model is Kafka's rule: of the commits of a partition that count, the one that was sent last wins.

use proptest::prelude::*;
use proptest::sample::Index;

use super::*;

const PARTITIONS: i32 = 3;
const PRODUCERS: usize = 3;

#[derive(Debug, Clone)]
enum Action {
    Plain(i32),
    Pend(usize, i32),
    /// Decides the transaction if it is not decided, and sends its marker. With an index, only a part of the records is stored.
    End(usize, bool, Option<Index>),
    /// A copy of an answered marker.
    Late(Index),
    /// Each bit says whether one replaced record is removed.
    Compact(u64),
}

#[derive(Debug, Default)]
struct Model {
    /// Partition, offset and producer of every commit, in the order of sending. The offsets rise.
    commits: Vec<(i32, i64, Option<Producer>)>,
    epochs: [i16; PRODUCERS],
    decided: Vec<(Producer, TransactionResult)>,
    answered: Vec<Marker>,
}

impl Model {
    fn producer(&self, number: usize) -> Producer {
        (number as i64, self.epochs[number])
    }

    fn result(&self, producer: Producer) -> Option<TransactionResult> {
        self.decided.iter().find(|(it, _)| *it == producer).map(|(_, result)| *result)
    }

    fn act(&mut self, world: &mut World, action: &Action) {
        let next = self.commits.len() as i64;
        match *action {
            Action::Plain(partition) => {
                world.ask(Request::CommitOffsets(offset(partition, next)));
                self.commits.push((partition, next, None));
            }
            Action::Pend(number, partition) => {
                let producer = self.producer(number);
                if self.result(producer).is_some() {
                    // The transaction's coordinator would refuse it.
                    guard_of(world, producer, None);
                } else {
                    assert_eq!(pend(world, producer, offset(partition, next)), OK);
                    self.commits.push((partition, next, Some(producer)));
                }
            }
            Action::End(number, commits, cut) => {
                let producer = self.producer(number);
                self.decided.push((producer, if commits { Commit } else { Abort }));
                let marker = marker(producer, self.result(producer).unwrap());
                let before = world.log.len();
                assert_eq!(mark(world, marker), OK);
                if let Some(cut) = cut {
                    world.log.truncate(before + cut.index(world.log.len() - before + 1));
                    world.reload();
                } else {
                    self.epochs[number] += 1;
                    self.answered.push(marker);
                }
            }
            Action::Late(which) if !self.answered.is_empty() => {
                let before = world.log.len();
                mark(world, *which.get(&self.answered));
                assert_eq!(world.log.len(), before, "a late marker changes nothing");
            }
            Action::Late(_) => {}
            Action::Compact(bits) => compact(world, bits),
        }
    }

    /// A stable offset is the last one that counts, and no open transaction can change it.
    fn check(&self, world: &mut World, partition: i32) {
        let mut is_finished = true;
        let mut expected = Some(-1);
        for (_, offset, producer) in self.commits.iter().filter(|it| it.0 == partition) {
            is_finished &= producer.is_none_or(|(id, epoch)| epoch < self.epochs[id as usize]);
            match producer.map_or(Some(Commit), |producer| self.result(producer)) {
                Some(Commit) => expected = Some(*offset),
                Some(Abort) => {}
                None => expected = None,
            }
        }
        match stable(world, partition) {
            Ok(offset) => assert_eq!(Some(offset), expected, "partition {partition}"),
            refused => assert!(refused == UNSTABLE && !is_finished, "partition {partition}"),
        }
    }
}

/// Removes some replaced records, and tombstones that have no record before them (K4). Then the log is loaded again.
fn compact(world: &mut World, bits: u64) {
    let log = std::mem::take(&mut world.log);
    for (position, (key, value)) in log.iter().enumerate() {
        let is_replaced = log[position + 1..].iter().any(|(later, _)| later == key);
        let is_needless = value.is_none() && world.log.iter().all(|(earlier, _)| earlier != key);
        if !(is_replaced || is_needless) || bits.rotate_right(position as u32) & 1 == 0 {
            world.log.push((key.clone(), value.clone()));
        }
    }
    world.reload();
}

fn action() -> impl Strategy<Value = Action> {
    let cut = prop::option::weighted(0.4, any::<Index>());
    prop_oneof![
        1 => (0..PARTITIONS).prop_map(Action::Plain),
        6 => (0..PRODUCERS, 0..PARTITIONS).prop_map(|(number, it)| Action::Pend(number, it)),
        4 => (0..PRODUCERS, any::<bool>(), cut).prop_map(|(number, commits, cut)| Action::End(number, commits, cut)),
        1 => any::<Index>().prop_map(Action::Late),
        2 => prop_oneof![Just(0), Just(u64::MAX), any::<u64>()].prop_map(Action::Compact),
    ]
}

proptest! {
    #[test]
    fn stable_offsets_are_those_of_the_last_commit_that_counts(actions in prop::collection::vec(action(), 1..60)) {
        let mut world = World::new(&[("t", PARTITIONS)]);
        let mut model = Model::default();
        let ends = (0..PRODUCERS).map(|number| Action::End(number, true, None));
        for action in actions.into_iter().chain(ends) {
            model.act(&mut world, &action);
            (0..PARTITIONS).for_each(|partition| model.check(&mut world, partition));
        }
        prop_assert_eq!(world.groups.counts().pending_offsets, 0);
    }
}
