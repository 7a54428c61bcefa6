//! Committing offsets, in the order of the calls.
//!
//! One request is under way at a time, and all commits that come meanwhile share the next. So the queue holds one offset for each
//! partition. A member commits a partition only in the assignment in which the progress was made. A topic that is created again
//! counts as a new assignment, and a commit names its topics by id if it can, so the offsets of a deleted topic never reach its successor.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client_core::fetches::Fetches;
use thalweg_client_core::wire::{by_topic, error_code};
use thalweg_kafka_codec::messages::OffsetCommitRequest;
use thalweg_kafka_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_types::{ErrorCode, Outcome, TopicName, TopicPartition, Uuid};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::coordinator::Coordinator;
use super::offsets::{BY_NAME_MAX, named};
use super::shared::{Shared, State, closed};
use crate::progress::Commit;
use crate::{Error, ErrorKind, Operation, Progress};

/// Each offset, with the number of the assignment that was current when its `Progress` was created.
type Offsets = BTreeMap<TopicPartition, (Commit, u64)>;
type Failures = BTreeMap<TopicPartition, Error>;

#[derive(Default)]
pub(super) struct Queue {
    offsets: Offsets,
    waiters: Vec<Waiter>,
    is_closed: bool,
}

struct Waiter {
    partitions: Vec<TopicPartition>,
    reply: oneshot::Sender<Result<(), Error>>,
}

impl Queue {
    pub(super) fn close(&mut self) {
        *self = Self { is_closed: true, ..Self::default() };
    }
}

impl Shared {
    /// Queues the commit at once. The future ends after it and all earlier commits.
    pub(crate) fn commit(
        &self,
        progress: Progress,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let (reply, replied) = oneshot::channel();
        let partitions = progress.offsets.keys().cloned().collect();
        let mut state = self.state.lock();
        let queued = self.queue_commit(&mut state, progress);
        if !state.commits.is_closed {
            state.commits.waiters.push(Waiter { partitions, reply });
        }
        async move {
            let interrupted = || Err(closed(Operation::Commit).with_outcome(Outcome::Unknown));
            queued.and(replied.await.unwrap_or_else(|_| interrupted()))
        }
    }

    /// If a partition is no longer this member's, the others are queued all the same.
    pub(super) fn queue_commit(&self, state: &mut State, progress: Progress) -> Result<(), Error> {
        if state.commits.is_closed {
            return Err(closed(Operation::Commit));
        }
        self.wake_commits.notify_one();
        if !progress.is_empty() && self.group.as_ref() != Some(&progress.group) {
            let problem = if self.group.is_some() {
                "the progress is of another group"
            } else {
                "the consumer has no group"
            };
            return Err(Error::new(Operation::Commit, ErrorKind::InvalidState, problem));
        }
        let mut result = Ok(());
        for (partition, commit) in progress.offsets {
            if commit.offset.0 < 0 {
                let message = format!("offset {} is negative", commit.offset);
                result = Err(Error::new(Operation::Commit, ErrorKind::InvalidArgument, message)
                    .at(partition));
            } else if self.owns(state, &partition, progress.assignment) {
                state.commits.offsets.insert(partition, (commit, progress.assignment));
            } else {
                result = Err(not_assigned(Operation::Commit, partition));
            }
        }
        result
    }

    fn owns(&self, state: &State, partition: &TopicPartition, as_of: u64) -> bool {
        state.fetches.assignment(partition).map_or(!self.is_member, |number| number <= as_of)
    }
}

pub(super) async fn run(shared: &Shared) {
    let group = shared.group.clone().unwrap_or_default();
    let coordinator = Coordinator::new(&shared.cluster, &group);
    loop {
        shared.wake_commits.notified().await;
        let Queue { offsets, waiters, .. } = std::mem::take(&mut shared.state.lock().commits);
        let failures = send(shared, &coordinator, offsets).await;
        let mut unheard = failures.clone();
        for Waiter { partitions, reply } in waiters {
            let failure = partitions.iter().find_map(|partition| failures.get(partition));
            if reply.send(failure.cloned().map_or(Ok(()), Err)).is_ok() {
                partitions.iter().for_each(|partition| _ = unheard.remove(partition));
            }
        }
        if let Some((_, error)) = unheard.pop_first() {
            tracing::warn!(%error, "a commit in the background failed");
            // A partition that has moved is not an error here. The rebalance listener reports it.
            if error.kind != ErrorKind::NotAssigned {
                shared.report(error);
            }
        }
    }
}

/// Auto commit takes what was handed out before the latest poll, never what the user is working on.
pub(super) async fn run_auto(shared: &Shared) {
    while shared.commits_itself() {
        tokio::time::sleep(shared.settings.commit_interval).await;
        let mut state = shared.state.lock();
        let finished = shared.progress_at(&state, Fetches::finished);
        // It holds only partitions that are assigned right now.
        let _ = shared.queue_commit(&mut state, finished);
    }
}

