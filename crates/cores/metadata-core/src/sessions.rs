//! The active controller's view of which nodes are alive, based on their heartbeats.
//!
//! Sessions are not part of the image: a controller that takes over has had no heartbeats yet, and gives every broker a full timeout. Times
//! come from its monotonic clock. A late timer only delays fencing, and fencing a live node only costs a new registration.
//!
//! ```text
//!  heard of ──────────────────────────── a whole timeout ────────────────────────────► over
//!      ▲          hold ends ── time to come back ─► over
//!      └── heartbeat ──┘
//! ```
//!
//! A node also *holds* its session with a stream to the controller, which closes when its process ends. That is only a hint: a node that
//! sends a heartbeat in time continues as before. If the close is missed or comes late, the timeout applies.
//!
//! A coordinator that is silent for `return_ms` while another one sends heartbeats is treated as if its stream had closed. It has lost its
//! lease by then, and the members of its groups may have sessions shorter than the timeout.
//!
//! R11: the lease that a heartbeat gives a node expires before the node can be fenced, whichever side sees the stream close. So no node is
//! fenced within `return_ms` of a heartbeat that this controller or the last one answered. A node that returns after it was fenced gets no
//! lease until it has applied the metadata changes made in the meantime.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{BrokerEpoch, LogIndex, Moment, NodeId};

use crate::decide::RegisterNode;
use crate::error::Error;
use crate::health::{Health, HealthReport};
use crate::image::{Image, Node};
use crate::record::{Degradation, NodeRole, Record};

/// The sessions of all unfenced brokers, and of every node that has sent a heartbeat.
#[derive(Debug, Clone)]
pub struct Sessions {
    timing: SessionTiming,
    active_since: Moment,
    by_node: BTreeMap<NodeId, Session>,
    /// The newest stream that holds each node's session, including nodes that were fenced.
    holds: BTreeMap<NodeId, HoldId>,
    health: Health,
}

/// How long a node may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionTiming {
    pub timeout_ms: u64,
    /// The time that a node has to reconnect after its stream closes.
    pub return_ms: u64,
}

/// One stream by which a node holds its session. Later ones have higher numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HoldId(pub u64);

#[derive(Debug, Clone, Copy)]
struct Session {
    broker_epoch: BrokerEpoch,
    /// When it was last heard of, or granted a first timeout.
    since: Moment,
    /// `None` while it was only granted a timeout.
    applied: Option<LogIndex>,
    /// The latest metadata index when the session began on this controller. The node may have been fenced before that.
    began_at: LogIndex,
    /// When its stream closed, if the node has not been heard from since.
    left_at: Option<Moment>,
}

impl Session {
    fn granted(broker_epoch: BrokerEpoch, image: &Image, now: Moment) -> Self {
        let began_at = image.position().index;
        Self { broker_epoch, since: now, applied: None, began_at, left_at: None }
    }

    fn ends_at(&self, timing: SessionTiming) -> Moment {
        let times_out = self.since.saturating_add_ms(timing.timeout_ms);
        let given_up = self.left_at.map(|at| at.saturating_add_ms(timing.return_ms));
        given_up.map_or(times_out, |given_up| given_up.min(times_out))
    }
}

impl Sessions {
    /// Of a controller that takes over at `now`.
    pub fn take_over(image: &Image, timing: SessionTiming, now: Moment) -> Self {
        let held = image.nodes().filter(|node| has_session(node));
        let granted = held.map(|node| (node.id, Session::granted(node.broker_epoch, image, now)));
        let health = Health::new(timing.timeout_ms);
        Self {
            timing,
            active_since: now,
            by_node: granted.collect(),
            holds: BTreeMap::new(),
            health,
        }
    }

    /// When this controller took over, or last went on after a pause.
    pub(crate) fn active_since(&self) -> Moment {
        self.active_since
    }

    /// Whether a heartbeat of the node has arrived at `moment` or later.
    pub(crate) fn has_heard_since(&self, node: NodeId, moment: Moment) -> bool {
        self.by_node.get(&node).is_some_and(|it| it.applied.is_some() && it.since >= moment)
    }

    /// Like [`Self::take_over`], for a controller that was active before. Open streams are kept, because nodes do not reopen them.
    pub fn take_over_again(&mut self, image: &Image, now: Moment) {
        let holds = std::mem::take(&mut self.holds);
        *self = Self { holds, ..Self::take_over(image, self.timing, now) };
    }

    /// A heartbeat of a node's present session, which has applied the metadata up to `applied`. Returns whether the node may rely on the
    /// answer.
    pub fn heard(
        &mut self,
        image: &Image,
        (node, broker_epoch): (NodeId, BrokerEpoch),
        applied: LogIndex,
        now: Moment,
    ) -> bool {
        let new = Session::granted(broker_epoch, image, now);
        let known = self.by_node.entry(node).or_insert(new);
        if broker_epoch < known.broker_epoch {
            return false;
        }
        let began_at =
            if broker_epoch == known.broker_epoch { known.began_at } else { new.began_at };
        let left_at = known.left_at.filter(|_| mutant!(Mutant::M31));
        *known = Session { applied: Some(applied), began_at, left_at, ..new };
        if image.node(node).is_some_and(|node| node.role == NodeRole::Coordinator && node.is_live())
        {
            self.miss_silent_coordinators(image, now);
        }
        applied >= began_at
    }

