//! The leader's side of replication streams: it accepts them and handles their requests.
//!
//! ```text
//!  hello ─► checked: for us, of this cluster, of the follower's certificate, newest session and stream ─► older stream closed
//!  handshakes ─► partitions ─► answers ┐
//!  reports ────► partitions            ├─► FollowerStream ─► responses, as fast as the follower takes them
//!  taken ──────────────────────────────┘
//! ```
//!
//! An invalid message ends its own stream with a typed error and changes nothing else (B52).

mod deferred;
mod disk_window;
mod pace;
mod stream;
mod throttle;
mod window;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use thalweg_metadata_feed::Feed;
use thalweg_panics::{contained, critical};
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_proto::internal::replication::v1::replication_server::{
    Replication, ReplicationServer,
};
use thalweg_replication_core::{Handshake, HandshakeAnswer, HandshakeRefusal, Verdict};
use thalweg_rpc::frames::{Connection, Messages};
use thalweg_rpc::nodes::node_of;
use thalweg_rpc::{Error, NodeIdentity, Routes};
use thalweg_types::{BrokerEpoch, ErrorCode, LogIndex, NodeId, TopicIdPartition};
use tonic::{Request, Response, Status, Streaming};

use super::repairs;
use super::wire::{self, Malformed};
use crate::hosting::Hosted;
use crate::partition::{Downstream, PartitionHub};
use stream::{CopyBudget, FollowerStream};
pub(crate) use window::PUSH_BYTES;

const REPLICATE: &str = "/thalweg.internal.replication.v1.Replication/Replicate";

/// How long a new stream may wait for the follower's hello.
const HELLO_PATIENCE: Duration = Duration::from_secs(10);

/// Largest request: handshakes and reports of tens of thousands of partitions.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The service that followers call.
#[derive(Debug, Clone)]
pub struct ReplicationService(Arc<Serving>);

#[derive(Debug)]
struct Serving {
    hub: Arc<PartitionHub>,
    hosted: Arc<Hosted>,
    feed: Feed,
    copy_budget: Arc<CopyBudget>,
    /// The newest stream of each follower, so at most one for each node there ever was.
    streams: Mutex<HashMap<NodeId, Arc<FollowerStream>>>,
    is_closed: AtomicBool,
}

impl ReplicationService {
    pub(crate) fn new(hub: Arc<PartitionHub>, hosted: Arc<Hosted>, feed: Feed) -> Self {
        Self(Arc::new(Serving {
            hub,
            hosted,
            feed,
            copy_budget: Arc::default(),
            streams: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }))
    }

