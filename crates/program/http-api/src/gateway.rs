//! Calls the gateway's gRPC services within the process, as the user of one request.

use std::sync::Arc;
use std::task::{Context, Poll};

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, Request, Response};
use thalweg_kafka::faults::{CloseFlag, Target};
use thalweg_login::HttpSession;
use thalweg_routes::TopicShape;
use thalweg_rpc::stack::identify::refused;
use thalweg_rpc::unsent::Outlet;
use thalweg_rpc::{CLIENT_ID_HEADER, Clients, Error, GrpcService, REQUEST_ID_HEADERS};
use thalweg_telemetry::ops::Client;
use thalweg_types::access::Operation;
use thalweg_types::{Caller, ErrorCode};
use tonic::body::Body;
use tower::Service;

use crate::Parts;

#[derive(Clone)]
pub(crate) struct Gateway {
    parts: Arc<Parts>,
    caller: Arc<Caller>,
    /// The services get the connection and the authorization header, so that they end a stream when its token expires.
    connected: Arc<Caller>,
    session: Option<Arc<HttpSession>>,
    passed_on: HeaderMap,
    close_flag: Option<CloseFlag>,
    /// Its calls get the faults that tests order for this method, in place of those for their own.
    pub(crate) faults_of: Option<&'static str>,
    /// The services count their responses here, and the request's own response continues the count.
    pub(crate) outlet: Outlet,
}

impl Gateway {
    /// Runs before the body is read, so an unauthenticated client cannot make the process buffer a body.
    pub(crate) async fn log_in(
        parts: &Arc<Parts>,
        client: &Client,
        headers: &HeaderMap,
        needs_identity: bool,
        close_flag: Option<CloseFlag>,
    ) -> Result<Self, Error> {
        let session = match client.session.clone() {
            own if !needs_identity || own.as_ref().is_some_and(|it| it.is_login_required()) => own,
            _ => Some(Arc::new(HttpSession::with_login(parts.authenticator.clone()))),
        };
        let login = headers.get(AUTHORIZATION).map(|value| value.as_bytes());
        let caller = match &session {
            Some(session) => session.caller(&client.connected, login).await,
            None => Ok(Arc::clone(&client.connected)),
        };
        let names = [CLIENT_ID_HEADER].into_iter().chain(REQUEST_ID_HEADERS);
        let names = names.map(HeaderName::from_static).chain([AUTHORIZATION]);
        Ok(Self {
            parts: Arc::clone(parts),
            caller: caller.map_err(|failure| refused(&failure))?,
            connected: Arc::clone(&client.connected),
            session,
            close_flag,
            faults_of: None,
            outlet: Outlet::default(),
            passed_on: names
                .filter_map(|name| Some((name.clone(), headers.get(name)?.clone())))
                .collect(),
        })
    }

    pub(crate) fn check_on_cluster(&self, right: Operation) -> Result<(), Error> {
        Ok(self.parts.authorizer.check(&self.caller, right.on_cluster())?)
    }

    /// A topic on which the user has this permission. Other users do not learn whether it exists (S3).
    pub(crate) fn topic(&self, right: Operation, topic: &str) -> Result<TopicShape, Error> {
        self.parts.authorizer.check(&self.caller, right.on_topic(topic))?;
        TopicShape::of(&self.parts.feed, topic).ok_or_else(|| {
            let message = format!("there is no topic {topic}");
            Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied()
        })
    }

    /// One of these sorted partitions, or of all if there are none, that has no leader.
    pub(crate) fn leaderless(&self, topic: &str, partitions: &[i32]) -> Option<i32> {
        let image = self.parts.feed.image();
        let all = image.topic(topic)?.partitions.iter();
        let mut leaderless = all.filter(|(_, it)| it.leader.is_none()).map(|(index, _)| index.0);
        leaderless.find(|it| partitions.is_empty() || partitions.binary_search(it).is_ok())
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.parts
            .feed
            .with_image(|image| image.cluster_id())
            .map(|id| id.to_string())
            .unwrap_or_default()
    }

    pub(crate) fn clients(&self) -> Clients<Self> {
        Clients(self.clone())
    }
}

impl Service<Request<Body>> for Gateway {
    type Response = Response<Body>;
    type Error = !;
    type Future = tower::util::Oneshot<GrpcService, Request<Body>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().extend(self.passed_on.clone());
        request.extensions_mut().insert(Arc::clone(&self.connected));
        request.extensions_mut().insert(self.outlet.clone());
        if let Some(session) = &self.session {
            request.extensions_mut().insert(Arc::clone(session));
        }
        if let Some(flag) = &self.close_flag {
            request.extensions_mut().insert(flag.clone());
            if let Some(path) = self.faults_of {
                request.extensions_mut().insert(Target::Grpc(path.to_owned()));
            }
        }
        tower::util::Oneshot::new(self.parts.services.clone(), request)
    }
}
