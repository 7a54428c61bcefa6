//! Waiting for brokers that compact or scrub the replicas of a topic.
//!
//! Each replica ends as done, or as failed with a reason. One that fails does not end the wait for the others.

mod progress;

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_proto::admin::v1::{self as proto, ReplicaStatus};
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::arguments::Selection;
use crate::client::{Failure, Server};
use crate::output;
use progress::Progress;

/// The pause doubles, so that small topics finish quickly and large ones cost few calls.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(20);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(500);

/// How long to tolerate a problem that is often transient, such as a failed call.
const STALL_MAX: Duration = Duration::from_secs(10);

/// A gateway gives up on a silent broker much earlier.
const CALL_TIME_MAX: Duration = Duration::from_secs(30);

/// Lines of reasons and advice in an error. The table has every replica.
const HINTS_MAX: usize = 10;

/// One run of a command.
pub(super) struct Job<'a> {
    pub(super) server: &'a Server,
    pub(super) selection: &'a Selection,
    began: Instant,
}

/// One replica of a job.
#[derive(Debug)]
pub(super) struct Replica {
    /// Just before the work began.
    pub(super) first: ReplicaStatus,
    /// The newest without an error, or else `first`.
    pub(super) last: ReplicaStatus,
    pub(super) state: State,
    stalled_since: Option<Instant>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum State {
    /// `share` is from 0 to 1. `note` says what the work waits for, if anything.
    Working {
        share: f64,
        note: Option<String>,
    },
    /// Fails with this reason if it lasts.
    Stalled(String),
    Done,
    Failed(String),
}

/// Judges a replica by its first and its newest status.
pub(super) type Judge = fn(&ReplicaStatus, &ReplicaStatus) -> State;

impl<'a> Job<'a> {
    pub(super) fn new(server: &'a Server, selection: &'a Selection) -> Self {
        Self { server, selection, began: Instant::now() }
    }

    pub(super) async fn describe(&self) -> Result<Vec<ReplicaStatus>, Failure> {
        let (topic, partition) = (self.topic(), self.selection.partition);
        let request = proto::DescribeReplicasRequest { topic, partition };
        Ok(self.call(self.server.admin().describe_replicas(request)).await?.replicas)
    }

    /// The replicas that moves are still copying, each as its [`key`].
    pub(super) async fn copies(&self) -> Result<BTreeSet<(i32, i32)>, Failure> {
        let request =
            proto::DescribeTopicsRequest { names: vec![self.topic()], topic_ids: Vec::new() };
        let topics = self.call(self.server.admin().describe_topics(request)).await?.topics;
        let copies = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| {
            let behind = one.adding_replicas.iter().filter(|id| !one.in_sync_replicas.contains(id));
            behind.map(|id| (one.partition, *id))
        });
        Ok(copies.collect())
    }

    /// A copy has only the beginning of its partition, and a throttle can keep it so for hours. Its broker gets each request too, but the
    /// result does not depend on it.
    pub(super) async fn without_copies(
        &self,
        mut statuses: Vec<ReplicaStatus>,
    ) -> Result<Vec<ReplicaStatus>, Failure> {
        let copies = self.copies().await?;
        statuses.retain(|status| !copies.contains(&key(status)));
        Ok(statuses)
    }

