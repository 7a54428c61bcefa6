//! Drives a [`Hosted`] member: carries its calls to the coordinator, shows it the metadata image, and passes its changes to the session.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::embedded::decode_assignment;
use thalweg_client_core::membership::{
    Answer, Assigning, Call, Change as MemberChange, Hosted, Listed, Protocol, Subscription,
    TopicKey,
};
use thalweg_kafka::messages::Response;
use thalweg_metadata_core::is_internal_topic;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{CoordinatorKey, ErrorCode, Moment, TopicName, TopicPartition};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use super::membership::{Change, JOINS, Joining, LEAVE_WAIT_MAX};
use crate::convert;
use crate::convert::Name;
use crate::coordinators::{self, ask_as, error_of, unexpected};
use crate::groups::offsets::Member;
use crate::shared::Shared;

const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Driver {
    shared: Arc<Shared>,
    joining: Joining,
    hosted: Hosted,
    /// The origin of the member's clock.
    began: Instant,
    /// The identity that the session commits with.
    pub(super) member: watch::Sender<Member>,
    changes: mpsc::Sender<Change>,
}

impl Driver {
    pub(super) fn new(
        shared: Arc<Shared>,
        joining: Joining,
        changes: mpsc::Sender<Change>,
    ) -> Self {
        let id =
            joining.client.claim.as_ref().map(|claim| claim.member.clone()).unwrap_or_default();
        let hosted = Hosted::new(joining.terms.clone(), id, joining.regex.clone(), Moment(0));
        let member = watch::Sender::new(identity(&hosted, &joining));
        Self { shared, joining, hosted, began: Instant::now(), member, changes }
    }

    /// Runs until `leaving` is closed or names a delay, then leaves the group.
    pub(super) async fn run(
        mut self,
        mut given_up: mpsc::UnboundedReceiver<u64>,
        mut leaving: mpsc::Receiver<Duration>,
    ) {
        let mut image_changed = self.shared.feed.changed();
        let is_classic = self.is_classic();
        self.match_pattern();
        let mut has_more = true;
        let delay = loop {
            let due = self.began + Duration::from_millis(self.hosted.due().0);
            let wait = self.shared.ticks.stretch(due.saturating_duration_since(Instant::now()));
            tokio::select! {
                biased;
                delay = leaving.recv() => break delay,
                Some(number) = given_up.recv() => self.hosted.released(number, self.now()),
                Ok(()) = image_changed.changed(), if self.hosted.watches_topics() => self.match_pattern(),
                () = ready(()), if has_more => {}
                () = sleep(wait) => {}
                () = self.joining.holding.heartbeat_wanted() => self.hosted.hurry(self.now()),
            }
            let stepped = tokio::select! {
                biased;
                // A classic call may wait for a whole rebalance. In the other protocol, the answer tells whether there is a group to leave.
                delay = leaving.recv(), if is_classic => break delay,
                stepped = self.step() => stepped,
            };
            match stepped {
                Ok(has_called) => has_more = has_called,
                Err(error) => {
                    self.tell(Change::Failed(error)).await;
                    // The session commits once more before the member leaves.
                    break leaving.recv().await;
                }
            }
        };
        if let Some(delay) = delay {
            sleep(delay).await;
        }
        self.say_goodbye().await;
    }

    /// Reports the member's changes, then makes the call that is due. Returns whether it made a call. An error ends the membership.
    async fn step(&mut self) -> Result<bool, Error> {
        let assigning = self.look_up();
        let call = self.hosted.poll_call(self.now());
        self.tell_changes().await;
        let Some(mut call) = call else { return Ok(false) };
        if let (Some(assigning), Call::Sync(request)) = (assigning, &mut call) {
            let assigned = tokio::task::spawn_blocking(|| assigning.run()).await;
            request.assignments = assigned.map_err(|error| {
                let message = format!("failed to compute the group assignment: {error}");
                Error::new(ErrorCode::UnknownServerError, message).not_applied()
            })?;
        }
        let sent_at = Instant::now();
        let answer = match self.ask(call, HEARTBEAT_WAIT_MAX).await {
            Ok(answer) => answer,
            // A member's calls are safe to repeat, even if the outcome of the last one is unknown.
            Err(error) if error.retriable || error.code == ErrorCode::RequestTimedOut => {
                Answer::Lost
            }
            Err(error) => return Err(error),
        };
        let is_heartbeat = matches!(answer, Answer::Heartbeat(_) | Answer::ConsumerHeartbeat(_));
        if is_heartbeat && answer.code() == ErrorCode::None {
            self.joining.holding.confirm(sent_at);
        }
        if let Err((code, message)) = self.hosted.on_answer(&answer, self.now()) {
            return Err(self.refusal(&answer, code, message.as_deref()));
        }
        let before = self.member.send_replace(identity(&self.hosted, &self.joining));
        if before.epoch == JOINS && self.member.borrow().epoch > JOINS {
            self.tell(Change::Joined).await;
        }
        Ok(true)
    }

    async fn say_goodbye(self) {
        let Some(call) = self.hosted.goodbye() else { return };
        let code = self.ask(call, LEAVE_WAIT_MAX).await.map(|answer| answer.code());
        let group = self.joining.terms.group.as_str();
        // If leaving fails, the coordinator removes the member when its session times out.
        match code {
            Ok(ErrorCode::None) => {}
            _ if self.is_classic() => {
                tracing::debug!(group, "subscriber failed to leave its classic group")
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(group, %error, "subscriber failed to leave its consumer group")
            }
        }
    }

