//! The leader of a generation: assigns once, then watches whether the topics are still what it went by.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client_core::classic::Member;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_metadata_core::Image;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, TopicName};

use super::calls::Joined;
use crate::shared::Shared;

/// Of a generation.
pub(super) struct Leading {
    /// What anybody subscribes to.
    topics: BTreeSet<TopicName>,
    /// The partitions of those that exist.
    counts: BTreeMap<TopicName, i32>,
}

impl Leading {
    /// Everybody's share; none, if the members have theirs from before.
    pub(super) async fn begin(
        shared: &Shared,
        joined: Joined,
    ) -> Result<(Self, Vec<SyncGroupRequestAssignment>), Error> {
        let members: Vec<Member> = joined.members.iter().map(Member::from).collect();
        let topics: BTreeSet<TopicName> =
            members.iter().flat_map(|member| member.subscription.topics.iter().cloned()).collect();
        let counts = counts(&topics, &shared.feed.image());
        let leading = Self { topics, counts: counts.clone() };
        if joined.skips_assignment {
            return Ok((leading, Vec::new()));
        }
        // With very many members and partitions it takes a while.
        let assigning =
            tokio::task::spawn_blocking(move || joined.assignor.assignments(&members, &counts));
        let shares = assigning.await.map_err(|error| {
            let message = format!("failed to compute the group assignment: {error}");
            Error::new(ErrorCode::UnknownServerError, message).not_applied()
        })?;
        Ok((leading, shares))
    }

    /// Topics have come, grown or gone since.
    pub(super) fn is_outgrown(&self, image: &Image) -> bool {
        counts(&self.topics, image) != self.counts
    }
}

fn counts(topics: &BTreeSet<TopicName>, image: &Image) -> BTreeMap<TopicName, i32> {
    let count = |name: &TopicName| {
        image.topic(name.as_str()).map(|topic| (name.clone(), topic.partition_count()))
    };
    topics.iter().filter_map(count).collect()
}
