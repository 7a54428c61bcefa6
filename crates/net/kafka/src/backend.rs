//! The interface between a listener and the service behind it.

use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use futures_util::future::{join_all, maybe_done};
use thalweg_types::Caller;
use tokio::sync::watch;

use crate::api::ApiTable;
use crate::codec::KafkaString;
use crate::fetch::Hurry;
use crate::messages::{ApiKey, Request, Response};
use crate::permit::Permit;
use crate::recall::Recalls;
use crate::throttle::Answering;

/// The client, connection and listener of a request. Cheap to clone.
#[derive(Debug, Clone)]
pub struct RequestContext {
    pub api_key: ApiKey,
    pub api_version: i16,
    pub correlation_id: i32,
    pub client_id: Option<KafkaString>,
    /// The client's program, once it has said so in a valid way (KIP-511).
    pub client_software: Option<ClientSoftware>,
    /// The client's identity and the name of this listener.
    pub caller: Arc<Caller>,
    pub peer: SocketAddr,
    /// The address of this listener that the client has reached.
    pub listener: SocketAddr,
    /// Number of the connection, unique within the listener.
    pub connection: u64,
    /// When the last byte of the request had arrived.
    pub received_at: Instant,
    /// Ends the wait of a fetch.
    pub hurry: Hurry,
    /// Set only for a ShareFetch.
    pub closing: Closing,
    /// A listener permits everything; a backend may narrow it for another backend that it calls.
    pub permit: Permit,
}

/// Tells a backend that keeps something for a connection when that has closed. The default never does.
#[derive(Debug, Clone, Default)]
pub struct Closing(pub(crate) Option<watch::Receiver<()>>);

impl Closing {
    pub async fn closed(self) {
        match self.0 {
            // Nothing is ever sent, so this ends when the connection drops its side.
            Some(mut connection) => drop(connection.changed().await),
            None => std::future::pending().await,
        }
    }
}

/// Name and version of a client library, as it gives them itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientSoftware {
    pub name: KafkaString,
    pub version: KafkaString,
}

/// What becomes of a request.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every reply is a response")]
pub enum Reply {
    Response(Response),
    /// Nothing is sent: a produce request with acks = 0.
    None,
    /// The connection is closed, after the answers to earlier requests.
    Close,
}

impl<T: Into<Response>> From<T> for Reply {
    fn from(response: T) -> Self {
        Self::Response(response.into())
    }
}

/// The cluster's supported and finalized features, as reported to clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Features {
    /// The name and the lowest and highest version of each feature.
    pub supported: Vec<(&'static str, i16, i16)>,
    /// Raised whenever `finalized` may have changed; -1: not known.
    pub epoch: i64,
    /// The name and version of each feature that is enabled.
    pub finalized: Vec<(String, i16)>,
}

impl Default for Features {
    /// Nothing is known of any.
    fn default() -> Self {
        Self { supported: Vec::new(), epoch: -1, finalized: Vec::new() }
    }
}

pub trait Backend: Send + Sync + 'static {
    /// The calls this listener serves. ApiVersions itself is answered by the listener from this table.
    fn apis(&self) -> &ApiTable;

    /// The features that ApiVersions reports (KIP-584). Backends without features keep the default.
    fn features(&self) -> Features {
        Features::default()
    }

    /// Whether answers have to wait for memory. The listener then closes clients that do not take theirs sooner than usual.
    fn is_short_of_memory(&self) -> bool {
        false
    }

    /// Where the listener enters the connections that have unsent responses, if the backend needs to recall them.
    fn recalls(&self) -> Option<&Recalls> {
        None
    }

    /// Answers one request. Requests of one connection are handled one after another, except that Produce overlaps with Produce and
    /// OffsetCommit with OffsetCommit. Those are first polled in the order of their arrival and must fix their order before the first `await`.
    fn handle(
        self: &Arc<Self>,
        context: RequestContext,
        request: Request,
    ) -> impl Future<Output = Reply> + Send;
}

/// A [`Backend`] as a trait object, so that the listener is compiled once. Only here is a request's future boxed: backends that wrap
/// each other cost no further allocation.
pub(crate) trait DynBackend: Send + Sync {
    fn apis(&self) -> &ApiTable;

    fn features(&self) -> Features;

    fn is_short_of_memory(&self) -> bool;

    fn recalls(&self) -> Option<&Recalls>;

    fn handle(self: Arc<Self>, context: RequestContext, request: Request) -> Answering;
}

impl<B: Backend> DynBackend for B {
    fn apis(&self) -> &ApiTable {
        Backend::apis(self)
    }

    fn features(&self) -> Features {
        Backend::features(self)
    }

    fn is_short_of_memory(&self) -> bool {
        Backend::is_short_of_memory(self)
    }

    fn recalls(&self) -> Option<&Recalls> {
        Backend::recalls(self)
    }

    fn handle(self: Arc<Self>, context: RequestContext, request: Request) -> Answering {
        Box::pin(async move { Backend::handle(&self, context, request).await })
    }
}

/// Polls all futures once, in order, before waiting for any. If a first poll takes a place in a queue, all parts of a request are thus
/// queued before the connection's next request is handled.
pub async fn all_begun_at_once<F: Future>(mut futures: Vec<F>) -> Vec<F::Output> {
    if futures.len() == 1
        && let Some(only) = futures.pop()
    {
        return vec![only.await];
    }
    let mut begun: Vec<_> = futures.into_iter().map(|one| Box::pin(maybe_done(one))).collect();
    poll_fn(|context| {
        for one in &mut begun {
            // Whether it is done or not is seen below.
            let _ = one.as_mut().poll(context);
        }
        Poll::Ready(())
    })
    .await;
    join_all(&mut begun).await;
    begun.into_iter().filter_map(|mut one| one.as_mut().take_output()).collect()
}
