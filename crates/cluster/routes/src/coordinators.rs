//! Presents all coordinators as one: a call goes to the node that the metadata names for the group or transactional id.
//!
//! If the node answers NOT_COORDINATOR, the metadata on one side is stale, and the call is retried. The internal topics are created
//! on first use. A call that was sent and not answered is not resent: that decision is the client's.

mod connections;
mod multiplexer;
mod refusals;

use std::collections::HashMap;
use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use thalweg_controller_client::{ControllerClient, NewTopic};
use thalweg_kafka::{ApiKey, Reader, Request, Response, Writer};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorKey, ErrorCode, Marker, NodeId, OFFSETS_TOPIC, ProducerEpoch, ProducerId,
    TRANSACTIONS_TOPIC, TopicIdPartition, TopicPartition,
};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use self::connections::{Client, Connections, Pace};
use self::refusals::{Verdict, verdict};
use crate::brokers::internal_endpoint;
use crate::port::{ClientRef, CoordinatorPort};
use crate::transactions::MarkerAuthor;
use crate::{errors, wire};

/// How long a call looks for its coordinator. Less than a session timeout of a group's member, which is at least six seconds.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(3);

/// Wait before a call is made again when the metadata says nothing new; doubled every time.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// How often an unanswered call checks whether its key has moved to another coordinator.
const REPLACEMENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Timeout for a request that the coordinator can answer without waiting.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// All coordinators of a cluster. Dropping it ends its connections.
#[derive(Debug)]
pub struct RoutedCoordinators {
    feed: Feed,
    controller: ControllerClient,
    /// The runtime of all connections.
    runtime: Handle,
    known: Mutex<HashMap<NodeId, Connections>>,
}

impl RoutedCoordinators {
    /// Routes by the metadata of `feed`. Must be called within a tokio runtime.
    pub fn new(feed: Feed, controller: ControllerClient) -> Self {
        Self { feed, controller, runtime: Handle::current(), known: Mutex::default() }
    }

