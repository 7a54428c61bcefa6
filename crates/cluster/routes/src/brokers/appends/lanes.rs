//! Tracks the state of every append in flight. Nothing in this module waits.
//!
//! A *lane* holds the unanswered batches of one [`Target`] in their order. A *link* is one stream to one broker. A batch waits in its lane,
//! is queued at the lane's link, and counts as sent from the moment the link takes it out of the queue:
//!
//! ```text
//!            dispatch                taken by the stream               answered
//!  Waiting ────────────► Queued ──────────────────────────► Sent ───────────────────► gone
//!     ▲                    │                                  │
//!     └────── stall ◄──────┴── refused because of the place, ─┘
//!                              or lost, if it may be repeated
//! ```
//!
//! A lane stalls when one of its batches must be resent. It then sends nothing until every batch in flight has a response. After that it
//! resends the remaining batches in order, in a new round. So two batches of a partition are never reordered.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{Acks, ErrorCode, LeaderEpoch, LogIndex, NodeId, Offset, Outcome};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::budget::Budget;
use super::link::{Link, LinkId, Queued, Sent, Taken, Way};
use crate::calls::Produced;
use crate::errors;
use crate::target::Target;
use crate::transactions::Transaction;

/// Wait before a partition is tried again at the leader that has just refused; doubled with every further refusal.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Most leader hints that are followed in a row without a pause.
const TRIES_AT_ONCE_MAX: u32 = 3;

/// The result of an append.
pub(super) type Verdict = Result<Produced, Error>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LaneId(u64);

/// Identifies a batch in its lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) lane: LaneId,
    position: u64,
}

/// The leader of a partition. [`NodeId::NONE`]: it has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) node: NodeId,
    pub(super) epoch: LeaderEpoch,
}

/// A batch to be appended.
#[derive(Debug)]
pub(super) struct NewBatch {
    pub(super) bytes: Bytes,
    pub(super) acks: Acks,
    pub(super) deadline: Instant,
    /// Whether brokers recognise a resent copy as a duplicate.
    pub(super) is_idempotent: bool,
    /// For a conditional append: the offset that the batch must get.
    pub(super) expected_offset: Option<Offset>,
    pub(super) transaction: Option<Transaction>,
    pub(super) partition_count: Option<u32>,
}

/// The next step for a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plan {
    /// Dispatch what waits.
    Send(Leader),
    /// Do nothing until the next event, or until this time.
    Wait(Option<Instant>),
}

/// Work to do after the lock on the lanes is released.
#[derive(Debug, Default)]
#[must_use = "dropping it leaves somebody waiting"]
pub(super) struct Effects {
    verdicts: Vec<(oneshot::Sender<Verdict>, Verdict)>,
    wakers: Vec<Waker>,
    /// A lane has stalled or has drained, so the planner must run.
    pub(super) needs_plan: bool,
}

#[derive(Debug)]
pub(super) struct Lanes {
    drain_time_max: Duration,
    budget: Budget,
    ids: HashMap<Target, LaneId>,
    lanes: HashMap<LaneId, Lane>,
    stalled: BTreeSet<LaneId>,
    links: HashMap<LinkId, Link>,
    open_by_way: HashMap<Way, LinkId>,
    /// The next id for a lane, link or round. Ids are never reused.
    next: u64,
    effects: Effects,
}

#[derive(Debug)]
struct Lane {
    target: Target,
    /// By position.
    entries: BTreeMap<u64, Entry>,
    next_position: u64,
    /// All entries from this position on are waiting.
    waiting_from: u64,
    sent_count: usize,
    route: Option<Route>,
    stall: Option<Stall>,
    /// The last refusal of the leader that is now asked again. It explains the failure of a batch whose time ends before it is resent.
    refusal: Option<Error>,
    /// Refusals since the last success.
    tries: u32,
    /// The leader named by the last refusal.
    hint: Option<Leader>,
}

