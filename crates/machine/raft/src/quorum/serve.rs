//! Serves the calls of other members.
//!
//! Every call is checked before the library sees it (C2): it must be meant for this very member, by node id and disk, and a sender that
//! the membership knows must come with the disk and, over TLS, the certificate it is known by.
//! A sender that is not known is let through: a member that was away while
//! the membership changed learns of the change from exactly such a sender, which knows this disk's identity because the quorum told it.
//! So is a sender with another disk, if its log or its term is later than the membership that is known here.
//!
//! ```text
//! half a snapshot ──► a temporary file ──► checked whole ──► renamed, then loaded        (C4)
//! ```

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use thalweg_proto::internal::raft::v1 as proto;
use thalweg_types::DirId;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::Quorum;
use crate::codec::{
    CodecError, membership_to_proto, optional_log_id_from_proto, optional_log_id_to_proto,
    peer_from_proto, peer_to_proto, vote_from_proto,
};
use crate::error::{PeerError, StartError};
use crate::network::{Member, convert};
use crate::runtime;
use crate::snapshot::{Incoming, SnapshotError};
use crate::types::{LogId, Snapshot, SnapshotMeta, Vote};

/// How many refused senders are remembered, so that each is logged once. An operator's mistake would not produce more.
const REFUSED_MAX: usize = 64;

/// Largest snapshot that is received. Metadata of this size does not fit into memory.
const SNAPSHOT_BYTES_MAX: u64 = 16 << 30;

/// Tells the files of one life apart.
static INCOMING_COUNT: AtomicU64 = AtomicU64::new(0);

/// A snapshot that is being received. Dropping it leaves nothing behind.
pub struct SnapshotReceiver {
    incoming: Option<Incoming>,
    vote: Vote,
    meta: SnapshotMeta,
    size_bytes: u64,
    _alone: OwnedSemaphorePermit,
}

impl Quorum {
    /// Identifies this member. The owner of the state adds what it knows of the cluster.
    pub async fn identify(&self) -> Result<proto::IdentifyResponse, StartError> {
        let initialised = self.engine.is_initialised().await?;
        let (is_led, last) = (self.is_led(), self.engine.log().extent().last);
        let metrics = self.metrics.borrow_watched();
        let proto::Peer { node_id, dir_id, fingerprint, .. } =
            peer_to_proto(self.own.node_id, &self.own.peer);
        Ok(proto::IdentifyResponse {
            node_id,
            dir_id,
            fingerprint,
            cluster_id: Bytes::new(),
            features: Vec::new(),
            calling_brokers: Vec::new(),
            initialised,
            last_log_id: optional_log_id_to_proto(last.as_ref()),
            is_led,
            membership: Some(membership_to_proto(metrics.membership_config.membership())),
        })
    }

    pub async fn serve_append_entries(
        &self,
        request: proto::AppendEntriesRequest,
    ) -> Result<proto::AppendEntriesResponse, PeerError> {
        let source = self.check(request.envelope.as_ref(), reach_of(request.vote.as_ref()))?;
        let request = convert::read_append_entries(request)?;
        if self.is_contradicted_by(&request) {
            return Err(self.stop_contradicted(source.node_id).await);
        }
        let response = self.engine.append_entries(request).await?;
        *self.heard.lock() = Some(Instant::now());
        Ok(convert::write_append_response(response))
    }

    pub async fn serve_vote(
        &self,
        request: proto::VoteRequest,
    ) -> Result<proto::VoteResponse, PeerError> {
        let request = self.read_vote(&request)?;
        let response = self.engine.vote(request).await?;
        Ok(convert::write_vote_response(&response))
    }

    pub async fn serve_pre_vote(
        &self,
        request: proto::VoteRequest,
    ) -> Result<proto::VoteResponse, PeerError> {
        let request = self.read_vote(&request)?;
        let response = self.engine.pre_vote(request).await?;
        Ok(convert::write_vote_response(&response))
    }

