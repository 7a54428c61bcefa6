//! The users' programs. Each runs in one cluster or is stopped, and does a little at every tick.

use thalweg_env::Clock as _;
use thalweg_log_core::{SequenceCheck, is_mirrored};
use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::round::Committed;
use thalweg_record::{BatchBuilder, BatchHeader};
use thalweg_types::{
    CompressionType, Offset, ProducerEpoch, ProducerId, Sequence, TopicId, TransactionResult,
};

use crate::world::{INPUT, OUTPUT, Side, TABLE, TOPICS, World, first_partition};

/// The group that turns each input into an output, in a transaction.
pub(crate) const WORKER: &str = "worker";
/// The group that only reads, so it can move by itself.
pub(crate) const READER: &str = "reader";
/// The group that never leaves the source, but is tried against the copy.
pub(crate) const NIGHTLY: &str = "nightly";

#[derive(Default)]
pub(crate) struct Programs {
    writers: Vec<Producer>,
    /// With the input offset that its open transaction will commit, and the output's offset.
    worker: Option<(Producer, Option<(Offset, Offset)>)>,
    reader: Option<Side>,
}

struct Producer {
    side: Side,
    topic: &'static str,
    partition: usize,
    /// It gives up when its topic is deleted.
    topic_id: TopicId,
    id: ProducerId,
    next: Sequence,
    is_transactional: bool,
}

impl Programs {
    pub(crate) fn tick(&mut self, world: &mut World) {
        for writer in &mut self.writers {
            if writer.is_transactional && world.one_in(2) {
                writer.end(world, random_result(world));
            } else {
                writer.write(world);
            }
        }
        match &mut self.worker {
            Some((_, Some(_))) => self.end_work(world, random_result(world)),
            Some((producer, pending)) => {
                let next = next_input(world, producer.side, WORKER);
                *pending = next.and_then(|next| Some((next, producer.write(world)?)));
                world[producer.side].group(WORKER).is_unstable = pending.is_some();
            }
            None => {}
        }
        if let Some(side) = self.reader
            && let Some(next) = next_input(world, side, READER)
        {
            commit(world, side, READER, next);
        }
        if world.one_in(2) {
            abort_mirrored_transactions(world);
        }
    }

    pub(crate) fn writers_side(&self) -> Option<Side> {
        self.writers.first().map(|writer| writer.side)
    }

    /// Like the next two, it stops them and starts them in `side`, if there is one.
    pub(crate) fn move_writers(&mut self, world: &mut World, side: Option<Side>) {
        self.writers.drain(..).for_each(|writer| writer.end(world, TransactionResult::Abort));
        let Some(side) = side else { return };
        let last = world[side].topics[TABLE].logs.len() - 1;
        // Their ids come first, so that they meet those of the other cluster's writers.
        let all = [(INPUT, 0, false), (INPUT, 0, true), (TABLE, 0, true), (TABLE, last, true)];
        self.writers = all
            .map(|(topic, partition, is_transactional)| Producer {
                partition,
                is_transactional,
                ..Producer::new(world, side, topic)
            })
            .into();
    }

    pub(crate) fn move_worker(&mut self, world: &mut World, side: Option<Side>) {
        self.end_work(world, TransactionResult::Commit);
        move_group(world, WORKER, side);
        self.worker = side.map(|side| {
            (Producer { is_transactional: true, ..Producer::new(world, side, OUTPUT) }, None)
        });
    }

    pub(crate) fn move_reader(&mut self, world: &mut World, side: Option<Side>) {
        move_group(world, READER, side);
        self.reader = side;
    }

    pub(crate) fn end_work(&mut self, world: &mut World, result: TransactionResult) {
        let Some((producer, pending)) = &mut self.worker else { return };
        let Some((next, output)) = pending.take() else { return };
        producer.end(world, result);
        world[producer.side].group(WORKER).is_unstable = false;
        if result == TransactionResult::Commit {
            world.judge.worked(next, output);
            commit(world, producer.side, WORKER, next);
        }
    }
}

/// A forgotten program writes one batch at the source.
pub(crate) fn write_astray(world: &mut World, topic: &'static str) {
    Producer::new(world, Side::Source, topic).write(world);
}

