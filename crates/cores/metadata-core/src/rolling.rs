//! Rolling restarts: when a broker may stop, and when it has caught up after its start.
//!
//! Neither is needed for safety. They keep partitions writable under a supervisor that knows only signals and readiness.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{BrokerEpoch, Moment, NodeId, TopicIdPartition};

use crate::image::{Image, Partition};
use crate::sessions::Sessions;

/// A broker's turn to stop expires after this time. By then it has begun its shutdown, unless it hangs.
const TURN_MS_MAX: u64 = 60_000;

/// A new active controller does not know whose turn it is. Within this time, that broker has left the in-sync replicas, if it can reach
/// the controller.
const TAKE_OVER_MS: u64 = 10_000;

/// This long after a broker got its turn, its heartbeats say that it is stopping. Without such a late heartbeat it may have stopped
/// unheard, and it stays in the in-sync replicas until its session ends, however long that is.
const ANNOUNCE_MS: u64 = 5_000;

/// Brokers that a supervisor stops together all ask within this time. Only then is it known which ones stay.
const GATHER_MS: u64 = 2_000;

/// Which broker may stop now. Kept by the active controller only.
#[derive(Debug, Default)]
pub struct Turns(Option<(NodeId, BrokerEpoch, Moment)>);

/// The brokers that will stop without a turn, and may never return. Kept by the active controller only, because they keep asking.
#[derive(Debug, Default)]
pub struct Stops {
    /// Each one's session, and when it first asked.
    brokers: BTreeMap<NodeId, (BrokerEpoch, Moment)>,
    /// Partitions that the balancer cannot move.
    stranded: BTreeSet<TopicIdPartition>,
}

/// Why a broker should not stop yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotYet {
    #[error("broker {0} is stopping")]
    Stopping(NodeId),
    #[error("the active controller has just changed, so another broker may be stopping")]
    NewController,
    #[error("broker {0} has been silent since the active controller changed, and may be stopping")]
    Silent(NodeId),
    #[error("broker {broker} is not in sync on {partition}")]
    Behind { broker: NodeId, partition: String },
    #[error("{0} would take no writes until it has more replicas in sync on brokers that stay")]
    Needed(String),
}

/// The replicas of a broker that have not been in sync since its start.
#[derive(Debug)]
pub struct CatchingUp {
    broker: NodeId,
    awaited: Vec<TopicIdPartition>,
}

impl Turns {
    /// A broker may stop if no other is stopping, and every partition that relies on it has all its replicas in sync.
    pub fn ask(
        &mut self,
        image: &Image,
        broker: NodeId,
        epoch: BrokerEpoch,
        sessions: &Sessions,
        now: Moment,
    ) -> Result<(), NotYet> {
        let mut is_counted_on = false;
        for topic in image.stored_topics() {
            for (index, partition) in
                topic.partitions.iter().filter(|(_, it)| it.isr.contains(&broker))
            {
                is_counted_on = true;
                if let Some(other) = missing_replica(partition) {
                    return Err(NotYet::Behind {
                        broker: other,
                        partition: format!("{}-{index}", topic.name),
                    });
                }
            }
        }
        let is_silent = |other: NodeId, turn_at: Moment| {
            !sessions.has_heard_since(other, turn_at.saturating_add_ms(ANNOUNCE_MS))
        };
        let is_going = |(other, epoch, since): &(NodeId, BrokerEpoch, Moment)| {
            let node =
                image.node(*other).filter(|node| node.broker_epoch == *epoch && !node.fenced);
            *other != broker
                && node.is_some()
                && (now.ms_since(*since) < TURN_MS_MAX || is_silent(*other, *since))
        };
        let active_since = sessions.active_since();
        match self.0.filter(is_going) {
            _ if !is_counted_on => {}
            Some((other, ..)) => return Err(NotYet::Stopping(other)),
            None if now.ms_since(active_since) < TAKE_OVER_MS => return Err(NotYet::NewController),
            None => {
                let mut others = image.live_brokers().map(|it| it.id).filter(|id| *id != broker);
                if let Some(other) = others.find(|id| is_silent(*id, active_since)) {
                    return Err(NotYet::Silent(other));
                }
                self.0 = Some((broker, epoch, now));
            }
        }
        Ok(())
    }
}

