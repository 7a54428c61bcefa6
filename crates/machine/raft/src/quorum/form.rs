//! How a quorum of several begins, and how a member finds the one it belongs to.
//!
//! A quorum is made once. The voter with the lowest id makes it, and only after every voter of the list has said, with the identity of
//! its disk, that this disk has never held a vote or an entry: a voter whose disk was wiped meets others that remember, and can never make
//! a second cluster beside the first. Everybody else waits until the log makes its disk a voter, and campaigns only then.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_proto::internal::metadata::v1::SupportedFeature;
use thalweg_proto::internal::raft::v1 as proto;

use super::Quorum;
use crate::codec::{optional_log_id_from_proto, peer_from_proto};
use crate::error::StartError;
use crate::network::{Member, TransportError};
use crate::types::LogId;

/// How long one voter may take to say who it is, and how long to wait before all are asked again.
pub(super) const IDENTIFY_TIME_MAX: Duration = Duration::from_secs(1);
const ASK_INTERVAL: Duration = Duration::from_millis(200);

/// One of the first voters, as the settings name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub node_id: u64,
    /// `host:port`
    pub endpoint: String,
}

/// What a voter has said about itself.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) endpoint: String,
    pub(super) member: Member,
    pub(super) initialised: bool,
    /// As it knows the membership.
    pub(super) members: Vec<Member>,
    pub(super) voter_ids: BTreeSet<u64>,
    pub(super) last: Option<LogId>,
    pub(super) is_led: bool,
    pub(super) features: Vec<SupportedFeature>,
}

impl Quorum {
    /// Returns when this member is a voter, and lets it campaign. Makes the quorum if that is for this member to do. Waits as long as it
    /// takes; drop the future to stop.
    pub async fn form(&self, first_voters: &[Voter]) -> Result<(), StartError> {
        let (mut waiting_told, mut demoted_by) = (false, None);
        loop {
            let answers = self.ask_all(first_voters).await;
            // Two former voters would otherwise elect each other, beside the quorum that has gone on without their disks.
            let demoting = answers.iter().filter(|answer| answer.has_demoted(&self.own));
            demoted_by = demoting.map(|answer| answer.last).fold(demoted_by, Ord::max);
            if !self.engine.is_initialised().await?
                && let Some(voters) = self.voters_to_begin_with(first_voters, &answers)
            {
                tracing::info!(
                    voter_count = voters.len(),
                    "all voters are new; forming a new quorum"
                );
                self.engine.initialise(voters).await?;
            }
            if self.engine.log().extent().last >= demoted_by && self.is_voter().await? {
                self.engine.allow_elections();
                return Ok(());
            }
            if !waiting_told && answers.iter().any(|answer| answer.initialised) {
                waiting_told = true;
                tracing::info!(
                    "quorum already exists; waiting for it to make this disk a voter. An old copy \
                     of a directory may never become one: move it away"
                );
            }
            tokio::time::sleep(ASK_INTERVAL).await;
        }
    }

    pub(super) async fn ask_all(&self, voters: &[Voter]) -> Vec<Answer> {
        let others = voters.iter().filter(|voter| voter.node_id != self.own.node_id);
        let asked = others.map(|voter| async move {
            let asked = self.engine.identify(&voter.endpoint, IDENTIFY_TIME_MAX);
            let answer = asked.await.and_then(|answer| Answer::read(&voter.endpoint, answer));
            match answer {
                Ok(answer) => Some(answer),
                Err(error) => {
                    tracing::debug!(
                        voter = voter.node_id, %error,
                        "voter did not respond"
                    );
                    None
                }
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// All initial voters with their disks, if this member is to create the quorum now.
    fn voters_to_begin_with(&self, first: &[Voter], answers: &[Answer]) -> Option<Vec<Member>> {
        let lowest = first.iter().map(|voter| voter.node_id).min()?;
        if lowest != self.own.node_id {
            return None;
        }
        let voters = first.iter().map(|voter| {
            if voter.node_id == self.own.node_id {
                return Some(self.own.clone());
            }
            let answer = answers.iter().find(|answer| answer.endpoint == voter.endpoint)?;
            if answer.member.node_id != voter.node_id {
                tracing::error!(
                    endpoint = answer.endpoint,
                    listed = voter.node_id,
                    found = answer.member.node_id,
                    "controller at this endpoint has a different node id than controller.voters \
                     lists"
                );
                return None;
            }
            let peer = crate::types::Peer {
                endpoint: voter.endpoint.clone(),
                ..answer.member.peer.clone()
            };
            (!answer.initialised && !peer.dir_id.is_zero())
                .then_some(Member { node_id: voter.node_id, peer })
        });
        voters.collect()
    }
}

impl Answer {
    /// Whether it knows the member's id as a learner, or with another disk.
    fn has_demoted(&self, member: &Member) -> bool {
        let known = self.members.iter().find(|it| it.node_id == member.node_id);
        known.is_some_and(|it| !it.has_disk_of(member) || !self.voter_ids.contains(&it.node_id))
    }

    pub(super) fn read(
        endpoint: &str,
        answer: proto::IdentifyResponse,
    ) -> Result<Self, TransportError> {
        let failed = |error: &dyn std::fmt::Display| TransportError::Failed(error.to_string());
        let read = |peer: &proto::Peer| {
            let (node_id, peer) = peer_from_proto(peer).map_err(|error| failed(&error))?;
            Ok(Member { node_id, peer })
        };
        let own = proto::Peer {
            node_id: answer.node_id,
            dir_id: answer.dir_id,
            endpoint: endpoint.to_owned(),
            fingerprint: answer.fingerprint,
        };
        let proto::Membership { voter_sets, peers: members } =
            answer.membership.unwrap_or_default();
        Ok(Self {
            endpoint: endpoint.to_owned(),
            member: read(&own)?,
            initialised: answer.initialised,
            members: members.iter().map(read).collect::<Result<_, _>>()?,
            voter_ids: voter_sets.into_iter().flat_map(|set| set.node_ids).collect(),
            last: optional_log_id_from_proto(answer.last_log_id.as_ref()),
            is_led: answer.is_led,
            features: answer.features,
        })
    }
}
