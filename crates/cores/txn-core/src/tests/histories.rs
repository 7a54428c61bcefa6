//! Random histories of one transactional id: calls of old and new producers come late, twice and in any order, and coordinators fail
//! after any record. The [`Judge`] sees only what clients and partitions see, and the log.

mod judge;

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use thalweg_invariants::{Mutant, Plant};
use thalweg_types::TransactionProtocol::{self, V1, V2};
use thalweg_types::TransactionResult::{self, Abort, Commit};

use super::world::{ID, TIMEOUT_MS, World, add, end, init};
use crate::request::{self, AddPartitions};
use crate::{EPOCH_MAX, MarkerOutcome, Producer, Request, Response, State, Token};
use judge::Judge;

#[derive(Debug, Clone)]
enum Action {
    /// A call with the id and epoch that were granted this many grants ago.
    Call(Kind, usize),
    /// A copy of any earlier call.
    Repeat(Index),
    Settle(Index, MarkerOutcome),
    SettleAll,
    GiveIds,
    Pass(u64),
}

#[derive(Debug, Clone)]
enum Kind {
    InitNew,
    InitAgain,
    Add(i32),
    Verify(i32),
    End(TransactionProtocol, TransactionResult),
    Abort,
}

/// An action, and whether the coordinator fails during it, with some of its records stored.
type Turn = (Action, Option<Index>);

fn histories() -> impl Strategy<Value = (i16, Vec<Turn>)> {
    let kind = prop_oneof![
        1 => Just(Kind::InitNew),
        2 => Just(Kind::InitAgain),
        8 => (0..3).prop_map(Kind::Add),
        2 => (0..3).prop_map(Kind::Verify),
        6 => (select(vec![V1, V2, V2]), select(vec![Commit, Abort])).prop_map(|(p, r)| Kind::End(p, r)),
        1 => Just(Kind::Abort),
    ];
    let outcomes =
        vec![MarkerOutcome::Committed, MarkerOutcome::Failed, MarkerOutcome::TopicDeleted];
    let action = prop_oneof![
        12 => (kind, select(vec![0, 0, 0, 0, 1, 2])).prop_map(|(kind, age)| Action::Call(kind, age)),
        3 => any::<Index>().prop_map(Action::Repeat),
        3 => (any::<Index>(), select(outcomes)).prop_map(|(at, outcome)| Action::Settle(at, outcome)),
        3 => Just(Action::SettleAll),
        2 => Just(Action::GiveIds),
        2 => select(vec![100, 5_000, TIMEOUT_MS]).prop_map(Action::Pass),
    ];
    let turn = (action, prop::option::weighted(0.08, any::<Index>()));
    (select(vec![0, EPOCH_MAX.0 - 2, EPOCH_MAX.0]), prop::collection::vec(turn, 1..80))
}

struct Run {
    world: World,
    judge: Judge,
    granted: Vec<Producer>,
    sent: Vec<Request>,
    unanswered: BTreeMap<Token, Request>,
    /// Records that the judge has seen.
    judged: usize,
}

impl Run {
    fn play(epoch: i16, turns: &[Turn]) -> Result<(), String> {
        let (mut world, producer) = World::at_epoch(epoch);
        world.has_controller = false;
        let mut run = Self {
            judge: Judge::new(world.stored().clone()),
            granted: vec![producer],
            sent: Vec::new(),
            unanswered: BTreeMap::new(),
            judged: world.log.len(),
            world,
        };
        for (action, failure) in turns {
            run.act(action);
            if let Some(stored) = failure {
                run.fail(*stored);
            }
            run.observe()?;
        }
        run.heal()
    }

