//! From the name in a call's path to the service that answers it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use thalweg_types::ErrorCode;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;
use tower::util::BoxCloneSyncService;

use crate::error::Error;
use crate::frames;
use crate::stack::{CallService, refusal};

/// Answers gRPC calls.
pub type GrpcService = BoxCloneSyncService<Request<Body>, Response<Body>, !>;

/// Services by their full names, such as `thalweg.producer.v1.Producer`. A call for any other name is refused as unimplemented.
#[derive(Debug, Clone, Default)]
pub struct Routes {
    services: Arc<BTreeMap<&'static str, Route>>,
    pub(crate) frames: Option<frames::Acceptor>,
}

#[derive(Debug, Clone)]
struct Route {
    service: GrpcService,
    /// Its calls are counted by themselves.
    is_apart: bool,
}

impl Routes {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a generated service; a second one of the same name replaces the first.
    #[must_use]
    pub fn with<S: CallService + NamedService + Sync>(self, service: S) -> Self {
        self.with_route(service, false)
    }

    /// Adds a service that must be reached however busy the others are: it may have as many calls at a time as all of them together.
    #[must_use]
    pub fn with_apart<S: CallService + NamedService + Sync>(self, service: S) -> Self {
        self.with_route(service, true)
    }

    /// Serves each connection that speaks [`frames`] by a task of its own.
    /// A node needs the permission for the gRPC `method`, given by its path.
    #[must_use]
    pub fn with_frames<F: Future<Output = ()> + Send + 'static>(
        self,
        method: &'static str,
        serve: impl Fn(frames::Connection) -> F + Send + Sync + 'static,
    ) -> Self {
        self.with_frames_for(frames::Protocol::Main, method, serve)
    }

    /// The same for any protocol. A server has at most one service for each.
    #[must_use]
    pub fn with_frames_for<F: Future<Output = ()> + Send + 'static>(
        mut self,
        protocol: frames::Protocol,
        method: &'static str,
        serve: impl Fn(frames::Connection) -> F + Send + Sync + 'static,
    ) -> Self {
        let acceptor = self.frames.get_or_insert_default();
        acceptor.add(protocol, method, move |connection| serve(connection).boxed());
        self
    }

    fn with_route<S: CallService + NamedService + Sync>(
        mut self,
        service: S,
        is_apart: bool,
    ) -> Self {
        let service = BoxCloneSyncService::new(service);
        Arc::make_mut(&mut self.services).insert(S::NAME, Route { service, is_apart });
        self
    }

    /// Wraps each service that has been added so far.
    #[must_use]
    pub fn wrapped(mut self, wrap: impl Fn(GrpcService) -> GrpcService) -> Self {
        for route in Arc::make_mut(&mut self.services).values_mut() {
            route.service = wrap(route.service.clone());
        }
        self
    }

    /// Full names of the services, sorted.
    pub fn names(&self) -> Vec<&'static str> {
        self.services.keys().copied().collect()
    }

    /// Names of those that are counted apart.
    pub(crate) fn apart(&self) -> impl Iterator<Item = &'static str> {
        self.services.iter().filter(|(_, route)| route.is_apart).map(|(name, _)| *name)
    }
}

impl Service<Request<Body>> for Routes {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.services.get(service_name(request.uri().path())) {
            Some(route) => route.service.clone().call(request),
            None => {
                let message = format!("unknown gRPC service: {}", request.uri().path());
                let error = Error::new(ErrorCode::UnsupportedVersion, message);
                std::future::ready(Ok(refusal(error))).boxed()
            }
        }
    }
}

/// `package.Service` of `/package.Service/Method`.
pub(crate) fn service_name(path: &str) -> &str {
    let path = path.strip_prefix('/').unwrap_or(path);
    path.split_once('/').map_or("", |(service, _method)| service)
}
