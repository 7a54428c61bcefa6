//! The gRPC connection to the cluster, with a client for each public service.

use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_rpc::MESSAGE_BYTES_MAX;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::Error;
use tower::Service;
use tower::util::BoxCloneService;

/// Boxed, so that the checks are compiled here and not in the caller's crate.
type Channel = BoxCloneService<Request<Body>, Response<Body>, Error>;

#[derive(Debug)]
pub struct Gateway(Channel);

impl Gateway {
    /// `channel` adds the user's credentials to each call.
    pub fn new<C>(channel: C) -> Self
    where
        C: Service<Request<Body>, Response = Response<Body>, Error = Error, Future: Send + 'static>,
        C: Clone + Send + 'static,
    {
        Self(BoxCloneService::new(channel))
    }

    pub(crate) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.0.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn consumer(&self) -> ConsumerClient<Channel> {
        ConsumerClient::new(self.0.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn producer(&self) -> ProducerClient<Channel> {
        ProducerClient::new(self.0.clone())
    }

    pub(crate) fn queue(&self) -> QueueClient<Channel> {
        QueueClient::new(self.0.clone())
    }

    pub(crate) fn registry(&self) -> RegistryClient<Channel> {
        RegistryClient::new(self.0.clone())
    }

    pub(crate) fn security(&self) -> SecurityClient<Channel> {
        SecurityClient::new(self.0.clone())
    }
}