/// Retries until `default.api.timeout.ms` has passed.
async fn send(shared: &Shared, coordinator: &Coordinator<'_>, mut offsets: Offsets) -> Failures {
    let deadline = Instant::now() + shared.cluster.settings().api_timeout;
    let (mut failures, mut backoff) = (Failures::new(), shared.cluster.backoff());
    while let Some(request) = request(shared, &mut offsets, &mut failures) {
        let names: BTreeMap<_, _> =
            request.topics.iter().map(|topic| (topic.topic_id, topic.name.clone())).collect();
        let version_max = if names.contains_key(&Uuid::ZERO) { BY_NAME_MAX } else { i16::MAX };
        let call =
            coordinator.call(Duration::ZERO, |version| Ok((version.min(version_max), request)));
        let mut results = BTreeMap::new();
        let without_result = match timeout_at(deadline, call).await {
            Ok(Ok(response)) => {
                for topic in response.topics {
                    let by_id = names.get(&topic.topic_id).filter(|_| topic.name.is_empty());
                    let name = by_id.unwrap_or(&topic.name);
                    for one in topic.partitions {
                        coordinator.note(error_code(one.error_code));
                        let result = Error::check(Operation::Commit, one.error_code, None);
                        results.extend(
                            named(name, one.partition_index).map(|partition| (partition, result)),
                        );
                    }
                }
                unknown(ErrorKind::Protocol, "the response leaves the partition out")
            }
            Ok(Err(error)) => error.during(Operation::Commit),
            Err(_) => unknown(ErrorKind::TimedOut, "no answer within default.api.timeout.ms"),
        };
        let pause = backoff.next_pause();
        offsets.retain(|partition, _| {
            let Err(error) =
                results.remove(partition).unwrap_or_else(|| Err(without_result.clone()))
            else {
                failures.remove(partition);
                return false;
            };
            let is_retried = may_pass(shared, &error) && Instant::now() + pause < deadline;
            record(&mut failures, partition, error);
            is_retried
        });
        if !offsets.is_empty() {
            tokio::time::sleep(pause).await;
        }
    }
    failures
}

/// Builds the request with the member's current identity, without the partitions that it has lost. `None` if nothing is left.
fn request(
    shared: &Shared,
    offsets: &mut Offsets,
    failures: &mut Failures,
) -> Option<OffsetCommitRequest> {
    let state = shared.state.lock();
    offsets.retain(|partition, (_, as_of)| {
        let is_owned = shared.owns(&state, partition, *as_of);
        if !is_owned {
            record(failures, partition, not_assigned(Operation::Commit, partition.clone()));
        }
        is_owned
    });
    let partitions = offsets.iter().map(|(partition, (commit, _))| {
        let committed = OffsetCommitRequestPartition {
            partition_index: partition.partition.0,
            committed_offset: commit.offset.0,
            committed_leader_epoch: commit.leader_epoch.0,
            committed_metadata: Some(commit.metadata.as_str().into()),
        };
        let id = state.fetches.topic_id(partition).map_or(Uuid::ZERO, |id| id.0);
        ((&partition.topic, id), committed)
    });
    let topic = |((name, topic_id), partitions): ((&TopicName, _), _)| OffsetCommitRequestTopic {
        name: name.into(),
        topic_id,
        partitions,
    };
    let member = shared.progress_at(&state, |_, _| None);
    (!offsets.is_empty()).then(|| OffsetCommitRequest {
        group_id: member.group.shared().into(),
        generation_id_or_member_epoch: member.generation,
        member_id: member.member_id.shared().into(),
        group_instance_id: member.instance_id.map(|id| id.shared().into()),
        topics: by_topic(partitions).into_iter().map(topic).collect(),
        ..Default::default()
    })
}

/// A member whose epoch is behind learns the new one from its next heartbeat, or learns that its partitions are lost.
fn may_pass(shared: &Shared, error: &Error) -> bool {
    use ErrorCode as Code;
    match error.code {
        Some(
            Code::StaleMemberEpoch
            | Code::FencedMemberEpoch
            | Code::IllegalGeneration
            | Code::RebalanceInProgress
            | Code::UnknownMemberId,
        ) => shared.is_member,
        _ => error.retriable && error.kind != ErrorKind::UnknownTopic,
    }
}

/// If an earlier attempt may have been applied, the outcome stays unknown.
fn record(failures: &mut Failures, partition: &TopicPartition, mut error: Error) {
    if failures.get(partition).is_some_and(|earlier| earlier.outcome == Outcome::Unknown) {
        error.outcome = Outcome::Unknown;
    }
    failures.insert(partition.clone(), error.at(partition.clone()));
}

fn unknown(kind: ErrorKind, message: &str) -> Error {
    Error::new(Operation::Commit, kind, message).with_outcome(Outcome::Unknown)
}

pub(super) fn not_assigned(operation: Operation, partition: TopicPartition) -> Error {
    let message = "the partition is not assigned to this consumer, or was taken from it in between";
    Error::new(operation, ErrorKind::NotAssigned, message).at(partition)
}
