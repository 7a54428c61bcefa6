//! Which topics an erasure covers, and whether the caller may do all of it. Nothing changes before that is known.

use std::collections::BTreeSet;

use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::TopicName;
use thalweg_types::access::Operation::{Alter, Delete, DescribeConfigs, Read, Write};

use super::letters::is_for_letters;
use crate::client::{Failure, Server};
use crate::commands::topic::{self, trash};

/// Further missing permissions are counted.
const NAMED_MAX: usize = 10;

pub(super) struct Scope {
    /// The topics of which the command says that their values are gone.
    pub(super) claimed: Vec<TopicName>,
    /// These are compacted too, but the outcome does not depend on them.
    pub(super) others: Vec<TopicName>,
    pub(super) deleted: Vec<proto::RestorableTopic>,
    /// The dead-letter topics. They may have copies of any topic's records.
    pub(super) letters: BTreeSet<TopicName>,
}

impl Scope {
    /// Without `named` topics, it covers all.
    pub(super) async fn of(
        server: &Server,
        named: &[TopicName],
        has_keys: bool,
    ) -> Result<Self, Failure> {
        let (topics, view) = topic::listed(server, false).await?;
        let (deleted, deleted_view) = trash::listed(server).await?;
        let all = topics.iter().filter_map(|topic| topic.name.parse().ok());
        let (claimed, others) = match named {
            [] => (all.collect(), Vec::new()),
            _ => (named.to_vec(), all.filter(|name| !named.contains(name)).collect()),
        };
        let mut names = Vec::from_iter(topics.into_iter().map(|topic| topic.name));
        if view != View::Whole {
            // Whoever may erase may describe the cluster, whose replicas also name the hidden topics.
            names.extend(server.partition_sizes().await?.into_keys().map(|(topic, _)| topic));
        }
        let letters = names.iter().filter(|it| is_for_letters(it)).filter_map(|it| it.parse().ok());
        let mut scope = Self { claimed, others, deleted, letters: letters.collect() };
        if server.is_unlimited().await {
            return Ok(scope);
        }
        let mut missing = Vec::new();
        if let Some(gap) = view.gap("topics").filter(|_| named.is_empty()) {
            missing.push(format!("{gap}. Run this as an admin, or name topics with --topic"));
        }
        let things = "deleted topics, which have to be erased too; that needs Delete on them";
        missing.extend(deleted_view.gap(things));
        missing.extend(scope.refusals(server, has_keys).await?);
        if !missing.is_empty() {
            let more = missing.len().saturating_sub(NAMED_MAX);
            missing.truncate(NAMED_MAX);
            missing.extend((more > 0).then(|| format!("and {more} more")));
            let lines = missing.join("\n  ");
            let message = format!("nothing was erased, for lack of permissions:\n  {lines}");
            return Err(Failure::Incomplete(message));
        }
        for name in std::mem::take(&mut scope.others) {
            if server.refusal(Alter.on_topic(name.as_str())).await?.is_none() {
                scope.others.push(name);
            }
        }
        Ok(scope)
    }

    async fn refusals(&self, server: &Server, has_keys: bool) -> Result<Vec<String>, Failure> {
        let mut refusals = Vec::new();
        let operations: &[_] = if has_keys { &[Read, Write, DescribeConfigs] } else { &[Read] };
        for name in self.claimed.iter().map(TopicName::as_str) {
            for operation in operations {
                refusals.extend(server.refusal(operation.on_topic(name)).await?);
            }
            if let Some(refusal) = server.refusal(Alter.on_topic(name)).await?
                && is_compacted(server, name).await?
            {
                refusals.push(refusal);
            }
        }
        for name in self.letters.iter().filter(|name| !self.claimed.contains(name)) {
            refusals.extend(server.refusal(Read.on_topic(name.as_str())).await?);
        }
        for topic in &self.deleted {
            refusals.extend(server.refusal(Delete.on_topic(&topic.name)).await?);
        }
        Ok(refusals)
    }
}

/// It asks the replicas, because the topic's configs would need another permission.
async fn is_compacted(server: &Server, topic: &str) -> Result<bool, Failure> {
    let request = proto::DescribeReplicasRequest { topic: topic.to_owned(), partition: None };
    let replicas = server.answer(server.admin().describe_replicas(request).await)?.replicas;
    Ok(replicas.iter().any(|replica| replica.compaction.is_some()))
}
