//! The gRPC connection to the cluster, with a client for each public service.

use thalweg_rpc::Clients;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::Error;
use tower::Service;
use tower::util::BoxCloneService;

/// Boxed, so that the checks are compiled here and not in the caller's crate.
type Channel = BoxCloneService<Request<Body>, Response<Body>, Error>;

#[derive(Debug, derive_more::Deref)]
pub struct Gateway(Clients<Channel>);

impl Gateway {
    /// `channel` adds the user's credentials to each call.
    pub fn new<C>(channel: C) -> Self
    where
        C: Service<Request<Body>, Response = Response<Body>, Error = Error, Future: Send + 'static>,
        C: Clone + Send + 'static,
    {
        Self(Clients(BoxCloneService::new(channel)))
    }
}
