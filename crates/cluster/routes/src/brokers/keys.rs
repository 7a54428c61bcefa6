//! Looks keys up at the leaders of a topic, and writes a key if it is unchanged.

mod crowd;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use thalweg_metadata_core::{Image, Topic};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, NodeId, Offset, Outcome, PartitionIndex, TopicName, TopicPartition,
};
use tokio::time::{Instant, sleep, timeout};

use super::RoutedBrokers;
use super::reads::{ANSWER_TIME_MAX, leader};
use crate::calls::{ProduceCall, Produced};
use crate::target::Target;
use crate::{errors, wire};
pub(super) use crowd::Crowds;

const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A broker may have got its first replica of a topic since it was last told to keep the index.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

type Found = Vec<Vec<proto::FoundKey>>;

/// Some keys of one topic.
#[derive(Debug)]
pub struct KeysCall {
    pub topic: TopicName,
    /// Empty: all.
    pub partitions: Vec<PartitionIndex>,
    pub keys: Vec<Bytes>,
    /// Otherwise the answer says only where they are.
    pub with_records: bool,
}

impl RoutedBrokers {
    /// For each key, its newest committed record in every partition that has one. The latest by timestamp comes first.
    ///
    /// # Errors
    ///
    /// OFFSET_NOT_AVAILABLE while an index is being built.
    pub async fn find_keys(&self, call: &KeysCall) -> Result<Found, Error> {
        let shared = self
            .crowds
            .ask(call, |all| async move { self.find_at_leaders(&all, true).await })
            .await;
        match shared.transpose()? {
            Some(found) if !found.iter().flatten().any(|it| it.is_left_out) => Ok(found),
            _ => self.find_at_leaders(call, false).await,
        }
    }

    async fn find_at_leaders(&self, call: &KeysCall, is_shared: bool) -> Result<Found, Error> {
        let until = Instant::now() + self.reads.leader_wait_max;
        let found = loop {
            match self.ask_leaders(call, is_shared).await {
                Err(error) if is_retried(&error) && Instant::now() < until => {
                    sleep(RETRY_PAUSE).await
                }
                found => break found.map_err(|it| errors::for_clients(it).not_applied())?,
            }
        };
        let mut by_key = vec![Vec::new(); call.keys.len()];
        for one in found {
            by_key.get_mut(one.index as usize).ok_or_else(wire::wrong_count)?.push(one);
        }
        for found in &mut by_key {
            found.sort_by_key(|it| std::cmp::Reverse((it.timestamp_ms, it.partition)));
        }
        Ok(by_key)
    }

    /// Appends a batch of one record, if the newest record of `key` in the partition has the offset `expected`.
    ///
    /// # Errors
    ///
    /// INVALID_UPDATE_VERSION with the present offset, or as [`crate::BrokerPort::produce`].
    pub async fn write_key(
        &self,
        call: ProduceCall,
        key: Bytes,
        expected: Offset,
    ) -> Result<Produced, Error> {
        let ProduceCall { topic, partition, batch, acks, timeout, partition_count, .. } = call;
        let (at, batch) = (TopicPartition { topic, partition }, batch.freeze());
        // Without a request id, a repeat would conflict with the first attempt, and the writer would apply its change again.
        let is_sent_again = |error: &Error| {
            is_retried(error) && (partition_count.is_some() || error.outcome == Outcome::NotApplied)
        };
        let ask = |image: &Image, node| {
            let topic_id = image.topic(at.topic.as_str()).map(|topic| topic.id);
            let append = proto::AppendRequest {
                topic: at.topic.to_string(),
                topic_id: Target { at: at.clone(), topic_id }.wire_topic_id(),
                partition: partition.0,
                batch: batch.clone(),
                acks: wire::encode_acks(acks).into(),
                timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
                partition_count,
                ..Default::default()
            };
            let request = proto::WriteKeyRequest {
                append: Some(append),
                key: key.clone(),
                expected_key_offset: expected.0,
            };
            let mut client = self.reads.nodes.reads(image, node)?;
            Ok(async move { wire::decode_produced(client.write_key(request).await?.into_inner()) }
                .boxed())
        };
        self.reads.until_led((&at, timeout), is_sent_again, ask).await.map_err(errors::for_clients)
    }

    async fn ask_leaders(
        &self,
        call: &KeysCall,
        is_shared: bool,
    ) -> Result<Vec<proto::FoundKey>, Error> {
        let image = self.feed.image();
        let at = |partition| TopicPartition { topic: call.topic.clone(), partition };
        let first = at(PartitionIndex(0));
        let topic =
            image.topic(call.topic.as_str()).ok_or_else(|| errors::unknown_partition(&first))?;
        let mut led = BTreeMap::<NodeId, Vec<i32>>::new();
        let all = topic.partitions.keys().filter(|_| call.partitions.is_empty());
        for &partition in all.chain(&call.partitions) {
            led.entry(leader(&image, &at(partition))?).or_default().push(partition.0);
        }
        let of_topic = proto::FindKeysRequest {
            topic: call.topic.to_string(),
            topic_id: Target { at: first, topic_id: Some(topic.id) }.wire_topic_id(),
            ..Default::default()
        };
        self.remind_replicas(&image, topic, &of_topic);
        let ask = |(node, partitions): (NodeId, Vec<i32>)| {
            let (client, one) =
                (self.reads.nodes.reads(&image, node), at(PartitionIndex(partitions[0])));
            let (keys, with_records) = (call.keys.clone(), call.with_records);
            let request = proto::FindKeysRequest {
                partitions,
                keys,
                with_records,
                is_shared,
                ..of_topic.clone()
            };
            async move {
                let mut client = client?;
                tokio::select! {
                    answer = timeout(ANSWER_TIME_MAX, client.find_keys(request)) => {
                        Ok(answer.map_err(|_| Error::timed_out(ANSWER_TIME_MAX))??.into_inner().found)
                    }
                    () = self.reads.moved(&one, node) => Err(errors::leaderless(&one)),
                }
            }
        };
        let asked: Vec<_> = led.into_iter().map(ask).collect();
        Ok(try_join_all(asked).await?.into_iter().flatten().collect())
    }

    /// Followers keep the index too, so that an election costs no rebuild. One that misses this builds it later.
    fn remind_replicas(&self, image: &Image, topic: &Topic, request: &proto::FindKeysRequest) {
        let mut reminded = self.reminded.lock();
        if reminded.get(&topic.id).is_some_and(|at| at.elapsed() < REMINDER_INTERVAL) {
            return;
        }
        reminded.retain(|_, at| at.elapsed() < REMINDER_INTERVAL);
        reminded.insert(topic.id, Instant::now());
        let nodes: BTreeSet<_> =
            topic.partitions.values().flat_map(|it| it.replicas.iter().copied()).collect();
        for mut client in nodes.into_iter().filter_map(|it| self.reads.nodes.reads(image, it).ok())
        {
            let request = request.clone();
            tokio::spawn(async move {
                timeout(ANSWER_TIME_MAX, client.find_keys(request)).await.is_ok()
            });
        }
    }
}

/// REPLICA_NOT_AVAILABLE says that the leader will be able to tell in a moment.
fn is_retried(error: &Error) -> bool {
    errors::is_read_elsewhere(error) || error.code == ErrorCode::ReplicaNotAvailable
}