#[derive(Debug)]
struct Entry {
    batch: NewBatch,
    place: LanePosition,
    /// An earlier attempt to send it had an unknown outcome.
    is_in_doubt: bool,
    /// `None`: nobody waits for the verdict any more.
    verdict: Option<oneshot::Sender<Verdict>>,
    /// Whose share of the budget it takes.
    charged_to: NodeId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LanePosition {
    Waiting,
    Queued,
    /// By its number in the stream.
    Sent(u64),
}

/// Where a lane's batches go.
#[derive(Debug, Clone, Copy)]
struct Route {
    link: LinkId,
    leader: Leader,
    round: u64,
}

/// Why nothing of a lane is sent.
#[derive(Debug)]
struct Stall {
    /// The leader that refused.
    refused_by: Option<Leader>,
    retry_at: Instant,
    /// When to stop waiting for the responses of a former leader.
    drain_until: Option<Instant>,
    error: Error,
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Lanes: producers
// ---------------------------------------------------------------------------------------------------------------------------------

impl Lanes {
    pub(super) fn new(append_bytes_max: usize, drain_time_max: Duration) -> Self {
        Self {
            drain_time_max,
            budget: Budget::new(append_bytes_max),
            ids: HashMap::new(),
            lanes: HashMap::new(),
            stalled: BTreeSet::new(),
            links: HashMap::new(),
            open_by_way: HashMap::new(),
            next: 0,
            effects: Effects::default(),
        }
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Appends a batch to the lane of its target, whose leader is believed to be `leader`.
    ///
    /// # Errors
    ///
    /// Too much waits for that leader's answers already.
    pub(super) fn add(
        &mut self,
        target: &Target,
        batch: NewBatch,
        leader: Leader,
    ) -> Result<(Ticket, oneshot::Receiver<Verdict>), Error> {
        self.budget.take(leader.node, batch.bytes.len())?;
        let id = match self.ids.get(target) {
            Some(id) => *id,
            None => self.add_lane(target),
        };
        let (verdict, receiver) = oneshot::channel();
        let entry = Entry {
            batch,
            place: LanePosition::Waiting,
            is_in_doubt: false,
            verdict: Some(verdict),
            charged_to: leader.node,
        };
        let lane = self.lanes.get_mut(&id).expect("known by name, so there is one");
        let position = lane.next_position;
        lane.next_position += 1;
        lane.entries.insert(position, entry);
        Ok((Ticket { lane: id, position }, receiver))
    }

    /// Called when the producer's wait ends, or is about to. Withdraws the batch if it is not in flight, and returns its error. Returns
    /// `None` if the verdict has arrived or, unless `is_final`, may still arrive.
    pub(super) fn give_up(&mut self, ticket: Ticket, is_final: bool) -> Option<Error> {
        let lane = self.lanes.get_mut(&ticket.lane)?;
        let entry = lane.entries.get_mut(&ticket.position)?;
        if matches!(entry.place, LanePosition::Sent(_)) {
            if is_final {
                entry.verdict = None;
            }
            let error = Error::from(ErrorCode::RequestTimedOut).outcome_unknown();
            return is_final.then_some(error);
        }
        let cause = lane.stall.as_ref().map(|stall| &stall.error).or(lane.refusal.as_ref());
        let mut error = match cause {
            Some(cause) => cause.clone(),
            None => {
                Error::new(ErrorCode::RequestTimedOut, "timed out before the batch could be sent")
            }
        };
        error = if entry.is_in_doubt {
            Error::from(ErrorCode::RequestTimedOut).outcome_unknown()
        } else {
            error.not_applied()
        };
        self.remove(ticket);
        Some(error)
    }

    fn add_lane(&mut self, target: &Target) -> LaneId {
        let id = LaneId(self.count());
        let lane = Lane {
            target: target.clone(),
            entries: BTreeMap::new(),
            next_position: 0,
            waiting_from: 0,
            sent_count: 0,
            route: None,
            stall: None,
            refusal: None,
            tries: 0,
            hint: None,
        };
        self.ids.insert(target.clone(), id);
        self.lanes.insert(id, lane);
        id
    }

    /// Takes a batch out, and with the last one its lane.
    fn remove(&mut self, ticket: Ticket) -> Option<Entry> {
        let lane = self.lanes.get_mut(&ticket.lane)?;
        let entry = lane.entries.remove(&ticket.position)?;
        self.budget.give_back(entry.charged_to, entry.batch.bytes.len());
        if lane.entries.is_empty() {
            self.ids.remove(&lane.target);
            self.lanes.remove(&ticket.lane);
            self.stalled.remove(&ticket.lane);
        }
        Some(entry)
    }

    fn finish(&mut self, ticket: Ticket, verdict: Verdict) {
        let Some(entry) = self.remove(ticket) else { return };
        let verdict = match verdict {
            Err(error) if entry.is_in_doubt => Err(error.outcome_unknown()),
            verdict => verdict,
        };
        if let Some(sender) = entry.verdict {
            self.effects.verdicts.push((sender, verdict));
        }
    }

    fn count(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    pub(super) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Lanes: planning
// ---------------------------------------------------------------------------------------------------------------------------------

impl Lanes {
    pub(super) fn all(&self) -> Vec<LaneId> {
        self.lanes.keys().copied().collect()
    }

    pub(super) fn stalled(&self) -> Vec<LaneId> {
        self.stalled.iter().copied().collect()
    }

    /// Where the batches of a lane go, if it still has any.
    pub(super) fn target(&self, id: LaneId) -> Option<&Target> {
        self.lanes.get(&id).map(|lane| &lane.target)
    }

    /// What to do with a lane whose partition is led by `known`, as far as the metadata say.
    pub(super) fn plan(&mut self, id: LaneId, known: Leader, now: Instant) -> Plan {
        let Some(lane) = self.lanes.get(&id) else { return Plan::Wait(None) };
        let leader = lane.hint.filter(|hint| hint.epoch > known.epoch).unwrap_or(known);
        let (sent_count, is_stalled) = (lane.sent_count, lane.stall.is_some());
        let route = lane.route.filter(|route| self.is_open(route.link));
        let has_moved = route.is_none_or(|route| {
            leader.epoch > route.leader.epoch && leader.node != route.leader.node
        });
        match (is_stalled, route) {
            (false, Some(route)) if !has_moved => return Plan::Send(route.leader),
            (false, _) if sent_count > 0 => {
                let error = errors::leaderless(&lane.target.at);
                self.stall(id, None, error, now);
            }
            (false, _) if leader.node == NodeId::NONE => {
                let error = errors::leaderless(&lane.target.at);
                self.stall(id, Some(leader), error, now);
            }
            (false, _) => return Plan::Send(leader),
            (true, _) => {}
        }
        if sent_count > 0 {
            return self.drain(id, has_moved, now);
        }
        let Some(lane) = self.lanes.get(&id) else { return Plan::Wait(None) };
        let (Some(stall), tries) = (&lane.stall, lane.tries) else { return Plan::Wait(None) };
        let is_same = stall.refused_by.is_some_and(|refused_by| {
            refused_by.node == leader.node && leader.epoch <= refused_by.epoch
        });
        match leader.node {
            NodeId::NONE => Plan::Wait(None),
            // Two brokers that name each other are not asked in a circle without a pause.
            _ if (is_same || tries > TRIES_AT_ONCE_MAX) && now < stall.retry_at => {
                Plan::Wait(Some(stall.retry_at))
            }
            _ => Plan::Send(leader),
        }
    }

    /// Waits for the responses to the batches in flight, but only briefly if the leader has changed.
    fn drain(&mut self, id: LaneId, has_moved: bool, now: Instant) -> Plan {
        let drain_until = now + self.drain_time_max;
        let stall = self.lanes.get_mut(&id).and_then(|lane| lane.stall.as_mut());
        let Some(stall) = stall else { return Plan::Wait(None) };
        if !has_moved {
            stall.drain_until = None;
            return Plan::Wait(None);
        }
        let until = *stall.drain_until.get_or_insert(drain_until);
        if now < until {
            return Plan::Wait(Some(until));
        }
        self.abandon(id, now);
        self.effects.needs_plan = true;
        Plan::Wait(None)
    }

    /// Stops waiting for the responses of a broker that is no longer the leader.
    fn abandon(&mut self, id: LaneId, now: Instant) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let link = lane.route.map(|route| route.link);
        let sent: Vec<(u64, u64)> = lane
            .entries
            .iter()
            .filter_map(|(position, entry)| match entry.place {
                LanePosition::Sent(number) => Some((*position, number)),
                LanePosition::Waiting | LanePosition::Queued => None,
            })
            .collect();
        lane.sent_count = 0;
        if let Some(link) = link.and_then(|link| self.links.get_mut(&link)) {
            sent.iter().for_each(|(_, number)| link.forget(*number));
        }
        let message =
            "the batch was sent to a broker that is no longer the leader and has not responded";
        let error = Error::new(ErrorCode::RequestTimedOut, message).outcome_unknown();
        for (position, _) in sent {
            self.refused(Ticket { lane: id, position }, error.clone(), now);
        }
    }

    /// Queues a lane's waiting batches at `link`, which connects to `leader`. If batches are in flight on another link, as when the leader
    /// has a new address, their responses must arrive first.
    pub(super) fn dispatch(&mut self, id: LaneId, link: LinkId, leader: Leader) {
        let round = self.count();
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        if lane.sent_count > 0 && lane.route.is_some_and(|route| route.link != link) {
            let error = errors::unavailable("the broker has moved to another address");
            return self.stall(id, None, error, Instant::now());
        }
        let Some(stream) = self.links.get_mut(&link) else { return };
        let was_stalled = lane.stall.is_some();
        if let Some(stall) = lane.stall.take() {
            lane.refusal = (stall.refused_by == Some(leader)).then_some(stall.error);
        }
        self.stalled.remove(&id);
        let route = match lane.route {
            Some(route) if route.link == link && !was_stalled => route,
            _ => {
                // Batches queued at another link move to this one.
                lane.waiting_from = 0;
                Route { link, leader, round }
            }
        };
        lane.route = Some(route);
        for (position, entry) in lane.entries.range_mut(lane.waiting_from..) {
            entry.place = LanePosition::Queued;
            stream.queue(Queued { lane: id, position: *position, round: route.round });
        }
        lane.waiting_from = lane.next_position;
        self.effects.wakers.extend(stream.wake());
    }

    /// The lane's leader cannot be reached; `error` tells why.
    pub(super) fn cannot_send(&mut self, id: LaneId, leader: Leader, error: Error, now: Instant) {
        if let Some(lane) = self.lanes.get_mut(&id) {
            lane.stall = None;
        }
        self.stall(id, Some(leader), error, now);
    }

    /// The partition is gone: unsent batches fail, and the broker answers those already sent.
    pub(super) fn end(&mut self, id: LaneId, error: &Error) {
        let Some(lane) = self.lanes.get(&id) else { return };
        let unsent = lane.entries.iter().filter(|(_, entry)| entry.place == LanePosition::Waiting);
        let unsent: Vec<u64> = unsent.map(|(position, _)| *position).collect();
        for position in unsent {
            self.finish(Ticket { lane: id, position }, Err(error.clone()));
        }
    }

    fn stall(&mut self, id: LaneId, refused_by: Option<Leader>, error: Error, now: Instant) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let hint = error.leader.as_ref().filter(|hint| hint.node_id != NodeId::NONE);
        if let Some(hint) = hint.filter(|hint| hint.partition == lane.target.at) {
            lane.hint = Some(Leader { node: hint.node_id, epoch: hint.leader_epoch });
        }
        if lane.stall.is_some() {
            return;
        }
        let pause = RETRY_PAUSE_FIRST.saturating_mul(1 << lane.tries.min(16)).min(RETRY_PAUSE_MAX);
        lane.tries += 1;
        lane.stall = Some(Stall { refused_by, retry_at: now + pause, drain_until: None, error });
        for entry in lane.entries.values_mut().filter(|entry| entry.place == LanePosition::Queued) {
            entry.place = LanePosition::Waiting;
        }
        lane.waiting_from = 0;
        self.stalled.insert(id);
        self.effects.needs_plan = true;
    }
}

// ---------------------------------------------------------------------------------------------------------------------------------
// Lanes: links
// ---------------------------------------------------------------------------------------------------------------------------------

impl Lanes {
    /// The open link to a node at this address.
    pub(super) fn link_to(&self, way: Way, endpoint: &str) -> Option<LinkId> {
        let id = *self.open_by_way.get(&way)?;
        self.links.get(&id).filter(|link| link.endpoint == endpoint).map(|_| id)
    }