    /// Ends every stream and refuses new ones. Otherwise a stopping server would wait for them.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.0.streams.lock().values().for_each(|stream| stream.close(None));
    }

    /// Adds the service to a server's routes, over frames and over gRPC.
    pub fn add_to(self, routes: Routes) -> Routes {
        let serving = Arc::clone(&self.0);
        // Gateways' long polls may use up the limit on calls, and followers must still get in.
        routes
            .with_apart(self.into_server())
            .with_frames(REPLICATE, move |connection| Arc::clone(&serving).serve_frames(connection))
    }

    /// Over gRPC only.
    pub fn into_server(self) -> ReplicationServer<Self> {
        ReplicationServer::new(self).max_decoding_message_size(REQUEST_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl Replication for ReplicationService {
    type ReplicateStream = BoxStream<'static, Result<proto::ReplicateResponse, Status>>;

    async fn replicate(
        &self,
        request: Request<Streaming<proto::ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let caller = node_of(&request);
        let responses = self.0.begin(caller, request.into_inner().err_into().boxed()).await?;
        Ok(Response::new(responses.err_into().boxed()))
    }

    async fn read_replica(
        &self,
        request: Request<proto::ReadReplicaRequest>,
    ) -> Result<Response<proto::ReadReplicaResponse>, Status> {
        Ok(Response::new(repairs::peers::serve(&self.0.hosted, request.into_inner()).await?))
    }

    async fn ping(
        &self,
        request: Request<proto::PingRequest>,
    ) -> Result<Response<proto::PingResponse>, Status> {
        let Serving { hub, feed, .. } = &*self.0;
        Ok(Response::new(proto::PingResponse {
            has_lease: hub.has_lease(),
            confirms: request.get_ref().doubts_at.is_some_and(|at| self.0.confirms(LogIndex(at))),
            applied_index: feed.with_image(|image| image.position().index.0),
        }))
    }
}

impl Serving {
    /// R11. The metadata is read under the lease's lock, so a change either is seen here or sees the promise.
    fn confirms(&self, doubts_at: LogIndex) -> bool {
        self.hub.lease.change(|rule| {
            let (image, now) = (self.feed.image(), self.hub.now());
            let confirms = rule.promise(image.position().index, doubts_at, now);
            // A cluster's only broker has no other to ask, so the word of a gateway or a coordinator must do.
            let is_alone = || image.live_brokers().map(|it| it.id).eq([self.hub.me().node]);
            if confirms && doubts_at == image.position().index && is_alone() {
                rule.witness(now);
            }
            confirms
        })
    }

    async fn serve_frames(self: Arc<Self>, connection: Connection) {
        let caller = connection.caller();
        let (requests, sender) = connection.split_requests(REQUEST_BYTES_MAX);
        let begun = self.begin(caller, requests).await;
        let responses =
            begun.unwrap_or_else(|error| futures_util::stream::iter([Err(error)]).boxed());
        sender.send_all(responses.map_ok(wire::response_to_slices)).await;
    }

    /// Waits for the hello, and leaves the other requests to a task.
    async fn begin(
        self: &Arc<Self>,
        caller: Option<NodeIdentity>,
        mut requests: Messages<proto::ReplicateRequest>,
    ) -> Result<Messages<proto::ReplicateResponse>, Error> {
        let first = tokio::time::timeout(HELLO_PATIENCE, requests.try_next())
            .await
            .map_err(|_| Error::timed_out(HELLO_PATIENCE))??
            .ok_or_else(|| {
                Error::invalid_request("the replication stream ended before its hello message")
            })?;
        let stream = self.open(caller, first.hello.as_ref())?;
        let (serving, reader) = (Arc::clone(self), Arc::clone(&stream));
        let first = proto::ReplicateRequest { hello: None, ..first };
        // The task ends with the requests, or when the response stream is dropped because the follower is gone.
        tokio::spawn(critical("the replication to a follower", async move {
            serving.read(&reader, first, requests).await
        }));
        Ok(stream::responses(stream).boxed())
    }

    /// Validates the hello, and closes the follower's older stream.
    fn open(
        &self,
        caller: Option<NodeIdentity>,
        hello: Option<&proto::Hello>,
    ) -> Result<Arc<FollowerStream>, Error> {
        let hello = hello.ok_or_else(|| {
            Error::invalid_request("the first message of a replication stream must be hello")
        })?;
        let (node, epoch) = (NodeId(hello.node_id), BrokerEpoch(hello.broker_epoch));
        let me = self.hub.me();
        if hello.leader_id != me.node.0 {
            let message = format!("this is node {}, not node {}", me.node, hello.leader_id);
            return Err(Error::new(ErrorCode::InvalidRequest, message));
        }
        let image = self.feed.image();
        let cluster = wire::uuid(&hello.cluster_id, "cluster_id")?;
        if image.cluster_id().is_some_and(|id| id.0 != cluster) {
            let message = format!("the follower belongs to a different cluster: {cluster}");
            return Err(Error::new(ErrorCode::InconsistentClusterId, message));
        }
        if node == me.node {
            return Err(Error::invalid_request("a broker cannot replicate from itself"));
        }
        image
            .check_certificate(node, caller.map(thalweg_metadata_feed::sender))
            .map_err(|refusal| Error::new(refusal.code(), refusal.to_string()))?;
        let registered = image.node(node).map_or(BrokerEpoch::NONE, |node| node.broker_epoch);
        if epoch < registered {
            let message = format!(
                "broker epoch {epoch} of node {node} is stale: the current epoch is {registered}"
            );
            return Err(Error::new(ErrorCode::StaleBrokerEpoch, message));
        }
        let stream =
            FollowerStream::new(node, (epoch, hello.stream), hello, &self.hub, &self.copy_budget);
        let mut streams = self.streams.lock();
        if self.is_closed.load(Ordering::Acquire) {
            let message = format!("node {} is shutting down", me.node);
            return Err(Error::new(ErrorCode::BrokerNotAvailable, message));
        }
        if let Some(older) = streams.get(&node) {
            // The registered session replaces a stream of any other session, even one with a higher epoch.
            let is_other = epoch == registered && older.number().0 != registered;
            if older.number() >= stream.number() && !is_other {
                let message = format!("node {node} already has a newer replication stream");
                return Err(Error::new(ErrorCode::StaleBrokerEpoch, message));
            }
            older.close(None);
        }
        let stream = Arc::new(stream);
        streams.insert(node, Arc::clone(&stream));
        Ok(stream)
    }

    /// Handles the follower's requests until the stream ends, then unlinks its partitions.
    async fn read(
        &self,
        stream: &Arc<FollowerStream>,
        first: proto::ReplicateRequest,
        mut requests: Messages<proto::ReplicateRequest>,
    ) {
        let ended = contained(pin!(self.receive_all(stream, first, &mut requests))).await;
        if let Err(error) = ended.map_err(Error::from).flatten() {
            tracing::debug!(follower = %stream.node(), %error, "replication stream ended");
            stream.close(Some(error));
        }
        stream.close(None);
        for partition in self.hosted.all() {
            partition.handle_stream_gone(stream);
        }
        let mut streams = self.streams.lock();
        if streams.get(&stream.node()).is_some_and(|newest| Arc::ptr_eq(newest, stream)) {
            streams.remove(&stream.node());
        }
    }

    async fn receive_all(
        &self,
        stream: &Arc<FollowerStream>,
        first: proto::ReplicateRequest,
        requests: &mut Messages<proto::ReplicateRequest>,
    ) -> Result<(), Error> {
        self.receive(stream, first)?;
        let mut requests = pin!(requests.take_until(stream.closed()));
        while let Some(request) = requests.try_next().await? {
            if request.hello.is_some() {
                return Err(Error::invalid_request(
                    "duplicate hello message on the replication stream",
                ));
            }
            thalweg_inline::scope(|| self.receive(stream, request))?;
        }
        Ok(())
    }

    fn receive(
        &self,
        stream: &Arc<FollowerStream>,
        request: proto::ReplicateRequest,
    ) -> Result<(), Error> {
        stream.set_defers_commits(request.defer_commits);
        stream.taken(request.taken_count)?;
        for handshake in request.handshakes {
            let (id, handshake) =
                wire::handshake_from_proto(stream.node(), stream.number().0, handshake)?;
            stream.forget_copies(id);
            self.answer(id, &handshake, stream)?;
        }
        for report in request.reports {
            let (id, report) = wire::report_from_proto(report)?;
            stream.copies_flushed(id, report.flushed_end);
            let Some(partition) = self.hosted.get(id) else { continue };
            partition.handle_report(&report, stream.node()).map_err(|refusal| {
                Error::invalid_request(format!("{}: {refusal}", partition.name()))
            })?;
        }
        Ok(())
    }

    fn answer(
        &self,
        id: TopicIdPartition,
        handshake: &Handshake,
        stream: &Arc<FollowerStream>,
    ) -> Result<(), Error> {
        if let Some(partition) = self.hosted.get(id) {
            return partition.handle_handshake(handshake, stream);
        }
        // This broker's metadata may be older than the follower's.
        let Handshake { leader_epoch, attempt, .. } = *handshake;
        let verdict = Verdict::Refused(HandshakeRefusal::NotLeader);
        stream.answer(id, &HandshakeAnswer { leader_epoch, attempt, verdict })
    }
}

impl From<Malformed> for Error {
    fn from(malformed: Malformed) -> Self {
        Self::invalid_request(malformed.to_string())
    }
}
