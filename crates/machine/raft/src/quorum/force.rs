//! C10: one survivor becomes the whole quorum, when a majority of the disks is lost.
//!
//! An entry is appended to its log by hand. It makes the survivor the only voter and the others learners, which `replace` then brings back,
//! with an empty disk or with their old one. Two things keep the old quorum from coming back to life beside it:
//!
//! - The survivor gets a new disk id, so it refuses whatever the old voters send.
//! - The entry's term is far ahead, so every old voter that hears of it follows.

use std::collections::{BTreeMap, BTreeSet};

use super::form::Answer;
use super::{Quorum, QuorumOptions, Voter};
use crate::error::StartError;
use crate::identity::{self, Identity};
use crate::types::{Entry, LeaderId, LogId, Membership, Payload, end_of};

/// More elections than the old voters can have held since the survivor last heard of them.
const TERMS_SKIPPED: u64 = 1_000_000;

/// Why a quorum is not forced. Nothing was changed, unless the disk has failed.
#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    #[error(
        "this data directory holds no metadata; run the command on the controller that has kept its disk"
    )]
    Empty,
    #[error(
        "the cluster has a quorum, or had one seconds ago, as controller {node_id} reports; start this controller as usual"
    )]
    HasQuorum { node_id: u64 },
    #[error(
        "a majority of the voters have their disks ({voter_ids:?}); start this controller as usual"
    )]
    HasMajority { voter_ids: Vec<u64> },
    #[error("controller {node_id} has more of the metadata; stop it, and run the command there")]
    Behind { node_id: u64 },
    #[error(transparent)]
    Disk(#[from] StartError),
}

impl Quorum {
    /// For a member that was opened and is not served. Asks the others, and returns the voters that did not respond with their disks.
    pub async fn check_force(&self) -> Result<Vec<u64>, ForceError> {
        let members = self.describe().members;
        if members.is_empty() {
            return Err(ForceError::Empty);
        }
        let addresses = members.iter().map(|it| Voter {
            node_id: it.member.node_id,
            endpoint: it.member.peer.endpoint.clone(),
        });
        let mut answers = self.ask_all(&Vec::from_iter(addresses)).await;
        if let Some(led) = answers.iter().find(|answer| answer.is_led) {
            return Err(ForceError::HasQuorum { node_id: led.member.node_id });
        }
        answers.retain(|answer| members.iter().any(|it| it.member.has_disk_of(&answer.member)));
        let alive = || answers.iter().map(|answer| &answer.member).chain([&self.own]);
        let (mut voter_ids, mut lost) = (Vec::new(), Vec::new());
        for voter in members.iter().filter(|it| it.is_voter).map(|it| &it.member) {
            let ids =
                if alive().any(|it| it.has_disk_of(voter)) { &mut voter_ids } else { &mut lost };
            ids.push(voter.node_id);
        }
        if voter_ids.len() > lost.len() {
            return Err(ForceError::HasMajority { voter_ids });
        }
        let last = self.engine.log().extent().last;
        match answers.iter().filter(|it| it.last > last).max_by_key(|it| it.last) {
            Some(Answer { member, .. }) => Err(ForceError::Behind { node_id: member.node_id }),
            None => Ok(lost),
        }
    }

    /// Makes this member the only voter, and ends its part in this process. If that is interrupted, it can be done again.
    pub async fn force(&self, options: &QuorumOptions) -> Result<(), StartError> {
        let (node_id, dir_id) = (self.own.node_id, options.new_dir_id);
        let members = self.describe().members.into_iter().map(|it| it.member);
        let mut peers: BTreeMap<_, _> = members.map(|it| (it.node_id, it.peer)).collect();
        peers.insert(node_id, crate::Peer { dir_id, ..self.own.peer.clone() });
        let membership = Membership::new(vec![BTreeSet::from([node_id])], peers)
            .map_err(|error| StartError::Engine(error.to_string()))?;

        self.engine.shutdown().await;
        let log = self.engine.log();
        let extent = log.extent();
        let term = extent.vote.map_or(0, |vote| vote.leader_id.term) + TERMS_SKIPPED;
        let log_id = LogId { leader_id: LeaderId { term, node_id }, index: end_of(extent.last) };
        let entry = Entry { log_id, payload: Payload::Membership(membership) };
        log.append_forced(&entry).await.map_err(StartError::io("write to", &options.dir))?;
        identity::write(options.fs.as_ref(), &options.dir, Identity { node_id, dir_id })
    }
}
