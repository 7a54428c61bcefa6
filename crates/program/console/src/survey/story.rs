//! What is going on in the cluster: brokers that join, leave or are down, replicas that move, and partitions that take no writes.
//!
//! It only decides. `pages/cluster/story.rs` has the words.

use thalweg_proto::admin::v1::DescribeBalanceResponse;

use super::replicas::{OfBroker, Replicas, Standing};

/// Reasons of moves, as DescribeBalance names them.
const BALANCE: &str = "balance";
const LOST: &str = "broker lost";
const STOPPING: &str = "broker stopping";

#[derive(Debug, Default)]
pub(crate) struct Story {
    /// The most urgent first. Empty while nothing is going on.
    pub(crate) events: Vec<Event>,
    /// The most that has been left to copy since the moves began.
    pub(crate) bytes_to_copy: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// With the brokers that are down, and that those partitions need.
    Unwritable(Vec<i32>),
    Down(Vec<i32>, Repair),
    Stopping(Vec<i32>),
    Decommissioning(Vec<i32>),
    Joined(Vec<i32>, Filling),
    /// For another reason than those above.
    Moving,
}

/// What becomes of the replicas on brokers that are down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Repair {
    UnderWay,
    AfterDelay,
    /// With the controller's explanation.
    HeldUp(String),
    TooFewBrokers,
    /// Automatic balancing is off.
    OnRequest,
    /// The controller has not answered.
    Unknown,
}

/// How new brokers get their replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Filling {
    UnderWay,
    Soon,
    OnRequest,
}

impl Story {
    /// `balance` is `None` if the controller has not answered.
    pub(super) fn tell(
        replicas: &Replicas,
        balance: Option<&DescribeBalanceResponse>,
        previous: Option<&Self>,
    ) -> Self {
        let is_moving = replicas.moving_count > 0 || balance.is_some_and(|it| it.waiting_count > 0);
        let with = |standing| brokers(replicas, |_, it| it.standing == standing && it.count > 0);
        let (down, decommissioning) = (with(Standing::Down), with(Standing::Decommissioning));
        let needed = brokers(replicas, |_, it| it.standing == Standing::Down && it.is_needed);
        let stopping = stopping(replicas, balance, previous.filter(|_| is_moving));
        let events = [
            (replicas.unwritable_count > 0).then_some(Event::Unwritable(needed)),
            (!down.is_empty()).then(|| Event::Down(down.clone(), repair(&down, replicas, balance))),
            (!stopping.is_empty()).then_some(Event::Stopping(stopping)),
            (!decommissioning.is_empty()).then_some(Event::Decommissioning(decommissioning)),
            joined(replicas, balance, is_moving, previous),
        ];
        let mut events: Vec<_> = events.into_iter().flatten().collect();
        if is_moving && !events.iter().any(Event::explains_moves) {
            events.push(Event::Moving);
        }
        let before = previous.filter(|_| is_moving).map_or(0, |it| it.bytes_to_copy);
        Self { events, bytes_to_copy: before.max(balance.map_or(0, |it| it.bytes_left)) }
    }

    pub(crate) fn has_joined(&self, id: i32) -> bool {
        self.events.iter().any(|it| matches!(it, Event::Joined(ids, _) if ids.contains(&id)))
    }

    pub(crate) fn is_stopping(&self, id: i32) -> bool {
        self.events.iter().any(|it| matches!(it, Event::Stopping(ids) if ids.contains(&id)))
    }
}

impl Event {
    pub(crate) fn explains_moves(&self) -> bool {
        match self {
            Self::Unwritable(_) => false,
            Self::Down(_, repair) => *repair == Repair::UnderWay,
            Self::Joined(_, filling) => *filling == Filling::UnderWay,
            Self::Stopping(_) | Self::Decommissioning(_) | Self::Moving => true,
        }
    }
}

fn brokers(replicas: &Replicas, is_meant: impl Fn(i32, &OfBroker) -> bool) -> Vec<i32> {
    replicas.brokers.iter().filter(|(id, it)| is_meant(**id, it)).map(|(id, _)| *id).collect()
}

/// Only the controller knows a broker that waits for moves before it stops, and names it only in the moves that are running.
fn stopping(
    replicas: &Replicas,
    balance: Option<&DescribeBalanceResponse>,
    previous: Option<&Story>,
) -> Vec<i32> {
    let moves = || balance.iter().flat_map(|it| &it.moves).filter(|it| it.reason == STOPPING);
    let may_go_on = balance.is_none_or(|it| it.moves.is_empty()) || moves().next().is_some();
    brokers(replicas, |id, broker| match broker.standing {
        Standing::Down | Standing::Decommissioning => false,
        Standing::ShuttingDown => true,
        Standing::Open | Standing::Closed => {
            moves().any(|it| it.removing.contains(&id))
                || (may_go_on && previous.is_some_and(|it| it.is_stopping(id)))
        }
    })
}

fn repair(down: &[i32], replicas: &Replicas, balance: Option<&DescribeBalanceResponse>) -> Repair {
    let names_one = |ids: &[i32]| ids.iter().any(|id| down.contains(id));
    if down.iter().any(|id| replicas.of_broker(*id).is_irreplaceable) {
        return Repair::TooFewBrokers;
    }
    let Some(balance) = balance else { return Repair::Unknown };
    let is_requested =
        balance.brokers.iter().any(|it| it.decommissioning && names_one(&[it.node_id]));
    if balance.moves.iter().any(|it| it.reason == LOST && names_one(&it.removing)) {
        Repair::UnderWay
    } else if let Some(obstacle) = balance.obstacles.iter().find(|it| names_one(&it.node_ids)) {
        Repair::HeldUp(obstacle.message.clone())
    } else if is_requested || (balance.automatic && balance.advised.contains_key(LOST)) {
        Repair::UnderWay
    } else if balance.automatic {
        Repair::AfterDelay
    } else {
        Repair::OnRequest
    }
}

/// As for the controller, a broker is new if it has less than half its share of the replicas. Here it stays new until the moves end.
fn joined(
    replicas: &Replicas,
    balance: Option<&DescribeBalanceResponse>,
    is_moving: bool,
    previous: Option<&Story>,
) -> Option<Event> {
    let held = |broker: &OfBroker| broker.count - broker.copying_count;
    let total: usize = replicas.brokers.values().map(held).sum();
    let was_new = |id| previous.is_some_and(|it| it.has_joined(id));
    let new = brokers(replicas, |id, it| {
        let has_few = 2 * held(it) * replicas.brokers.len() < total;
        it.standing == Standing::Open && (has_few || (is_moving && was_new(id)))
    });
    let gets_copies = new.iter().any(|id| replicas.of_broker(*id).copying_count > 0);
    let is_balancing = match balance {
        Some(it) => it.rebalancing || it.moves.iter().any(|one| one.reason == BALANCE),
        None => gets_copies,
    };
    let filling = match balance {
        _ if is_moving && is_balancing => Filling::UnderWay,
        // A cluster with few partitions may have nothing to give to a new broker.
        Some(it) if !it.advised.contains_key(BALANCE) => return None,
        Some(it) if it.automatic || it.rebalancing => Filling::Soon,
        Some(_) => Filling::OnRequest,
        None if is_moving && new.iter().any(|id| was_new(*id)) => Filling::UnderWay,
        None => return None,
    };
    (!new.is_empty()).then_some(Event::Joined(new, filling))
}

#[cfg(test)]
mod tests;
