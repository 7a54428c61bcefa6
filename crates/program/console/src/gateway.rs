//! Calls the gateway's gRPC services within the process, as one caller and with a deadline.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use thalweg_metadata_feed::Feed;
use thalweg_proto::consumer::v1::{SearchRequest, SearchResponse};
use thalweg_queue_admin::Fault;
use thalweg_rpc::{Clients, Deadline, Error, Routes};
use thalweg_types::{Caller, ErrorCode, PartitionIndex};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::Parts;
use crate::problem::Problem;

/// A node that is silent for longer is shown as not responding.
const CALL_TIME_MAX: Duration = Duration::from_secs(3);

/// A search uses half of its deadline for reading, and may first have to wait for its quota.
pub(crate) const SEARCH_WAIT: Duration = Duration::from_secs(7);

/// A service that reaches its deadline answers with what it has. This leaves it the time to do so.
const GRACE: Duration = Duration::from_millis(500);

#[derive(Clone, derive_more::Deref)]
pub(crate) struct Gateway {
    #[deref]
    clients: Clients<Transport>,
    feed: Feed,
}

#[derive(Clone)]
pub(crate) struct Transport {
    services: Routes,
    caller: Arc<Caller>,
    call_time_max: Duration,
}

impl Gateway {
    pub(crate) fn new(parts: &Parts, caller: Arc<Caller>) -> Self {
        let (services, feed) = (parts.services.clone(), parts.feed.clone());
        Self {
            clients: Clients(Transport { services, caller, call_time_max: CALL_TIME_MAX }),
            feed,
        }
    }

    /// A call that names a leaderless partition waits for its next leader, and so uses up its whole deadline.
    pub(crate) fn is_leaderless(&self, topic: &str, partition: i32) -> bool {
        self.feed.with_image(|image| {
            image.partition(topic, PartitionIndex(partition)).is_some_and(|it| it.leader.is_none())
        })
    }

    /// For a call that is meant to take `time`.
    pub(crate) fn waiting(&self, time: Duration) -> Self {
        let mut gateway = self.clone();
        gateway.clients.0.call_time_max = time + CALL_TIME_MAX;
        gateway
    }
}

impl thalweg_queue_admin::Gateway for Gateway {
    type Transport = Transport;
    type Error = Problem;

    fn clients(&self) -> &Clients<Transport> {
        self
    }

    async fn search(&self, request: &SearchRequest) -> Result<SearchResponse, Problem> {
        if let Some(range) =
            request.ranges.iter().find(|it| self.is_leaderless(&it.topic, it.partition))
        {
            let what = format!("{}-{} has no leader", range.topic, range.partition);
            return Err(Error::new(ErrorCode::LeaderNotAvailable, what).into());
        }
        let page = self.waiting(SEARCH_WAIT).consumer().search(request.clone()).await?.into_inner();
        Problem::check(page.remaining.iter().find_map(|range| range.error.clone()))?;
        Ok(page)
    }

    fn error(&self, fault: Fault) -> Problem {
        match fault {
            Fault::Call(status) => status.into(),
            Fault::Refused(_, detail) => Error::from_detail(detail).into(),
            Fault::Unfit(why) | Fault::Missing(why) => Problem::input(why),
        }
    }

    fn is_unknown_topic(problem: &Problem) -> bool {
        problem.status == StatusCode::NOT_FOUND
    }
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let deadline = Instant::now() + self.call_time_max;
        request.extensions_mut().insert(Arc::clone(&self.caller));
        request.extensions_mut().insert(Deadline::at(deadline));
        let answer = self.services.call(request);
        Box::pin(async move {
            match timeout_at(deadline + GRACE, answer).await {
                Ok(Ok(response)) => Ok(response),
                Err(_) => Err(Status::deadline_exceeded("a node did not respond in time")),
            }
        })
    }
}
