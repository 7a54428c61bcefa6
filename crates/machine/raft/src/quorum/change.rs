//! Describes the membership, adds and removes voters, and transfers leadership.
//!
//! A new member first follows as a learner, and votes only when it has nearly everything; so an empty disk never counts for a majority.
//! One change at a time, and none that would leave the quorum without a majority of voters that answer.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use thalweg_types::{DirId, LogIndex, NodeId};
use tokio::time::Instant;

use super::engine::Change;
use super::form::{Answer, IDENTIFY_TIME_MAX};
use super::{Leadership, Quorum, node_id_of};
use crate::network::Member;

/// How long a learner may take until it is a voter. It stays a learner after that.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(60);

/// Entries a learner may be behind when it is made a voter: a flush or two.
const LAG_ENTRIES_MAX: u64 = 64;

/// How often the members' progress is looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// How long the voters may take to show that they are alive, in election timeouts.
const ANSWER_TIMEOUTS: u32 = 2;

/// How long the next leader may take, in election timeouts.
const TRANSFER_TIMEOUTS: u32 = 4;

/// A change of the membership, or of the lead, did not happen, or it is not known whether it did.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error(
        "this node is not the quorum leader{}",
        leader.map(|node| format!("; the leader is node {node}")).unwrap_or_default()
    )]
    NotLeader { leader: Option<NodeId> },
    #[error("another quorum membership change is in progress")]
    UnderWay,
    #[error("the quorum would lose its majority: {cause}")]
    WouldLoseQuorum { cause: String },
    #[error("node {node_id} is not a member of the quorum")]
    Unknown { node_id: u64 },
    #[error("node {node_id} is already a voter")]
    AlreadyVoter { node_id: u64 },
    #[error(
        "node {node_id} still responds with disk {known}, so the node with disk {found} cannot \
         replace it: stop the old one first, or give the new one another id"
    )]
    AnotherDisk { node_id: u64, known: DirId, found: DirId },
    #[error("the node at {endpoint} is node {found}, not node {expected}")]
    AnotherNode { endpoint: String, expected: u64, found: u64 },
    #[error("the node at {endpoint} has been a member of another quorum")]
    AnotherQuorum { endpoint: String },
    #[error("no response from {endpoint}: {cause}")]
    Unreachable { endpoint: String, cause: String },
    #[error(
        "node {node_id} did not catch up in time; it keeps replicating as a learner, and \
         becomes a voter when it has"
    )]
    NotCaughtUp { node_id: u64 },
    #[error("the change was refused: {cause}")]
    Refused { cause: String },
    #[error("the outcome of the change is unknown: {cause}")]
    OutcomeUnknown { cause: String },
}

/// The quorum as one member sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumState {
    /// The highest term this member has heard of.
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Of that leader; absent while none of its entries is applied here.
    pub epoch: Option<LogIndex>,
    /// Last entry in this member's log.
    pub last: Option<LogIndex>,
    pub committed: Option<LogIndex>,
    pub applied: Option<LogIndex>,
    /// In order of node id, voters and learners.
    pub members: Vec<MemberState>,
}

/// One member. What it has and when it was heard of is known to the leader only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberState {
    pub member: Member,
    pub is_voter: bool,
    /// Last entry known to be on its disk.
    pub matched: Option<LogIndex>,
    /// Since it last answered.
    pub last_heard: Option<Duration>,
}

impl Quorum {
    pub fn describe(&self) -> QuorumState {
        let metrics = self.metrics.borrow_watched();
        let index = |id: Option<crate::types::LogId>| id.map(|id| LogIndex(id.index));
        let membership = metrics.membership_config.membership();
        let members = membership.nodes().map(|(id, peer)| {
            let is_own = *id == self.own.node_id;
            let matched = match metrics.replication.as_ref() {
                Some(_) if is_own => metrics.last_log_index.map(LogIndex),
                Some(progress) => index(progress.get(id).copied().flatten()),
                None => None,
            };
            let heard =
                metrics.heartbeat.as_ref().and_then(|heard| heard.get(id).copied().flatten());
            MemberState {
                member: Member { node_id: *id, peer: peer.clone() },
                is_voter: membership.voter_ids().any(|voter| voter == *id),
                matched,
                last_heard: if is_own {
                    Some(Duration::ZERO)
                } else {
                    heard.map(|at| at.into_inner().elapsed())
                },
            }
        });
        QuorumState {
            term: metrics.vote.leader_id.term,
            leader: metrics.current_leader.and_then(node_id_of),
            epoch: self.progress.epoch_of(metrics.vote.leader_id),
            last: metrics.last_log_index.map(LogIndex),
            committed: index(metrics.local_committed),
            applied: index(metrics.last_applied),
            members: members.collect(),
        }
    }

