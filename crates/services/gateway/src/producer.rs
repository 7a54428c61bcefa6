//! The Producer service: requests to batches, batches to brokers, answers back.
//!
//! ```text
//! request ─► order (checked words) ─► topic known, or created if asked ─► plan (batches by partition) ─► brokers ─► answer
//! ```

mod batches;
mod delivery;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod identity;
mod order;
mod plan;
mod stream;
pub(crate) mod token;
mod topics;
mod transaction_errors;
mod transactions;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use thalweg_proto::producer::v1 as proto;
use thalweg_rpc::context_of;
use tonic::{Request, Response, Status, Streaming};

use crate::shared::Shared;
use token::Ahead;

/// Implements `thalweg.producer.v1.Producer`.
pub(crate) struct ProducerService(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl proto::producer_server::Producer for ProducerService {
    async fn produce(
        &self,
        request: Request<proto::ProduceRequest>,
    ) -> Result<Response<proto::ProduceResponse>, Status> {
        let context = context_of(&request);
        let plan = plan::plan(&self.0, request.into_inner(), &context, Ahead::NoStream).await?;
        let answer = delivery::deliver(Arc::clone(&self.0), plan, Arc::new(context)).await?;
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
        let context = context_of(&request);
        Ok(Response::new(identity::init(&self.0, request.into_inner(), &context).await?))
    }

    async fn add_offsets(
        &self,
        request: Request<proto::AddOffsetsRequest>,
    ) -> Result<Response<proto::AddOffsetsResponse>, Status> {
        let context = context_of(&request);
        transactions::add_offsets(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(proto::AddOffsetsResponse {}))
    }

    async fn end_transaction(
        &self,
        request: Request<proto::EndTransactionRequest>,
    ) -> Result<Response<proto::EndTransactionResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(transactions::end(&self.0, request.into_inner(), &context).await?))
    }
}
