//! Random histories of a streams group, with members that behave as Kafka's client does. They take their time over each change of tasks,
//! lose requests and answers, crash and return. Coordinators are replaced, and their log is compacted. G2, G3 and G7 are checked after every
//! event, and the group must become stable at the end.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config as Cases, RngSeed, TestRunner};
use thalweg_invariants::{Mutant, Plant};
use thalweg_types::{ProducerEpoch, ProducerId};

use super::*;
use crate::request::CommitInTransaction;
use crate::response::CommittedInTransaction;

/// Members are given by any number, modulo how many there are.
#[derive(Debug, Clone)]
enum Event {
    Join {
        process: u8,
        is_static: bool,
    },
    Beat(usize, Fate),
    /// The member completes the change that it has begun.
    Finish(usize),
    /// A commit for a task of subtopology 1, sent so many epochs ago.
    Commit {
        member: usize,
        partition: i32,
        age: i32,
        in_transaction: bool,
    },
    Leave(usize),
    /// A static member returns, perhaps in another process.
    Restart {
        member: usize,
        process: u8,
    },
    Die(usize),
    Standbys(usize),
    Wait {
        seconds: u64,
    },
    FailOver {
        is_compacted: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Answered,
    RequestLost,
    AnswerLost,
    /// The coordinator stores its decision and is replaced. The relay repeats the request.
    Relayed,
}

#[derive(Debug, Default)]
struct Client {
    id: String,
    instance: Option<String>,
    process: u8,
    epoch: i32,
    /// The tasks of its last complete change, of the change in progress, and of its last answer.
    tasks: Tasks,
    changing_to: Option<Tasks>,
    told: Tasks,
    reported: Option<Tasks>,
    /// It begins no change until it has sent a heartbeat.
    is_acknowledging: bool,
}

struct Life {
    world: World,
    clients: Vec<Client>,
    /// For each active task, its owner by the log and the epoch in which that was given it.
    given: BTreeMap<Task, (String, i32)>,
    counter: i64,
}

type Verdict = Result<(), TestCaseError>;

impl Life {
    fn live(events: &[Event]) -> Verdict {
        let mut life =
            Self { world: world(&TOPICS), clients: Vec::new(), given: BTreeMap::new(), counter: 0 };
        for event in events {
            life.happen(event)?;
            life.check()?;
        }
        for _ in 0..20 {
            life.world.pass(3_000);
            for at in 0..life.clients.len() {
                for event in [Event::Beat(at, Fate::Answered), Event::Finish(at)] {
                    life.happen(&event)?;
                    life.check()?;
                }
            }
        }
        let Some(group) = life.world.described().filter(|_| !life.clients.is_empty()) else {
            return Ok(());
        };
        prop_assert_eq!((group.state, group.members.len()), ("Stable", life.clients.len()));
        let running = life.clients.iter().flat_map(|client| &client.tasks);
        prop_assert_eq!(running.filter(|(role, _)| *role == Role::Active).count(), 6);
        Ok(())
    }

    fn happen(&mut self, event: &Event) -> Verdict {
        self.counter += 1;
        let count = self.clients.len();
        match *event {
            Event::Join { process, is_static } if count < 5 => {
                self.start(process, is_static.then(|| format!("i{}", self.counter)));
            }
            Event::Standbys(replicas) => self.world.topics.streams.standby_replicas = replicas,
            Event::Wait { seconds } => self.world.pass(seconds * 1_000),
            Event::FailOver { is_compacted } => {
                if is_compacted {
                    self.world.compact();
                }
                self.world.reload();
            }
            Event::Join { .. } => {}
            _ if count == 0 => {}
            Event::Beat(member, fate) => return self.beat(member % count, fate),
            Event::Finish(member) => {
                let client = &mut self.clients[member % count];
                if let Some(tasks) = client.changing_to.take() {
                    (client.tasks, client.is_acknowledging) = (tasks, true);
                }
            }
            Event::Commit { member, partition, age, in_transaction } => {
                return self.commit(member % count, partition, age, in_transaction);
            }
            Event::Leave(member) => drop(self.leave(member % count, -1)),
            Event::Restart { member, process } => {
                let is_static = self.clients[member % count].instance.is_some();
                let instance = self.leave(member % count, if is_static { -2 } else { -1 });
                self.start(process, instance);
            }
            Event::Die(member) => drop(self.clients.remove(member % count)),
        }
        Ok(())
    }