    /// The open link to a node, if its address is known to be that in the metadata at `index`.
    pub(super) fn confirmed_link(&self, way: Way, index: LogIndex) -> Option<LinkId> {
        let id = *self.open_by_way.get(&way)?;
        self.links.get(&id).filter(|link| link.confirmed_at == Some(index)).map(|_| id)
    }

    pub(super) fn confirm_link(&mut self, id: LinkId, index: LogIndex) {
        if let Some(link) = self.links.get_mut(&id) {
            link.confirmed_at = Some(index);
        }
    }

    /// See [`Link::is_busy`].
    pub(super) fn is_busy(&self, id: LinkId) -> bool {
        self.links.get(&id).is_some_and(Link::is_busy)
    }

    /// See [`Link::is_done`].
    pub(super) fn is_done(&self, id: LinkId) -> bool {
        self.links.get(&id).is_none_or(Link::is_done)
    }

    /// Makes a link; the one to the node's former address, if any, takes nothing more.
    pub(super) fn open_link(
        &mut self,
        way: Way,
        endpoint: String,
        start: impl FnOnce(LinkId) -> AbortHandle,
    ) -> LinkId {
        if let Some(former) = self.open_by_way.get(&way) {
            self.retire(*former);
        }
        let id = LinkId(self.count());
        self.links.insert(id, Link::new(way.node, endpoint, start(id)));
        self.open_by_way.insert(way, id);
        id
    }

