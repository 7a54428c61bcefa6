//! The Raft transport to other voters: gRPC, with one connection to each.
//!
//! A connection is opened at the first call, and again after it is lost. A call fails at its deadline, and the quorum decides whether to
//! retry. A snapshot is streamed in pieces, which are read from disk as the receiver takes them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use thalweg_metadata_core::ClockOwner;
use thalweg_metadata_feed::Feed;
use thalweg_metadata_feed::codec::{lineage_to_proto, time_to_proto};
use thalweg_proto::internal::raft::v1 as proto;
use thalweg_proto::internal::raft::v1::install_snapshot_request::{Message, Start};
use thalweg_proto::internal::raft::v1::raft_client::RaftClient;
use thalweg_raft::{Member, SnapshotFile, Transport, TransportError};
use thalweg_rpc::{Dialer, Error as RpcError, Role};
use thalweg_types::ErrorCode;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::time::Timekeeper;

/// Largest message between voters: entries up to the limit of one proposal, plus framing.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * thalweg_raft::PROPOSAL_BYTES_MAX;

/// Bytes of a snapshot in one message.
const PIECE_BYTES: usize = 256 * 1024;

/// Channels to all voters. Cheap to clone; clones share the connections.
#[derive(Debug, Clone)]
pub(crate) struct GrpcTransport {
    dialer: Dialer,
    /// This controller's applied state.
    feed: Feed,
    time: Arc<Timekeeper>,
    /// By endpoint. Voters are few, and their addresses change rarely.
    channels: Arc<Mutex<HashMap<String, Channel>>>,
}

impl GrpcTransport {
    pub(crate) fn new(dialer: Dialer, feed: Feed, time: Arc<Timekeeper>) -> Self {
        Self { dialer, feed, time, channels: Arc::default() }
    }

    fn client(&self, endpoint: &str) -> Result<RaftClient<Channel>, TransportError> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(endpoint) {
            Some(channel) => channel.clone(),
            None => {
                let channel = self.new_channel(endpoint)?;
                channels.insert(endpoint.to_owned(), channel.clone());
                channel
            }
        };
        Ok(RaftClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn new_channel(&self, endpoint: &str) -> Result<Channel, TransportError> {
        let channel = self.dialer.channel(endpoint, Role::Controller);
        channel.map_err(|error| TransportError::Unreachable(error.to_string()))
    }
}

impl Transport for GrpcTransport {
    async fn append_entries(
        &self,
        target: &Member,
        request: proto::AppendEntriesRequest,
        deadline: Duration,
    ) -> Result<proto::AppendEntriesResponse, TransportError> {
        let mut client = self.client(&target.peer.endpoint)?;
        let image = self.feed.image();
        let request = proto::AppendEntriesRequest {
            lineage: Some(lineage_to_proto(image.lineage())),
            applied_index: image.position().index.0,
            time: Some(time_to_proto(self.time.clock.cluster_time())),
            ..request
        };
        let sent_at = tokio::time::Instant::now();
        let response = within(deadline, client.append_entries(timed(request, deadline))).await?;
        // An answer that has waited out a pause of this process would look like a clock that is behind.
        if sent_at.elapsed() <= deadline {
            self.time.note(ClockOwner::Controller(target.node_id), response.clock_ms);
        }
        Ok(response)
    }

    async fn vote(
        &self,
        target: &Member,
        request: proto::VoteRequest,
        deadline: Duration,
    ) -> Result<proto::VoteResponse, TransportError> {
        let mut client = self.client(&target.peer.endpoint)?;
        within(deadline, client.vote(timed(request, deadline))).await
    }

    async fn pre_vote(
        &self,
        target: &Member,
        request: proto::VoteRequest,
        deadline: Duration,
    ) -> Result<proto::VoteResponse, TransportError> {
        let mut client = self.client(&target.peer.endpoint)?;
        within(deadline, client.pre_vote(timed(request, deadline))).await
    }

    async fn transfer_leader(
        &self,
        target: &Member,
        request: proto::TransferLeaderRequest,
        deadline: Duration,
    ) -> Result<proto::TransferLeaderResponse, TransportError> {
        let mut client = self.client(&target.peer.endpoint)?;
        within(deadline, client.transfer_leader(timed(request, deadline))).await
    }

    async fn install_snapshot(
        &self,
        target: &Member,
        start: Start,
        file: SnapshotFile,
        deadline: Duration,
    ) -> Result<proto::InstallSnapshotResponse, TransportError> {
        let mut client = self.client(&target.peer.endpoint)?;
        let messages = stream::iter([Message::Start(start)]).chain(pieces(file));
        let requests =
            messages.map(|message| proto::InstallSnapshotRequest { message: Some(message) });
        within(deadline, client.install_snapshot(timed(requests, deadline))).await
    }

    async fn identify(
        &self,
        endpoint: &str,
        deadline: Duration,
    ) -> Result<proto::IdentifyResponse, TransportError> {
        // The question is who has the address now. The shared channel may still be waiting for the machine that had it before.
        let mut client = RaftClient::new(self.new_channel(endpoint)?);
        within(deadline, client.identify(timed(proto::IdentifyRequest {}, deadline))).await
    }
}

/// A read error ends the stream early, and the receiver refuses the incomplete snapshot.
fn pieces(file: SnapshotFile) -> impl Stream<Item = Message> {
    stream::unfold((file, 0), |(file, position)| async move {
        let read = file.piece(position, PIECE_BYTES).await.inspect_err(|error| {
            tracing::error!(%error, "cannot read the metadata snapshot to send to another controller");
        });
        let piece = read.ok().filter(|piece| !piece.is_empty())?;
        let next = position + piece.len() as u64;
        Some((Message::Piece(piece), (file, next)))
    })
}

fn timed<T>(message: T, deadline: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    request
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, TransportError> {
    match tokio::time::timeout(deadline, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failure(status)),
        Err(_) => Err(TransportError::DeadlineExceeded),
    }
}

fn failure(status: Status) -> TransportError {
    let code = status.code();
    let error = RpcError::from(status);
    match (code, error.code) {
        // Another node listens there, or it knows this member by another disk. Retrying soon is useless.
        (_, ErrorCode::InvalidVoterKey) => TransportError::Unreachable(error.to_string()),
        (Code::Unavailable, _) => TransportError::Unreachable(error.to_string()),
        (Code::DeadlineExceeded | Code::Cancelled, _) => TransportError::DeadlineExceeded,
        _ => TransportError::Failed(error.to_string()),
    }
}
