//! A consumer's membership of its group, by the consumer protocol (KIP-848) or the classic one.
//!
//! ```text
//!   coordinator ◄── calls ── Membership ── Assigned, Revoke, Lost ──► consumer
//!               ── answers ─►           ◄──────── released ──────────
//! ```
//!
//! - A partition is reported as given up only after the consumer has released it. Heartbeats go on meanwhile.
//! - A member that the coordinator no longer knows loses all partitions at once, and joins again.
//! - One call to the coordinator is under way at a time. Lookups of topics run beside it, so that they never delay a heartbeat.
//!
//! A gateway drives the same rules for its gRPC clients through [`Hosted`].

mod classic;
mod consumer;
mod hosted;
mod member;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka_codec::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};
use thalweg_types::{
    ErrorCode, GroupId, InstanceId, MemberId, Moment, TopicId, TopicName, TopicPartition,
};

use crate::Pattern;
use crate::classic::Assignor;
use crate::wire::{Token, error_code};
pub use hosted::{Assigning, Hosted, TopicKey};
use member::Member;
pub use member::Refusal;

/// The most attempts to leave the group. After that, the coordinator removes the member when its session times out.
const LEAVE_TRIES_MAX: u8 = 3;

/// One consumer in one group.
#[derive(Debug)]
pub struct Membership {
    member: Member,
    rules: Rules,
    presence: Presence,
    /// The call to the coordinator that is under way.
    flight: Option<Token>,
    last_token: Token,
}

/// How the member enters its group.
#[derive(Debug, Clone)]
pub struct Terms {
    pub group: GroupId,
    /// Makes it a static member (KIP-345).
    pub instance: Option<InstanceId>,
    pub rack: Option<String>,
    pub subscription: Subscription,
    pub protocol: Protocol,
    /// For the consumer protocol. `None` leaves the choice to the coordinator.
    pub remote_assignor: Option<String>,
    /// For the classic protocol: at least one, the preferred one first.
    pub assignors: Vec<Assignor>,
    pub session_timeout_ms: u64,
    pub heartbeat_interval_ms: u64,
    pub rebalance_timeout_ms: u64,
    pub retry_ms: u64,
    /// How often a classic member looks for new topics and partitions.
    pub topics_age_ms: u64,
}

/// The topics that a member wants to read.
#[derive(Debug, Clone)]
pub enum Subscription {
    Topics(BTreeSet<TopicName>),
    /// The expression as it was written, and compiled.
    Matching(String, Pattern),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// The consumer protocol if the cluster and the group take it, else the classic one.
    Auto,
    Consumer,
    Classic,
}

/// A request to send. All but `Topics` go to the coordinator.
#[derive(Debug, Clone)]
pub enum Call {
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest),
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    /// Names the member in the form of version 3 and later.
    Leave(LeaveGroupRequest),
    /// Fresh metadata of these topics, or of all.
    Topics(Option<BTreeSet<TopicName>>),
}

/// The outcome of a [`Call`].
#[derive(Debug, Clone)]
pub enum Answer {
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    Topics(Catalog),
    /// The coordinator does not have this call.
    Unsupported,
    Lost,
}

/// The topics that exist.
pub type Catalog = BTreeMap<TopicName, Listed>;

/// A topic, as the cluster describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listed {
    pub id: TopicId,
    pub partition_count: i32,
    pub is_internal: bool,
}

/// What the consumer has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Assigned(Vec<TopicPartition>),
    /// Finish with these, commit, then call [`Membership::released`] with this number.
    Revoke(u64, Vec<TopicPartition>),
    /// These may be another member's already. Nothing of them may be committed.
    Lost(Vec<TopicPartition>),
    /// The coordinator has refused the member for good.
    Failed(ErrorCode, Option<String>),
}

#[derive(Debug)]
enum Rules {
    Consumer(consumer::Rules),
    Classic(classic::Rules),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Inside,
    Leaving { tries_left: u8, rejoins: bool },
    Outside,
}

