//! `range` and `roundrobin`: computed from scratch every time, by the order of the members alone.

use std::collections::BTreeMap;

use thalweg_types::{PartitionIndex, TopicName};

use super::{Member, Share};

/// Every topic is divided among its subscribers, the first ones getting one more where it does not come out even.
pub(super) fn range(members: &[Member], partition_counts: &BTreeMap<TopicName, i32>) -> Vec<Share> {
    let mut shares = vec![Share::new(); members.len()];
    for (topic, places) in subscribers(members) {
        let Some(count) = count_of(topic, partition_counts) else { continue };
        let (quota, extra) = (count / places.len(), count % places.len());
        let mut partitions = (0..).map(PartitionIndex);
        for (rank, place) in places.into_iter().enumerate() {
            let own: Vec<_> = partitions.by_ref().take(quota + usize::from(rank < extra)).collect();
            if let Some(share) = shares.get_mut(place).filter(|_| !own.is_empty()) {
                share.insert(topic.clone(), own);
            }
        }
    }
    shares
}

/// One partition after the other to one member after the other, skipping members that do not subscribe to it.
pub(super) fn round_robin(
    members: &[Member],
    partition_counts: &BTreeMap<TopicName, i32>,
) -> Vec<Share> {
    let mut shares = vec![Share::new(); members.len()];
    // Each member's rank in the order of members. A topic's subscribers are listed by that rank.
    let order = order(members);
    let mut rank = vec![0; members.len()];
    for (position, place) in order.iter().enumerate() {
        if let Some(rank) = rank.get_mut(*place) {
            *rank = position;
        }
    }
    let mut next = 0;
    for (topic, places) in subscribers(members) {
        let Some(count) = count_of(topic, partition_counts) else { continue };
        let ranks: Vec<usize> =
            places.iter().filter_map(|place| rank.get(*place).copied()).collect();
        for partition in (0..).map(PartitionIndex).take(count) {
            // The subscriber at `next` or the first behind it, around the circle.
            let found = ranks.partition_point(|rank| *rank < next);
            let found = if found == ranks.len() { 0 } else { found };
            let (Some(at), Some(place)) = (ranks.get(found), places.get(found)) else { break };
            if let Some(share) = shares.get_mut(*place) {
                share.entry(topic.clone()).or_default().push(partition);
            }
            next = (at + 1) % members.len();
        }
    }
    shares
}

/// The places of the members in `members`, static ones first, by instance id, the others by member id.
fn order(members: &[Member]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|place| {
        members.get(*place).map(|member| match &member.instance {
            Some(instance) => (false, instance.as_str()),
            None => (true, member.id.as_str()),
        })
    });
    order
}

/// The subscribers of every topic, in that order.
fn subscribers(members: &[Member]) -> BTreeMap<&TopicName, Vec<usize>> {
    let mut subscribers: BTreeMap<&TopicName, Vec<usize>> = BTreeMap::new();
    for place in order(members) {
        for topic in members.get(place).into_iter().flat_map(|member| &member.subscription.topics) {
            let places = subscribers.entry(topic).or_default();
            // A topic may be named twice.
            if places.last() != Some(&place) {
                places.push(place);
            }
        }
    }
    subscribers
}

fn count_of(topic: &TopicName, partition_counts: &BTreeMap<TopicName, i32>) -> Option<usize> {
    partition_counts.get(topic).and_then(|count| usize::try_from(*count).ok())
}
