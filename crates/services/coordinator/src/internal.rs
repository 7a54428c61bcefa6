//! The service for other nodes: Kafka requests over gRPC or frames, transaction markers for pending offsets, and an operator's abort.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, TryReadyChunksError};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use thalweg_kafka::{ApiKey, Reader, Request as KafkaRequest, ServedBy, Writer};
use thalweg_proto::internal::broker::v1::MarkerWrite;
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_proto::internal::coordinator::v1::coordinator_server::CoordinatorServer;
use thalweg_routes::wire::{self, multiplexed};
use thalweg_rpc::frames::Connection;
use thalweg_rpc::nodes::{permissions, role_of};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX, Role, Routes};
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status};

use crate::coordinator::Coordinator;
use crate::group_markers;

/// The listener's limit on concurrent calls. Each member that waits for a rebalance through a broker or gateway occupies one.
pub const CALLS_MAX: usize = 48 * 1024;

/// The share of calls that may wait for a rebalance: enough for two groups of the largest usual size, 10,000 members.
const REBALANCING_MAX: usize = CALLS_MAX / 2;

/// The share of calls that may wait for transaction markers. The rest is reserved for heartbeats, commits and the markers themselves, which
/// waiting calls must never crowd out.
const TRANSACTING_MAX: usize = CALLS_MAX / 3;

/// Implements `thalweg.internal.coordinator.v1.Coordinator`.
pub struct InternalService {
    coordinator: Arc<Coordinator>,
    /// Permits for calls that wait for a rebalance.
    rebalancing: Semaphore,
    /// Permits for calls that may wait for transaction markers.
    transacting: Semaphore,
}

impl InternalService {
    pub fn new(coordinator: Arc<Coordinator>) -> Self {
        let (rebalancing, transacting) =
            (Semaphore::new(REBALANCING_MAX), Semaphore::new(TRANSACTING_MAX));
        Self { coordinator, rebalancing, transacting }
    }

    /// Adds the service to the routes of the listener between nodes, over gRPC and over frames.
    pub fn add_to(self, routes: Routes) -> Routes {
        let service = Arc::new(self);
        let grpc = CoordinatorServer::from_arc(Arc::clone(&service))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        routes.with(grpc).with_frames(multiplexed::METHOD, move |connection| {
            Arc::clone(&service).serve_frames(connection)
        })
    }

    /// Answers each call of a connection as soon as it can. Answers that are ready together share a frame.
    async fn serve_frames(self: Arc<Self>, connection: Connection) {
        let role = connection.caller().map(|node| node.role);
        let (frames, sender) =
            connection.split_requests::<proto::NumberedCalls>(multiplexed::FRAME_BYTES_MAX);
        let answers = frames
            .map_ok(|frame| stream::iter(frame.calls).map(Ok))
            .try_flatten()
            .map_ok(move |call| Arc::clone(&self).answer_numbered(role, call).map(Ok))
            .try_buffer_unordered(multiplexed::CALLS_MAX)
            .try_ready_chunks(multiplexed::CALLS_PER_FRAME_MAX)
            .map_ok(|answers| Slices::of(&proto::NumberedAnswers { answers }))
            .map_err(|TryReadyChunksError(_, error)| error);
        sender.send_all(answers).await;
    }

    async fn answer_numbered(
        self: Arc<Self>,
        role: Option<Role>,
        call: proto::NumberedCall,
    ) -> proto::NumberedAnswer {
        let (body, error) = match self.answer(role, call.request.unwrap_or_default()).await {
            Ok(body) => (body, None),
            Err(error) => (Bytes::new(), Some(error.to_detail())),
        };
        proto::NumberedAnswer { number: call.number, body, error }
    }

    /// The encoded response to one Kafka call. `role` is the calling node's, if it has a certificate.
    async fn answer(&self, role: Option<Role>, call: proto::CallRequest) -> Result<Bytes, Error> {
        let client = wire::client::decode(&call)?;
        let proto::CallRequest { api_key, api_version, body, .. } = call;
        let (version, request) = decode(api_key, api_version, body)?;
        if request.served_by() == ServedBy::WindowStore {
            permissions::require(role, &[Role::Broker], "load or store a share-partition")?;
        } else if request.api_key() != ApiKey::AddPartitionsToTxn {
            permissions::require(
                role,
                &[Role::Broker, Role::Gateway],
                "pass on a client's request",
            )?;
        }
        let _place = self.place_for(&request)?;
        let response =
            self.coordinator.answer(&client, version, request).await.ok_or_else(|| {
                Error::invalid_request(format!("API key {api_key} needs a transactional id here"))
            })?;
        let mut writer = Writer::new();
        response.encode(version, &mut writer).map_err(|error| {
            Error::new(
                ErrorCode::UnknownServerError,
                format!("cannot encode the response: {error}"),
            )
        })?;
        Ok(writer.finish().to_bytes())
    }