    /// Makes the node at `endpoint` a voter, once it has caught up. It must be `node_id`.
    ///
    /// For a voter that has another certificate than it is known by, this records the new one.
    pub async fn add_voter(&self, node_id: u64, endpoint: &str) -> Result<(), ChangeError> {
        let _alone = self.begin_change()?;
        let answer = self.ask(endpoint).await?;
        let state = self.describe();
        let known = state.members.iter().find(|known| known.member.node_id == node_id);
        if let Some(known) = known
            && let Some(member) = with_new_fingerprint(&known.member, &answer)
        {
            self.engine.change(Change::Move(member)).await?;
            if known.is_voter {
                return Ok(());
            }
        }
        self.take_as_learner(node_id, answer).await?;
        self.wait_until_caught_up(node_id).await?;
        self.engine.change(Change::Promote(node_id)).await
    }

    /// A member that had another disk under this id stops being a voter first, so the new disk never stands for the old one's promises.
    pub(super) async fn take_as_learner(
        &self,
        node_id: u64,
        answer: Answer,
    ) -> Result<(), ChangeError> {
        let state = self.describe();
        check_new_voter(&state, node_id, &answer)?;
        let Some(known) = state.members.iter().find(|known| known.member.node_id == node_id) else {
            self.check_majority(Some(node_id), None).await?;
            return self.engine.change(Change::AddLearner(answer.member)).await;
        };
        if known.member.has_disk_of(&answer.member) {
            return self.check_majority(Some(node_id), None).await;
        }
        if self.responds(known) {
            let (known, found) = (known.member.peer.dir_id, answer.member.peer.dir_id);
            return Err(ChangeError::AnotherDisk { node_id, known, found });
        }
        if known.is_voter {
            self.check_majority(None, Some(node_id)).await?;
            self.engine.change(Change::Demote(node_id)).await?;
        }
        self.engine.change(Change::Move(answer.member)).await
    }

    pub(super) fn responds(&self, member: &MemberState) -> bool {
        member.last_heard.is_some_and(|ago| ago < self.election_timeout)
    }

    /// It must have the newest membership, because until then the library may still report what an earlier disk had.
    pub(super) fn has_caught_up(&self, node_id: u64) -> bool {
        let changed_at =
            self.metrics.borrow_watched().membership_config.log_id().map(|id| id.index);
        let state = self.describe();
        let learner = state.members.iter().find(|known| known.member.node_id == node_id);
        learner.and_then(|learner| learner.matched).is_some_and(|LogIndex(matched)| {
            Some(matched) >= changed_at && Some(LogIndex(matched + LAG_ENTRIES_MAX)) >= state.last
        })
    }

    /// Takes a member out: a voter, or a learner that never became one.
    pub async fn remove_voter(&self, node_id: u64) -> Result<(), ChangeError> {
        let _alone = self.begin_change()?;
        let known = self.describe().members.into_iter().find(|it| it.member.node_id == node_id);
        if known.ok_or(ChangeError::Unknown { node_id })?.is_voter {
            self.check_majority(None, Some(node_id)).await?;
        }
        self.engine.change(Change::Remove(node_id)).await
    }

    /// Hands the lead over, and returns when this member does not lead any more.
    pub async fn transfer_leadership(&self, target: u64) -> Result<(), ChangeError> {
        let _alone = self.begin_change()?;
        let state = self.describe();
        let is_voter = |known: &MemberState| known.is_voter && known.member.node_id == target;
        if !state.members.iter().any(is_voter) {
            return Err(ChangeError::Unknown { node_id: target });
        }
        if target == self.own.node_id {
            return Ok(());
        }
        self.engine.transfer_leadership(target).await?;
        let mut leadership = self.leadership();
        let gone = leadership.wait_for(|now| !matches!(now, Leadership::Leading { .. }));
        match tokio::time::timeout(self.election_timeout * TRANSFER_TIMEOUTS, gone).await {
            Ok(_) => Ok(()),
            Err(_) => {
                let cause = format!("node {target} has not become the leader yet");
                Err(ChangeError::OutcomeUnknown { cause })
            }
        }
    }

    /// If this member leads, records the certificates of the members that joined without TLS and so have none recorded.
    pub async fn learn_fingerprints(&self) -> Result<(), ChangeError> {
        if !matches!(*self.leadership.borrow(), Leadership::Leading { .. }) {
            return Ok(());
        }
        for MemberState { member, .. } in self.describe().members {
            if member.peer.fingerprint.is_none()
                && let Ok(answer) = self.ask(&member.peer.endpoint).await
                && let Some(learnt) = with_new_fingerprint(&member, &answer)
            {
                let _alone = self.begin_change()?;
                // It may have been removed while it was asked, and the change would add it again.
                if self.describe().members.iter().any(|known| known.member == member) {
                    self.engine.change(Change::Move(learnt)).await?;
                }
            }
        }
        Ok(())
    }