    pub(super) async fn call<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        match timeout(CALL_TIME_MAX, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.server.failed(status)),
            Err(_elapsed) => Err(Failure::Unreachable {
                uri: self.server.uri.clone(),
                reason: format!("no response within {} s", CALL_TIME_MAX.as_secs()),
            }),
        }
    }

    /// Shows progress until every replica is done or has failed. Fails if the topic is deleted.
    pub(super) async fn wait(
        &self,
        activity: &str,
        replicas: &mut [Replica],
        judge: Judge,
    ) -> Result<(), Failure> {
        let mut progress = Progress::new(format!("{activity} {}", self.selection.name));
        let mut pause = POLL_PAUSE_MIN;
        while replicas.iter().any(Replica::is_pending) {
            progress.show(replicas);
            sleep(pause).await;
            pause = (pause * 2).min(POLL_PAUSE_MAX);
            let polled = match self.describe().await {
                Err(gone) if gone.is(ErrorCode::UnknownTopicOrPartition) => return Err(gone),
                polled => polled,
            };
            let is_late = self.began.elapsed() >= self.selection.timeout.0;
            for replica in replicas.iter_mut().filter(|replica| replica.is_pending()) {
                let state = match &polled {
                    Ok(statuses) => replica.observe(statuses, judge),
                    Err(failure) => State::Stalled(failure.to_string()),
                };
                replica.enter(state, Instant::now(), is_late);
            }
        }
        Ok(())
    }

    pub(super) fn topic(&self) -> String {
        self.selection.name.to_string()
    }

    pub(super) fn elapsed(&self) -> String {
        output::age(self.began.elapsed().as_millis().try_into().ok())
    }
}

impl Replica {
    /// From the response to the request that began the work.
    pub(super) fn new(first: ReplicaStatus) -> Self {
        let state = match &first.error {
            Some(error) => State::Failed(error.message.clone()),
            None => State::Working { share: 0.0, note: None },
        };
        Self { last: first.clone(), first, state, stalled_since: None }
    }

    pub(super) fn failure(&self) -> Option<&str> {
        match &self.state {
            State::Failed(reason) => Some(reason),
            _ => None,
        }
    }

    /// This replica among sorted `statuses`.
    pub(super) fn find<'a>(&self, statuses: &'a [ReplicaStatus]) -> Option<&'a ReplicaStatus> {
        statuses.get(statuses.binary_search_by_key(&key(&self.first), key).ok()?)
    }

    fn is_pending(&self) -> bool {
        matches!(self.state, State::Working { .. } | State::Stalled(_))
    }

    fn observe(&mut self, statuses: &[ReplicaStatus], judge: Judge) -> State {
        let broker = self.first.node_id;
        match self.find(statuses) {
            None => State::Failed(format!(
                "the replica has left broker {broker}; run the command again"
            )),
            Some(ReplicaStatus { error: Some(error), .. }) => State::Stalled(error.message.clone()),
            Some(status) if status.broker_epoch != self.first.broker_epoch => State::Failed(
                format!("broker {broker} restarted and forgot the request; run the command again"),
            ),
            Some(status) => {
                self.last = status.clone();
                judge(&self.first, status)
            }
        }
    }

    fn enter(&mut self, state: State, now: Instant, is_late: bool) {
        let since = self.stalled_since.unwrap_or(now);
        self.stalled_since = matches!(state, State::Stalled(_)).then_some(since);
        self.state = match state {
            State::Stalled(reason) if is_late || now - since >= STALL_MAX => State::Failed(reason),
            State::Working { note, .. } if is_late => {
                let note = note.map(|note| format!(" ({note})")).unwrap_or_default();
                State::Failed(format!("timed out{note}; the broker continues in the background"))
            }
            state => state,
        };
    }
}

/// The partition and the broker.
pub(super) fn key(status: &ReplicaStatus) -> (i32, i32) {
    (status.partition, status.node_id)
}

/// A summary, and below it each distinct hint.
pub(super) fn incomplete(summary: String, hints: impl Iterator<Item = String>) -> Failure {
    let mut lines = vec![summary];
    for hint in hints {
        if lines.len() <= HINTS_MAX && !lines.contains(&hint) {
            lines.push(hint);
        }
    }
    Failure::Incomplete(lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_fails_only_if_it_lasts() {
        let mut replica = Replica::new(ReplicaStatus::default());
        let (stalled, start) = (|| State::Stalled("offline".to_owned()), Instant::now());
        replica.enter(stalled(), start, false);
        replica.enter(State::Working { share: 0.5, note: None }, start, false);
        replica.enter(stalled(), start + STALL_MAX, false);
        assert!(replica.is_pending());
        replica.enter(stalled(), start + 2 * STALL_MAX, false);
        assert_eq!(replica.failure(), Some("offline"));
    }
}
