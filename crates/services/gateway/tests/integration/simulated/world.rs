//! The cluster behind the gateway: its topics, its metadata, and the seeded changes of both.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::{Random as _, SeededRandom};
use thalweg_metadata_core::{ConfigResource, Partition, Position, Record, samples};
use thalweg_metadata_feed::Publisher;
use thalweg_types::{
    CompressionType, IsolationLevel, LeaderEpoch, LogIndex, NodeId, Offset, PartitionEpoch,
    PartitionIndex, TopicId, TopicIdPartition, TopicName, TransactionResult, Uuid,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::ledger::Ledger;
use super::log::{Log, Step};
use super::member::Work;
use super::report::{Event, Report, Violation};

pub(super) const STEP_TIME: Duration = Duration::from_millis(200);

/// The second is compacted.
pub(super) const TOPICS: [&str; 2] = ["orders", "customers"];
pub(super) const PARTITIONS_MAX: usize = 4;
pub(super) const KEYS: [u8; 8] = *b"abcdefgh";
pub(super) const VALUE_BYTES_MAX: usize = 80 << 10;

pub(super) type SharedWorld = Arc<Mutex<World>>;

pub(super) struct World {
    pub(super) topics: [Topic; 2],
    pub(super) groups: BTreeMap<String, Work>,
    pub(super) ledger: Ledger,
    pub(super) step: Step,
    /// The changes are over, and every client reads to the end.
    pub(super) is_calm: bool,
    pub(super) changed: watch::Sender<()>,
    pub(super) dice: Dice,
    pub(super) report: Report,
    pub(super) began: Instant,
    publisher: Publisher,
}

#[derive(Default)]
pub(super) struct Topic {
    /// 0 while it is deleted.
    pub(super) partition_count: usize,
    pub(super) life: u8,
    pub(super) logs: [Log; PARTITIONS_MAX],
}

pub(super) struct Dice(SeededRandom);

impl World {
    pub(super) fn new(seed: u64, publisher: Publisher) -> Self {
        let mut world = Self {
            topics: Default::default(),
            groups: BTreeMap::new(),
            ledger: Ledger::default(),
            step: 0,
            is_calm: false,
            changed: watch::Sender::new(()),
            dice: Dice::new(seed),
            report: Report::default(),
            began: Instant::now(),
            publisher,
        };
        (0..TOPICS.len()).for_each(|topic| world.create(topic));
        world
    }

    /// Writes some records, and then perhaps changes one log or topic.
    pub(super) fn advance(&mut self) {
        self.step += 1;
        for (topic, partition) in self.partitions() {
            if self.log(topic, partition).leaderless_until.is_some_and(|it| it <= self.step) {
                self.elect(topic, partition);
            }
            if self.log(topic, partition).leaderless_until.is_none() && self.dice.one_in(4) {
                self.write(topic, partition);
            }
        }
        let topic = self.dice.below(TOPICS.len());
        match self.topics[topic].partition_count {
            0 => self.create(topic),
            count => self.change(topic, self.dice.below(count)),
        }
        self.changed.send_replace(());
    }

    /// Writes to the first topic, and perhaps adds a partition to it.
    pub(super) fn advance_without_losses(&mut self) {
        self.step += 1;
        self.write(0, self.dice.below(self.topics[0].partition_count));
        if self.topics[0].partition_count < PARTITIONS_MAX && self.dice.one_in(300) {
            let added = self.add_partition(0);
            self.publish(vec![added]);
        }
        self.changed.send_replace(());
    }

    pub(super) fn calm_down(&mut self) {
        (self.step, self.is_calm) = (self.step + 1, true);
        for (topic, partition) in self.partitions() {
            self.elect(topic, partition);
            self.topics[topic].logs[partition].end_transaction(TransactionResult::Commit);
        }
        self.changed.send_replace(());
    }

    pub(super) fn log(&self, topic: usize, partition: usize) -> &Log {
        &self.topics[topic].logs[partition]
    }

    pub(super) fn note(&self, line: Arguments<'_>) {
        println!("{:?} #{} {line}", self.began.elapsed(), self.step);
    }

    pub(super) fn fail(&mut self, (rule, what): Violation) {
        self.note(format_args!("{rule:?}: {what}"));
        self.report.violation.get_or_insert((rule, what));
    }

    fn partitions(&self) -> Vec<(usize, usize)> {
        let of = |topic: usize| (0..self.topics[topic].partition_count).map(move |it| (topic, it));
        (0..TOPICS.len()).flat_map(of).collect()
    }

    fn write(&mut self, topic: usize, partition: usize) {
        let (dice, report, log) =
            (&self.dice, &mut self.report, &mut self.topics[topic].logs[partition]);
        let result = dice.pick([TransactionResult::Commit, TransactionResult::Abort]);
        if dice.one_in(3) && log.end_transaction(result) && result == TransactionResult::Abort {
            report.meet(Event::Aborted);
        }
        let record = |_| {
            let bytes = if dice.one_in(30) { VALUE_BYTES_MAX } else { dice.pick([10, 500, 4_000]) };
            (dice.pick(KEYS), (topic == 0 || !dice.one_in(3)).then_some(bytes))
        };
        let records: Vec<_> = (0..=dice.below(4)).map(record).collect();
        let compression = dice.pick([CompressionType::None, CompressionType::Lz4]);
        if compression != CompressionType::None {
            report.meet(Event::CompressedBatch);
        }
        if records.iter().any(|(_, bytes)| *bytes == Some(VALUE_BYTES_MAX)) {
            report.meet(Event::LargeRecord);
        }
        log.append(&records, compression, dice.one_in(5), self.step);
    }

    fn change(&mut self, topic: usize, partition: usize) {
        let (step, dice, id) = (self.step, &self.dice, self.id_of(topic, partition));
        let has_room = self.topics[topic].partition_count < PARTITIONS_MAX;
        let log = &mut self.topics[topic].logs[partition];
        let (is_led, stable) =
            (log.leaderless_until.is_none(), log.readable_end(IsolationLevel::ReadCommitted));
        let event = match dice.below(300) {
            0..8 if is_led => {
                self.elect(topic, partition);
                Event::LeaderMoved
            }
            8..14 if is_led => {
                // The longest absence is longer than a client may wait for the other partitions.
                log.leaderless_until = Some(step + dice.pick([2, 10, 10, 30, 200]));
                self.publish_leader(topic, partition);
                Event::LeaderAbsent
            }
            14..26 if log.cut(1 + dice.below(6), step) => {
                self.elect(topic, partition);
                Event::UncleanElection
            }
            26..36 if is_led && log.start < stable => {
                let start = stable - dice.below((stable - log.start) as usize) as i64;
                log.trim(start, step);
                self.publish(vec![Record::LogStartMoved { id, log_start: Offset(start) }]);
                Event::Trimmed
            }
            36..70 if is_led && topic == 1 => {
                log.compact(step);
                if log.erased_at == step { Event::TombstoneErased } else { Event::Compacted }
            }
            70..73 if has_room => {
                let added = self.add_partition(topic);
                self.publish(vec![added]);
                Event::Grown
            }
            73 => {
                self.publish(vec![Record::TopicDeleted { topic_id: id.topic_id }]);
                let deleted = &mut self.topics[topic];
                (deleted.partition_count, deleted.life) = (0, deleted.life + 1);
                deleted.logs.iter_mut().for_each(|log| log.delete(step));
                if self.dice.one_in(2) {
                    self.create(topic);
                }
                Event::CreatedAgain
            }
            _ => return,
        };
        let Log { start, end, erased_to, epoch, .. } = *self.log(topic, partition);
        let at = format_args!("{}-{partition}", TOPICS[topic]);
        self.note(format_args!(
            "{event:?} {at}: {start}..{end}, erased to {erased_to}, epoch {epoch}"
        ));
        self.report.meet(event);
    }

    fn create(&mut self, topic: usize) {
        let (topic_id, name) =
            (self.id_of(topic, 0).topic_id, TopicName::new(TOPICS[topic]).unwrap());
        let policy = Record::ConfigSet {
            resource: ConfigResource::Topic(topic_id),
            name: "cleanup.policy".to_owned(),
            value: ["delete", "compact,delete"][topic].to_owned(),
        };
        let mut facts = vec![Record::TopicCreated { topic_id, name }, policy];
        facts.extend((0..2).map(|_| self.add_partition(topic)));
        self.publish(facts);
    }

    fn add_partition(&mut self, topic: usize) -> Record {
        let index = self.topics[topic].partition_count;
        self.topics[topic].partition_count += 1;
        self.topics[topic].logs[index].elect();
        let TopicIdPartition { topic_id, partition } = self.id_of(topic, index);
        Record::PartitionRegistered { topic_id, partition, state: state_of(self.log(topic, index)) }
    }

    fn elect(&mut self, topic: usize, partition: usize) {
        self.topics[topic].logs[partition].elect();
        self.publish_leader(topic, partition);
    }

    fn publish_leader(&self, topic: usize, partition: usize) {
        let state = state_of(self.log(topic, partition));
        let TopicIdPartition { topic_id, partition } = self.id_of(topic, partition);
        self.publish(vec![Record::PartitionChanged { topic_id, partition, state }]);
    }

    pub(super) fn id_of(&self, topic: usize, partition: usize) -> TopicIdPartition {
        let topic_id =
            TopicId(Uuid::from_bytes([2 * self.topics[topic].life + topic as u8 + 1; 16]));
        TopicIdPartition { topic_id, partition: PartitionIndex(partition as i32) }
    }

    fn publish(&self, facts: Vec<Record>) {
        let position = self.publisher.image().position();
        self.publisher.apply(Position { index: LogIndex(position.index.0 + 1), ..position }, facts);
    }
}

fn state_of(log: &Log) -> Partition {
    Partition {
        replicas: vec![NodeId(0), NodeId(1)],
        isr: vec![NodeId(0), NodeId(1)],
        leader: log.leaderless_until.is_none().then_some(NodeId(log.epoch % 2)),
        leader_epoch: LeaderEpoch(log.epoch),
        partition_epoch: PartitionEpoch(2 * log.epoch + i32::from(log.leaderless_until.is_some())),
        unclean_epoch: log.unclean_epoch.map(LeaderEpoch),
        ..samples::partition()
    }
}

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self(SeededRandom::new(seed))
    }

    pub(super) fn split(&self) -> Self {
        Self::new(self.0.next_u64())
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    pub(super) fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Copy, const N: usize>(&self, choices: [T; N]) -> T {
        choices[self.below(N)]
    }

    /// For one way between the gateway and another node. A few are long enough for the logs to change meanwhile.
    pub(super) fn delay(&self) -> Duration {
        Duration::from_millis(if self.one_in(20) { 300 } else { self.pick([1, 2, 10]) })
    }
}

/// Until when one gateway's writes and calls to the coordinator neither leave nor return.
#[derive(Clone, Default)]
pub(super) struct Outage(Arc<Mutex<Option<Instant>>>);

impl Outage {
    pub(super) fn begin(&self, time: Duration) {
        *self.0.lock() = Some(Instant::now() + time);
    }

    /// One way of a call.
    pub(super) async fn travel(&self, world: &SharedWorld) {
        let delay = world.lock().dice.delay();
        tokio::time::sleep(delay).await;
        let until = *self.0.lock();
        tokio::time::sleep_until(until.unwrap_or_else(Instant::now)).await;
    }
}