    /// A candidate asks for itself only.
    fn read_vote(
        &self,
        request: &proto::VoteRequest,
    ) -> Result<openraft::raft::VoteRequest<crate::types::TypeConfig>, PeerError> {
        let last = optional_log_id_from_proto(request.last_log_id.as_ref());
        let source = self.check(request.envelope.as_ref(), last)?;
        let request = convert::read_vote_request(request)?;
        let candidate = request.vote.leader_id.node_id;
        if candidate != source.node_id {
            let cause = format!(
                "node {} requested a vote for a different node, {candidate}",
                source.node_id
            );
            return Err(PeerError::Unreadable(cause));
        }
        Ok(request)
    }

    pub async fn serve_transfer_leader(
        &self,
        request: proto::TransferLeaderRequest,
    ) -> Result<proto::TransferLeaderResponse, PeerError> {
        self.check(request.envelope.as_ref(), reach_of(request.from_leader.as_ref()))?;
        let request = convert::read_transfer_leader(&request, self.own.node_id)?;
        let response = self.engine.take_leadership(request).await?;
        Ok(convert::write_transfer_response(response))
    }

    /// Begins to receive a snapshot: its pieces follow.
    pub fn receive_snapshot(
        &self,
        start: &proto::install_snapshot_request::Start,
    ) -> Result<SnapshotReceiver, PeerError> {
        self.check(start.envelope.as_ref(), reach_of(start.vote.as_ref()))?;
        let (vote, meta) = convert::read_snapshot_start(start)?;
        if start.size_bytes > SNAPSHOT_BYTES_MAX {
            let cause = format!(
                "the snapshot is too large: {} bytes, the limit is {SNAPSHOT_BYTES_MAX}",
                start.size_bytes
            );
            return Err(PeerError::Unreadable(cause));
        }
        let alone = self.receiving.clone().try_acquire_owned().map_err(|_| PeerError::Busy)?;
        let incoming = self.snapshots.receive(INCOMING_COUNT.fetch_add(1, Ordering::Relaxed))?;
        let size_bytes = start.size_bytes;
        Ok(SnapshotReceiver { incoming: Some(incoming), vote, meta, size_bytes, _alone: alone })
    }

    /// Installs a snapshot whose pieces are all there. Until it is known to be whole, nothing is replaced by it.
    pub async fn install_snapshot(
        &self,
        mut receiver: SnapshotReceiver,
    ) -> Result<proto::InstallSnapshotResponse, PeerError> {
        let (incoming, offered) = (receiver.take()?, receiver.meta.clone());
        if incoming.size_bytes() != receiver.size_bytes {
            let found = incoming.size_bytes();
            let cause =
                format!("incomplete snapshot: received {found} of {} bytes", receiver.size_bytes);
            return Err(PeerError::Unreadable(cause));
        }
        let checked = on_blocking_thread(move || incoming.finish(&offered)).await?;
        self.check_snapshot_position(&receiver.meta)?;
        let snapshot = Snapshot { meta: receiver.meta.clone(), snapshot: checked? };
        let response = self.engine.install_snapshot(receiver.vote, snapshot).await?;
        Ok(convert::write_snapshot_response(&response))
    }

    /// Protects the library, which stops as if it were damaged when a snapshot contradicts the entries committed here.
    fn check_snapshot_position(&self, meta: &SnapshotMeta) -> Result<(), PeerError> {
        let committed = self.metrics.borrow_watched().local_committed;
        match (committed, meta.last_log_id) {
            (Some(committed), Some(last)) if last > committed && last.index <= committed.index => {
                let cause = format!(
                    "the snapshot ends at {last}, which conflicts with this node's committed entry \
                     {committed}"
                );
                Err(PeerError::Unreadable(cause))
            }
            _ => Ok(()),
        }
    }

