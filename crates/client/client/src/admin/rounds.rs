//! Sends the items of a call to their nodes, in rounds, until each has a final result or the call times out.
//!
//! Items are numbers here, so that this code exists once for all calls. `items.rs` adds the types.

use std::collections::BTreeMap;

use futures_util::future::{BoxFuture, join_all};
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId, Outcome, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::Admin;
use crate::cluster::{Connection, Metadata, millis};
use crate::{Error, ErrorKind, Operation};

/// A node may hear of a new topic a moment later than the one that created it. With the default pauses, this waits 0.7 s.
const UNKNOWN_TOPIC_ROUNDS_MAX: u32 = 4;

/// Who must get an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Target {
    Any,
    Controller,
    Node(i32),
    Leader(TopicPartition),
    Group(String),
    Transaction(String),
}

/// Whether a call changes anything. A read that fails has no unknown outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Read,
    Write,
}

/// Sends some items on a connection. It yields a result for each, in their order.
pub(super) type Attempt<'a> = dyn Fn(Connection, Vec<usize>) -> BoxFuture<'a, Result<Vec<Result<(), Error>>, Error>>
    + Sync
    + 'a;

struct Item {
    target: Target,
    last: Option<Result<(), Error>>,
    is_final: bool,
    /// An attempt may have been applied.
    is_in_doubt: bool,
}

impl Admin {
    /// The final result of each target's item.
    pub(super) async fn run_rounds(
        &self,
        effect: Effect,
        targets: Vec<Target>,
        attempt: &Attempt<'_>,
    ) -> Vec<Result<(), Error>> {
        let deadline =
            self.cluster.instant(self.cluster.now().saturating_add_ms(millis(self.timeout)));
        let led = targets.iter().filter_map(|target| match target {
            Target::Leader(partition) => Some(self.cluster.track(&partition.topic, false)),
            _ => None,
        });
        let tracked: Vec<_> = led.collect();
        let item = |target| Item { target, last: None, is_final: false, is_in_doubt: false };
        let mut items: Vec<_> = targets.into_iter().map(item).collect();
        let mut backoff = self.cluster.backoff();
        for round in 1.. {
            let refreshes = round > 1 || !tracked.is_empty();
            let Ok(routes) = timeout_at(deadline, self.route(&items, refreshes)).await else {
                break;
            };
            for (index, result) in self.send(routes, attempt, deadline).await {
                self.settle(&mut items[index], result, round);
            }
            let is_done = items.iter().all(|item| item.is_final);
            if is_done || timeout_at(deadline, backoff.wait()).await.is_err() {
                break;
            }
        }
        items.into_iter().map(|item| self.conclude(item, effect)).collect()
    }

    /// The node of each open item. `None` is any node.
    async fn route(
        &self,
        items: &[Item],
        refreshes: bool,
    ) -> Vec<(usize, Result<Option<NodeId>, Error>)> {
        let metadata =
            if refreshes { self.cluster.refresh().await } else { Ok(self.cluster.metadata()) };
        let mut routes = Vec::new();
        for (index, item) in items.iter().enumerate() {
            if !item.is_final {
                let node = match &metadata {
                    Ok(metadata) => self.node_of(&item.target, metadata).await,
                    Err(error) => Err(error.clone()),
                };
                routes.push((index, node.map_err(|error| error.with_outcome(Outcome::NotApplied))));
            }
        }
        routes
    }

    async fn node_of(&self, target: &Target, metadata: &Metadata) -> Result<Option<NodeId>, Error> {
        if let Some(key) = target.coordinator_key() {
            return self.cluster.coordinator(&key).await.map(Some);
        }
        match target {
            Target::Node(id) => Ok(Some(NodeId(*id))),
            Target::Leader(partition) => leader(metadata, partition).map(Some),
            Target::Controller => {
                Ok(metadata.controller.filter(|id| metadata.nodes.contains_key(id)))
            }
            _ => Ok(None),
        }
    }

