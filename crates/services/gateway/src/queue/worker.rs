//! One worker, for the time of a Take or a Receive: it reads every partition of its topics, and gets decoded records.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_share::Taker;
use thalweg_share_core::{
    Ack, AckKind, Acquired, Grant, Holder, Leaders as _, Parting, Refusal, Room, Settlement,
    ShareCall,
};
use thalweg_types::access::Operation::Read;
use thalweg_types::{GroupId, Offset, TopicIdPartition, TopicName};
use tokio::time::Instant;

use super::settling::Settling;
use super::token::Token;
use super::{allowed_group, error_of};
use crate::convert;
use crate::decode::{Form, Hidden, decode};
use crate::shared::{Shared, unknown_topic};

const TOPICS_MAX: usize = 100;
/// A wait ends after this time, so that new partitions and lost rights are noticed.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Worker<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    pub(super) group: GroupId,
    pub(super) topics: Vec<TopicName>,
    /// Of the last exchange. Each has the next number.
    pub(super) holder: Holder,
    taker: Taker,
}

/// The records of one response.
struct Load {
    deliveries: Vec<proto::Delivery>,
    bytes_left: usize,
    /// Granted by their stored size, but too large once they are decompressed.
    left_out: Vec<Settlement>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        context: &'a CallContext,
        group: &str,
        topics: &[String],
    ) -> Result<Self, Error> {
        convert::some_but_at_most("topics", topics.len(), TOPICS_MAX)?;
        let group = allowed_group(shared, context, group)?;
        let topics =
            topics.iter().map(|name| convert::topic_name(name)).collect::<Result<_, _>>()?;
        let holder = Holder(RandomState::new().hash_one(&group));
        let mut worker = Self {
            shared,
            context,
            taker: Taker::new(group.clone(), holder.0),
            group,
            topics,
            holder,
        };
        worker.follow_topics()?;
        Ok(worker)
    }

    /// Settles, and takes what is there now. It fails only if there is nothing else to tell.
    pub(super) async fn exchange(
        &mut self,
        mut settling: Settling,
        records_max: u32,
        bytes_max: usize,
    ) -> Result<proto::ReceiveResponse, Error> {
        self.follow_topics()?;
        self.holder.0 = self.holder.0.wrapping_add(1);
        let leaders = self.shared.broker.routed();
        let room = Room { records_max, bytes_max, is_exact: true, ..Room::default() };
        let answer = self
            .taker
            .exchange(leaders, settling.take_valid(), (self.holder, room), |_| Ok(()))
            .await;
        let locks_end =
            Instant::now() + Duration::from_millis(answer.lock_ms.saturating_sub(answer.used_ms));
        let mut load = Load { deliveries: Vec::new(), bytes_left: bytes_max, left_out: Vec::new() };
        let mut failure = None;
        for (at, result) in answer.granted {
            let added = match result {
                Ok(grant) => self.add(&mut load, at, grant).await,
                Err(refusal) => Err(error_of(refusal)),
            };
            failure = failure.or_else(|| added.err());
        }
        if !load.left_out.is_empty() {
            leaders
                .share(ShareCall {
                    group: self.group.clone(),
                    settlements: load.left_out,
                    take: None,
                })
                .await;
        }
        let results = settling.results(answer.settled);
        let lock = locks_end.saturating_duration_since(Instant::now());
        match failure {
            Some(error) if load.deliveries.is_empty() && results.is_empty() => Err(error),
            _ => Ok(proto::ReceiveResponse {
                deliveries: load.deliveries,
                lock_ms: u32::try_from(lock.as_millis()).unwrap_or(u32::MAX),
                results,
            }),
        }
    }

    /// Returns when another exchange is worth it, or after `time_max`.
    pub(super) async fn wait(&self, time_max: Duration) {
        self.taker.wait(self.shared.broker.routed(), time_max.min(WAIT_MAX)).await;
    }

    /// Why the last exchange could not look at some partition, if that passes.
    pub(super) fn trouble(&self) -> Option<&Refusal> {
        self.taker.trouble()
    }

    /// Ends the deliveries of these grants, and those of an exchange that was cut short.
    pub(super) async fn part(
        &self,
        grants: BTreeSet<(TopicIdPartition, Holder)>,
        parting: Parting,
    ) {
        let last = self.taker.partitions().map(|at| (at, self.holder));
        let settlement =
            |(at, holder)| Settlement { at, holder, acks: Vec::new(), parting: Some(parting) };
        let settlements = last.chain(grants).map(settlement).collect();
        self.shared
            .broker
            .routed()
            .share(ShareCall { group: self.group.clone(), settlements, take: None })
            .await;
    }

    /// Also checks the rights, for every exchange (S4).
    fn follow_topics(&mut self) -> Result<(), Error> {
        let (image, rights) = (self.shared.feed.image(), self.shared.rights(self.context)?);
        rights.check(Read.on_group(self.group.as_str()))?;
        let mut partitions = Vec::new();
        for name in &self.topics {
            rights.check(Read.on_topic(name.as_str()))?;
            let topic = image.topic(name.as_str()).ok_or_else(|| unknown_topic(name))?;
            partitions.extend(
                topic
                    .partitions
                    .keys()
                    .map(|&partition| TopicIdPartition { topic_id: topic.id, partition }),
            );
        }
        self.taker.add(partitions);
        Ok(())
    }

    async fn add(
        &self,
        load: &mut Load,
        at: TopicIdPartition,
        Grant { batches, ranges }: Grant,
    ) -> Result<(), Error> {
        let topic = self
            .shared
            .feed
            .with_image(|image| Some(image.topic_by_id(at.topic_id)?.name.to_string()));
        let (Some(topic), Some(first)) = (topic, ranges.first()) else { return Ok(()) };
        self.shared
            .metrics
            .fetched_bytes
            .inc_by(batches.iter().map(|batch| batch.len() as u64).sum());
        let mut next = first.first;
        if load.bytes_left > 0 {
            let decoded =
                decode(Form::Records, batches, &Hidden::default(), next, load.bytes_left).await?;
            load.bytes_left = load.bytes_left.saturating_sub(decoded.bytes);
            next = decoded.next_offset.unwrap_or(next);
            load.deliveries.extend(decoded.records.into_iter().filter_map(|record| {
                let offset = Offset(record.offset);
                let range = ranges
                    .get(ranges.partition_point(|range| range.last < offset))
                    .filter(|range| range.first <= offset)?;
                Some(proto::Delivery {
                    token: Token { at, offset, holder: self.holder }.to_string(),
                    topic: topic.clone(),
                    partition: at.partition.0,
                    record: Some(record),
                    delivery_count: range.deliveries.into(),
                })
            }));
        }
        let withdrawal = |&Acquired { first, last, .. }| {
            (last >= next).then(|| Ack { first: first.max(next), last, kind: AckKind::Withdraw })
        };
        let acks: Vec<_> = ranges.iter().filter_map(withdrawal).collect();
        if !acks.is_empty() {
            load.left_out.push(Settlement { at, holder: self.holder, acks, parting: None });
        }
        Ok(())
    }
}
