//! What all tasks of a run share: the clock, the logs, who believes to lead them, the coordinator and the checker.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_dice::Dice;
use thalweg_share_core::{DeadLetters, ShareConfig};
use thalweg_types::coordination::Now;
use thalweg_types::{
    IsolationLevel, LeaderEpoch, Moment, PartitionIndex, ShareStart, Timestamp, TopicId,
    TopicIdPartition, TopicName, Uuid,
};
use tokio::sync::{Notify, RwLock};
use tokio::task;
use tokio::time::Instant;

use crate::checker::{Checker, LoadId, Replica};
use crate::coordinator::Coordinator;
use crate::log::{Log, Producer};

pub(crate) const GROUP: &str = "queue";
pub(crate) const TOPIC: &str = "jobs";
pub(crate) const TOPIC_ID: TopicId = TopicId(Uuid::from_bytes([1; 16]));
pub(crate) const NODES: usize = 3;

pub(crate) struct Sim {
    pub(crate) config: ShareConfig,
    pub(crate) partitions: usize,
    pub(crate) world: Mutex<World>,
    /// A log has grown, or a node has learnt who leads.
    pub(crate) news: Notify,
    /// Workers read while they are in the group. A reset writes, because it needs an empty one.
    pub(crate) membership: RwLock<()>,
}

pub(crate) struct World {
    began: Instant,
    pub(crate) dice: Dice,
    /// The logs of the rightful leader. One node leads all partitions, so that their stores share calls.
    pub(crate) logs: Vec<Log>,
    pub(crate) producer: Producer,
    pub(crate) leader: usize,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) nodes: [Node; NODES],
    pub(crate) coordinator: Coordinator,
    pub(crate) checker: Checker,
    /// The load under which a worker's task last read a partition. An answer does not name its load, but Q1 and Q2 depend on it.
    pub(crate) readers: Vec<((task::Id, usize), LoadId)>,
    /// The chance of each fault of a call to the coordinator, in percent.
    pub(crate) unrest: u64,
    pub(crate) coordinator_away_until: i64,
    /// No node is sure of its lease, as during an election of the controllers.
    pub(crate) leases_in_doubt_until: i64,
    pub(crate) dead_letters_fail_until: i64,
    pub(crate) is_resetting: bool,
    pub(crate) is_healed: bool,
    pub(crate) events: BTreeMap<&'static str, u64>,
    pub(crate) trace: DefaultHasher,
    is_traced: bool,
    /// A time, and how often share-partitions have looked at a partition then.
    looks: (i64, u32),
}

#[derive(Default)]
pub(crate) struct Node {
    /// The epoch in which the node believes that it leads.
    pub(crate) epoch: Option<LeaderEpoch>,
    /// Its logs as they were when it was replaced. Without followers, nothing more is committed there.
    pub(crate) stale_logs: Option<Vec<Log>>,
    /// The node's last load of each partition.
    pub(crate) load_ids: [LoadId; 2],
}

impl Sim {
    pub(crate) fn new(mut dice: Dice) -> Self {
        let config = config(&mut dice);
        let partitions = dice.pick(&[1, 1, 2]);
        let mut logs: Vec<_> =
            (0..partitions).map(|it| Log::new(it, dice.pick(&[0, 1_000, 1_020]))).collect();
        logs.iter_mut().for_each(|log| log.begin_epoch(LeaderEpoch(0)));
        let mut world = World {
            began: Instant::now(),
            logs,
            producer: Producer { written: Vec::new(), keys: dice.pick(&[2, 5, 12]) },
            leader: 0,
            epoch: LeaderEpoch(0),
            nodes: Default::default(),
            coordinator: Coordinator::new(partitions),
            checker: Checker::new(config.clone(), partitions),
            readers: Vec::new(),
            unrest: dice.pick(&[0, 2, 6]),
            coordinator_away_until: 0,
            leases_in_doubt_until: 0,
            dead_letters_fail_until: 0,
            is_resetting: false,
            is_healed: false,
            events: BTreeMap::new(),
            trace: DefaultHasher::new(),
            is_traced: std::env::var_os("THALWEG_QUEUE_TRACE").is_some(),
            looks: (0, 0),
            dice,
        };
        world.nodes[0].epoch = Some(world.epoch);
        world.note("start", format_args!("{config:?}"));
        let world = Mutex::new(world);
        Self { config, partitions, world, news: Notify::new(), membership: RwLock::new(()) }
    }

