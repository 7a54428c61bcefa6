//! The Producer service: requests to batches, batches to brokers, answers back.
//!
//! ```text
//! request (read) ─► order (checked) ─► topic known, or created if asked ─► plan (batches, screened) ─► sharing ─► brokers ─► answer
//! ```

mod attempt;
mod batches;
mod by_key;
mod delivery;
mod failure;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod identity;
mod order;
pub(crate) mod own;
mod plan;
mod repeats;
mod request;
mod request_ids;
mod screening;
mod sharing;
mod stream;
pub(crate) mod token;
mod topics;
mod transaction_errors;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use thalweg_proto::producer::v1 as proto;
use thalweg_routes::{ProduceCall, Receipt};
use thalweg_rpc::{Requests, context_of};
use tonic::body::Body;
use tonic::{Request, Response, Status};

use crate::shared::Shared;
use crate::streams::{self, Responses};
use attempt::Attempt;
use delivery::Sharer;
use request::Unread;
use sharing::Sharing;
use token::Ahead;

/// Implements `thalweg.producer.v1.Producer`.
pub(crate) struct ProducerService {
    shared: Arc<Shared>,
    sharing: Arc<Sharing>,
}

impl ProducerService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { sharing: Sharing::new(Arc::clone(&shared.broker)), shared }
    }
}

#[tonic::async_trait]
impl proto::producer_server::Producer for ProducerService {
    async fn produce(
        &self,
        request: Request<Unread>,
    ) -> Result<Response<proto::ProduceResponse>, Status> {
        let context = context_of(&request);
        let (headers, extensions, message) = request.into_parts();
        let (mut attempt, receipt) = (Attempt::of_call(&headers)?, extensions.get::<Receipt>());
        let mut request = request::read(message)?;
        let is_repeatable = attempt.admit(&mut request.options)?;
        let answer = async {
            let mut plan = plan::plan(&self.shared, request, &context, Ahead::Nothing).await?;
            if receipt.is_some_and(|receipt| receipt.is_look_up) {
                (plan.order.expected_offset, plan.is_shareable) =
                    (Some(ProduceCall::LOOK_UP), false);
            }
            let sharer = Sharer { sharing: &self.sharing, has_waited: &AtomicBool::new(false) };
            delivery::deliver(&self.shared, plan, &context, Some(sharer), receipt).await
        };
        match answer.await {
            Ok(answer) => Ok(Response::new(answer)),
            // A log shipper drops a body whose status is not 5xx, which is worse than storing it twice.
            Err(error) if is_repeatable || receipt.is_some() => {
                Err(attempt.of_all_attempts(error).into())
            }
            Err(error) => Err(attempt::without_retry(error)),
        }
    }

    type ProduceStreamStream = Responses<proto::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Body>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let attempt = Attempt::of_stream(request.metadata())?;
        let (shared, sharing) = (Arc::clone(&self.shared), Arc::clone(&self.sharing));
        streams::open(request, |request, context, room| {
            let (injector, requests) =
                (request.extensions().get().cloned(), Requests::new(request));
            stream::answers(shared, sharing, requests, (context, attempt), room, injector)
        })
        .await
    }

    async fn init_producer(
        &self,
        request: Request<proto::InitProducerRequest>,
    ) -> Result<Response<proto::InitProducerResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(identity::init(&self.shared, request.into_inner(), &context).await?))
    }

    async fn add_offsets(
        &self,
        request: Request<proto::AddOffsetsRequest>,
    ) -> Result<Response<proto::AddOffsetsResponse>, Status> {
        let context = context_of(&request);
        transactions::add_offsets(&self.shared, request.into_inner(), &context).await?;
        Ok(Response::new(proto::AddOffsetsResponse {}))
    }

    async fn end_transaction(
        &self,
        request: Request<proto::EndTransactionRequest>,
    ) -> Result<Response<proto::EndTransactionResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(transactions::end(&self.shared, request.into_inner(), &context).await?))
    }
}