    /// Sends nothing more over a link; it ends when everything on it is answered.
    pub(super) fn retire(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        self.effects.wakers.extend(link.retire());
        self.open_by_way.retain(|_, kept| *kept != id);
        let now = Instant::now();
        for queued in link.take_queue() {
            let error = errors::unavailable("the append stream to the broker is closing");
            self.stall(queued.lane, self.leader_of(queued.lane), error, now);
        }
    }

    /// The open links, so that the caller can retire those that are no longer needed.
    pub(super) fn open_links(&self) -> Vec<(NodeId, String, LinkId)> {
        let of = |(way, id): (&Way, &LinkId)| {
            Some((way.node, self.links.get(id)?.endpoint.clone(), *id))
        };
        self.open_by_way.iter().filter_map(of).collect()
    }

    /// Queues a request that belongs to no lane.
    pub(super) fn send_once(
        &mut self,
        id: LinkId,
        request: proto::AppendRequest,
    ) -> oneshot::Receiver<Verdict> {
        let (verdict, receiver) = oneshot::channel();
        if let Some(link) = self.links.get_mut(&id) {
            link.queue_once(request, verdict);
            self.effects.wakers.extend(link.wake());
        }
        receiver
    }

    /// The next batch for a link to send.
    pub(super) fn take(&mut self, id: LinkId, waker: &Waker) -> Taken {
        loop {
            let Some(link) = self.links.get_mut(&id) else { return Taken::Finished };
            if let Some(request) = link.next_once() {
                return Taken::Once(request);
            }
            let queued = match link.next(waker) {
                Some(queued) => queued,
                None if link.is_open() => return Taken::Nothing,
                None => return Taken::Finished,
            };
            let Some(lane) = self.lanes.get_mut(&queued.lane) else { continue };
            let is_current = lane.route.is_some_and(|route| route.round == queued.round);
            let Some(entry) = lane.entries.get_mut(&queued.position) else { continue };
            if !is_current || entry.place != LanePosition::Queued {
                continue;
            }
            let ticket = Ticket { lane: queued.lane, position: queued.position };
            entry.place = LanePosition::Sent(link.send(Sent::Lane(ticket)));
            lane.sent_count += 1;
            return Taken::Batch {
                target: lane.target.clone(),
                bytes: entry.batch.bytes.clone(),
                acks: entry.batch.acks,
                deadline: entry.batch.deadline,
                expected_offset: entry.batch.expected_offset,
                transaction: entry.batch.transaction.clone(),
                partition_count: entry.batch.partition_count,
                round: queued.round,
            };
        }
    }

