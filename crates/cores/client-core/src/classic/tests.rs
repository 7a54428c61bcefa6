//! What the leader's assignors promise: by results of Kafka's own, and on random groups.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

/// What Kafka 4.1's `RangeAssignor` and `RoundRobinAssignor` answered: assignor, topics with their partitions, members with instance and
/// subscription, and what each member got.
const KAFKA_CASES: &str = include_str!("kafka_cases.txt");

type Partition = (TopicName, i32);

fn topic(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

fn member(id: &str, topics: &[&str]) -> Member {
    Member {
        id: id.into(),
        instance: None,
        subscription: Subscription {
            version: 3,
            topics: topics.iter().map(|name| topic(name)).collect(),
            user_data: None,
            owned: Vec::new(),
            generation: None,
            rack: None,
        },
    }
}

fn counts(counts: &[(&str, i32)]) -> BTreeMap<TopicName, i32> {
    counts.iter().map(|(name, count)| (topic(name), *count)).collect()
}

fn partitions(share: &NamedPartitions) -> BTreeSet<Partition> {
    let all = |(name, partitions): &(TopicName, Vec<PartitionIndex>)| {
        let one = |partition: &PartitionIndex| (name.clone(), partition.0);
        partitions.iter().map(one).collect::<Vec<_>>()
    };
    share.iter().flat_map(all).collect()
}

/// The member comes back with what it was given in `generation`, as a client of this assignor would.
fn with_memory(
    member: &Member,
    assignor: Assignor,
    owned: NamedPartitions,
    generation: i32,
) -> Member {
    let generation = Some(GenerationId(generation));
    let memory = Memory { owned: owned.clone(), generation };
    let mut member = member.clone();
    member.subscription.user_data = assignor.user_data(&memory);
    if assignor.is_cooperative() {
        (member.subscription.owned, member.subscription.generation) = (owned, generation);
    }
    member
}

#[test]
fn range_and_round_robin_give_what_those_of_kafka_give() {
    let parts = |text: &str, separator: char| -> Vec<String> {
        text.split(separator).filter(|part| !part.is_empty()).map(str::to_owned).collect()
    };
    for line in KAFKA_CASES.lines() {
        let [assignor, topics, members, shares] = line.split('|').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let counts: BTreeMap<TopicName, i32> = parts(topics, ',')
            .iter()
            .map(|one| one.split_once('=').unwrap())
            .map(|(name, count)| (topic(name), count.parse().unwrap()))
            .collect();
        let members: Vec<Member> = parts(members, ';')
            .iter()
            .map(|text| {
                let (who, topics) = text.split_once(':').unwrap();
                let (id, instance) = who.split_once('/').unwrap();
                let topics = parts(topics, ',');
                let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
                let instance = (instance != "-").then(|| InstanceId::from(instance));
                Member { instance, ..member(id, &topics) }
            })
            .collect();
        let expected: Vec<BTreeSet<Partition>> = shares
            .split(';')
            .map(|share| {
                let one = |text: &String| {
                    let (name, partition) = text.split_once('-').unwrap();
                    (topic(name), partition.parse().unwrap())
                };
                parts(share, ',').iter().map(one).collect()
            })
            .collect();
        let assignor: Assignor = assignor.parse().unwrap();
        let ours = assignor.assign(&members, &counts);
        assert_eq!(ours.iter().map(partitions).collect::<Vec<_>>(), expected, "{line}");
    }
}

#[test]
fn names_are_those_of_kafka() {
    for assignor in Assignor::ALL {
        assert_eq!(assignor.name().parse(), Ok(*assignor));
    }
    assert!("uniform".parse::<Assignor>().is_err());
}

#[test]
fn a_partition_of_another_is_given_up_in_one_generation_and_assigned_in_the_next() {
    let cooperative = Assignor::CooperativeSticky;
    let counts = counts(&[("t", 4)]);
    let alone = [member("a", &["t"])];
    let first = cooperative.assign(&alone, &counts);
    assert_eq!(first[0].len(), 1);
    let both = [with_memory(&alone[0], cooperative, first[0].clone(), 1), member("b", &["t"])];
    let second = cooperative.assign(&both, &counts);
    assert_eq!(partitions(&second[0]).len(), 2, "a keeps half of what it had");
    assert_eq!(second[1], [], "b waits for what a gives up");
    let both = [with_memory(&both[0], cooperative, second[0].clone(), 2), both[1].clone()];
    let third = cooperative.assign(&both, &counts);
    assert_eq!(third[0], second[0]);
    assert_eq!(partitions(&third[1]).len(), 2);
}

#[test]
fn of_two_that_claim_a_partition_the_one_of_the_newer_generation_keeps_it() {
    let counts = counts(&[("t", 2)]);
    let all = vec![(topic("t"), vec![PartitionIndex(0), PartitionIndex(1)])];
    let one = vec![(topic("t"), vec![PartitionIndex(1)])];
    for assignor in [Assignor::Sticky, Assignor::CooperativeSticky] {
        let members = [
            with_memory(&member("a", &["t"]), assignor, all.clone(), 3),
            with_memory(&member("b", &["t"]), assignor, one.clone(), 5),
        ];
        let shares = assignor.assign(&members, &counts);
        assert!(!partitions(&shares[0]).contains(&(topic("t"), 1)), "{assignor:?}");
        // Cooperatively it waits: the other one may be reading it yet.
        assert_eq!(shares[1].is_empty(), assignor.is_cooperative());
    }
}

// ---- Random groups ----

/// Generations in which cooperation has long come to an end.
const GENERATIONS_MAX: i32 = 20;

const TOPICS: [&str; 4] = ["t0", "t1", "t2", "t3"];

fn random_counts() -> impl Strategy<Value = BTreeMap<TopicName, i32>> {
    prop::collection::btree_map(prop::sample::select(&TOPICS[..]).prop_map(topic), 0_i32..7, 0..5)
}

/// Subscriptions by member; an id that is there twice counts once.
fn random_members() -> impl Strategy<Value = Vec<Member>> {
    let topics = prop::sample::subsequence(&TOPICS[..], 0..=4);
    prop::collection::btree_map(0_u8..9, topics, 1..7).prop_map(|members| {
        members.iter().map(|(id, topics)| member(&format!("m{id}"), topics)).collect()
    })
}

/// Any bytes and any claims, as a member that means no good may bring them.
fn random_claims() -> impl Strategy<Value = Vec<(NamedPartitions, i32, Vec<u8>)>> {
    let name = prop::sample::select(&TOPICS[..]).prop_map(topic);
    let partitions = prop::collection::vec((-2_i32..9).prop_map(PartitionIndex), 0..6);
    let owned = prop::collection::vec((name, partitions), 0..4);
    prop::collection::vec((owned, -1_i32..4, prop::collection::vec(any::<u8>(), 0..20)), 7)
}

fn wanted(members: &[Member], counts: &BTreeMap<TopicName, i32>) -> BTreeSet<Partition> {
    let is_wanted =
        |name: &TopicName| members.iter().any(|member| member.subscription.topics.contains(name));
    let topics = counts.iter().filter(|(name, _)| is_wanted(name));
    topics.flat_map(|(name, count)| (0..*count).map(|index| (name.clone(), index))).collect()
}

/// Nobody has what he did not subscribe to, and nothing is with two.
fn assert_sound(members: &[Member], shares: &[NamedPartitions]) -> BTreeSet<Partition> {
    assert_eq!(members.len(), shares.len());
    let mut all = BTreeSet::new();
    for (member, share) in members.iter().zip(shares) {
        for one in partitions(share) {
            assert!(member.subscription.topics.contains(&one.0), "{one:?}");
            assert!(all.insert(one), "with two");
        }
    }
    all
}

proptest! {
    #[test]
    fn every_partition_goes_to_one_subscriber(members in random_members(), counts in random_counts()) {
        for assignor in Assignor::ALL {
            let shares = assignor.assign(&members, &counts);
            prop_assert_eq!(assert_sound(&members, &shares), wanted(&members, &counts));
        }
    }

    #[test]
    fn sticky_keeps_what_is_even_and_cooperation_comes_to_an_end(
        members in random_members(), counts in random_counts(), newcomers in random_members(),
    ) {
        for assignor in [Assignor::Sticky, Assignor::CooperativeSticky] {
            let had = assignor.assign(&members, &counts);
            let back: Vec<Member> = members
                .iter()
                .zip(&had)
                .map(|(member, share)| with_memory(member, assignor, share.clone(), 1))
                .collect();
            prop_assert_eq!(&assignor.assign(&back, &counts), &had, "nothing has changed");

            let mut group = back.clone();
            for newcomer in &newcomers {
                if !group.iter().any(|member| member.id == newcomer.id) {
                    group.push(newcomer.clone());
                }
            }
            let shares = assignor.assign(&group, &counts);
            let got = assert_sound(&group, &shares);
            if !assignor.is_cooperative() {
                prop_assert_eq!(got, wanted(&group, &counts));
                continue;
            }
            let before: Vec<BTreeSet<Partition>> =
                group.iter().map(|member| partitions(&member.subscription.owned)).collect();
            for (place, share) in shares.iter().enumerate() {
                let others = || before.iter().enumerate().filter(|(other, _)| *other != place);
                let is_with_another = |one: &Partition| others().any(|(_, had)| had.contains(one));
                prop_assert!(!partitions(share).iter().any(is_with_another), "not given up yet");
            }
            // What each keeps is what it says in the next generation, in which the rest is assigned. With different subscriptions that may
            // need another partition to move, and so another generation.
            let mut shares = shares;
            let mut generation = 2;
            while shares.iter().flat_map(partitions).collect::<BTreeSet<_>>() != wanted(&group, &counts) {
                prop_assert!(generation < GENERATIONS_MAX, "no end: {:?}", shares);
                let again: Vec<Member> = group
                    .iter()
                    .zip(&shares)
                    .map(|(member, share)| with_memory(member, assignor, share.clone(), generation))
                    .collect();
                shares = assignor.assign(&again, &counts);
                assert_sound(&again, &shares);
                generation += 1;
            }
        }
    }

    #[test]
    fn whatever_members_claim_the_assignment_is_sound(
        members in random_members(), counts in random_counts(), claims in random_claims(),
    ) {
        let claiming: Vec<Member> = members
            .into_iter()
            .zip(claims)
            .map(|(mut member, (owned, generation, bytes))| {
                let said = &mut member.subscription;
                said.owned = owned;
                said.generation = Some(GenerationId(generation)).filter(|at| at.0 >= 0);
                said.user_data = Some(Bytes::from(bytes));
                member
            })
            .collect();
        for assignor in Assignor::ALL {
            let shares = assignor.assign(&claiming, &counts);
            let got = assert_sound(&claiming, &shares);
            if *assignor != Assignor::CooperativeSticky {
                prop_assert_eq!(got, wanted(&claiming, &counts));
            }
        }
    }
}
