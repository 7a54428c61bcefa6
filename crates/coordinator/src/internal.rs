//! What gateways ask: Kafka's own messages, within gRPC.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use thalweg_kafka::{ApiKey, Reader, Request as KafkaRequest, Writer};
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_proto::internal::coordinator::v1::coordinator_server::CoordinatorServer;
use thalweg_routes::wire;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX};
use thalweg_types::ErrorCode;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::coordinator::Coordinator;
use crate::kafka::{GROUP_APIS, answer};

/// Calls at a time that the listener this is mounted on should take. Every member that waits for others behind a gateway is one.
pub const CALLS_MAX: usize = 32 * 1024;

/// Of them, those that wait for others: two groups of the largest usual size, 10,000 members. The rest is for heartbeats and commits, which
/// nobody who waits may keep out.
const WAITING_MAX: usize = CALLS_MAX / 4 * 3;

/// Implements `thalweg.internal.coordinator.v1.Coordinator`.
pub struct InternalService {
    coordinator: Arc<Coordinator>,
    /// Places for calls that wait for others.
    waiting: Semaphore,
}

impl InternalService {
    /// The service, to be mounted on the listener between nodes.
    pub fn new(coordinator: Arc<Coordinator>) -> CoordinatorServer<Self> {
        CoordinatorServer::new(Self { coordinator, waiting: Semaphore::new(WAITING_MAX) })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl proto::coordinator_server::Coordinator for InternalService {
    async fn call(
        &self,
        request: Request<proto::CallRequest>,
    ) -> Result<Response<proto::CallResponse>, Status> {
        let client = wire::client::decode(request.get_ref())?;
        let proto::CallRequest { api_key, api_version, body, .. } = request.into_inner();
        let (version, request) = decode(api_key, api_version, body)?;
        let _place = match waits_for_others(&request) {
            true => Some(self.waiting.try_acquire().map_err(|_| too_many_wait())?),
            false => None,
        };
        let response =
            answer(&self.coordinator, &client, version, request).await.ok_or_else(|| {
                Error::invalid_request(format!("API key {api_key} is not a group API"))
            })?;
        let mut writer = Writer::new();
        response.encode(version, &mut writer).map_err(|error| {
            Error::new(
                ErrorCode::UnknownServerError,
                format!("cannot encode the response: {error}"),
            )
        })?;
        let body = writer.finish().to_bytes();
        Ok(Response::new(proto::CallResponse { body }))
    }
}

/// Whether the answer may come when others have asked. The leader's assignment is what they wait for.
fn waits_for_others(request: &KafkaRequest) -> bool {
    match request {
        KafkaRequest::JoinGroup(_) => true,
        KafkaRequest::SyncGroup(sync) => sync.assignments.is_empty(),
        _ => false,
    }
}

fn too_many_wait() -> Error {
    let message = "too many JoinGroup and SyncGroup requests are waiting at this coordinator";
    Error::new(ErrorCode::CoordinatorNotAvailable, message).not_applied()
}

fn decode(api_key: i32, version: i32, body: Bytes) -> Result<(i16, KafkaRequest), Error> {
    let key = i16::try_from(api_key).ok().and_then(ApiKey::from_code);
    let key = key.filter(|key| GROUP_APIS.contains(key));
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
    use thalweg_kafka::messages::{HeartbeatRequest, JoinGroupRequest};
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
    async fn members_that_wait_for_others_leave_room_for_those_that_do_not() {
        let coordinator = testing::coordinator(testing::image());
        let service = InternalService { coordinator, waiting: Semaphore::new(0) };
        let join = JoinGroupRequest { group_id: "g".into(), ..Default::default() };
        let refused = Error::from(service.call(call(9, join.into())).await.unwrap_err());
        assert_eq!(refused.code, ErrorCode::CoordinatorNotAvailable);
        let heartbeat = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
        service.call(call(4, heartbeat.into())).await.unwrap();
    }
}
