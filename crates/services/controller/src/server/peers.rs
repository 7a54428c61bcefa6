//! The Raft service for other voters. Requests go to the quorum, which checks their sender and their target.

use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_metadata_feed::codec::{
    features_to_proto, lineage_from_proto, time_from_proto, uuid_to_proto,
};
use thalweg_proto::internal::raft::v1 as proto;
use thalweg_proto::internal::raft::v1::append_entries_response::Result as Appended;
use thalweg_proto::internal::raft::v1::install_snapshot_request::Message;
use thalweg_proto::internal::raft::v1::raft_server::Raft;
use thalweg_raft::PeerError;
use thalweg_rpc::nodes::node_of;
use thalweg_rpc::{Error as RpcError, NodeIdentity};
use thalweg_types::{ErrorCode, LogIndex};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::Server;

/// How long the next piece of a snapshot may take. A stalled sender must not block other snapshots.
const PIECE_TIME_MAX: Duration = Duration::from_secs(15);

#[tonic::async_trait]
impl Raft for Server {
    async fn append_entries(
        &self,
        request: Request<proto::AppendEntriesRequest>,
    ) -> Result<Response<proto::AppendEntriesResponse>, Status> {
        let request = stamped(request, |it| &mut it.envelope);
        if has_another_history(&self.state.feed.image(), &request)? {
            return Err(status(self.quorum.contradicted_by(&request).await));
        }
        let (time, heard_at) = (request.time.and_then(time_from_proto), self.clock.moment());
        let response = self.quorum.serve_append_entries(request).await.map_err(status)?;
        let is_of_leader = !matches!(response.result, Some(Appended::HigherVote(_)));
        if let Some(time) = time.filter(|_| is_of_leader) {
            self.time.follow(time.after(self.clock.moment().ms_since(heard_at)));
        }
        let clock_ms = Some(self.clock.machine_now().0);
        Ok(Response::new(proto::AppendEntriesResponse { clock_ms, ..response }))
    }

    thalweg_rpc::unary! { self, request;
        vote(proto::VoteRequest) -> proto::VoteResponse
            = self.quorum.serve_vote(stamped(request, |it| &mut it.envelope)).await.map_err(status)?;
        pre_vote(proto::VoteRequest) -> proto::VoteResponse
            = self.quorum.serve_pre_vote(stamped(request, |it| &mut it.envelope)).await.map_err(status)?;
        transfer_leader(proto::TransferLeaderRequest) -> proto::TransferLeaderResponse
            = self.quorum.serve_transfer_leader(stamped(request, |it| &mut it.envelope)).await.map_err(status)?;
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::InstallSnapshotRequest>>,
    ) -> Result<Response<proto::InstallSnapshotResponse>, Status> {
        let (node, mut pieces) = (node_of(&request), request.into_inner());
        let Some(Message::Start(mut start)) = next(&mut pieces).await? else {
            return Err(unreadable("the first message of a snapshot stream must be start"));
        };
        stamp(&mut start.envelope, node);
        let mut receiver = self.quorum.receive_snapshot(&start).map_err(status)?;
        while let Some(message) = next(&mut pieces).await? {
            let Message::Piece(piece) = message else {
                return Err(unreadable("duplicate start message in the snapshot stream"));
            };
            receiver.append(piece).await.map_err(status)?;
        }
        answer(self.quorum.install_snapshot(receiver).await)
    }

    async fn identify(
        &self,
        _: Request<proto::IdentifyRequest>,
    ) -> Result<Response<proto::IdentifyResponse>, Status> {
        let identified = self.quorum.identify().await;
        let identified = identified.map_err(|error| PeerError::Stopped(error.to_string()));
        let cluster_id = self.state.feed.image().cluster_id();
        answer(identified.map(|who| proto::IdentifyResponse {
            cluster_id: cluster_id.map(|id| uuid_to_proto(id.0)).unwrap_or_default(),
            features: features_to_proto(&self.state.features),
            calling_brokers: self.callers.recent().iter().map(|id| id.0).collect(),
            ..who
        }))
    }
}

/// C8: of two applied states, one is a successor of the other. Log ids cannot show that: a restored voter may be elected for a term that it has
/// led before.
fn has_another_history(own: &Image, request: &proto::AppendEntriesRequest) -> Result<bool, Status> {
    let Some(lineage) = &request.lineage else { return Ok(false) };
    let theirs = lineage_from_proto(lineage).map_err(|error| unreadable(&error.to_string()))?;
    let end = LogIndex(request.applied_index);
    Ok(!theirs.contains(end, own.seen()) && !own.has_passed(theirs.seen_at(end)))
}

fn stamped<T>(request: Request<T>, envelope: fn(&mut T) -> &mut Option<proto::Envelope>) -> T {
    let (node, mut message) = (node_of(&request), request.into_inner());
    stamp(envelope(&mut message), node);
    message
}

/// Overwrites the sender's fingerprint in the message with the one that its connection has proved (S6).
fn stamp(envelope: &mut Option<proto::Envelope>, node: Option<NodeIdentity>) {
    if let Some(source) = envelope.as_mut().and_then(|envelope| envelope.source.as_mut()) {
        source.fingerprint = node.map(|node| node.fingerprint.to_vec().into()).unwrap_or_default();
    }
}

/// `None` at the end of the stream.
async fn next(
    pieces: &mut Streaming<proto::InstallSnapshotRequest>,
) -> Result<Option<Message>, Status> {
    match timeout(PIECE_TIME_MAX, pieces.message()).await {
        Ok(Ok(Some(request))) => request
            .message
            .map(Some)
            .ok_or_else(|| unreadable("empty message in the snapshot stream")),
        Ok(Ok(None)) => Ok(None),
        Ok(Err(status)) => Err(status),
        Err(_) => Err(RpcError::timed_out(PIECE_TIME_MAX).not_applied().into()),
    }
}

fn unreadable(message: &str) -> Status {
    RpcError::invalid_request(message).not_applied().into()
}

fn answer<T>(result: Result<T, PeerError>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(status)
}

fn status(error: PeerError) -> Status {
    let message = error.to_string();
    match error {
        PeerError::NotTheTarget { .. }
        | PeerError::AnotherDisk { .. }
        | PeerError::AnotherCertificate { .. } => {
            RpcError::new(ErrorCode::InvalidVoterKey, message).not_applied()
        }
        PeerError::Unreadable(_) => RpcError::invalid_request(message).not_applied(),
        PeerError::Busy => RpcError::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied(),
        PeerError::Storage(_) => RpcError::new(ErrorCode::KafkaStorageError, message).not_applied(),
        PeerError::Stopped(_) => RpcError::new(ErrorCode::BrokerNotAvailable, message),
    }
    .into()
}