    /// R21: what follows from the report in a heartbeat of a node's present session.
    pub fn judge_health(
        &mut self,
        image: &Image,
        node: NodeId,
        report: HealthReport,
        now: Moment,
    ) -> Vec<Record> {
        self.health.judge(image, node, report, now)
    }

    /// Covers only coordinators that have sent this controller a heartbeat. The others may still be looking for it.
    fn miss_silent_coordinators(&mut self, image: &Image, now: Moment) {
        for node in image.live_coordinators() {
            if let Some(session) = self.by_node.get_mut(&node.id)
                && session.applied.is_some()
                && now.ms_since(session.since) >= self.timing.return_ms
            {
                session.left_at.get_or_insert(now);
            }
        }
    }

    /// Starts a session for a registering node that keeps no data, so that the node is removed if no heartbeat follows in time.
    pub fn expect(&mut self, image: &Image, request: &RegisterNode, now: Moment) {
        if request.role.keeps_data() {
            return;
        }
        let node_id = image.node_id_of(request.dir_id).unwrap_or_else(|| image.next_node_id());
        self.by_node.insert(node_id, Session::granted(BrokerEpoch::NONE, image, now));
    }

    /// Records the stream that now holds a node's session. The close of an earlier stream is ignored from now on.
    pub fn held(&mut self, node: NodeId, broker_epoch: BrokerEpoch, hold: HoldId) {
        let known = self.holds.entry(node).or_insert(hold);
        *known = hold.max(*known);
        // It has come back.
        if let Some(session) = self.by_node.get_mut(&node)
            && session.broker_epoch == broker_epoch
        {
            session.left_at = None;
        }
    }

    /// A node's stream has closed unexpectedly, as it does when the node's process dies.
    pub fn let_go(&mut self, node: NodeId, broker_epoch: BrokerEpoch, hold: HoldId, now: Moment) {
        if self.holds.get(&node) != Some(&hold) {
            return;
        }
        self.holds.remove(&node);
        if let Some(session) = self.by_node.get_mut(&node)
            && session.broker_epoch == broker_epoch
        {
            session.left_at = Some(now);
        }
    }

    /// Nodes whose sessions are over, to be fenced; they are forgotten. Those fenced already need nothing.
    ///
    /// An unfenced node without a session gets one with a full timeout. Its session may have been dropped while the decision to unfence it
    /// was still in flight, and without a session it would never be fenced.
    pub fn take_expired(&mut self, image: &Image, now: Moment) -> Vec<NodeId> {
        for node in image.nodes().filter(|node| has_session(node)) {
            let granted = Session::granted(node.broker_epoch, image, now);
            self.by_node.entry(node.id).or_insert(granted);
        }
        let timing = self.timing;
        let is_over = |session: &Session| session.ends_at(timing) <= now;
        let over = self.by_node.iter().filter(|(_, session)| is_over(session));
        let over: Vec<_> = over.map(|(node, _)| *node).collect();
        self.by_node.retain(|_, session| !is_over(session));
        over.into_iter()
            .filter(|id| image.node(*id).is_some_and(|node| has_session(node)))
            .collect()
    }

    /// When the next session ends unless its node is heard of.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.by_node.values().map(|session| session.ends_at(self.timing)).min()
    }

    /// R12: the metadata log entry that every live broker but `node` has applied. `None`: there is no other. A broker that was not heard
    /// of yet may have applied nothing. One whose disk hangs or is dead may never apply it, and is not waited for.
    pub fn others_applied(&self, image: &Image, node: NodeId) -> Option<LogIndex> {
        let others = image.live_brokers().filter(|other| other.id != node);
        others
            .filter(|it| {
                !matches!(it.degraded, Some(Degradation::DiskHangs | Degradation::DiskDead))
            })
            .map(|other| {
                let session = self.by_node.get(&other.id);
                session
                    .filter(|session| session.broker_epoch == other.broker_epoch)
                    .and_then(|session| session.applied)
                    .unwrap_or(LogIndex::ZERO)
            })
            .min()
    }

    /// R13.4: refuses a registration while another process has a session of the same node. Only sessions that this controller has heard
    /// from count: a second process requires a copy of the disk, and after a cluster restart no node should wait for dead processes.
    pub fn check_registration(
        &self,
        image: &Image,
        request: &RegisterNode,
        now: Moment,
    ) -> Result<(), Error> {
        let node = image.node_id_of(request.dir_id).and_then(|id| image.node(id));
        let Some(node) = node.filter(|node| node.incarnation != request.incarnation) else {
            return Ok(());
        };
        let is_held = self.by_node.get(&node.id).is_some_and(|session| {
            session.broker_epoch == node.broker_epoch
                && session.applied.is_some()
                && now < session.ends_at(self.timing)
        });
        if is_held && node.is_live() { Err(Error::SessionHeld(node.id)) } else { Ok(()) }
    }
}

/// Whether the end of the node's session changes anything: a broker is fenced, and a node that keeps no data is unregistered.
fn has_session(node: &Node) -> bool {
    !node.fenced || !node.role.keeps_data()
}

#[cfg(test)]
mod tests;
