//! Typed calls on one connection. Requests are sent in the order of the calls, without waiting for earlier responses.

use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use thalweg_kafka_codec::messages::ApiVersionsResponse;
use thalweg_kafka_codec::{EncodeError, KafkaString, Writer};
use thalweg_types::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::call::{self, Call};
use super::driver::Job;
use super::{Address, Dialer};
use crate::{Error, ErrorKind, Operation};

/// A longer throttle time is cut to this, so that a wrong number cannot silence a connection for good.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// An open, authenticated connection. Cheap to clone. It closes when all clones and all waiting calls are dropped.
#[derive(Clone)]
pub(crate) struct Connection {
    /// Unbounded, because every caller limits its own calls in flight.
    pub(super) jobs: mpsc::UnboundedSender<Job>,
    pub(super) peer: Arc<Peer>,
}

/// What the callers and the driver of a connection share.
pub(super) struct Peer {
    pub(super) address: Address,
    pub(super) versions: ApiVersionsResponse,
    pub(super) client_id: KafkaString,
    request_timeout: Duration,
    next_correlation_id: AtomicI32,
    pub(super) throttled_until: Mutex<Option<Instant>>,
    /// Why the connection closed.
    pub(super) failure: OnceLock<Error>,
}

type Reply = oneshot::Receiver<Result<BytesMut, Error>>;

impl Connection {
    /// The highest version of a call that both sides have.
    pub(crate) fn version<R: Call>(&self) -> Result<i16, Error> {
        self.peer.version::<R>()
    }

    /// The cluster's version of a feature, such as `group.version`, when the connection was opened. 0 if it has none.
    pub(crate) fn feature(&self, name: &str) -> i16 {
        let mut features = self.peer.versions.finalized_features.iter();
        features.find(|feature| feature.name == name).map_or(0, |it| it.max_version_level)
    }

    /// Queues `request` at once, in the highest common version. Dropping the future does not withdraw it.
    ///
    /// The outcome of an error is unknown once any of the request has been written. The caller checks the error codes in the response.
    pub(crate) fn call<R: Call>(
        &self,
        request: R,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send + use<R> {
        let queued = self.version::<R>().and_then(|version| {
            let body = |to: &mut Writer| request.encode(version, to);
            Ok((version, self.queue::<R>(version, Some(Duration::ZERO), body)?))
        });
        self.clone().response::<R>(queued)
    }

    /// As [`Self::call`], in a given version. The server may take `extra_wait` on top of `request.timeout.ms`.
    pub(crate) fn call_at<R: Call>(
        &self,
        version: i16,
        request: R,
        extra_wait: Duration,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send + use<R> {
        let queued = self.queue::<R>(version, Some(extra_wait), |to| request.encode(version, to));
        self.clone().response::<R>(queued.map(|reply| (version, reply)))
    }

    /// As [`Self::call_at`], with a body that the caller writes. If the server does not answer such a request, the future gives `None`
    /// once it is written.
    pub(crate) fn call_written<R: Call>(
        &self,
        version: i16,
        is_answered: bool,
        body: &mut dyn FnMut(&mut Writer) -> Result<(), EncodeError>,
    ) -> impl Future<Output = Result<Option<R::Response>, Error>> + Send + use<R> {
        let queued = self.queue::<R>(version, is_answered.then_some(Duration::ZERO), body);
        let connection = self.clone();
        async move {
            if is_answered {
                return connection.response::<R>(Ok((version, queued?))).await.map(Some);
            }
            connection.frame(queued?, R::OPERATION).await.map(|_| None)
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.jobs.is_closed()
    }

    pub(crate) fn address(&self) -> &Address {
        &self.peer.address
    }

    /// `extra_wait` is `None` if there will be no response.
    fn queue<R: Call>(
        &self,
        version: i16,
        extra_wait: Option<Duration>,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Reply, Error> {
        let peer = &self.peer;
        let correlation_id = peer.next_correlation_id.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        let frame = call::encode::<R>(version, correlation_id, &peer.client_id, body)?;
        let (reply, replied) = oneshot::channel();
        let timeout = peer.request_timeout + extra_wait.unwrap_or_default();
        let correlation_id = extra_wait.map(|_| correlation_id);
        match self.jobs.send(Job { frame, correlation_id, timeout, reply }) {
            Ok(()) => Ok(replied),
            Err(_) => Err(peer.closed().during(R::OPERATION)),
        }
    }

    async fn response<R: Call>(
        self,
        queued: Result<(i16, Reply), Error>,
    ) -> Result<R::Response, Error> {
        let (version, reply) = queued?;
        let response = call::decode::<R>(self.frame(reply, R::OPERATION).await?, version)?;
        if let Ok(ms @ 1..) = u64::try_from(R::throttle_ms(&response)) {
            let until = Instant::now() + Duration::from_millis(ms).min(THROTTLE_MAX);
            *self.peer.throttled_until.lock() = Some(until);
        }
        Ok(response)
    }

    async fn frame(&self, reply: Reply, operation: Operation) -> Result<BytesMut, Error> {
        let result = reply.await;
        let result =
            result.unwrap_or_else(|_| Err(self.peer.closed().with_outcome(Outcome::Unknown)));
        result.map_err(|error| error.during(operation))
    }
}

impl Peer {
    pub(super) fn new(address: Address, versions: ApiVersionsResponse, dialer: &Dialer) -> Self {
        Self {
            address,
            versions,
            client_id: dialer.client_id.clone(),
            request_timeout: dialer.settings.request_timeout,
            next_correlation_id: AtomicI32::new(0),
            throttled_until: Mutex::new(None),
            failure: OnceLock::new(),
        }
    }

    pub(super) fn version<R: Call>(&self) -> Result<i16, Error> {
        let (name, ours) = (R::KEY.name(), R::VERSIONS);
        let lack = match self.versions.api_keys.iter().find(|api| api.api_key == R::KEY as i16) {
            Some(api) if api.min_version <= ours.max && ours.min <= api.max_version => {
                return Ok(api.max_version.min(ours.max));
            }
            Some(api) => format!(
                "has {name} in versions {} to {}, but this client needs {} to {}",
                api.min_version, api.max_version, ours.min, ours.max
            ),
            None => format!("does not support {name}"),
        };
        Err(Error::new(R::OPERATION, ErrorKind::Unsupported, format!("{} {lack}", self.address)))
    }

    fn closed(&self) -> Error {
        self.failure.get().cloned().unwrap_or_else(|| {
            let message = format!("the connection to {} is closed", self.address);
            Error::new(Operation::Connect, ErrorKind::Network, message)
        })
    }
}
