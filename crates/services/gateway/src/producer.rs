//! The Producer service: requests to batches, batches to brokers, answers back.
//!
//! ```text
//! request ─► order (checked words) ─► topic known, or created if asked ─► plan (one batch per partition) ─► brokers ─► answer
//! ```

mod batches;
mod delivery;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod order;
mod stream;
mod topics;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::{CallContext, Error, context_of};
use thalweg_types::access::Operation::Write;
use tonic::{Request, Response, Status, Streaming};

use crate::shared::Shared;
use crate::transactions::{calls, check_enabled};
use batches::Part;
use order::Order;

/// Implements `thalweg.producer.v1.Producer`.
pub(crate) struct ProducerService(pub(crate) Arc<Shared>);

/// A request turned into batches that can be handed to brokers.
struct Plan {
    order: Order,
    parts: Vec<Part>,
    /// The topic was created for this request: its brokers may not know it yet.
    topic_is_new: bool,
}

#[tonic::async_trait]
impl proto::producer_server::Producer for ProducerService {
    async fn produce(
        &self,
        request: Request<proto::ProduceRequest>,
    ) -> Result<Response<proto::ProduceResponse>, Status> {
        let context = context_of(&request);
        let plan = plan(&self.0, request.into_inner(), &context).await?;
        let answer = delivery::deliver(Arc::clone(&self.0), plan, context.deadline).await?;
        Ok(Response::new(answer))
    }

    type ProduceStreamStream = BoxStream<'static, Result<proto::ProduceStreamResponse, Status>>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<proto::ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let context = context_of(&request);
        let answers = stream::answers(Arc::clone(&self.0), request.into_inner(), context);
        Ok(Response::new(answers))
    }

    async fn init_producer(
        &self,
        request: Request<proto::InitProducerRequest>,
    ) -> Result<Response<proto::InitProducerResponse>, Status> {
        let (context, request) = (context_of(&request), request.into_inner());
        let (producer_id, producer_epoch) = if request == proto::InitProducerRequest::default() {
            self.0.rights(&context)?.check_idempotence().map_err(Error::from)?;
            self.0.broker.init_producer().await?
        } else {
            calls::init(&self.0, request, &context).await?
        };
        Ok(Response::new(proto::InitProducerResponse {
            producer_id: producer_id.0,
            producer_epoch: producer_epoch.0.into(),
        }))
    }

    async fn add_offsets(
        &self,
        request: Request<proto::AddOffsetsRequest>,
    ) -> Result<Response<proto::AddOffsetsResponse>, Status> {
        let context = context_of(&request);
        calls::add_offsets(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(proto::AddOffsetsResponse {}))
    }

    async fn end_transaction(
        &self,
        request: Request<proto::EndTransactionRequest>,
    ) -> Result<Response<proto::EndTransactionResponse>, Status> {
        let context = context_of(&request);
        let (producer_id, producer_epoch) =
            calls::end(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(proto::EndTransactionResponse {
            producer_id: producer_id.0,
            producer_epoch: producer_epoch.0.into(),
        }))
    }
}

/// Everything that comes before the first byte is handed over; an error here means nothing was applied.
async fn plan(
    shared: &Shared,
    request: proto::ProduceRequest,
    context: &CallContext,
) -> Result<Plan, Error> {
    let (order, load) = order::check(request).map_err(Error::not_applied)?;
    let rights = shared.rights(context)?;
    if let Some(transaction) = &order.transaction {
        rights.check(Write.on_transactional_id(transaction.id.as_str()))?;
        check_enabled(shared)?;
    }
    rights.check(Write.on_topic(order.topic.as_str()))?;
    let (partition_count, topic_is_new) =
        topics::partition_count(shared, &order, context).await.map_err(Error::not_applied)?;
    let parts =
        batches::build(shared, &order, load, partition_count).await.map_err(Error::not_applied)?;
    Ok(Plan { order, parts, topic_is_new })
}