    /// One request to each node, all at the same time.
    async fn send(
        &self,
        routes: Vec<(usize, Result<Option<NodeId>, Error>)>,
        attempt: &Attempt<'_>,
        deadline: Instant,
    ) -> Vec<(usize, Result<(), Error>)> {
        let (mut results, mut by_node) = (Vec::new(), BTreeMap::<_, Vec<usize>>::new());
        for (index, node) in routes {
            match node {
                Ok(node) => by_node.entry(node).or_default().push(index),
                Err(error) => results.push((index, Err(error))),
            }
        }
        let mut calls = Vec::new();
        for (node, indexes) in &by_node {
            calls.push(self.call(*node, indexes.clone(), attempt, deadline));
        }
        let answers = join_all(calls).await;
        for (indexes, answer) in by_node.into_values().zip(answers) {
            let each = answer.unwrap_or_else(|error| vec![Err(error); indexes.len()]);
            results.extend(indexes.into_iter().zip(each));
        }
        results
    }

    async fn call(
        &self,
        node: Option<NodeId>,
        indexes: Vec<usize>,
        attempt: &Attempt<'_>,
        deadline: Instant,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let opening = async {
            match node {
                Some(node) => self.cluster.connection(node).await,
                None => self.cluster.any().await,
            }
        };
        let timed_out = |what: &str| Error::new(Operation::Admin, ErrorKind::TimedOut, what);
        let connection =
            timeout_at(deadline, opening).await.map_err(|_| timed_out("no connection"))?;
        let connection = connection.map_err(|error| error.with_outcome(Outcome::NotApplied))?;
        let answer = timeout_at(deadline, attempt(connection, indexes)).await;
        answer.map_err(|_| timed_out("no response").with_outcome(Outcome::Unknown))?
    }

    fn settle(&self, item: &mut Item, result: Result<(), Error>, round: u32) {
        item.is_final = !result.as_ref().is_err_and(|error| is_worth_retrying(error, round));
        item.is_in_doubt |= result.as_ref().is_err_and(|error| error.outcome == Outcome::Unknown);
        if let Some(key) = item.target.coordinator_key().filter(|_| !item.is_final) {
            self.cluster.forget_coordinator(&key);
        }
        item.last = Some(result);
    }

    fn conclude(&self, item: Item, effect: Effect) -> Result<(), Error> {
        let timed_out = || {
            let message = format!("no result within {:?}", self.timeout);
            Error::new(Operation::Admin, ErrorKind::TimedOut, message)
        };
        let error = match item.last {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) if item.is_final || error.kind == ErrorKind::UnknownTopic => error,
            Some(Err(error)) => timed_out().caused_by(error),
            None => timed_out(),
        };
        let is_unknown = item.is_in_doubt && effect == Effect::Write;
        let outcome = if is_unknown { Outcome::Unknown } else { Outcome::NotApplied };
        let error = error.during(Operation::Admin).with_outcome(outcome);
        match item.target {
            Target::Leader(partition) => Err(error.at(partition)),
            _ => Err(error),
        }
    }
}

impl Target {
    fn coordinator_key(&self) -> Option<CoordinatorKey<'_>> {
        match self {
            Self::Group(group) => Some(CoordinatorKey::Group(group)),
            Self::Transaction(id) => Some(CoordinatorKey::Transaction(id)),
            _ => None,
        }
    }
}

fn leader(metadata: &Metadata, partition: &TopicPartition) -> Result<NodeId, Error> {
    let leader = match metadata.topics.get(&partition.topic) {
        Some(Err(code)) => Err(*code),
        _ => match metadata.partition(partition) {
            Some(known) => known.leader.ok_or(ErrorCode::LeaderNotAvailable),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        },
    };
    leader.map_err(|code| Error::refused(Operation::Admin, code))
}

fn is_worth_retrying(error: &Error, round: u32) -> bool {
    match error.code {
        _ if error.kind == ErrorKind::UnknownTopic => round < UNKNOWN_TOPIC_ROUNDS_MAX,
        // These are the result of an election, although Kafka marks them as retriable.
        Some(
            ErrorCode::ElectionNotNeeded
            | ErrorCode::PreferredLeaderNotAvailable
            | ErrorCode::EligibleLeadersNotAvailable,
        ) => false,
        _ => error.retriable,
    }
}
