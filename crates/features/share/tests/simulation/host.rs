//! One node as its share-partitions see it, with unreliable connections to the coordinator and to the dead letters.

use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::BytesMut;
use thalweg_kafka::{Request, Response};
use thalweg_record::{DecompressLimits, records};
use thalweg_share::{Host, View};
use thalweg_share_core::{Read, ShareConfig, ShareError};
use thalweg_types::coordination::Now;
use thalweg_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Timestamp,
    TopicIdPartition, TopicName,
};

use crate::checker::LoadId;
use crate::coordinator;
use crate::log::{Log, Written};
use crate::world::{Sim, TOPIC, World, index, pause, topic};

pub(crate) struct NodeHost {
    pub(crate) sim: Arc<Sim>,
    pub(crate) node: usize,
}

impl NodeHost {
    fn log<'w>(&self, world: &'w World, at: TopicIdPartition) -> Result<&'w Log, ShareError> {
        Ok(&world.logs_of(self.node).ok_or(ErrorCode::NotLeaderOrFollower)?[index(at)])
    }

    /// The time on the network, or an error after it.
    async fn travel(&self) -> Result<(), ShareError> {
        let (ms, is_lost) = self.sim.with(|world| {
            if !world.is_healed && world.ms() < world.coordinator_away_until {
                return (1_000, true);
            }
            let ms_max = if world.is_unlucky() { 2_000 } else { 5 };
            (world.dice.within(0..ms_max), world.is_unlucky())
        });
        pause(ms).await;
        if is_lost { Err(ErrorCode::NetworkException.into()) } else { Ok(()) }
    }

    /// Perhaps lets a copy of the request arrive long after its sender has gone on.
    fn echo(&self, request: &Request) {
        let Some(ms) = self.sim.with(|it| it.is_unlucky().then(|| it.dice.within(0..4_000))) else {
            return;
        };
        let (sim, request) = (Arc::clone(&self.sim), request.clone());
        tokio::spawn(async move {
            pause(ms).await;
            sim.with(|world| world.note("late call", format_args!("after {ms} ms")));
            coordinator::ask(&sim, request).await;
        });
    }

    /// The record that a dead letter refers to, if the dead letter is well formed.
    fn subject(&self, world: &World, partition: usize, dead_letter: &[u8]) -> Option<Written> {
        let decoded = records(dead_letter, &DecompressLimits::default()).ok()?;
        let dead_letter = decoded.iter().next()?.ok()?;
        let header = dead_letter.headers.clone().find(|it| it.key == b"__dlq.errors.offset")?;
        let log = &world.logs_of(self.node).unwrap_or(&world.logs)[partition];
        let record = log.at(std::str::from_utf8(header.value?).ok()?.parse().ok()?)?;
        let has_copy = world.producer.find(dead_letter.value).is_some_and(|it| it.id == record.id);
        let is_too_large = dead_letter.headers.clone().any(|it| {
            it.value.is_some_and(|value| value.ends_with(b"the record is too large to copy"))
        });
        let needs_copy = self.sim.config.dead_letters.as_ref()?.has_copies && !is_too_large;
        (has_copy == needs_copy).then_some(*record)
    }
}

#[async_trait]
impl Host for NodeHost {
    fn now(&self) -> Now {
        self.sim.with(|world| world.now())
    }

    fn config(&self, _: &GroupId) -> ShareConfig {
        self.sim.config.clone()
    }

    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, ShareError> {
        self.sim.with(|world| {
            if world.is_spinning() {
                world.checker.fail("a share-partition loops without waiting".into());
                return Err(ErrorCode::UnknownServerError.into());
            }
            let log = self.log(world, at)?;
            if !world.is_healed && world.ms() < world.leases_in_doubt_until {
                return Err(ErrorCode::LeaderNotAvailable.into());
            }
            Ok(View {
                topic: topic(TOPIC),
                epoch: world.nodes[self.node].epoch.expect("it has a log"),
                start: Offset(log.start),
                end: Offset(log.readable_end(isolation)),
            })
        })
    }

    fn leader_epoch(&self, _: TopicIdPartition) -> Option<LeaderEpoch> {
        self.sim.with(|world| world.nodes[self.node].epoch)
    }

    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, ShareError> {
        self.sim.with(|world| Ok(self.log(world, at)?.epoch_end(epoch).map(Offset)))
    }

    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, ShareError> {
        self.sim.with(|world| {
            let log = self.log(world, at)?;
            let found = log.records.iter().find(|it| it.offset >= log.start && it.time >= time);
            Ok(found.map(|it| Offset(it.offset)))
        })
    }

    async fn read(
        &self,
        at: TopicIdPartition,
        from: Offset,
        _: usize,
        isolation: IsolationLevel,
    ) -> Result<Read, ShareError> {
        if let Some(ms) = self.sim.with(|it| it.dice.percent(20).then(|| it.dice.within(1..100))) {
            pause(ms).await;
        }
        self.sim.with(|world| {
            let reader = (tokio::task::id(), index(at));
            world.readers.retain(|it| it.0 != reader);
            world.readers.push((reader, world.nodes[self.node].load_ids[index(at)]));
            let count_max = world.dice.pick(&[1, 3, 10]);
            let log = self.log(world, at)?;
            if from.0 < log.start {
                return Err(ErrorCode::OffsetOutOfRange.into());
            }
            Ok(log.read(from.0, count_max, isolation))
        })
    }

    async fn await_records(&self, at: TopicIdPartition, end: Offset, isolation: IsolationLevel) {
        let epoch = self.sim.with(|world| world.nodes[self.node].epoch);
        loop {
            let news = pin!(self.sim.news.notified());
            match self.view(at, isolation) {
                Ok(view) if Some(view.epoch) == epoch && view.end <= end => news.await,
                _ => return,
            }
        }
    }

    async fn ask(&self, _: &GroupId, request: Request) -> Result<Response, ShareError> {
        let loaded = match &request {
            Request::LoadWindow(load) => Some(load.partition as usize),
            _ => None,
        };
        self.echo(&request);
        self.travel().await?;
        let response = coordinator::ask(&self.sim, request).await;
        self.travel().await?;
        if let (Some(partition), Response::LoadWindow(answer)) = (loaded, &response)
            && answer.error_code == 0
        {
            let load_id = LoadId::of(answer.window_id);
            self.sim.with(|world| {
                world.note("load", format_args!("node {} has {load_id:?}", self.node));
                world.nodes[self.node].load_ids[partition] = load_id;
                let (checker, replica) = world.checker_at(self.node, partition);
                checker.loaded(partition, replica);
            });
        }
        Ok(response)
    }

    async fn append_dead_letter(
        &self,
        _: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), ShareError> {
        let partition = origin.0 as usize;
        let (subject, ms) =
            self.sim.with(|it| (self.subject(it, partition, &batch), it.dice.within(1..300)));
        pause(ms).await;
        self.sim.with(|world| {
            if !world.is_healed && world.ms() < world.dead_letters_fail_until {
                world.note("failed dead letter", format_args!("{subject:?}"));
                let codes = [ErrorCode::NotEnoughReplicas, ErrorCode::MessageTooLarge];
                return Err(world.dice.pick(&codes).into());
            }
            world.note("dead letter", format_args!("{subject:?}"));
            subject.iter().for_each(|record| world.checker.dead_letter(record));
            if world.is_unlucky() { Err(ErrorCode::RequestTimedOut.into()) } else { Ok(()) }
        })
    }
}