    fn act(&mut self, action: &Action) {
        match action {
            Action::Call(kind, age) => {
                let producer = self.granted[self.granted.len().saturating_sub(age + 1)];
                self.send(request(kind, producer));
            }
            Action::Repeat(which) if !self.sent.is_empty() => {
                self.send(which.get(&self.sent).clone())
            }
            Action::Settle(which, outcome) if !self.world.markers.is_empty() => {
                self.settle(which.index(self.world.markers.len()), *outcome);
            }
            Action::SettleAll => {
                for _ in 0..self.world.markers.len() {
                    self.settle(0, MarkerOutcome::Committed);
                }
            }
            Action::GiveIds => self.world.give_ids(),
            Action::Pass(ms) => self.world.pass(*ms),
            Action::Repeat(_) | Action::Settle(..) => {}
        }
    }

    fn send(&mut self, request: Request) {
        self.sent.push(request.clone());
        self.unanswered.insert(self.world.call(request.clone()), request);
    }

    fn settle(&mut self, position: usize, outcome: MarkerOutcome) {
        if outcome != MarkerOutcome::Failed {
            self.judge.marked(&self.world.markers[position].partition);
        }
        self.world.settle(position, outcome);
    }

    /// The action's answers and orders never leave.
    fn fail(&mut self, stored: Index) {
        let decided = self.world.log.len() - self.judged;
        self.world.log.truncate(self.judged + stored.index(decided + 1));
        self.world.answers.clear();
        self.world.reload();
    }

    fn observe(&mut self) -> Result<(), String> {
        self.judge.begin_turn();
        for record in self.world.records(self.judged) {
            let stored = record.transaction.ok_or("the id expired too early")?;
            self.judge.stored(stored, self.unanswered.values())?;
        }
        self.judged = self.world.log.len();
        for order in &self.world.markers {
            self.judge.ordered(order)?;
        }
        for (token, response) in std::mem::take(&mut self.world.answers) {
            let request = self.unanswered.remove(&token).ok_or("answered twice")?;
            self.judge.answered(&request, &response)?;
            if let Response::InitProducer(Ok(producer)) | Response::End(Ok(producer)) = response
                && !self.granted.contains(&producer)
            {
                self.granted.push(producer);
            }
        }
        match self.world.core.counts().waiting_calls {
            // The others were lost with a coordinator.
            0 => self.unanswered.clear(),
            _ if self.world.state() == State::Empty && !self.world.wants_ids => {
                return Err("a call waits for nothing".into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Without faults and calls, everything ends (X8), and the log says what the core says.
    fn heal(mut self) -> Result<(), String> {
        for _ in 0..3 {
            for action in [Action::GiveIds, Action::Pass(TIMEOUT_MS), Action::SettleAll] {
                self.act(&action);
                self.observe()?;
            }
        }
        let is_stored = self.world.replayed().iter().eq(self.world.core.iter());
        if self.world.state().is_idle() && self.unanswered.is_empty() && is_stored {
            Ok(())
        } else {
            Err(format!("it does not end: {:?}", self.world.core))
        }
    }
}

fn request(kind: &Kind, producer: Producer) -> Request {
    match *kind {
        Kind::InitNew => init(ID, None),
        Kind::InitAgain => init(ID, Some(producer)),
        Kind::Add(partition) => Request::AddPartitions(add(ID, producer, &[partition])),
        Kind::Verify(partition) => Request::AddPartitions(AddPartitions {
            verify_only: true,
            ..add(ID, producer, &[partition])
        }),
        Kind::End(protocol, result) => end(ID, producer, protocol, result),
        Kind::Abort => Request::Abort(request::Abort { id: ID.into(), producer: Some(producer) }),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn every_record_order_and_answer_is_allowed((epoch, turns) in histories()) {
        prop_assert_eq!(Run::play(epoch, &turns), Ok(()));
    }
}

#[test]
fn the_planted_bugs_are_found() {
    for (bug, rule) in [(Mutant::M15, "X1"), (Mutant::M27, "X2")] {
        let _plant = Plant::new(bug);
        let mut runner = TestRunner::deterministic();
        let is_found = (0..1_000).any(|_| {
            let (epoch, turns) = histories().new_tree(&mut runner).unwrap().current();
            Run::play(epoch, &turns).is_err_and(|violation| violation.starts_with(rule))
        });
        assert!(is_found, "{}", bug.name());
    }
}
