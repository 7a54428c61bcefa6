//! The Queue service: share groups for workers that speak gRPC.

mod creation;
mod in_flight;
mod member;
mod pending_acks;
mod receive;
mod results;
mod token;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::queue::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_rpc::{CallContext, Error, context_of};
use thalweg_share_core::{Acknowledgements, Leaders as _, ShareCall, ShareError};
use thalweg_types::GroupId;
use thalweg_types::access::Operation::Read;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use crate::convert;
use crate::groups::group_id;
use crate::room::ResponseRoom;
use crate::shared::Shared;
use crate::streams::{self, Responses};
use pending_acks::PendingAcks;
use worker::Worker;

/// The most records that one call or message may take or acknowledge.
const RECORDS_MAX: u32 = 10_000;
const BYTES_DEFAULT: usize = 1 << 20;
const BYTES_MAX: u32 = 32 << 20;
const WAIT_MS_MAX: u32 = 60_000;
/// A Take ends this long before its deadline, because records that are acquired too late to reach the worker use up a delivery.
const DEADLINE_MARGIN: Duration = Duration::from_millis(250);

/// Implements `thalweg.queue.v1.Queue`.
pub(crate) struct QueueService(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl proto::queue_server::Queue for QueueService {
    async fn take(
        &self,
        request: Request<proto::TakeRequest>,
    ) -> Result<Response<Encoded<proto::TakeResponse>>, Status> {
        let (context, room) = (context_of(&request), ResponseRoom::of(&request));
        Ok(Response::new(Encoded::of(&take(&self.0, request.into_inner(), &context, &room).await?)))
    }

    async fn settle(
        &self,
        request: Request<proto::SettleRequest>,
    ) -> Result<Response<proto::SettleResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(settle(&self.0, request.into_inner(), &context).await?))
    }

    type ReceiveStream = Responses<Encoded<proto::ReceiveResponse>>;

    async fn receive(
        &self,
        request: Request<Streaming<proto::ReceiveRequest>>,
    ) -> Result<Response<Self::ReceiveStream>, Status> {
        streams::open(request, |request, context, room| {
            receive::deliveries(Arc::clone(&self.0), request.into_inner(), context, room)
        })
        .await
    }
}

async fn take(
    shared: &Arc<Shared>,
    request: proto::TakeRequest,
    context: &CallContext,
    room: &ResponseRoom,
) -> Result<proto::TakeResponse, Error> {
    let records_max = convert::at_most("max_records", request.max_records, RECORDS_MAX)?.max(1);
    let bytes_max = match convert::at_most("max_bytes", request.max_bytes, BYTES_MAX)? {
        0 => BYTES_DEFAULT,
        bytes => bytes as usize,
    };
    let wait_ms = convert::at_most("max_wait_ms", request.max_wait_ms, WAIT_MS_MAX)?;
    let wait = Duration::from_millis(wait_ms.into());
    let until =
        Instant::now() + wait.min(context.deadline.remaining().saturating_sub(DEADLINE_MARGIN));
    let mut worker = Worker::new(shared, context, room, &request.group_id, &request.topics)?;
    creation::create_if_missing(shared, context, &worker.group, &worker.topics).await?;
    loop {
        let (proto::ReceiveResponse { deliveries, lock_ms, .. }, _) =
            worker.exchange(PendingAcks::default(), records_max, bytes_max).await?;
        if deliveries.is_empty() && worker.lacks_memory() {
            worker.wait_for_memory().await;
            continue;
        }
        let left = until.saturating_duration_since(Instant::now());
        if !deliveries.is_empty() || left.is_zero() {
            return match worker.transient_error() {
                Some(error) if deliveries.is_empty() => Err(error_of(error.clone()).not_applied()),
                _ => Ok(proto::TakeResponse { deliveries, lock_ms }),
            };
        }
        tokio::select! {
            () = worker.wait(left) => {}
            () = shared.stopped() => return Ok(proto::TakeResponse::default()),
        }
    }
}

async fn settle(
    shared: &Shared,
    request: proto::SettleRequest,
    context: &CallContext,
) -> Result<proto::SettleResponse, Error> {
    convert::some_but_at_most("settlements", request.settlements.len(), RECORDS_MAX as usize)?;
    let group = allowed_group(shared, context, &request.group_id)?;
    let mut pending_acks = PendingAcks::new(shared, shared.rights(context)?, request.settlements);
    let ack_results = acknowledge(shared, &group, pending_acks.take_valid()).await;
    Ok(proto::SettleResponse { results: pending_acks.results(shared, &group, ack_results).await })
}

/// Sends acknowledgements to their leaders, and acquires nothing.
async fn acknowledge(
    shared: &Shared,
    group: &GroupId,
    acknowledgements: Vec<Acknowledgements>,
) -> Vec<Result<(), ShareError>> {
    let call = ShareCall { group: group.clone(), acknowledgements, acquire: None };
    shared.broker.routed().share(call).await.ack_results
}

fn allowed_group(shared: &Shared, context: &CallContext, id: &str) -> Result<GroupId, Error> {
    shared.require(context, Read.on_group(group_id(id)?))?;
    Ok(id.into())
}

fn error_of(error: ShareError) -> Error {
    let is_transient = error.is_transient();
    let error = Error::new(error.code, error.message);
    Error { retriable: is_transient || error.retriable, ..error }
}
