//! `sticky` and `cooperative-sticky`: as even as possible, with as few moves as possible.
//!
//! Members report their previous partitions, and a report may be stale. If several members claim a partition, the newest generation
//! wins; on a tie it has no owner. The `uniform` assignor does the rest.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_types::{PartitionIndex, TopicId, TopicName, Uuid};

use super::{Member, Share};
use crate::assignor::{Assignor, Subscriber};
use crate::embedded::{Memory, NamedPartitions};
use crate::partitions::PartitionSet;

/// A member's previous partitions and their generation; -1 if unknown.
pub(super) struct Claim {
    owned: NamedPartitions,
    generation: i32,
}

/// The partitions that members of `sticky` revoked in order to rejoin.
pub(super) fn remembered(members: &[Member]) -> Vec<Claim> {
    let claim = |member: &Member| {
        let memory = Memory::decode(member.subscription.user_data.as_ref());
        Claim { owned: memory.owned, generation: memory.generation.map_or(-1, |at| at.0) }
    };
    members.iter().map(claim).collect()
}

/// The partitions that members of `cooperative-sticky` still own.
pub(super) fn kept(members: &[Member]) -> Vec<Claim> {
    let claim = |member: &Member| {
        let memory = Memory::decode(member.subscription.user_data.as_ref());
        let generation = member.generation_or(memory.generation);
        let owned = member.subscription.owned.clone();
        Claim { owned, generation: generation.map_or(-1, |at| at.0) }
    };
    members.iter().map(claim).collect()
}

pub(super) fn assign(
    members: &[Member],
    claims: &[Claim],
    partition_counts: &BTreeMap<TopicName, i32>,
) -> Vec<Share> {
    let numbered: Vec<&TopicName> = partition_counts.keys().collect();
    let number = |topic: &TopicName| numbered.binary_search(&topic).ok().map(id);
    let counts: BTreeMap<TopicId, i32> =
        partition_counts.values().enumerate().map(|(at, count)| (id(at), *count)).collect();
    // In ascending order, which is cheapest for sets. The assignor drops unsubscribed and missing partitions.
    let mut had: Vec<Vec<(TopicId, PartitionIndex)>> = vec![Vec::new(); members.len()];
    for ((topic, partition), owner) in owners(claims) {
        if let Some(had) = owner.and_then(|place| had.get_mut(place))
            && let Some(topic) = number(topic)
        {
            had.push((topic, partition));
        }
    }
    let targets: Vec<PartitionSet> = had.into_iter().map(PartitionSet::from_iter).collect();
    let subscribed = |member: &Member| {
        let mut topics: Vec<TopicId> =
            member.subscription.topics.iter().filter_map(number).collect();
        topics.sort_unstable();
        topics.dedup();
        Rc::from(topics)
    };
    // Sorted by member id, so that ties do not depend on the order in which members joined.
    let mut places: Vec<usize> = (0..members.len()).collect();
    places.sort_by_key(|place| members.get(*place).map(|member| &member.id));
    let subscribers: Vec<Subscriber<'_>> = places
        .iter()
        .filter_map(|place| members.get(*place).zip(targets.get(*place)))
        .map(|(member, target)| Subscriber {
            member_id: member.id.as_str(),
            instance_id: member.instance.as_ref().map(|id| id.as_str()),
            topics: subscribed(member),
            target,
        })
        .collect();
    let mut shares = vec![Share::new(); members.len()];
    let sets = Assignor::Uniform.assign(&subscribers, &counts);
    for (place, set) in places.into_iter().zip(sets) {
        let Some(share) = shares.get_mut(place) else { continue };
        for (topic, partitions) in set.topics() {
            if let Some(name) = place_of(topic).and_then(|at| numbered.get(at)) {
                share.insert((*name).clone(), partitions.to_vec());
            }
        }
    }
    shares
}

/// Leaves out partitions that another member still owns: they are assigned in the generation after their revocation. Even a stale claim
/// counts, because that member may still be reading.
pub(super) fn without_those_not_given_up(mut shares: Vec<Share>, claims: &[Claim]) -> Vec<Share> {
    let mut holders: BTreeMap<(&TopicName, PartitionIndex), Vec<usize>> = BTreeMap::new();
    for (place, claim) in claims.iter().enumerate() {
        for (topic, partitions) in &claim.owned {
            for partition in partitions {
                holders.entry((topic, *partition)).or_default().push(place);
            }
        }
    }
    for (place, share) in shares.iter_mut().enumerate() {
        share.retain(|topic, partitions| {
            partitions.retain(|partition| {
                let holders = holders.get(&(topic, *partition));
                holders.is_none_or(|holders| holders.iter().all(|holder| *holder == place))
            });
            !partitions.is_empty()
        });
    }
    shares
}

/// The presumed owner of each claimed partition.
fn owners(claims: &[Claim]) -> BTreeMap<(&TopicName, PartitionIndex), Option<usize>> {
    let mut newest: BTreeMap<(&TopicName, PartitionIndex), (i32, Option<usize>)> = BTreeMap::new();
    for (place, claim) in claims.iter().enumerate() {
        for (topic, partitions) in &claim.owned {
            for partition in partitions {
                let found =
                    newest.entry((topic, *partition)).or_insert((claim.generation, Some(place)));
                if claim.generation > found.0 {
                    *found = (claim.generation, Some(place));
                } else if claim.generation == found.0 && found.1 != Some(place) {
                    found.1 = None;
                }
            }
        }
    }
    newest.into_iter().map(|(partition, (_, place))| (partition, place)).collect()
}

/// Topics are numbered by their names' order, as the coordinator's assignors know them by ids.
fn id(number: usize) -> TopicId {
    TopicId(Uuid::from_bytes((number as u128).to_be_bytes()))
}

fn place_of(topic: TopicId) -> Option<usize> {
    usize::try_from(u128::from_be_bytes(*topic.0.as_bytes())).ok()
}
