//! Rates of writes and reads, from two samples of the brokers' counters.
//!
//! A counter is exact through elections and moves. It ends with its broker's process, and with the topic's last replica on that broker.
//! If a leader's counter is missing or has ended, its traffic is unknown, and so is every sum that includes it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use thalweg_doctor::Facts;
use thalweg_proto::admin::v1 as proto;

/// One sample.
#[derive(Debug)]
pub(super) struct Counters {
    /// When the brokers were asked. A silent one delays only the end of the call.
    time_ms: i64,
    brokers: BTreeMap<i32, Broker>,
    /// Of each topic's partitions.
    leaders: HashMap<String, BTreeSet<i32>>,
}

#[derive(Debug)]
struct Broker {
    epoch: i64,
    /// Sorted by name. `None` if it is down, or did not respond.
    topics: Option<Vec<proto::TopicTraffic>>,
}

/// Records and bytes written, and records and bytes read, each second.
pub(super) type Flow = [f64; 4];

impl Counters {
    pub(super) fn new(facts: &Facts) -> Self {
        let brokers = facts.cluster.nodes.iter().filter(|it| it.role == "broker").map(|node| {
            let storage = facts.storage.brokers.iter().find(|it| it.node_id == node.node_id);
            let topics = storage.filter(|it| it.error.is_none()).map(|it| it.topics.clone());
            (node.node_id, Broker { epoch: node.broker_epoch, topics })
        });
        let leaders = facts.topics.iter().map(|topic| {
            let leaders = topic.partitions.iter().map(|it| it.leader).filter(|id| *id >= 0);
            (topic.name.clone(), leaders.collect())
        });
        let time_ms = facts.now_ms.saturating_sub_unsigned(facts.asked_for_ms);
        Self { time_ms, brokers: brokers.collect(), leaders: leaders.collect() }
    }

    pub(super) fn responding(&self) -> impl Iterator<Item = i32> {
        self.brokers.iter().filter(|(_, it)| it.topics.is_some()).map(|(id, _)| *id)
    }

    /// The flow of a topic on each broker that has one, or may have had one.
    pub(super) fn since(&self, earlier: &Self, topic: &str) -> Vec<(i32, Option<Flow>)> {
        let leaders = [self, earlier].into_iter().filter_map(|it| it.leaders.get(topic)).flatten();
        let leaders: BTreeSet<i32> = leaders.copied().collect();
        let others = self.brokers.keys().filter(|id| !leaders.contains(id));
        let others = others.filter_map(|id| Some((*id, Some(self.flow(earlier, topic, *id)?))));
        leaders.iter().map(|id| (*id, self.flow(earlier, topic, *id))).chain(others).collect()
    }

    fn flow(&self, earlier: &Self, topic: &str, id: i32) -> Option<Flow> {
        let seconds = Some((self.time_ms - earlier.time_ms) as f64 / 1e3).filter(|it| *it > 0.0)?;
        let broker = self.brokers.get(&id)?;
        let has_led = earlier.leaders.get(topic).is_some_and(|leaders| leaders.contains(&id));
        let before = match earlier.brokers.get(&id) {
            Some(before) if before.epoch == broker.epoch => before.counts(topic)?,
            // It has started since, and its counters began at zero.
            _ if !has_led => [0; 4],
            _ => return None,
        };
        let mut flow = Flow::default();
        for ((rate, now), before) in flow.iter_mut().zip(broker.counts(topic)?).zip(before) {
            *rate = now.checked_sub(before)? as f64 / seconds;
        }
        Some(flow)
    }
}

impl Broker {
    fn counts(&self, topic: &str) -> Option<[u64; 4]> {
        let topics = self.topics.as_ref()?;
        let found =
            topics.binary_search_by(|it| it.topic.as_str().cmp(topic)).map(|at| &topics[at]);
        Some(found.map_or([0; 4], |it| [it.records_in, it.bytes_in, it.records_out, it.bytes_out]))
    }
}
