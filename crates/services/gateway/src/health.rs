//! `grpc.health.v1.Health`. All public services serve, and stop serving, together.
//!
//! The library's own service would end a `Watch` of an unknown name, which the protocol keeps open.

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio::sync::watch;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

#[derive(Clone)]
pub(crate) struct Health {
    names: Vec<&'static str>,
    status: watch::Sender<ServingStatus>,
}

impl Health {
    pub(crate) fn new(names: Vec<&'static str>) -> Self {
        Self { names, status: watch::Sender::new(ServingStatus::Serving) }
    }

    pub(crate) fn server(&self) -> HealthServer<Self> {
        HealthServer::new(self.clone()).accept_compressed(Gzip).accept_compressed(Zstd)
    }

    pub(crate) fn report_not_serving(&self) {
        let stopped = ServingStatus::NotServing;
        self.status.send_if_modified(|status| std::mem::replace(status, stopped) != stopped);
    }

    /// The empty name stands for the whole gateway.
    fn knows(&self, request: &HealthCheckRequest) -> bool {
        request.service.is_empty() || self.names.contains(&request.service.as_str())
    }
}

#[tonic::async_trait]
impl health_server::Health for Health {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !self.knows(request.get_ref()) {
            return Err(Status::not_found("there is no such service"));
        }
        Ok(Response::new(HealthCheckResponse { status: (*self.status.borrow()).into() }))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let mut status = self.status.subscribe();
        status.mark_changed();
        let statuses = if self.knows(request.get_ref()) {
            let next = |mut status: watch::Receiver<ServingStatus>| async move {
                status.changed().await.ok()?;
                let now = *status.borrow_and_update();
                Some((now, status))
            };
            stream::unfold(status, next).boxed()
        } else {
            stream::iter([ServingStatus::ServiceUnknown]).chain(stream::pending()).boxed()
        };
        Ok(Response::new(statuses.map(|it| Ok(HealthCheckResponse { status: it.into() })).boxed()))
    }
}
