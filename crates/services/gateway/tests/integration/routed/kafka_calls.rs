//! A coordinator's internal service for tests that send it only Kafka's calls.

use bytes::Bytes;
use thalweg_kafka::{Response, Writer};
use thalweg_proto::internal::broker::v1::MarkerWrite;
use thalweg_proto::internal::coordinator::v1 as proto;
use thalweg_proto::internal::coordinator::v1::coordinator_server::{
    Coordinator, CoordinatorServer,
};
use tonic::{Request, Status};

pub(crate) trait KafkaCalls: Send + Sync + Sized + 'static {
    /// The body of the response.
    fn call(&self, call: proto::CallRequest) -> impl Future<Output = Result<Bytes, Status>> + Send;

    fn into_service(self) -> CoordinatorServer<Service<Self>> {
        CoordinatorServer::new(Service(self))
    }
}

pub(crate) struct Service<T>(T);

pub(crate) fn body(version: i16, response: impl Into<Response>) -> Bytes {
    let mut writer = Writer::new();
    response.into().encode(version, &mut writer).unwrap();
    writer.finish().to_bytes()
}

#[tonic::async_trait]
impl<T: KafkaCalls> Coordinator for Service<T> {
    async fn call(
        &self,
        request: Request<proto::CallRequest>,
    ) -> Result<tonic::Response<proto::CallResponse>, Status> {
        let body = self.0.call(request.into_inner()).await?;
        Ok(tonic::Response::new(proto::CallResponse { body }))
    }

    async fn write_marker(
        &self,
        _: Request<MarkerWrite>,
    ) -> Result<tonic::Response<proto::WriteMarkerResponse>, Status> {
        Err(Status::unimplemented("not a Kafka call"))
    }

    async fn abort_transaction(
        &self,
        _: Request<proto::AbortTransactionRequest>,
    ) -> Result<tonic::Response<proto::AbortTransactionResponse>, Status> {
        Err(Status::unimplemented("not a Kafka call"))
    }
}
