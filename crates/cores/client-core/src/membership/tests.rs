//! Three members against a naive coordinator, with answers that are lost, late and repeated.

mod coordinator;
mod hosted;

use proptest::prelude::*;

use super::*;
use coordinator::Coordinator;

fn terms(protocol: Protocol, assignor: Assignor) -> Terms {
    Terms {
        group: "g".into(),
        instance: None,
        rack: None,
        subscription: Subscription::Topics([TopicName::new("t").unwrap()].into()),
        protocol,
        remote_assignor: None,
        assignors: vec![assignor],
        session_timeout_ms: 1_000,
        heartbeat_interval_ms: 100,
        rebalance_timeout_ms: 1_000,
        retry_ms: 10,
        topics_age_ms: 500,
    }
}

/// A member with the consumer around it.
struct Reader {
    membership: Membership,
    reading: BTreeSet<i32>,
    revoking: Option<(u64, Vec<TopicPartition>)>,
    /// It was expelled, and has not heard of it yet.
    is_zombie: bool,
}

struct World {
    readers: Vec<Reader>,
    coordinator: Coordinator,
    now: Moment,
}

#[derive(Debug, Clone)]
enum Step {
    Run(usize),
    Answer { which: usize, is_lost: bool, is_repeated: bool },
    Release(usize),
    Expel(usize),
    Leave(usize),
    Rejoin(usize),
    Grow,
}

fn step() -> impl Strategy<Value = Step> {
    use prop::bool::weighted;
    prop_oneof![
        30 => (0..3_usize).prop_map(Step::Run),
        40 => (any::<usize>(), weighted(0.1), weighted(0.1))
            .prop_map(|(which, is_lost, is_repeated)| Step::Answer { which, is_lost, is_repeated }),
        6 => (0..3_usize).prop_map(Step::Release),
        1 => (0..3_usize).prop_map(Step::Expel),
        1 => (0..3_usize).prop_map(Step::Leave),
        3 => (0..3_usize).prop_map(Step::Rejoin),
        1 => Just(Step::Grow),
    ]
}

impl Reader {
    fn follow(&mut self) {
        while let Some(change) = self.membership.poll_change() {
            match change {
                Change::Assigned(new) => {
                    assert!(new.iter().all(|one| self.reading.insert(one.partition.0)))
                }
                Change::Revoke(number, partitions) => {
                    assert!(self.revoking.replace((number, partitions)).is_none())
                }
                Change::Lost(lost) => {
                    assert!(
                        lost.iter()
                            .map(|one| one.partition.0)
                            .eq(std::mem::take(&mut self.reading))
                    );
                    assert!(
                        self.revoking
                            .take()
                            .is_none_or(|(late, _)| !self.membership.released(late))
                    );
                }
                Change::Failed(code, _) => panic!("{code}"),
            }
        }
        self.is_zombie &= self.membership.identity().is_some();
    }
}

impl World {
    fn new(terms: &Terms, is_classic_only: bool) -> Self {
        let reader = |id: &str| Reader {
            membership: Membership::new(terms.clone(), id.into()),
            reading: BTreeSet::new(),
            revoking: None,
            is_zombie: false,
        };
        let mut coordinator = Coordinator::default();
        (coordinator.partition_count, coordinator.is_classic_only) = (4, is_classic_only);
        Self { readers: ["a", "b", "c"].map(reader).into(), coordinator, now: Moment(0) }
    }

    fn apply(&mut self, step: &Step) {
        let answers = &mut self.coordinator.answers;
        match *step {
            Step::Run(member) => {
                self.now.0 += 20;
                while let Some((token, call)) = self.readers[member].membership.poll_call(self.now)
                {
                    self.coordinator.call((member, token), call);
                }
            }
            Step::Answer { .. } if answers.is_empty() => {}
            Step::Answer { which, is_lost, is_repeated } => {
                let ((member, token), answer) = answers.remove(which % answers.len());
                answers.extend(is_repeated.then(|| ((member, token), answer.clone())));
                let reader = &mut self.readers[member];
                reader.membership.on_answer(
                    token,
                    if is_lost { Answer::Lost } else { answer },
                    self.now,
                );
                reader.is_zombie |= !self.coordinator.knows(member);
            }
            Step::Release(member) => {
                let reader = &mut self.readers[member];
                if let Some((number, partitions)) = reader.revoking.take() {
                    assert!(partitions.iter().all(|one| reader.reading.remove(&one.partition.0)));
                    assert!(
                        !reader.membership.released(number - 1)
                            && reader.membership.released(number)
                    );
                }
            }
            Step::Expel(member) => {
                self.coordinator.expel(member);
                self.readers[member].is_zombie = true;
            }
            Step::Leave(member) => self.readers[member].membership.leave(),
            Step::Rejoin(member) => self.readers[member].membership.rejoin(),
            Step::Grow => self.coordinator.partition_count += 1,
        }
        self.readers.iter_mut().for_each(Reader::follow);
        let mut read = BTreeSet::new();
        let mut live = self
            .readers
            .iter()
            .filter(|reader| !reader.is_zombie)
            .flat_map(|reader| &reader.reading);
        assert!(live.all(|partition| read.insert(partition)), "a partition has two readers");
    }