    /// Updates this leader's endpoint and certificate in the membership, if they have changed.
    pub async fn announce_endpoint(&self) -> Result<(), ChangeError> {
        let own = &self.own;
        let known = self.describe().members.into_iter().map(|known| known.member);
        match known.into_iter().find(|known| known.node_id == own.node_id) {
            Some(known) if known.peer.dir_id == own.peer.dir_id && known != *own => {
                self.engine.change(Change::Move(own.clone())).await
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn ask(&self, endpoint: &str) -> Result<Answer, ChangeError> {
        let asked = self.engine.identify(endpoint, IDENTIFY_TIME_MAX).await;
        asked.and_then(|answer| Answer::read(endpoint, answer)).map_err(|error| {
            ChangeError::Unreachable { endpoint: endpoint.to_owned(), cause: error.to_string() }
        })
    }

    pub(super) fn begin_change(&self) -> Result<tokio::sync::SemaphorePermit<'_>, ChangeError> {
        self.check_leading()?;
        self.changing.try_acquire().map_err(|_| ChangeError::UnderWay)
    }

    pub(super) fn check_leading(&self) -> Result<(), ChangeError> {
        match *self.leadership.borrow() {
            Leadership::Leading { .. } => Ok(()),
            Leadership::Following { leader } => {
                Err(ChangeError::NotLeader { leader: Some(leader) })
            }
            Leadership::Undecided | Leadership::Stopped => {
                Err(ChangeError::NotLeader { leader: None })
            }
        }
    }

    /// Waits until a majority of the future voters has answered. The one that is `added` has just done so.
    ///
    /// Only answers to heartbeats from now on count. If voter 3 died a moment ago, its last answer is still recent, but removing voter 2
    /// would leave a quorum that can never commit again.
    pub(super) async fn check_majority(
        &self,
        added: Option<u64>,
        removed: Option<u64>,
    ) -> Result<(), ChangeError> {
        let began = Instant::now();
        loop {
            let waited = began.elapsed();
            let state = self.describe();
            self.check_leading()?;
            let stays = |it: &&MemberState| it.is_voter && Some(it.member.node_id) != removed;
            let has_answered = |it: &MemberState| it.last_heard.is_some_and(|ago| ago <= waited);
            let answers = state.members.iter().filter(stays).map(has_answered);
            let answers: Vec<bool> = answers.chain(added.map(|_| true)).collect();
            let answering_count = answers.iter().filter(|answers| **answers).count();
            if answering_count * 2 > answers.len() {
                return Ok(());
            }
            if waited >= self.election_timeout * ANSWER_TIMEOUTS {
                let cause = format!(
                    "only {answering_count} of {} voters would be reachable",
                    answers.len()
                );
                return Err(ChangeError::WouldLoseQuorum { cause });
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    async fn wait_until_caught_up(&self, node_id: u64) -> Result<(), ChangeError> {
        let near = async {
            loop {
                self.check_leading()?;
                if self.has_caught_up(node_id) {
                    return Ok(());
                }
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
        };
        let waited = tokio::time::timeout(CATCH_UP_TIME_MAX, near).await;
        waited.unwrap_or(Err(ChangeError::NotCaughtUp { node_id }))
    }
}

/// `None` unless the answer is that member's, from its own address, and names another fingerprint.
fn with_new_fingerprint(known: &Member, answer: &Answer) -> Option<Member> {
    let mut member = known.clone();
    member.peer.fingerprint = answer.member.peer.fingerprint;
    (member != *known && member == answer.member).then_some(member)
}

/// Checks that the node that answered may become a voter.
fn check_new_voter(state: &QuorumState, node_id: u64, answer: &Answer) -> Result<(), ChangeError> {
    let (endpoint, found) = (&answer.endpoint, &answer.member);
    if found.node_id != node_id {
        return Err(ChangeError::AnotherNode {
            endpoint: endpoint.clone(),
            expected: node_id,
            found: found.node_id,
        });
    }
    if i32::try_from(node_id).is_err() {
        return Err(ChangeError::Refused { cause: format!("node id {node_id} is too large") });
    }
    if found.peer.dir_id.is_zero() {
        return Err(ChangeError::Refused { cause: "the node has no directory id".to_owned() });
    }
    if let Some(known) = state.members.iter().find(|known| known.member.has_disk_of(found)) {
        return if known.is_voter { Err(ChangeError::AlreadyVoter { node_id }) } else { Ok(()) };
    }
    let is_one_of_us = |theirs| state.members.iter().any(|known| known.member.has_disk_of(theirs));
    if !answer.members.is_empty() && !answer.members.iter().any(is_one_of_us) {
        return Err(ChangeError::AnotherQuorum { endpoint: endpoint.clone() });
    }
    Ok(())
}