    /// Returns the sender, whose log is known to have `reached` that entry.
    pub(super) fn check(
        &self,
        envelope: Option<&proto::Envelope>,
        reached: Option<LogId>,
    ) -> Result<Member, PeerError> {
        let missing = |what: &str| PeerError::Unreadable(format!("{what} of a message is missing"));
        let envelope = envelope.ok_or_else(|| missing("the envelope"))?;
        let read = |peer: Option<&proto::Peer>, what| {
            let (node_id, peer) = peer_from_proto(peer.ok_or_else(|| missing(what))?)?;
            Ok::<_, PeerError>(Member { node_id, peer })
        };
        let source = read(envelope.source.as_ref(), "the source")?;
        let target = read(envelope.target.as_ref(), "the target")?;
        let checked = self.check_members(&source, target, reached);
        if let Err(error) = &checked {
            self.log_once(&source, error);
        }
        checked.map(|()| source)
    }

    fn check_members(
        &self,
        source: &Member,
        target: Member,
        reached: Option<LogId>,
    ) -> Result<(), PeerError> {
        let own = &self.own;
        if target.node_id != own.node_id || target.peer.dir_id != own.peer.dir_id {
            let (target, own) = (Box::new(target), Box::new(own.clone()));
            return Err(PeerError::NotTheTarget { target, own });
        }
        let other_disk = |known: DirId| PeerError::AnotherDisk {
            node_id: source.node_id,
            known,
            found: source.peer.dir_id,
        };
        if source.node_id == own.node_id {
            return Err(other_disk(own.peer.dir_id));
        }
        let metrics = self.metrics.borrow_watched();
        match metrics.membership_config.membership().get_node(&source.node_id) {
            Some(known) if known.dir_id != source.peer.dir_id => {
                let is_successor = reached > *metrics.membership_config.log_id();
                if is_successor { Ok(()) } else { Err(other_disk(known.dir_id)) }
            }
            Some(known)
                if known.fingerprint.zip(source.peer.fingerprint).is_some_and(|(a, b)| a != b) =>
            {
                Err(PeerError::AnotherCertificate { node_id: source.node_id })
            }
            _ => Ok(()),
        }
    }

    fn log_once(&self, source: &Member, error: &PeerError) {
        let mut refused = self.refused.lock();
        if refused.len() >= REFUSED_MAX {
            refused.clear();
        }
        if refused.insert((source.node_id, source.peer.dir_id)) {
            // Every controller with a new disk is called under its old one for a moment.
            tracing::warn!(
                node_id = source.node_id, %error,
                "rejecting Raft messages from another controller"
            );
        }
    }
}

/// A leader's log is later than every entry of an earlier leader.
pub(super) fn reach_of(leader: Option<&proto::Vote>) -> Option<LogId> {
    leader.map(|vote| LogId { leader_id: vote_from_proto(vote).leader_id, index: 0 })
}

impl SnapshotReceiver {
    /// The next bytes of the file. After an error there is no way on.
    pub async fn append(&mut self, piece: Bytes) -> Result<(), PeerError> {
        let mut incoming = self.take()?;
        let left = self.size_bytes.saturating_sub(incoming.size_bytes());
        if piece.len() as u64 > left {
            let cause =
                format!("the snapshot exceeds its declared size of {} bytes", self.size_bytes);
            return Err(PeerError::Unreadable(cause));
        }
        let (incoming, appended) = on_blocking_thread(move || {
            let appended = incoming.append(&piece);
            (incoming, appended)
        })
        .await?;
        appended?;
        self.incoming = Some(incoming);
        Ok(())
    }

    fn take(&mut self) -> Result<Incoming, PeerError> {
        let ended = || PeerError::Storage("an earlier chunk could not be stored".to_owned());
        self.incoming.take().ok_or_else(ended)
    }
}

async fn on_blocking_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, PeerError> {
    let done = runtime::on_blocking_thread(work).await;
    done.map_err(|error| PeerError::Storage(error.to_string()))
}

impl From<CodecError> for PeerError {
    fn from(error: CodecError) -> Self {
        Self::Unreadable(error.to_string())
    }
}

impl From<SnapshotError> for PeerError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Damaged { cause, .. } => Self::Unreadable(cause),
            error @ SnapshotError::Io { .. } => Self::Storage(error.to_string()),
        }
    }
}