    fn start(&mut self, process: u8, instance: Option<String>) {
        let id = format!("m{}", self.counter);
        self.clients.push(Client { id, instance, process, ..Client::default() });
    }

    /// Returns its instance id, if that is free now.
    fn leave(&mut self, at: usize, epoch: i32) -> Option<String> {
        let client = self.clients.remove(at);
        let instance = client.instance.as_deref().map(Into::into);
        self.world.try_streams(Heartbeat { instance, ..beat(&client.id, epoch) }).ok()?;
        client.instance
    }

    fn beat(&mut self, at: usize, fate: Fate) -> Verdict {
        let client = &mut self.clients[at];
        let mut request = match client.epoch {
            0 => Heartbeat { process: Some(client.process.to_string().into()), ..join(&client.id) },
            epoch => beat(&client.id, epoch),
        };
        request.instance = client.instance.as_deref().map(Into::into);
        if client.reported.replace(client.tasks.clone()).as_ref() != Some(&client.tasks) {
            request.owned = Some(client.tasks.clone());
        }
        client.is_acknowledging = false;
        client.begin_change();
        if matches!(fate, Fate::AnswerLost | Fate::Relayed) {
            let _ = self.world.try_streams(request.clone());
        }
        if fate == Fate::Relayed {
            self.world.reload();
        } else if fate != Fate::Answered {
            client.reported = None;
            return Ok(());
        }
        match self.world.try_streams(request) {
            Ok(answer) => {
                client.epoch = answer.member_epoch;
                client.told = answer.tasks.unwrap_or_else(|| client.told.clone());
                client.begin_change();
            }
            Err(Refusal {
                error: ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId,
                ..
            }) => {
                let Client { id, instance, process, .. } = std::mem::take(client);
                *client = Client { id, instance, process, ..Client::default() };
            }
            Err(refusal) => prop_assert!(false, "{} got {refusal:?}", client.id),
        }
        Ok(())
    }

    /// G2: a commit of an earlier epoch counts exactly if its member has had the task since, whatever the coordinator has lost.
    fn commit(&mut self, at: usize, partition: i32, age: i32, in_transaction: bool) -> Verdict {
        let id = &self.clients[at].id;
        let members = self.world.described().into_iter().flat_map(|group| group.members);
        let epochs =
            members.filter(|it| it.member.as_str() == id).map(|it| it.member_epoch.0 - age);
        let Some(epoch) = epochs.max().filter(|epoch| *epoch > 0) else { return Ok(()) };
        let commit = testing::commit(id, epoch, "again", partition, self.counter);
        let (producer_id, producer_epoch) = (ProducerId(self.counter), ProducerEpoch(0));
        let mut pending = CommitInTransaction {
            producer_id,
            producer_epoch,
            guard: None,
            commit: commit.clone(),
        };
        let errors = loop {
            let request = match in_transaction {
                true => Request::CommitInTransaction(pending.clone()),
                false => Request::CommitOffsets(commit.clone()),
            };
            match self.world.ask(request) {
                Response::CommitInTransaction(CommittedInTransaction::Unverified(guard)) => {
                    pending.guard = Some(guard)
                }
                Response::CommitInTransaction(CommittedInTransaction::Decided(errors))
                | Response::CommitOffsets(errors) => break errors,
                other => panic!("{other:?}"),
            }
        };
        let given = self.given.get(&Task::new(&"1".into(), partition));
        let has_kept = given.is_some_and(|(owner, since)| owner == id && *since <= epoch);
        let is_accepted = errors[0].partitions[0].1 == ErrorCode::None;
        // A returning static member inherits the epochs of its tasks, although it has never had those epochs.
        let may_inherit =
            self.clients[at].instance.is_some() && given.is_some_and(|it| it.0 == *id);
        prop_assert!(
            is_accepted == has_kept || is_accepted && may_inherit,
            "G2: {id} in {epoch}, {given:?}"
        );
        Ok(())
    }

