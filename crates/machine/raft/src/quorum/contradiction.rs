//! C8: a member stops when its leader contradicts what it has applied.
//!
//! Raft rules that out unless disks go back in time. Voters restored from older copies can elect each other without the one that survived.
//! The library would cut the survivor's log or skip entries that it seems to have, and go on with a state that no other voter has.

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use thalweg_proto::internal::raft::v1 as proto;
use tokio::sync::watch;

use super::Quorum;
use super::serve::reach_of;
use crate::error::{Contradicted, PeerError};
use crate::types::{LogId, TypeConfig};

impl Quorum {
    /// `Some` once this member has stopped for that reason. Its disk is as it was.
    pub fn contradiction(&self) -> watch::Receiver<Option<Contradicted>> {
        self.contradiction.subscribe()
    }

    /// For an owner that finds the contradiction in its own state. Only a member's message counts.
    pub async fn contradicted_by(&self, request: &proto::AppendEntriesRequest) -> PeerError {
        match self.check(request.envelope.as_ref(), reach_of(request.vote.as_ref())) {
            Ok(source) => self.stop_contradicted(source.node_id).await,
            Err(error) => error,
        }
    }

    pub(super) async fn stop_contradicted(&self, leader: u64) -> PeerError {
        let contradicted = Contradicted { leader };
        if self.contradiction.send_replace(Some(contradicted)).is_none() {
            tracing::error!("{contradicted}");
            self.engine.shutdown().await;
        }
        PeerError::Stopped(contradicted.to_string())
    }

    /// Any leader's commit position must agree with the entries applied here. So must all entries of a leader that is not deposed.
    pub(super) fn is_contradicted_by(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let (applied, vote) = {
            let metrics = self.metrics.borrow_watched();
            (metrics.last_applied, metrics.vote)
        };
        let Some(applied) = applied else { return false };
        let conflicts = |theirs: LogId| {
            if theirs.index <= applied.index {
                self.engine.log().log_id_at(theirs.index).is_some_and(|own| own != theirs)
            } else {
                theirs.leader_id < applied.leader_id
            }
        };
        // The vote in the metrics may be older than the entry that was applied last.
        let is_deposed = request.vote.leader_id < vote.leader_id.max(applied.leader_id);
        let mut log =
            request.prev_log_id.into_iter().chain(request.entries.iter().map(|it| it.log_id));
        request.leader_commit.is_some_and(conflicts) || (!is_deposed && log.any(conflicts))
    }
}
