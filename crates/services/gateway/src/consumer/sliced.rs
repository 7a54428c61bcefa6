//! Serves FetchStream without copying its batches into one buffer, as the generated encoder would. All other calls pass through.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::TryStreamExt as _;
use futures_util::future::{Either, Ready, ok};
use http::{Request, Response};
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs;
use thalweg_rpc::slices::{self, Slices};
use thalweg_rpc::stack::CallService;
use thalweg_rpc::{REQUEST_BYTES_MAX, context_of};
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::stream;
use crate::shared::Shared;

const PATH: &str = "/thalweg.consumer.v1.Consumer/FetchStream";

/// The numbers of `FetchStreamResponse.partitions` and `FetchedPartition.batches`.
const PARTITIONS_TAG: u32 = 1;
const BATCHES_TAG: u32 = 9;

#[derive(Clone)]
pub(crate) struct Sliced<S> {
    pub(crate) generated: S,
    pub(crate) shared: Arc<Shared>,
}

impl<S: NamedService> NamedService for Sliced<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: CallService> Service<Request<Body>> for Sliced<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.generated.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_compressed =
            request.headers().get("grpc-encoding").is_some_and(|it| it != "identity");
        if request.uri().path() != PATH || is_compressed {
            return Either::Left(self.generated.call(request));
        }
        let (head, body) = request.into_parts();
        let context = context_of(&tonic::Request::from_http(Request::from_parts(head.clone(), ())));
        let requests = stubs::requests(Request::from_parts(head, body), REQUEST_BYTES_MAX);
        let messages = stream::records(Arc::clone(&self.shared), requests, context);
        Either::Right(ok(slices::response(messages.map_ok(sliced))))
    }
}

fn sliced(mut message: proto::FetchStreamResponse) -> Slices {
    let partitions = std::mem::take(&mut message.partitions);
    let mut all = Slices::of(&message);
    for mut partition in partitions {
        let batches = std::mem::take(&mut partition.batches);
        let mut one = Slices::of(&partition);
        batches.into_iter().for_each(|batch| one.put_bytes(BATCHES_TAG, batch));
        all.put_nested(PARTITIONS_TAG, one);
    }
    all
}