    fn check(&mut self) -> Verdict {
        let members = self.world.described().map(|group| group.members).unwrap_or_default();
        let before = std::mem::take(&mut self.given);
        for member in &members {
            for (_, task) in member.tasks.iter().filter(|(role, _)| *role == Role::Active) {
                let id = member.member.to_string();
                let kept = before.get(task).filter(|(owner, _)| *owner == id).cloned();
                self.given.insert(task.clone(), kept.unwrap_or((id, member.member_epoch.0)));
            }
        }
        // A client that was removed and has not noticed is fenced by G2.
        let is_member = |client: &&Client| members.iter().any(|it| it.member.as_str() == client.id);
        let mut running: BTreeMap<&Task, Vec<(Role, &Client)>> = BTreeMap::new();
        for client in self.clients.iter().filter(is_member) {
            for (role, task) in client.tasks.iter().chain(client.changing_to.iter().flatten()) {
                let others = running.entry(task).or_default();
                for (theirs, other) in others.iter().filter(|(_, other)| other.id != client.id) {
                    prop_assert!((*role, *theirs) != (Role::Active, Role::Active), "G3: {task:?}");
                    prop_assert!(other.process != client.process, "G7: {task:?}");
                }
                others.push((*role, client));
            }
        }
        Ok(())
    }
}

impl Client {
    fn begin_change(&mut self) {
        if !self.is_acknowledging && self.changing_to.is_none() && self.told != self.tasks {
            self.changing_to = Some(self.told.clone());
        }
    }
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let (member, process) = (|| 0_usize..60, || 0_u8..3);
    let fate = prop_oneof![
        8 => Just(Fate::Answered),
        1 => Just(Fate::RequestLost),
        2 => Just(Fate::AnswerLost),
        1 => Just(Fate::Relayed),
    ];
    let event = prop_oneof![
        4 => (process(), any::<bool>()).prop_map(|(process, is_static)| Event::Join { process, is_static }),
        24 => (member(), fate).prop_map(|(member, fate)| Event::Beat(member, fate)),
        12 => member().prop_map(Event::Finish),
        4 => (member(), 0..4, 1..4, any::<bool>())
            .prop_map(|(member, partition, age, in_transaction)| Event::Commit { member, partition, age, in_transaction }),
        1 => member().prop_map(Event::Leave),
        2 => (member(), process()).prop_map(|(member, process)| Event::Restart { member, process }),
        1 => member().prop_map(Event::Die),
        2 => (0_usize..3).prop_map(Event::Standbys),
        2 => (1_u64..20).prop_map(|seconds| Event::Wait { seconds }),
        1 => any::<bool>().prop_map(|is_compacted| Event::FailOver { is_compacted }),
    ];
    prop::collection::vec(event, 1..150)
}

proptest! {
    #[test]
    fn a_task_has_one_owner_and_the_group_comes_to_rest(events in events()) {
        Life::live(&events)?;
    }
}

#[test]
fn every_planted_bug_is_found() {
    use Mutant::{M121, M122, M123, M124};
    for (bug, rule) in [(M121, "G3"), (M122, "G2"), (M123, "G"), (M124, "G7")] {
        let _plant = Plant::new(bug);
        let cases = Cases {
            cases: 2_000,
            max_shrink_iters: 0,
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(1),
            ..Cases::default()
        };
        let found = TestRunner::new(cases).run(&events(), |events| Life::live(&events));
        let found = found.expect_err(bug.name()).to_string();
        assert!(found.contains(&format!(": {rule}")), "{}: {found:.200}", bug.name());
    }
}