impl Membership {
    /// `id` must be unique. The consumer protocol uses it, while a classic coordinator gives its own.
    pub fn new(terms: Terms, id: MemberId) -> Self {
        let (rules, member) = begin(terms, id);
        Self {
            member,
            rules,
            presence: Presence::Inside,
            flight: None,
            last_token: Token::default(),
        }
    }

    /// Call it until it returns `None`. Each call must be answered, if only with [`Answer::Lost`].
    pub fn poll_call(&mut self, now: Moment) -> Option<(Token, Call)> {
        if self.flight.is_none()
            && let Some(call) = self.coordinator_call(now)
        {
            return Some((*self.flight.insert(self.last_token.raise()), call));
        }
        if self.member.lookup_due.is_none_or(|due| due > now) {
            return None;
        }
        self.member.lookup_due = None;
        let topics = match (&self.member.terms.subscription, &self.rules) {
            (Subscription::Matching(..), _) => None,
            (Subscription::Topics(topics), Rules::Consumer(_)) => Some(topics.clone()),
            (Subscription::Topics(topics), Rules::Classic(rules)) => {
                Some(topics | rules.led_topics())
            }
        };
        Some((*self.member.lookup.insert(self.last_token.raise()), Call::Topics(topics)))
    }

    fn coordinator_call(&mut self, now: Moment) -> Option<Call> {
        match (self.presence, &mut self.rules) {
            (Presence::Inside, rules) => rules.poll_call(&mut self.member, now),
            (Presence::Leaving { .. }, _) if now < self.member.due => None,
            (Presence::Leaving { .. }, Rules::Consumer(_)) => Some(consumer::goodbye(&self.member)),
            (Presence::Leaving { .. }, Rules::Classic(_)) => Some(classic::goodbye(&self.member)),
            (Presence::Outside, _) => None,
        }
    }

    pub fn on_answer(&mut self, token: Token, answer: Answer, now: Moment) {
        if self.member.lookup.take_if(|lookup| *lookup == token).is_some() {
            return self.on_topics(answer, now);
        }
        if self.flight.take_if(|flight| *flight == token).is_none() {
            return;
        }
        if let Presence::Leaving { tries_left, rejoins } = self.presence {
            let is_heard = !answer.code().is_retriable();
            self.member.due = now.saturating_add_ms(self.member.terms.retry_ms);
            self.presence = Presence::Leaving { tries_left: tries_left - 1, rejoins };
            if is_heard || tries_left == 1 {
                self.forget(if rejoins { Presence::Inside } else { Presence::Outside });
            }
            return;
        }
        if let Err((code, message)) = self.rules.on_answer(&mut self.member, &answer, now) {
            self.on_refusal(code, message);
        }
    }

    fn on_topics(&mut self, answer: Answer, now: Moment) {
        let Answer::Topics(catalog) = answer else {
            return self.member.look_up_at(now.saturating_add_ms(self.member.terms.retry_ms));
        };
        self.member.catalog = Some(catalog);
        match &mut self.rules {
            Rules::Consumer(rules) => rules.on_topics(&mut self.member, now),
            Rules::Classic(rules) => rules.on_topics(&mut self.member, now),
        }
    }

    fn on_refusal(&mut self, code: ErrorCode, message: Option<String>) {
        // The second is what a coordinator says about a classic group that it cannot convert.
        let needs_classic =
            matches!(code, ErrorCode::UnsupportedVersion | ErrorCode::GroupIdNotFound);
        self.member.lose();
        if needs_classic && self.member.terms.protocol == Protocol::Auto && !self.is_classic() {
            self.rules = Rules::Classic(classic::Rules::default());
            return self.forget(Presence::Inside);
        }
        self.member.changes.push_back(Change::Failed(code, message));
        self.forget(Presence::Outside);
    }