    // ------------------------------------------------------------------- Coordinator

    async fn ask(&self, call: Call, wait_max: Duration) -> Result<Answer, Error> {
        let terms = &self.joining.terms;
        // These are answered when the slowest member has joined, or its time is over.
        let rebalance_wait_max = Duration::from_millis(terms.rebalance_timeout_ms) + wait_max;
        let (request, version, wait_max) = match call {
            Call::ConsumerHeartbeat(request) => (request.into(), 1, wait_max),
            Call::Join(request) => (request.into(), 9, rebalance_wait_max),
            Call::Sync(request) => (request.into(), 5, rebalance_wait_max),
            Call::Heartbeat(request) => (request.into(), 4, wait_max),
            Call::Leave(request) => (request.into(), 5, wait_max),
            Call::Topics(_) => return Ok(Answer::Unsupported),
        };
        let (key, client) =
            (CoordinatorKey::Group(terms.group.as_str()), self.joining.client.clone());
        let call = coordinators::Question { key, client, request, version };
        Ok(match ask_as(&self.shared, call, wait_max).await?.response {
            Response::ConsumerGroupHeartbeat(response) => Answer::ConsumerHeartbeat(response),
            Response::JoinGroup(response) => Answer::Join(response),
            Response::SyncGroup(response) => Answer::Sync(response),
            Response::Heartbeat(response) => Answer::Heartbeat(response),
            Response::LeaveGroup(response) => Answer::Leave(response),
            _ => return Err(unexpected()),
        })
    }

    /// The error that ends the stream. If the response has no error code, the member itself rejected the response.
    fn refusal(&self, answer: &Answer, code: ErrorCode, message: Option<&str>) -> Error {
        if answer.code() != ErrorCode::None {
            let what = format!(
                "membership of group {:?}",
                convert::shown(self.joining.terms.group.as_str())
            );
            return error_of(code.code(), message, &what).unwrap_or_else(unexpected);
        }
        if let Answer::Sync(response) = answer
            && let Err(error) = decode_assignment(&response.assignment)
        {
            let message = format!("cannot decode the assignment from the group leader: {error}");
            return Error::new(ErrorCode::UnknownServerError, message).outcome_unknown();
        }
        unexpected()
    }

    // ------------------------------------------------------------------- Metadata

    fn look_up(&mut self) -> Option<Assigning> {
        let image = self.shared.feed.image();
        let find = |key: TopicKey<'_>| {
            let topic = match key {
                TopicKey::Name(name) => image.topic(name.as_str()),
                TopicKey::Id(id) => image.topic_by_id(id),
            }?;
            let is_internal = is_internal_topic(&topic.name);
            let listed =
                Listed { id: topic.id, partition_count: topic.partition_count(), is_internal };
            Some((topic.name.clone(), listed))
        };
        self.hosted.look_up(find, self.now())
    }

    /// Subscribes a classic member to the topics that it named, and to those that match its pattern and that its client may see.
    fn match_pattern(&mut self) {
        let Joining { terms, pattern, client, .. } = &self.joining;
        let (Subscription::Topics(named), Some(pattern)) = (&terms.subscription, pattern) else {
            return;
        };
        let (image, authorizer) = (self.shared.feed.image(), &self.shared.authorizer);
        // Kafka's consumers leave internal topics out of patterns too.
        let matches = |name: &&TopicName| {
            !is_internal_topic(name)
                && pattern.matches(name)
                && authorizer.allows(&client.caller, Describe.on_topic(name.as_str()))
        };
        let matching = image.topics().map(|topic| &topic.name).filter(matches);
        self.hosted.subscribe(matching.chain(named).cloned().collect());
    }

    // ------------------------------------------------------------------- Session

    async fn tell_changes(&mut self) {
        while let Some(change) = self.hosted.poll_change() {
            let change = match change {
                MemberChange::Assigned(partitions) => Change::Assigned(names(partitions)),
                MemberChange::Revoke(number, partitions) => {
                    Change::Revoke(number, names(partitions))
                }
                MemberChange::Lost(_) => {
                    // The session keeps the old identity, which can commit nothing, until it has heard of the loss.
                    self.member = watch::Sender::new(identity(&self.hosted, &self.joining));
                    Change::Lost(self.member.subscribe())
                }
                MemberChange::Failed(code, _) => Change::Failed(code.into()),
            };
            self.tell(change).await;
        }
    }

    async fn tell(&self, change: Change) {
        // Fails only when the session has ended, and then `leaving` is closed too.
        let _ = self.changes.send(change).await;
    }

    fn is_classic(&self) -> bool {
        self.joining.terms.protocol == Protocol::Classic
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

fn identity(hosted: &Hosted, joining: &Joining) -> Member {
    let (id, epoch) = hosted.identity();
    let instance_id = joining.terms.instance.as_ref().map(ToString::to_string);
    Member { member_id: id.to_string(), epoch: epoch.unwrap_or(JOINS), instance_id }
}

fn names(partitions: Vec<TopicPartition>) -> BTreeSet<Name> {
    partitions.into_iter().map(|one| (one.topic.to_string(), one.partition.0)).collect()
}
