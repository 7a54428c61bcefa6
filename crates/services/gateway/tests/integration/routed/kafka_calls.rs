//! A coordinator's internal service whose answers the test makes up. It takes every call for one of Kafka's.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use thalweg_kafka::{Response, Writer};
use thalweg_proto::internal::coordinator::v1 as proto;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Status};

pub(crate) trait KafkaCalls: Send + Sync + Sized + 'static {
    /// The body of the response.
    fn call(&self, call: proto::CallRequest) -> impl Future<Output = Result<Bytes, Status>> + Send;

    fn into_service(self) -> Service<Self> {
        Service(Arc::new(self))
    }
}

pub(crate) struct Service<T>(Arc<T>);

pub(crate) fn body(version: i16, response: impl Into<Response>) -> Bytes {
    let mut writer = Writer::new();
    response.into().encode(version, &mut writer).unwrap();
    writer.finish().to_bytes()
}

impl<T> Clone for Service<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> NamedService for Service<T> {
    const NAME: &'static str = proto::coordinator_server::SERVICE_NAME;
}

impl<T: KafkaCalls> tower::Service<http::Request<Body>> for Service<T> {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let calls = Arc::clone(&self.0);
        let answer = tower::service_fn(move |call: Request<proto::CallRequest>| {
            let calls = Arc::clone(&calls);
            async move {
                let body = calls.call(call.into_inner()).await;
                body.map(|body| tonic::Response::new(proto::CallResponse { body }))
            }
        });
        Box::pin(async {
            Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(answer, request).await)
        })
    }
}