    fn settle(&mut self) {
        for member in (0..3).cycle().take(200) {
            let answer = Step::Answer { which: 0, is_lost: false, is_repeated: false };
            for step in [
                Step::Rejoin(member),
                Step::Release(member),
                Step::Run(member),
                answer.clone(),
                answer,
            ] {
                self.apply(&step);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 2))]

    #[test]
    fn no_partition_has_two_readers_and_in_the_end_each_has_one(
        is_classic_only in any::<bool>(),
        has_pattern in any::<bool>(),
        assignor in prop::sample::select(Assignor::ALL),
        steps in prop::collection::vec(step(), 0..500),
    ) {
        let mut terms = terms(Protocol::Auto, assignor);
        if has_pattern {
            terms.subscription = Subscription::Matching("t.*".into(), Pattern::new("t.*").unwrap());
        }
        let mut world = World::new(&terms, is_classic_only);
        steps.iter().for_each(|step| world.apply(step));
        world.settle();
        let counts: Vec<_> = world.readers.iter().map(|reader| reader.reading.len() as i32).collect();
        let all = world.coordinator.partition_count;
        prop_assert_eq!(counts.iter().sum::<i32>(), all);
        prop_assert!(counts.iter().all(|count| (all / 3..=all / 3 + 1).contains(count)), "{counts:?}");
        prop_assert!(world.readers.iter().all(|reader| reader.membership.is_classic() == is_classic_only));
    }
}

#[test]
fn a_full_heartbeat_reports_partitions_that_are_accepted_but_not_taken_up() {
    let mut world = World::new(&terms(Protocol::Consumer, Assignor::Range), false);
    world.apply(&Step::Run(0));
    world.apply(&Step::Answer { which: 0, is_lost: false, is_repeated: false });
    world.apply(&Step::Run(0));
    world.apply(&Step::Answer { which: 0, is_lost: true, is_repeated: false });
    assert!(world.readers[0].reading.is_empty(), "the topic's name is still unknown");
    let call = world.readers[0].membership.poll_call(Moment(1_000));
    let Some((_, Call::ConsumerHeartbeat(request))) = call else { panic!("{call:?}") };
    assert!(request.subscribed_topic_names.is_some());
    assert_eq!(request.topic_partitions.unwrap()[0].partitions, [0, 1, 2, 3]);
}

#[test]
fn a_protocol_that_was_asked_for_and_is_missing_is_a_failure() {
    let mut membership = Membership::new(terms(Protocol::Consumer, Assignor::Range), "a".into());
    let (token, _) = membership.poll_call(Moment(0)).unwrap();
    membership.on_answer(token, Answer::Unsupported, Moment(0));
    assert_eq!(membership.poll_change(), Some(Change::Failed(ErrorCode::UnsupportedVersion, None)));
    assert!(membership.is_outside() && membership.poll_call(Moment(9_999)).is_none());
}

#[test]
fn a_static_member_keeps_its_place_when_it_leaves() {
    for is_classic_only in [false, true] {
        let terms = Terms { instance: Some("i".into()), ..terms(Protocol::Auto, Assignor::Range) };
        let mut world = World::new(&terms, is_classic_only);
        world.settle();
        let membership = &mut world.readers[0].membership;
        membership.leave();
        match membership.poll_call(world.now) {
            Some((_, Call::ConsumerHeartbeat(request))) => assert_eq!(request.member_epoch, -2),
            call => assert!(is_classic_only && call.is_none() && membership.is_outside()),
        }
    }
}
