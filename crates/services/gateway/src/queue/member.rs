//! A stream's membership in its share group. It makes the worker visible to operators, and prevents a reset or deletion of the group while
//! the worker runs.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::{Response, ShareGroupHeartbeatRequest};
use thalweg_routes::ClientRef;
use thalweg_rpc::Error;
use thalweg_types::{CoordinatorKey, ErrorCode};

use super::worker::Worker;
use crate::coordinators::{ANSWER_WAIT_MAX, Question, ask_as, error_of, shown, unexpected};
use crate::shared::Shared;

const VERSION: i16 = 1;
/// The special member epochs with which a member joins and leaves.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const LEAVE_WAIT_MAX: Duration = Duration::from_secs(3);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(super) struct Member<'a> {
    shared: &'a Shared,
    client: ClientRef,
    /// The next heartbeat, which carries the member's current epoch.
    heartbeat: ShareGroupHeartbeatRequest,
    interval: Duration,
}

impl<'a> Member<'a> {
    pub(super) fn new(worker: &Worker<'a>) -> Self {
        let &Worker { shared, context, .. } = worker;
        let host = context.caller.peer.map(|peer| format!("/{}", peer.ip().to_canonical()));
        let host = host.unwrap_or_default();
        let heartbeat = ShareGroupHeartbeatRequest {
            group_id: worker.group.shared().into(),
            member_id: format!("grpc-{:016x}", worker.member_id.0).into(),
            member_epoch: JOIN_EPOCH,
            rack_id: None,
            subscribed_topic_names: Some(worker.topics.iter().map(Into::into).collect()),
        };
        let client = ClientRef::new(context.client_id.as_str(), host, Arc::clone(&context.caller));
        Self { shared, client, heartbeat, interval: INTERVAL_MIN }
    }

    pub(super) async fn join(&mut self) -> Result<(), Error> {
        self.beat(ANSWER_WAIT_MAX).await
    }

    /// Sends heartbeats. Returns only if the group refuses the member permanently.
    pub(super) async fn stay(&mut self) -> Error {
        loop {
            tokio::time::sleep(self.shared.ticks.stretch(self.interval)).await;
            let Err(error) = self.beat(ANSWER_WAIT_MAX).await else { continue };
            if matches!(error.code, ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) {
                self.heartbeat.member_epoch = JOIN_EPOCH;
            } else if !error.retriable {
                return error;
            }
        }
    }

    pub(super) async fn leave(mut self) {
        self.heartbeat.member_epoch = LEAVE_EPOCH;
        // If this fails, the coordinator removes the member when its session times out.
        let _ = self.beat(LEAVE_WAIT_MAX).await;
    }

    async fn beat(&mut self, wait_max: Duration) -> Result<(), Error> {
        let key = CoordinatorKey::Group(&self.heartbeat.group_id);
        let (client, request) = (self.client.clone(), self.heartbeat.clone().into());
        let call = Question { key, client, request, version: VERSION };
        let response = ask_as(self.shared, call, wait_max).await?.response;
        let Response::ShareGroupHeartbeat(answer) = response else { return Err(unexpected()) };
        let what = format!("cannot work in {}", shown(key));
        if let Some(error) = error_of(answer.error_code, answer.error_message.as_deref(), &what) {
            return Err(error);
        }
        self.heartbeat.member_epoch = answer.member_epoch;
        self.interval = Duration::from_millis(answer.heartbeat_interval_ms.unsigned_abs().into())
            .max(INTERVAL_MIN);
        Ok(())
    }
}