    /// Keeps the lock away from any `await`.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut World) -> T) -> T {
        work(&mut self.world.lock())
    }
}

impl World {
    /// Since the run began. Both clocks of all nodes show this.
    pub(crate) fn ms(&self) -> i64 {
        self.began.elapsed().as_millis() as i64
    }

    pub(crate) fn now(&self) -> Now {
        let ms = self.ms();
        Now::assumed(Moment(ms as u64), Timestamp(ms))
    }

    /// `None` unless the node believes to lead.
    pub(crate) fn logs_of(&self, node: usize) -> Option<&[Log]> {
        let node = &self.nodes[node];
        node.epoch.map(|_| node.stale_logs.as_deref().unwrap_or(&self.logs))
    }

    /// The checker, and what it needs to know of a node's partition.
    pub(crate) fn checker_at(
        &mut self,
        node: usize,
        partition: usize,
    ) -> (&mut Checker, Replica<'_>) {
        let Node { epoch, stale_logs, load_ids } = &self.nodes[node];
        let log = &stale_logs.as_deref().unwrap_or(&self.logs)[partition];
        let leading = epoch.map(|epoch| (epoch, log));
        (&mut self.checker, Replica { node, leading, load_id: load_ids[partition] })
    }

    /// The clock moves only when all tasks wait, so a loop that never does would keep the run from ending.
    pub(crate) fn is_spinning(&mut self) -> bool {
        let ms = self.ms();
        self.looks = (ms, if self.looks.0 == ms { self.looks.1 + 1 } else { 0 });
        self.looks.1 > 10_000
    }

    pub(crate) fn is_unlucky(&mut self) -> bool {
        !self.is_healed && self.dice.percent(self.unrest)
    }

    pub(crate) fn note(&mut self, event: &'static str, detail: fmt::Arguments<'_>) {
        let ms = self.ms();
        *self.events.entry(event).or_default() += 1;
        (ms, event).hash(&mut self.trace);
        if self.is_traced {
            println!("{ms:>7} {event}: {detail}");
        }
    }
}

pub(crate) fn place(partition: usize) -> TopicIdPartition {
    TopicIdPartition { topic_id: TOPIC_ID, partition: PartitionIndex(partition as i32) }
}

pub(crate) fn index(at: TopicIdPartition) -> usize {
    at.partition.0 as usize
}

pub(crate) fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("a valid name")
}

pub(crate) async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

pub(crate) fn config(dice: &mut Dice) -> ShareConfig {
    let starts =
        [ShareStart::Earliest, ShareStart::Earliest, ShareStart::Latest, ShareStart::Ago(500)];
    ShareConfig {
        start: dice.pick(&starts),
        isolation: dice.pick(&[IsolationLevel::ReadCommitted, IsolationLevel::ReadUncommitted]),
        // Longer than a leader waits for the coordinator, so that acquired records are still locked when they arrive.
        lock_ms: dice.pick(&[15_100, 20_000]),
        deliveries_max: dice.pick(&[2, 3, 5]),
        // Far below what a user can set, so that a few records reach the bound.
        locks_max: dice.pick(&[6, 20, 100]),
        may_renew: dice.percent(90),
        is_ordered: dice.percent(50),
        is_scheduled: dice.percent(40),
        backoff_ms: dice.pick(&[vec![], vec![], vec![100, 1_000, 5_000], vec![3_000]]),
        dead_letters: dice
            .percent(60)
            .then(|| DeadLetters { topic: topic("dlq.jobs"), has_copies: dice.percent(50) }),
    }
}