/// Writes one batch here, in a transaction that stays open until the caller ends it.
pub(crate) fn begin_transaction(world: &mut World, topic: &'static str) -> ProducerId {
    let mut producer =
        Producer { is_transactional: true, ..Producer::new(world, Side::Here, topic) };
    producer.write(world).unwrap();
    producer.id
}

impl Producer {
    fn new(world: &mut World, side: Side, topic: &'static str) -> Self {
        let (id, topic_id) = (world[side].new_producer(), world[side].topics[topic].id);
        Self {
            side,
            topic,
            partition: 0,
            topic_id,
            id,
            next: Sequence::ZERO,
            is_transactional: false,
        }
    }

    /// `None` if the batch was refused.
    fn write(&mut self, world: &mut World) -> Option<Offset> {
        let codec = if world.one_in(8) { CompressionType::Lz4 } else { CompressionType::None };
        let mut builder = BatchBuilder::new(codec).producer(self.id, ProducerEpoch(0), self.next);
        if self.is_transactional {
            builder = builder.transactional();
        }
        let count = 1 + world.below(3);
        for _ in 0..count {
            let (key, value) = (world.below(30).to_string(), world.below(1 << 30).to_string());
            let value = (self.topic != TABLE || !world.one_in(3)).then_some(value.as_bytes());
            builder.push(world.clock.now(), Some(key.as_bytes()), value, &[]).unwrap();
        }
        let batch = builder.finish().unwrap();
        let is_read_only =
            self.side == Side::Here && !world.mirror(self.topic)?.state.admits_clients();
        let topic =
            world[self.side].topics.get_mut(self.topic).filter(|it| it.id == self.topic_id)?;
        let log = &mut topic.logs[self.partition];
        if is_read_only || log.core.has_mirrored_transaction() {
            return None;
        }
        let checked = log.core.producers().check(&BatchHeader::parse(&batch).unwrap());
        if checked != Ok(SequenceCheck::New) {
            world.judge.fail(format!(
                "N5: a new batch of producer {} was not taken: {checked:?}",
                self.id
            ));
            return None;
        }
        self.next = self.next.advanced_by(count as i32);
        Some(log.append(batch))
    }

    fn end(&self, world: &mut World, result: TransactionResult) {
        let now = world.clock.now();
        let topic = world[self.side].topics.get_mut(self.topic).filter(|it| it.id == self.topic_id);
        if let Some(log) = topic.map(|it| &mut it.logs[self.partition])
            && log.open_producers().contains(&self.id)
        {
            log.mark(self.id, result, now);
        }
    }
}

fn random_result(world: &World) -> TransactionResult {
    if world.one_in(3) { TransactionResult::Abort } else { TransactionResult::Commit }
}

/// What a leader does a moment after a forced promotion.
fn abort_mirrored_transactions(world: &mut World) {
    let now = world.clock.now();
    for name in TOPICS {
        if world.mirror(name).is_some_and(|it| it.state == MirrorState::Promoted) {
            for log in &mut world[Side::Here].topics.get_mut(name).unwrap().logs {
                let open = log.open_producers().into_iter().filter(|id| is_mirrored(*id));
                open.for_each(|id| log.mark(id, TransactionResult::Abort, now));
            }
        }
    }
}

fn move_group(world: &mut World, id: &str, to: Option<Side>) {
    for side in [Side::Source, Side::Here] {
        world[side].group(id).has_members = to == Some(side);
    }
    to.into_iter().for_each(|side| world.judge_start(side, id));
}

pub(crate) fn position(world: &World, side: Side, group: &str) -> Option<Committed> {
    world[side].groups.get(group)?.offsets.get(&first_partition(INPUT)).cloned()
}

/// The offset after the group's next few inputs, if there are any.
fn next_input(world: &World, side: Side, group: &str) -> Option<Offset> {
    let log = &world[side].topics.get(INPUT)?.logs[0];
    let from = position(world, side, group).map_or(Offset::ZERO, |it| it.offset);
    Some(log.read_committed(from, 6).1).filter(|next| *next > from)
}

pub(crate) fn commit(world: &mut World, side: Side, group: &'static str, offset: Offset) {
    let committed =
        Committed { offset, leader_epoch: world[side].epoch(), metadata: String::new() };
    world[side].group(group).offsets.insert(first_partition(INPUT), committed);
    world.judge.reached(group, offset);
}