/// A replica that is out of sync. Replicas that a reassignment adds do not count, and each of them that is in sync makes up for another.
fn missing_replica(partition: &Partition) -> Option<NodeId> {
    partition.out_of_sync().next().filter(|_| partition.is_under_replicated())
}

impl Stops {
    /// A broker may stop once no partition needs it for writes. It does not wait if too few brokers stay, as when all stop.
    pub fn ask(
        &mut self,
        image: &Image,
        broker: NodeId,
        epoch: BrokerEpoch,
        now: Moment,
    ) -> Result<(), NotYet> {
        self.forget_stopped(image);
        self.brokers.entry(broker).or_insert((epoch, now));
        let stays = |id: &NodeId| !self.brokers.contains_key(id);
        let staying = image.live_brokers().filter(|node| stays(&node.id)).count();
        let needed = image.stored_partitions().find(|(id, state)| {
            let minimum = state.min_isr as usize;
            state.isr.contains(&broker)
                && state.isr.iter().filter(|id| stays(id)).count() < minimum
                && staying >= minimum
                && !self.stranded.contains(id)
        });
        match needed.and_then(|(id, _)| Some((image.stored_topic(id.topic_id)?, id.partition))) {
            Some((topic, index)) => Err(NotYet::Needed(format!("{}-{index}", topic.name))),
            None => Ok(()),
        }
    }

    /// The answer to a broker that takes a turn. If it is overdue because another is down, it asks here too, and then until it stops.
    pub fn ask_beside_turn(
        &mut self,
        image: &Image,
        (broker, epoch): (NodeId, BrokerEpoch),
        turn: Result<(), NotYet>,
        is_overdue: bool,
        now: Moment,
    ) -> Result<(), NotYet> {
        let waits_in_vain =
            matches!(turn, Err(NotYet::Behind { broker, .. }) if !image.is_live(broker));
        if is_overdue && (waits_in_vain || self.brokers.contains_key(&broker)) {
            self.ask(image, broker, epoch, now)?;
        }
        turn
    }

    /// The stopping brokers, once no other has joined them for a while.
    pub fn gathered(&mut self, image: &Image, now: Moment) -> BTreeSet<NodeId> {
        self.forget_stopped(image);
        let is_time = self.brokers.values().all(|(_, since)| now.ms_since(*since) >= GATHER_MS);
        self.brokers().filter(|_| is_time).collect()
    }

    pub fn brokers(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    pub fn set_stranded(&mut self, partitions: BTreeSet<TopicIdPartition>) {
        self.stranded = partitions;
    }

    fn forget_stopped(&mut self, image: &Image) {
        self.brokers.retain(|id, (epoch, _)| {
            image.is_live(*id) && image.check_session(*id, *epoch).is_ok()
        });
    }
}

impl CatchingUp {
    pub fn new(image: &Image, broker: NodeId) -> Self {
        let own = image.stored_topics().flat_map(|topic| {
            let own = topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&broker));
            own.map(|(index, _)| TopicIdPartition { topic_id: topic.id, partition: *index })
        });
        Self { broker, awaited: own.collect() }
    }

    /// How many replicas are still behind a leader. Once it is 0 it stays 0, because later lag has nothing to do with this start.
    pub fn behind(&mut self, image: &Image) -> usize {
        let (broker, mut count) = (self.broker, 0);
        self.awaited.retain(|id| {
            let partition =
                image.stored_topic(id.topic_id).and_then(|it| it.partitions.get(&id.partition));
            let Some(Partition { replicas, adding, isr, leader, .. }) = partition else {
                return false;
            };
            let is_out =
                replicas.contains(&broker) && !adding.contains(&broker) && !isr.contains(&broker);
            count += usize::from(is_out && leader.is_some());
            is_out
        });
        if count == 0 {
            self.awaited = Vec::new();
        }
        count
    }
}
