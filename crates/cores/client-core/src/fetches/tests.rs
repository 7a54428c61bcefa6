//! `Fetches` against naive brokers, with answers that are lost, late and repeated.

mod brokers;

use proptest::prelude::*;
use thalweg_types::TransactionResult;

use super::*;
use brokers::{Brokers, partition};

/// No batch of these tests is larger, even decompressed.
const BATCH_BYTES_MAX: usize = 400;

struct World {
    fetches: Fetches,
    brokers: Brokers,
    /// Answers on their way.
    answers: Vec<(Token, Answer)>,
    now: Moment,
}

impl World {
    fn new(memory_bytes: usize) -> Self {
        let config = Config {
            isolation: IsolationLevel::ReadCommitted,
            rack: String::new(),
            wait_ms_max: 500,
            fetch_bytes_min: 1,
            fetch_bytes_max: 10_000,
            partition_bytes_max: 600,
            memory_bytes,
            checks_crcs: true,
            retry_ms: 100,
            preferred_replica_ms: 10_000,
        };
        Self {
            fetches: Fetches::new(config),
            brokers: Brokers::default(),
            answers: Vec::new(),
            now: Moment(0),
        }
    }

    /// With one partition of two batches of three records.
    fn small(start: Position, reset: Option<Position>) -> Self {
        let mut world = Self::new(100_000);
        (0..2).for_each(|_| world.brokers.logs[0].append(3, None));
        world.fetches.assign(partition(0), start, reset);
        world
    }

    fn ask(&mut self) {
        self.now.0 += 60;
        for (token, request) in self.fetches.poll_requests(self.now) {
            self.answers.push((token, self.brokers.answer(request)));
        }
        if self.fetches.take_metadata_request() {
            for (index, log) in self.brokers.logs.iter().enumerate() {
                self.fetches.on_leader(&partition(index), log.leader());
            }
        }
    }

    fn rounds(&mut self, count: usize) {
        for _ in 0..count {
            self.ask();
            for (token, answer) in std::mem::take(&mut self.answers) {
                self.fetches.on_answer(token, answer, self.now);
            }
        }
    }

    fn take(&mut self, count: usize) -> Vec<(usize, i64)> {
        let mut taken = Vec::new();
        self.fetches.take(count, self.now, |partition, _, _, record| {
            taken.push((partition.partition.0 as usize, record.offset.0));
        });
        taken
    }

    fn offsets(&mut self, count: usize) -> Vec<i64> {
        self.rounds(10);
        self.take(count).into_iter().map(|(_, offset)| offset).collect()
    }
}

#[derive(Debug, Clone)]
enum Step {
    Append(usize, i64, Option<TransactionResult>),
    Elect(usize),
    ForgetSessions,
    Ask,
    Answer { which: usize, is_lost: bool, is_repeated: bool },
    Poll(usize),
    Seek(usize, i64),
    Reassign(usize),
    Pause(usize, bool),
    Hold(usize, bool),
}

fn step() -> impl Strategy<Value = Step> {
    use prop::bool::weighted;
    let result = prop::sample::select(vec![TransactionResult::Abort, TransactionResult::Commit]);
    let index = || 0..3_usize;
    prop_oneof![
        8 => (index(), 1..6_i64, prop::option::of(result)).prop_map(|(a, b, c)| Step::Append(a, b, c)),
        1 => index().prop_map(Step::Elect),
        1 => Just(Step::ForgetSessions),
        10 => Just(Step::Ask),
        12 => (any::<usize>(), weighted(0.15), weighted(0.2))
            .prop_map(|(which, is_lost, is_repeated)| Step::Answer { which, is_lost, is_repeated }),
        4 => (1..8_usize).prop_map(Step::Poll),
        1 => (index(), 0..40_i64).prop_map(|(a, b)| Step::Seek(a, b)),
        1 => index().prop_map(Step::Reassign),
        1 => (index(), any::<bool>()).prop_map(|(a, b)| Step::Pause(a, b)),
        1 => (index(), any::<bool>()).prop_map(|(a, b)| Step::Hold(a, b)),
    ]
}

#[derive(Default, Clone, Copy)]
struct Expected {
    position: i64,
    finished: i64,
    is_paused: bool,
    is_held: bool,
}