    /// Takes a permit if the response may have to wait for more than the coordinator's log.
    fn place_for(&self, request: &KafkaRequest) -> Result<Option<SemaphorePermit<'_>>, Error> {
        let (places, waiting) = match request {
            // The leader's SyncGroup brings the assignment that the others wait for.
            KafkaRequest::SyncGroup(sync) if !sync.assignments.is_empty() => return Ok(None),
            KafkaRequest::JoinGroup(_) | KafkaRequest::SyncGroup(_) => {
                (&self.rebalancing, "JoinGroup and SyncGroup requests")
            }
            KafkaRequest::InitProducerId(_)
            | KafkaRequest::AddPartitionsToTxn(_)
            | KafkaRequest::AddOffsetsToTxn(_)
            | KafkaRequest::TxnOffsetCommit(_) => (&self.transacting, "transactional requests"),
            _ => return Ok(None),
        };
        places.try_acquire().map(Some).map_err(|_| {
            let message = format!("too many {waiting} are waiting at this coordinator");
            Error::new(ErrorCode::CoordinatorNotAvailable, message).not_applied()
        })
    }
}

#[tonic::async_trait]
impl proto::coordinator_server::Coordinator for InternalService {
    async fn call(
        &self,
        request: Request<proto::CallRequest>,
    ) -> Result<Response<proto::CallResponse>, Status> {
        let body = self.answer(role_of(&request), request.into_inner()).await?;
        Ok(Response::new(proto::CallResponse { body }))
    }

    async fn write_marker(
        &self,
        request: Request<MarkerWrite>,
    ) -> Result<Response<proto::WriteMarkerResponse>, Status> {
        let (at, marker, author) = wire::transactions::decode_marker(request.get_ref())?;
        let Coordinator { groups, feed, .. } = &*self.coordinator;
        group_markers::apply(groups, feed, &at, marker, author).await?;
        Ok(Response::new(proto::WriteMarkerResponse {}))
    }

    async fn abort_transaction(
        &self,
        request: Request<proto::AbortTransactionRequest>,
    ) -> Result<Response<proto::AbortTransactionResponse>, Status> {
        let proto::AbortTransactionRequest { transactional_id, producer, client } =
            request.into_inner();
        let client = wire::client::decode(&client.unwrap_or_default())?;
        let seen = producer.map(decode_producer).transpose()?;
        self.coordinator.abort_transaction(&transactional_id, seen, &client).await?;
        Ok(Response::new(proto::AbortTransactionResponse {}))
    }
}

fn decode_producer(seen: proto::SeenProducer) -> Result<(ProducerId, ProducerEpoch), Error> {
    let epoch = i16::try_from(seen.epoch).map_err(|_| {
        Error::invalid_request(format!("epoch must be 0 to {}, got {}", i16::MAX, seen.epoch))
    })?;
    Ok((ProducerId(seen.id), ProducerEpoch(epoch)))
}

fn decode(api_key: i32, version: i32, body: Bytes) -> Result<(i16, KafkaRequest), Error> {
    let key = i16::try_from(api_key).ok().and_then(ApiKey::from_code);
    let key = key.filter(|key| key.served_by().is_coordinator());
    let (Some(key), Ok(version)) = (key, i16::try_from(version)) else {
        let message = format!("coordinators do not support API key {api_key} version {version}");
        return Err(Error::invalid_request(message));
    };
    let mut reader = Reader::new(BytesMut::from(body));
    let request = KafkaRequest::decode(key, version, &mut reader)
        .and_then(|request| reader.finish().map(|()| request))
        .map_err(|error| Error::invalid_request(format!("cannot decode the request: {error}")))?;
    Ok((version, request))
}

#[cfg(test)]
mod tests {
    use thalweg_kafka::messages::{
        AddPartitionsToTxnRequest, EndTxnRequest, HeartbeatRequest, JoinGroupRequest,
    };
    use thalweg_proto::internal::coordinator::v1::coordinator_server::Coordinator as _;

    use super::*;
    use crate::testing;

    fn call(version: i16, request: KafkaRequest) -> Request<proto::CallRequest> {
        let api_key = i32::from(request.api_key() as i16);
        let mut writer = Writer::new();
        request.encode(version, &mut writer).unwrap();
        Request::new(proto::CallRequest {
            api_key,
            api_version: version.into(),
            body: writer.finish().to_bytes(),
            ..Default::default()
        })
    }

    #[tokio::test]
    async fn calls_that_wait_for_others_leave_room_for_those_that_do_not() {
        let coordinator = testing::coordinator(testing::image());
        let (rebalancing, transacting) = (Semaphore::new(0), Semaphore::new(0));
        let service = InternalService { coordinator, rebalancing, transacting };
        let join = JoinGroupRequest { group_id: "g".into(), ..Default::default() };
        for waits in [call(9, join.into()), call(5, AddPartitionsToTxnRequest::default().into())] {
            let refused = Error::from(service.call(waits).await.unwrap_err());
            assert_eq!(refused.code, ErrorCode::CoordinatorNotAvailable);
        }
        service.call(call(5, EndTxnRequest::default().into())).await.unwrap();
        let heartbeat = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
        service.call(call(4, heartbeat.into())).await.unwrap();
    }
}