    /// The consumer has finished with the partitions of this revocation. Returns false, and changes nothing, if they were lost meanwhile.
    pub fn released(&mut self, revocation: u64) -> bool {
        self.member.release(revocation)
    }

    /// Leaves the group. Partitions that are still owned are lost. A static member keeps its place until its session ends.
    pub fn leave(&mut self) {
        match &mut self.presence {
            Presence::Inside => {}
            Presence::Leaving { rejoins, .. } => return *rejoins = false,
            Presence::Outside => return,
        }
        self.member.lose();
        (self.flight, self.member.lookup, self.member.lookup_due) = (None, None, None);
        self.member.due = Moment::default();
        self.presence = Presence::Leaving { tries_left: LEAVE_TRIES_MAX, rejoins: false };
        if self.is_classic() && (self.member.id.is_empty() || self.member.terms.instance.is_some())
        {
            self.forget(Presence::Outside);
        }
    }

    /// Joins again after [`leave`](Self::leave).
    pub fn rejoin(&mut self) {
        match &mut self.presence {
            Presence::Leaving { rejoins, .. } => *rejoins = true,
            presence => *presence = Presence::Inside,
        }
    }

    fn forget(&mut self, presence: Presence) {
        self.presence = presence;
        (self.member.due, self.member.lookup, self.member.lookup_due) =
            (Moment::default(), None, None);
        self.member.catalog = None;
        match &mut self.rules {
            Rules::Consumer(rules) => *rules = consumer::Rules::default(),
            Rules::Classic(rules) => (*rules, self.member.id) = Default::default(),
        }
    }

    pub fn poll_change(&mut self) -> Option<Change> {
        self.member.changes.pop_front()
    }

    /// When [`poll_call`](Self::poll_call) has more to ask without any other input.
    pub fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let call = (self.flight.is_none() && !self.is_outside()).then_some(self.member.due);
        [call, self.member.lookup_due].into_iter().flatten().filter(|due| *due > now).min()
    }

    /// The member id, and the generation or member epoch, to commit with. `None` until it has joined.
    pub fn identity(&self) -> Option<(&MemberId, i32)> {
        self.member.epoch.map(|epoch| (&self.member.id, epoch))
    }

    pub fn is_classic(&self) -> bool {
        matches!(self.rules, Rules::Classic(_))
    }

    pub fn is_outside(&self) -> bool {
        self.presence == Presence::Outside
    }
}

impl Rules {
    fn poll_call(&mut self, member: &mut Member, now: Moment) -> Option<Call> {
        match self {
            Self::Consumer(rules) => rules.poll_call(member, now),
            Self::Classic(rules) => rules.poll_call(member, now),
        }
    }

    fn on_answer(
        &mut self,
        member: &mut Member,
        answer: &Answer,
        now: Moment,
    ) -> Result<(), Refusal> {
        match self {
            Self::Consumer(rules) => rules.on_answer(member, answer, now),
            Self::Classic(rules) => rules.on_answer(member, answer, now),
        }
    }
}

fn begin(terms: Terms, id: MemberId) -> (Rules, Member) {
    let (rules, id) = match terms.protocol {
        Protocol::Classic => (Rules::Classic(classic::Rules::default()), MemberId::default()),
        Protocol::Auto | Protocol::Consumer => (Rules::Consumer(consumer::Rules::default()), id),
    };
    (rules, Member::new(terms, id))
}

impl Answer {
    /// The error that the answer stands for.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::ConsumerHeartbeat(response) => error_code(response.error_code),
            Self::Join(response) => error_code(response.error_code),
            Self::Sync(response) => error_code(response.error_code),
            Self::Heartbeat(response) => error_code(response.error_code),
            Self::Leave(response) => error_code(response.error_code),
            Self::Topics(_) => ErrorCode::None,
            Self::Unsupported => ErrorCode::UnsupportedVersion,
            Self::Lost => ErrorCode::NetworkException,
        }
    }
}