fn apply(world: &mut World, model: &mut [Expected; 3], step: &Step) {
    match *step {
        Step::Append(index, count, result) => world.brokers.logs[index].append(count, result),
        Step::Elect(index) => world.brokers.logs[index].epoch += 1,
        Step::ForgetSessions => world.brokers.sessions.clear(),
        Step::Ask => world.ask(),
        Step::Answer { .. } if world.answers.is_empty() => {}
        Step::Answer { which, is_lost, is_repeated } => {
            let (token, answer) = world.answers.swap_remove(which % world.answers.len());
            world.answers.extend(is_repeated.then(|| (token, answer.clone())));
            world.fetches.on_answer(token, if is_lost { Answer::Lost } else { answer }, world.now);
        }
        Step::Poll(count) => {
            world.fetches.begin_poll();
            model.iter_mut().for_each(|one| one.finished = one.position);
            let taken = world.take(count);
            assert!(taken.len() <= count);
            for (index, offset) in taken {
                let (one, log) = (&mut model[index], &world.brokers.logs[index]);
                assert!(!one.is_paused && !one.is_held);
                assert_eq!(log.visible.iter().find(|next| **next >= one.position), Some(&offset));
                one.position = offset + 1;
            }
        }
        Step::Seek(index, offset) => {
            let offset = offset.min(world.brokers.logs[index].end());
            world.fetches.seek(&partition(index), Position::Offset(Offset(offset)));
            (model[index].position, model[index].finished) = (offset, offset);
        }
        Step::Reassign(index) => {
            world.fetches.assign(partition(index), Position::Committed, Some(Position::Earliest));
            model[index] = Expected { is_paused: model[index].is_paused, ..Default::default() };
        }
        Step::Pause(index, is_paused) => {
            world.fetches.set_paused(&partition(index), is_paused);
            model[index].is_paused = is_paused;
        }
        Step::Hold(index, is_held) => {
            world.fetches.set_held(&partition(index), is_held);
            model[index].is_held = is_held;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 2))]

    #[test]
    fn every_visible_record_is_handed_out_once_in_order_within_the_budget(
        memory_bytes in 100..4_000_usize,
        steps in prop::collection::vec(step(), 0..300),
    ) {
        let (mut world, mut model) = (World::new(memory_bytes), [Expected::default(); 3]);
        for step in (0..3).map(Step::Reassign).chain(steps) {
            apply(&mut world, &mut model, &step);
            // Each of two brokers may exceed the budget by one batch, and each partition may have one open.
            prop_assert!(world.fetches.buffered_bytes() <= memory_bytes + 5 * BATCH_BYTES_MAX);
            for (index, one) in model.iter().enumerate() {
                let unfinished = world.brokers.logs[index].visible.iter().find(|next| **next >= one.finished);
                if let Some((cursor, unfinished)) = world.fetches.finished(&partition(index)).zip(unfinished) {
                    prop_assert!((one.finished..=*unfinished).contains(&cursor.offset.0));
                }
            }
        }
        // Whatever the others hold, the first partition is read to its end.
        for step in [Step::Pause(0, false), Step::Hold(0, false)] {
            apply(&mut world, &mut model, &step);
        }
        for _ in 0..120 {
            world.rounds(1);
            apply(&mut world, &mut model, &Step::Poll(100));
        }
        let log = &world.brokers.logs[0];
        prop_assert!(log.visible.last().is_none_or(|last| *last < model[0].position));
        prop_assert_eq!(world.fetches.handed(&partition(0)).map(|one| one.offset.0), Some(log.end()));
        prop_assert_eq!(world.fetches.take_failure(), None);
        prop_assert_eq!(world.fetches.take_gaps(), []);
    }
}

#[test]
fn an_error_from_the_coordinator_never_leads_to_a_reset() {
    let mut world = World::small(Position::Committed, Some(Position::Latest));
    for code in [ErrorCode::UnstableOffsetCommit, ErrorCode::UnknownServerError] {
        world.brokers.committed = Some(Err(code));
        world.rounds(30);
        assert_eq!(world.fetches.handed(&partition(0)), None);
    }
    assert_eq!(
        world.fetches.take_failure().unwrap().1,
        Failure::Refused(ErrorCode::UnknownServerError)
    );
    world.brokers.committed =
        Some(Ok(Stored { cursor: Cursor::at(Offset(4)), metadata: "m".into() }));
    world.rounds(20);
    assert_eq!(world.offsets(9), [4, 5]);
    assert_eq!(world.fetches.take_starts()[&partition(0)].metadata, "m");
}

#[test]
fn without_a_reset_policy_a_missing_or_invalid_offset_is_a_failure() {
    let cases = [
        (Position::Committed, Failure::NoOffset),
        (Position::Offset(Offset(7)), Failure::OutOfRange(Offset(7))),
    ];
    for (start, failure) in cases {
        let mut world = World::small(start, None);
        assert_eq!(world.offsets(9), []);
        assert_eq!(world.fetches.take_failure(), Some((partition(0), failure)));
        assert_eq!(World::small(start, Some(Position::Earliest)).offsets(2), [0, 1]);
    }
}

#[test]
fn a_position_below_the_start_goes_to_the_first_remaining_record_under_either_policy() {
    for reset in [Position::Earliest, Position::Latest] {
        let mut world = World::small(Position::Offset(Offset(1)), Some(reset));
        world.brokers.logs[0].start = 4;
        assert_eq!(world.offsets(9), [4, 5]);
        let gap = Gap::Deleted { position: Offset(1), start: Offset(4) };
        assert_eq!(world.fetches.take_gaps(), [(partition(0), gap)]);
    }
}