    /// Ends a transaction in a partition of `__consumer_offsets`, at its coordinator. One attempt, with the errors of
    /// [`BrokerPort::write_marker`](crate::BrokerPort::write_marker).
    pub async fn write_marker(
        &self,
        at: &TopicPartition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Result<(), Error> {
        let image = self.feed.image();
        let topic = image.topic(at.topic.as_str()).ok_or_else(|| errors::unknown_partition(at))?;
        let id = TopicIdPartition { topic_id: topic.id, partition: at.partition };
        let nobody = || errors::unavailable(format!("{at} currently has no coordinator"));
        let node = image.coordinator_node(id).ok_or_else(nobody)?;
        let (mut client, _place) = self.client(&image, node.id, Pace::Prompt)?;
        let writing =
            client.grpc.write_marker(wire::transactions::encode_marker(at, marker, author));
        timeout(ANSWER_TIME_MAX, writing)
            .await
            .map_err(|_| Error::timed_out(ANSWER_TIME_MAX))??;
        Ok(())
    }

    /// Makes a call at the coordinator of `key`, and again while that cannot be reached or `verdict` says so.
    async fn ask<T>(
        &self,
        key: CoordinatorKey<'_>,
        pace: Pace,
        call: impl Fn(Client) -> BoxFuture<'static, Result<T, Error>>,
        verdict: impl Fn(&T) -> Verdict,
    ) -> Result<T, Error> {
        let end = Instant::now() + COORDINATOR_WAIT_MAX;
        let mut pause = RETRY_PAUSE_FIRST;
        // If this fails, the lookup below reports that the key has no coordinator.
        let _ = timeout(COORDINATOR_WAIT_MAX, self.make_topic(key.topic())).await;
        // That coordinator may have stored the call before it lost the partition. So no later attempt may report that nothing was done.
        let mut sent_away = None;
        loop {
            let mut changed = self.feed.changed();
            changed.mark_unchanged();
            let image = self.feed.image();
            let answer = match coordinator_of(&image, key) {
                Ok(node) => match self.call_for(key, &image, node, pace, &call).await {
                    Ok(answer) => answer.ok_or_else(|| not_available(key, "is unreachable")),
                    Err(error) if sent_away.is_some() => return Err(error.outcome_unknown()),
                    Err(error) => return Err(error),
                },
                Err(nobody) => Err(nobody),
            };
            let failure = match answer.map(|answer| (verdict(&answer), answer)) {
                Ok((Verdict::Elsewhere, answer)) => {
                    sent_away = Some(answer);
                    None
                }
                Ok((Verdict::Loading, _)) if sent_away.is_some() => None,
                Ok((Verdict::Unchanged, answer)) => return Ok(sent_away.unwrap_or(answer)),
                Ok((_, answer)) => return Ok(answer),
                Err(error) => Some(error),
            };
            if Instant::now() + pause >= end {
                let nobody = || not_available(key, "is not known");
                return sent_away.ok_or_else(|| failure.unwrap_or_else(nobody));
            }
            // Retry after the pause even if the metadata has not changed.
            let _ = timeout(pause, changed.changed()).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    /// Creates an internal topic if it is missing and a coordinator is live.
    async fn make_topic(&self, topic: &str) {
        let image = self.feed.image();
        if image.topic(topic).is_some() || image.live_coordinators().next().is_none() {
            return;
        }
        let topics = vec![NewTopic::with_defaults(topic)];
        let refused = match self.controller.create_topics(topics, false).await {
            Ok(answer) => answer.items.into_iter().find_map(Result::err),
            Err(error) => Some(error),
        };
        // Another node may have created the topic first.
        if let Some(error) = refused.filter(|error| error.code != ErrorCode::TopicAlreadyExists) {
            tracing::warn!(%error, topic, "failed to create an internal topic");
        }
    }

    /// Calls the coordinator of `key`, and stops waiting if it is replaced. A frozen coordinator would otherwise block the call until its
    /// connection times out, and with it a transaction and that transaction's readers.
    async fn call_for<T>(
        &self,
        key: CoordinatorKey<'_>,
        image: &Image,
        node: NodeId,
        pace: Pace,
        call: impl Fn(Client) -> BoxFuture<'static, Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let mut calling = pin!(self.call_node(image, node, pace, call));
        // Thousands of members may wait for a rebalance for a long time, so these calls skip the check.
        if pace == Pace::Rebalance {
            return calling.await;
        }
        loop {
            if let Ok(answer) = timeout(REPLACEMENT_CHECK_INTERVAL, &mut calling).await {
                return answer;
            }
            if coordinator_of(&self.feed.image(), key) != Ok(node) {
                return Err(not_available(key, "was replaced before it answered").outcome_unknown());
            }
        }
    }

    /// `None`: the node cannot be reached, and so has not been asked.
    async fn call_node<T>(
        &self,
        image: &Image,
        node: NodeId,
        pace: Pace,
        call: impl Fn(Client) -> BoxFuture<'static, Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let (client, _place) = self.client(image, node, pace)?;
        match call(client).await {
            Ok(answer) => Ok(Some(answer)),
            Err(error) if errors::is_misrouted(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn client(
        &self,
        image: &Image,
        node: NodeId,
        pace: Pace,
    ) -> Result<(Client, OwnedSemaphorePermit), Error> {
        let endpoint = internal_endpoint(image, node)?;
        let mut known = self.known.lock();
        known.retain(|id, connections| {
            if *id == node { connections.lead_to(&endpoint) } else { image.node(*id).is_some() }
        });
        let _connections_live_there = self.runtime.enter();
        let dialer = self.controller.dialer();
        known.entry(node).or_insert_with(|| Connections::new(dialer, endpoint)).take(dialer, pace)
    }
}

impl CoordinatorPort for RoutedCoordinators {
    fn call<'a>(
        &'a self,
        key: CoordinatorKey<'a>,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        async move {
            let api = request.api_key();
            let call = forward(encode(&client, request, version)?, api, version);
            self.ask(key, Pace::of(api), call, verdict).await
        }
        .boxed()
    }

    fn call_each(
        &self,
        client: ClientRef,
        request: Request,
        version: i16,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Response, Error>)>> {
        async move {
            let image = self.feed.image();
            let api = request.api_key();
            let topic = match api {
                ApiKey::ListTransactions => TRANSACTIONS_TOPIC,
                _ => OFFSETS_TOPIC,
            };
            if image.live_coordinators().next().is_none() && image.topic(topic).is_some() {
                let error =
                    Error::new(ErrorCode::CoordinatorNotAvailable, "no coordinator is live");
                return vec![(NodeId::NONE, Err(error.not_applied()))];
            }
            let request = encode(&client, request, version);
            let asked = image.live_coordinators().map(|node| {
                let (id, request, image) = (node.id, request.clone(), &image);
                async move {
                    let answer = async {
                        let call = forward(request?, api, version);
                        let asked = self.call_node(image, id, Pace::of(api), call);
                        let unreachable =
                            || errors::unavailable(format!("node {id} is unreachable"));
                        match timeout(ANSWER_TIME_MAX, asked).await {
                            Ok(answer) => answer?.ok_or_else(unreachable),
                            Err(_) => Err(Error::timed_out(ANSWER_TIME_MAX)),
                        }
                    };
                    (id, answer.await)
                }
            });
            join_all(asked).await
        }
        .boxed()
    }

    fn abort_transaction<'a>(
        &'a self,
        id: &'a str,
        seen: Option<(ProducerId, ProducerEpoch)>,
        client: ClientRef,
    ) -> BoxFuture<'a, Result<(), Error>> {
        let request = proto::AbortTransactionRequest {
            transactional_id: id.to_owned(),
            producer: seen
                .map(|(id, epoch)| proto::SeenProducer { id: id.0, epoch: epoch.0.into() }),
            client: Some(wire::client::encode(&client)),
        };
        let call = move |mut client: Client| {
            let request = request.clone();
            async move { Ok(client.grpc.abort_transaction(request).await.map(drop)?) }.boxed()
        };
        self.ask(CoordinatorKey::Transaction(id), Pace::Markers, call, |()| Verdict::Final).boxed()
    }
}

/// One attempt of a Kafka call.
fn forward(
    request: proto::CallRequest,
    api: ApiKey,
    version: i16,
) -> impl Fn(Client) -> BoxFuture<'static, Result<Response, Error>> {
    move |mut client| {
        let request = request.clone();
        async move {
            let body = match client.multiplexer.call(api, &request).await {
                Some(answer) => answer?,
                None => client.grpc.call(request).await?.into_inner().body,
            };
            decode(api, version, body)
        }
        .boxed()
    }
}

/// The coordinator of a key according to the metadata.
fn coordinator_of(image: &Image, key: CoordinatorKey<'_>) -> Result<NodeId, Error> {
    let nobody = || not_available(key, "is not known");
    let partition = image.partition_for(key).ok_or_else(nobody)?;
    image.coordinator_node(partition).map(|node| node.id).ok_or_else(nobody)
}

fn not_available(key: CoordinatorKey<'_>, why: &str) -> Error {
    let message = format!("the coordinator of {key} {why}");
    Error::new(ErrorCode::CoordinatorNotAvailable, message).not_applied()
}

fn encode(client: &ClientRef, request: Request, version: i16) -> Result<proto::CallRequest, Error> {
    let api_key = i32::from(request.api_key() as i16);
    let mut writer = Writer::new();
    request.encode(version, &mut writer).map_err(|error| {
        Error::new(
            ErrorCode::InvalidRequest,
            format!("cannot encode the request for the coordinator: {error}"),
        )
        .not_applied()
    })?;
    Ok(proto::CallRequest {
        api_key,
        api_version: version.into(),
        body: writer.finish().to_bytes(),
        ..wire::client::encode(client)
    })
}

fn decode(key: ApiKey, version: i16, body: Bytes) -> Result<Response, Error> {
    let unreadable = |error| {
        let message = format!("cannot decode the coordinator's response: {error}");
        Error::new(ErrorCode::UnknownServerError, message).outcome_unknown()
    };
    let mut reader = Reader::new(BytesMut::from(body));
    let response = Response::decode(key, version, &mut reader).map_err(unreadable)?;
    reader.finish().map_err(unreadable)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::messages::{HeartbeatRequest, HeartbeatResponse};
    use thalweg_types::Caller;

    use super::*;

    #[test]
    fn calls_and_answers_pass_unchanged() {
        let client = ClientRef::new("c", "/127.0.0.1", Caller::local().into());
        let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
        let wire = encode(&client, request.clone().into(), 4).unwrap();
        assert_eq!((wire.api_key, wire.api_version), (12, 4));
        assert_eq!(wire::client::decode(&wire), Ok(client));
        let mut reader = Reader::new(BytesMut::from(wire.body));
        let read = Request::decode(ApiKey::Heartbeat, 4, &mut reader).unwrap();
        assert_eq!(read, Request::from(request));

        let answer = HeartbeatResponse { error_code: 16, ..Default::default() };
        let mut writer = Writer::new();
        Response::from(answer.clone()).encode(4, &mut writer).unwrap();
        let bytes = writer.finish().to_bytes();
        let read = decode(ApiKey::Heartbeat, 4, bytes.clone()).unwrap();
        assert_eq!(read, Response::from(answer));
        assert_eq!(verdict(&read), Verdict::Elsewhere);
        assert!(decode(ApiKey::Heartbeat, 4, bytes.slice(1..)).is_err());
        assert!(decode(ApiKey::Heartbeat, 0, bytes).is_err());
    }
}
