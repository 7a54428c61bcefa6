//! The leader of a generation: assigns once, then watches whether the topics are still what it went by.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client_core::classic::Member;
use thalweg_client_core::embedded::{SUBSCRIPTION_VERSION, Subscription, encode_assignment};
use thalweg_kafka::messages::join_group::JoinGroupResponseMember;
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_metadata_core::Image;
use thalweg_routes::BrokerPort;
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
    pub(super) async fn begin<B: BrokerPort>(
        shared: &Shared<B>,
        joined: Joined,
    ) -> Result<(Self, Vec<SyncGroupRequestAssignment>), Error> {
        let members: Vec<Member> = joined.members.into_iter().map(member).collect();
        let topics: BTreeSet<TopicName> =
            members.iter().flat_map(|member| member.subscription.topics.iter().cloned()).collect();
        let counts = counts(&topics, &shared.feed.image());
        let leading = Self { topics, counts: counts.clone() };
        if joined.skips_assignment {
            return Ok((leading, Vec::new()));
        }
        // With very many members and partitions it takes a while.
        let assigning = tokio::task::spawn_blocking(move || {
            let shares = joined.assignor.assign(&members, &counts);
            let share = |(member, share): (Member, _)| SyncGroupRequestAssignment {
                member_id: member.id.as_str().into(),
                assignment: encode_assignment(
                    member.subscription.version.clamp(0, SUBSCRIPTION_VERSION),
                    &share,
                ),
            };
            members.into_iter().zip(shares).map(share).collect()
        });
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

/// Who says what nobody can read gets nothing, and holds nobody up.
fn member(told: JoinGroupResponseMember) -> Member {
    let subscription = Subscription::decode(&told.metadata).unwrap_or_else(|error| {
        tracing::debug!(
            member = %told.member_id, %error,
            "cannot decode a group member's subscription"
        );
        Subscription {
            version: 0,
            topics: Vec::new(),
            user_data: None,
            owned: Vec::new(),
            generation: None,
            rack: None,
        }
    });
    Member {
        id: told.member_id.as_str().into(),
        instance: told.group_instance_id.map(|id| id.as_str().into()),
        subscription,
    }
}

fn counts(topics: &BTreeSet<TopicName>, image: &Image) -> BTreeMap<TopicName, i32> {
    let count = |name: &TopicName| {
        image.topic(name.as_str()).map(|topic| (name.clone(), topic.partition_count()))
    };
    topics.iter().filter_map(count).collect()
}