#[test]
fn a_position_beyond_the_end_follows_the_policy_and_is_a_gap() {
    for (reset, next) in [(Position::Earliest, Offset(0)), (Position::Latest, Offset(6))] {
        let mut world = World::small(Position::Offset(Offset(7)), Some(reset));
        world.rounds(10);
        assert_eq!(world.fetches.handed(&partition(0)), Some(Cursor::at(next)));
        let gap = Gap::BeyondEnd { position: Offset(7), next };
        assert_eq!(world.fetches.take_gaps(), [(partition(0), gap)]);
    }
}

#[test]
fn a_leader_older_than_the_position_causes_no_reset() {
    let mut world = World::small(Position::Committed, Some(Position::Latest));
    let cursor = Cursor { offset: Offset(8), epoch: LeaderEpoch(1) };
    world.brokers.committed = Some(Ok(Stored { cursor, metadata: String::new() }));
    assert_eq!(world.offsets(9), []);
    assert!(world.fetches.take_failure().is_some());
    world.brokers.logs[0].epoch = 1;
    world.brokers.logs[0].append(3, None);
    world.rounds(30);
    assert_eq!(world.offsets(9), [8]);
}

#[test]
fn a_time_after_the_last_record_is_the_end() {
    let mut world = World::small(Position::Time(Timestamp(2)), None);
    world.rounds(10);
    assert_eq!(world.fetches.handed(&partition(0)), Some(Cursor::at(Offset(6))));
    assert_eq!(world.fetches.lag(&partition(0)), Some(0));
}

#[test]
fn a_record_that_arrives_during_the_search_for_a_time_is_read() {
    for rounds_before in 0..8 {
        let mut world = World::new(100_000);
        world.fetches.assign(partition(0), Position::Time(Timestamp(1)), None);
        world.rounds(rounds_before);
        world.brokers.logs[0].append(3, None);
        assert_eq!(world.offsets(9), [0, 1, 2], "after {rounds_before} rounds");
    }
}

#[test]
fn after_a_truncation_reading_goes_on_where_the_logs_part() {
    let truncated = |taken, reset| {
        let mut world = World::small(Position::Earliest, reset);
        assert_eq!(world.offsets(taken).len(), taken);
        let log = &mut world.brokers.logs[0];
        log.batches.pop();
        log.epoch += 1;
        log.append(5, None);
        let (offsets, gaps) = (world.offsets(9), world.fetches.take_gaps());
        let gap = (partition(0), Gap::Replaced { position: Offset(5), end: Offset(3) });
        assert_eq!(gaps, Vec::from_iter(reset.map(|_| gap)));
        (offsets, world.fetches.take_failure().map(|(_, failure)| failure))
    };
    assert_eq!(truncated(2, None), (vec![2, 3, 4, 5, 6, 7], None));
    assert_eq!(truncated(5, Some(Position::Latest)), (vec![3, 4, 5, 6, 7], None));
    let failure = Failure::Truncated { position: Offset(5), end: Offset(3) };
    assert_eq!(truncated(5, None), (vec![], Some(failure)));
}

#[test]
fn the_replica_that_the_leader_names_is_used_until_it_fails() {
    let mut world = World::small(Position::Earliest, None);
    world.brokers.logs[0].prefers = Some(1);
    assert_eq!(world.offsets(9).len(), 6);
    let mut next_node = || {
        world.now.0 += 200;
        let (token, request) = world.fetches.poll_requests(world.now).remove(0);
        world.fetches.on_answer(token, Answer::Lost, world.now);
        let Request::Fetch { node, .. } = request else { panic!("{request:?}") };
        node.0
    };
    assert_eq!([next_node(), next_node()], [1, 0]);
}

#[test]
fn a_corrupt_batch_is_reported_after_the_records_before_it_and_is_not_skipped() {
    let mut world = World::small(Position::Earliest, None);
    let good = world.brokers.logs[0].batches[1].2.clone();
    let mut bad = good.to_vec();
    bad[100] ^= 1;
    world.brokers.logs[0].batches[1].2 = bad.into();
    assert_eq!(world.offsets(9), [0, 1, 2]);
    assert!(matches!(
        world.fetches.take_failure(),
        Some((_, Failure::Corrupt { at: Offset(3), .. }))
    ));
    world.brokers.logs[0].batches[1].2 = good;
    world.rounds(20);
    assert_eq!(world.offsets(9), [3, 4, 5]);
}

#[test]
fn a_topic_that_was_created_again_is_read_from_its_start() {
    let mut world = World::small(Position::Earliest, Some(Position::Latest));
    assert_eq!(world.offsets(4).len(), 4);
    let before = world.fetches.last_assignment();
    let topic_id = TopicId(thalweg_types::Uuid::from_bytes([8; 16]));
    world.fetches.on_leader(&partition(0), Leader { topic_id, ..world.brokers.logs[0].leader() });
    world.rounds(1);
    assert_eq!(world.fetches.handed(&partition(0)), Some(Cursor::at(Offset::ZERO)));
    assert_eq!(world.fetches.take_gaps(), [(partition(0), Gap::CreatedAgain)]);
    assert!(world.fetches.assignment(&partition(0)) > Some(before), "old progress is void");
}
