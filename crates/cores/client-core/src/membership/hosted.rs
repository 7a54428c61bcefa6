//! The member that a gateway runs for a gRPC client. It follows the rules of a [`Membership`](super::Membership), with these differences:
//!
//! | | a client's member | a hosted member |
//! |---|---|---|
//! | metadata | asks for it | reads its host's before each step |
//! | owns a partition | as soon as it is assigned | once its topic is known and nothing is being revoked |
//! | a classic assignment of topics that it did not name | joins again | reads them |
//! | pauses | `retry_ms` after any failure | shorter, because a client waits for it: see `pause_ms` |
//! | refused for good | loses everything | keeps its identity, so the host can commit and leave |
//!
//! The host makes one call at a time, and reports its end before it asks for the next.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka_codec::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_types::{ErrorCode, MemberId, Moment, TopicId, TopicName};

use super::member::{Member, Refusal};
use super::{Answer, Call, Change, Listed, Rules, Subscription, Terms, classic, consumer};
use crate::classic::Assignor;

/// For this long a new member allows for a predecessor whose gateway has died unnoticed; the controllers take about a second. It retries
/// if its instance id is in use, and heartbeats quickly while it has no partition.
const TAKEOVER_WAIT_MS: u64 = 3_000;
const TAKEOVER_INTERVAL_MS: u64 = 100;

/// Pause before a classic member joins again because others do, so that it never calls in a tight loop.
const JOIN_PAUSE_MS: u64 = 20;

/// One client of a gateway in one group.
#[derive(Debug)]
pub struct Hosted {
    member: Member,
    rules: Rules,
    regex: String,
    takeover_until: Moment,
}

/// A topic that the member needs to know.
#[derive(Debug, Clone, Copy)]
pub enum TopicKey<'a> {
    Name(&'a TopicName),
    Id(TopicId),
}

/// The work of a classic leader. It takes a while in a large group, so the host chooses the thread.
#[derive(Debug)]
pub struct Assigning {
    assignor: Assignor,
    members: Vec<crate::classic::Member>,
    partition_counts: BTreeMap<TopicName, i32>,
}

impl Hosted {
    /// `id` and `regex` are for the consumer protocol, whose coordinator adds the topics that match. An empty `regex` removes that of a
    /// predecessor. There is no fallback from one protocol to the other.
    pub fn new(terms: Terms, id: MemberId, regex: String, now: Moment) -> Self {
        let (rules, mut member) = super::begin(terms, id);
        member.is_hosted = true;
        Self { member, rules, regex, takeover_until: now.saturating_add_ms(TAKEOVER_WAIT_MS) }
    }

    /// A classic member joins again if these are not the topics that it joined with.
    pub fn subscribe(&mut self, topics: BTreeSet<TopicName>) {
        self.member.terms.subscription = Subscription::Topics(topics);
    }