    /// A broker's answer to one batch.
    pub(super) fn answered(&mut self, id: LinkId, number: u64, verdict: Verdict, now: Instant) {
        let ticket = match self.links.get_mut(&id).and_then(|link| link.answered(number)) {
            Some(Sent::Lane(ticket)) => ticket,
            Some(Sent::Once(sender)) => return self.effects.verdicts.push((sender, verdict)),
            // The number is unknown, or its batch was given up.
            None => return,
        };
        let Some(lane) = self.lanes.get_mut(&ticket.lane) else { return };
        lane.sent_count = lane.sent_count.saturating_sub(1);
        self.effects.needs_plan |= lane.stall.is_some() && lane.sent_count == 0;
        match verdict {
            Ok(produced) => {
                lane.tries = 0;
                lane.refusal = None;
                self.finish(ticket, Ok(produced));
            }
            Err(error) => self.refused(ticket, error, now),
        }
    }

    /// A link has broken, or could not be made: what was sent over it is left without an answer.
    pub(super) fn lost(&mut self, id: LinkId, error: &Error, now: Instant) {
        let Some(mut link) = self.links.remove(&id) else { return };
        self.open_by_way.retain(|_, kept| *kept != id);
        self.effects.wakers.extend(link.wake());
        for ticket in link.take_sent() {
            if let Some(lane) = self.lanes.get_mut(&ticket.lane) {
                lane.sent_count = lane.sent_count.saturating_sub(1);
            }
            self.refused(ticket, error.clone().outcome_unknown(), now);
        }
        for queued in link.take_queue() {
            let refused_by = self.leader_of(queued.lane);
            self.stall(queued.lane, refused_by, error.clone().not_applied(), now);
        }
        self.effects.needs_plan = true;
    }

