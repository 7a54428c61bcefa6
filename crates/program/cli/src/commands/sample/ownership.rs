//! Tells what the sample has made from a user's things of the same name.
//!
//! A topic gets its mark in the call that creates it, so no interruption leaves one unmarked. The schema has a mark in its text. A group
//! can carry no mark, and is the sample's if it reads nothing but the sample's topic.

use thalweg_metadata_core::config::SCHEMA_SUBJECTS_CONFIG;
use thalweg_proto::admin::v1::{GroupLag, GroupType};
use thalweg_proto::registry::v1::ListVersionsRequest;
use thalweg_types::ErrorCode;

use super::{GROUP, JOBS, LETTERS, ORDERS, QUEUE, SUBJECT};
use crate::client::{Failure, Server};
use crate::commands::group::lag;

pub(super) const MARK: &str = "made-by-thalweg-sample";

/// Topics have no labels. This config takes any text, and has no effect unless `thalweg.schema.check` is set.
pub(super) const MARK_CONFIG: &str = SCHEMA_SUBJECTS_CONFIG;

/// In the order of removal. The topics are last, because they show whose the groups are.
pub(super) const THINGS: [Thing; 6] = [
    Thing::Group,
    Thing::Queue,
    Thing::Subject,
    Thing::Topic(ORDERS),
    Thing::Topic(JOBS),
    Thing::Topic(LETTERS),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(super) enum Thing {
    #[display("topic {_0}")]
    Topic(&'static str),
    #[display("group {GROUP}")]
    Group,
    #[display("queue {QUEUE}")]
    Queue,
    #[display("subject {SUBJECT}")]
    Subject,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Nobody,
    Sample,
    User,
}

impl Thing {
    pub(super) async fn owner(self, server: &Server) -> Result<Owner, Failure> {
        match self {
            Self::Topic(name) => topic_owner(server, name).await,
            Self::Group => group_owner(server, GROUP, ORDERS, false).await,
            Self::Queue => group_owner(server, QUEUE, JOBS, true).await,
            Self::Subject => subject_owner(server).await,
        }
    }

    /// Fails if a user has something of this name.
    pub(super) async fn require_free_or_own(self, server: &Server) -> Result<(), Failure> {
        match self.owner(server).await? {
            Owner::User => Err(Failure::Found(format!(
                "{self} was not made by `thalweg sample`, which needs that name and leaves it unchanged"
            ))),
            Owner::Nobody | Owner::Sample => Ok(()),
        }
    }
}

/// The group's members and partitions, if it exists.
pub(super) async fn group(server: &Server, name: &str) -> Result<Option<GroupLag>, Failure> {
    let mut lag = lag::of(server, &[name.to_owned()], true).await?.pop().unwrap_or_default();
    match lag.error.take().map(|error| Failure::refused(format!("group {name}"), error)) {
        Some(failure) if failure.is(ErrorCode::GroupIdNotFound) => Ok(None),
        Some(failure) => Err(failure),
        None => Ok(Some(lag)),
    }
}

async fn topic_owner(server: &Server, name: &str) -> Result<Owner, Failure> {
    match server.describe_topic(name).await {
        Ok(topic) if topic.configs.get(MARK_CONFIG).is_some_and(|it| it.contains(MARK)) => {
            Ok(Owner::Sample)
        }
        Ok(_) => Ok(Owner::User),
        Err(failure) if failure.is(ErrorCode::UnknownTopicOrPartition) => Ok(Owner::Nobody),
        Err(failure) => Err(failure),
    }
}

async fn group_owner(
    server: &Server,
    name: &str,
    topic: &str,
    is_queue: bool,
) -> Result<Owner, Failure> {
    let Some(group) = group(server, name).await? else { return Ok(Owner::Nobody) };
    let is_own = (group.r#type() == GroupType::Share) == is_queue
        && !group.filtered()
        && group.partitions.iter().all(|partition| partition.topic == topic)
        && topic_owner(server, topic).await? != Owner::User;
    Ok(if is_own { Owner::Sample } else { Owner::User })
}

/// The first version decides, so that a user may try out new versions in the console.
async fn subject_owner(server: &Server) -> Result<Owner, Failure> {
    let request = ListVersionsRequest {
        prefix: SUBJECT.to_owned(),
        include_deleted: true,
        with_schemas: true,
        ..Default::default()
    };
    let mut versions = server.answer(server.registry().list_versions(request).await)?.versions;
    versions.retain(|version| version.subject == SUBJECT);
    Ok(match versions.first().and_then(|first| first.schema.as_ref()) {
        Some(schema) if !schema.text.contains(MARK) => Owner::User,
        _ if versions.iter().all(|version| version.deleted) => Owner::Nobody,
        _ => Owner::Sample,
    })
}