    /// Call it before each [`poll_call`](Self::poll_call). If it returns work, that call is a SyncGroup that must carry the result.
    pub fn look_up(
        &mut self,
        find: impl Fn(TopicKey<'_>) -> Option<(TopicName, Listed)>,
        now: Moment,
    ) -> Option<Assigning> {
        let member = &mut self.member;
        member.lookup_due = None;
        match &mut self.rules {
            Rules::Consumer(rules) => {
                member.catalog = Some(rules.topics().map(TopicKey::Id).filter_map(find).collect());
                let owned_count = member.owned.len();
                rules.on_topics(member, now);
                if member.owned.len() > owned_count {
                    member.due = now;
                }
                None
            }
            Rules::Classic(rules) => {
                member.catalog =
                    Some(rules.topics().map(TopicKey::Name).filter_map(find).collect());
                let taken = rules.take_members();
                rules.on_topics(member, now);
                taken.map(|(assignor, members)| {
                    let partition_counts = rules.led_counts().clone();
                    Assigning { assignor, members, partition_counts }
                })
            }
        }
    }

    /// Never [`Call::Topics`] or [`Call::Leave`].
    pub fn poll_call(&mut self, now: Moment) -> Option<Call> {
        let mut call = self.rules.poll_call(&mut self.member, now)?;
        if let Call::ConsumerHeartbeat(request) = &mut call
            && request.subscribed_topic_names.is_some()
        {
            request.subscribed_topic_regex = Some(self.regex.as_str().into());
        }
        Some(call)
    }

    /// After an error only [`goodbye`](Self::goodbye) is left to do.
    pub fn on_answer(&mut self, answer: &Answer, now: Moment) -> Result<(), Refusal> {
        let code = answer.code();
        let is_consumer = matches!(self.rules, Rules::Consumer(_));
        let waits =
            is_consumer && code == ErrorCode::UnreleasedInstanceId && now < self.takeover_until;
        let owned_nothing = self.member.owned.is_empty();
        self.rules.on_answer(&mut self.member, if waits { &Answer::Lost } else { answer }, now)?;
        if is_consumer && is_expulsion(code) && owned_nothing {
            // The client must learn of the expulsion even though it owned no partitions.
            self.member.changes.push_back(Change::Lost(Vec::new()));
        }
        if let (ErrorCode::None, Answer::ConsumerHeartbeat(response)) = (code, answer)
            && let Ok(interval_ms @ 1..) = u64::try_from(response.heartbeat_interval_ms)
        {
            self.member.terms.heartbeat_interval_ms = interval_ms;
        }
        if let Some(pause_ms) = self.pause_ms(answer, now) {
            self.member.due = now.saturating_add_ms(pause_ms);
        }
        Ok(())
    }

    /// The pause before the next call. `None` keeps that of the rules.
    fn pause_ms(&self, answer: &Answer, now: Moment) -> Option<u64> {
        let Terms { heartbeat_interval_ms, retry_ms, .. } = self.member.terms;
        let is_taking_over = self.member.owned.is_empty() && now < self.takeover_until;
        let is_heartbeat = matches!(answer, Answer::Heartbeat(_));
        Some(match (&self.rules, answer.code()) {
            (_, code) if is_expulsion(code) => 0,
            (Rules::Consumer(_), ErrorCode::UnreleasedInstanceId) => TAKEOVER_INTERVAL_MS,
            (Rules::Consumer(_), ErrorCode::None) if is_taking_over => TAKEOVER_INTERVAL_MS,
            (Rules::Consumer(_), ErrorCode::None) => heartbeat_interval_ms,
            (Rules::Consumer(_), _) => retry_ms.min(heartbeat_interval_ms),
            (Rules::Classic(_), _) if self.member.is_revoking() => heartbeat_interval_ms,
            (Rules::Classic(_), ErrorCode::RebalanceInProgress) if !is_heartbeat => JOIN_PAUSE_MS,
            (Rules::Classic(_), _) => return None,
        })
    }

    /// The client has finished with the partitions of this revocation. Changes nothing if they were lost meanwhile.
    pub fn released(&mut self, revocation: u64, now: Moment) {
        if self.member.release(revocation) {
            self.member.due = now;
        }
    }

    /// Makes a heartbeat due, unless a classic member is rebalancing.
    pub fn hurry(&mut self, now: Moment) {
        if !matches!(&self.rules, Rules::Classic(rules) if !rules.is_settled()) {
            self.member.due = now;
        }
    }

    /// Never [`Change::Failed`].
    pub fn poll_change(&mut self) -> Option<Change> {
        self.member.changes.pop_front()
    }

    /// The call that leaves the group, if one is needed. A static classic member sends none, because it may return in time (KIP-345).
    pub fn goodbye(&self) -> Option<Call> {
        let member = &self.member;
        match self.rules {
            Rules::Consumer(_) => member.epoch.map(|_| consumer::goodbye(member)),
            Rules::Classic(_) if member.id.is_empty() || member.terms.instance.is_some() => None,
            Rules::Classic(_) => Some(classic::goodbye(member)),
        }
    }

    /// When [`poll_call`](Self::poll_call) has more to ask without any other input.
    pub fn due(&self) -> Moment {
        self.member.due
    }

    /// Whether a change of the metadata may matter to it.
    pub fn watches_topics(&self) -> bool {
        self.member.is_looking_up()
    }

    /// The member id, and the generation or member epoch once it has joined.
    pub fn identity(&self) -> (&MemberId, Option<i32>) {
        (&self.member.id, self.member.epoch)
    }
}

impl Assigning {
    pub fn run(self) -> Vec<SyncGroupRequestAssignment> {
        self.assignor.assignments(&self.members, &self.partition_counts)
    }
}

fn is_expulsion(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
    )
}