    /// Ends everything.
    pub(super) fn close(&mut self) {
        for mut link in std::mem::take(&mut self.links).into_values() {
            link.abort();
            // Wake the connection, which holds the link's outgoing stream until that stream ends.
            self.effects.wakers.extend(link.wake());
        }
        self.open_by_way.clear();
        self.lanes.clear();
        self.ids.clear();
    }

    fn is_open(&self, id: LinkId) -> bool {
        self.links.get(&id).is_some_and(Link::is_open)
    }

    /// The leader that the lane's batches were last sent to.
    fn leader_of(&self, id: LaneId) -> Option<Leader> {
        self.lanes.get(&id).and_then(|lane| lane.route).map(|route| route.leader)
    }

    /// Handles a batch that was refused or left unanswered: retries it, or returns the error to its producer.
    fn refused(&mut self, ticket: Ticket, error: Error, now: Instant) {
        let Some(lane) = self.lanes.get_mut(&ticket.lane) else { return };
        let refused_by = lane.route.map(|route| route.leader);
        let Some(entry) = lane.entries.get_mut(&ticket.position) else { return };
        let is_waited_for = now < entry.batch.deadline
            && entry.verdict.as_ref().is_some_and(|one| !one.is_closed());
        if !is_waited_for || !is_retried(&error, entry.batch.is_idempotent) {
            return self.finish(ticket, Err(error));
        }
        entry.place = LanePosition::Waiting;
        entry.is_in_doubt |= error.outcome == Outcome::Unknown;
        lane.waiting_from = lane.waiting_from.min(ticket.position);
        self.stall(ticket.lane, refused_by, error, now);
    }
}

fn is_retried(error: &Error, is_idempotent: bool) -> bool {
    match error.outcome {
        Outcome::NotApplied => errors::is_misrouted(error),
        Outcome::Unknown => {
            is_idempotent
                && matches!(error.code, ErrorCode::RequestTimedOut | ErrorCode::NetworkException)
        }
    }
}

impl Effects {
    /// Call without holding any lock.
    pub(super) fn perform(self) {
        for (producer, verdict) in self.verdicts {
            // The producer may have stopped waiting.
            let _ = producer.send(verdict);
        }
        self.wakers.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests;
