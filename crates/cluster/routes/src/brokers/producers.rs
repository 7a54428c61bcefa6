//! The producers of many partitions: one call to each leader, and then single calls for partitions whose leader has changed.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_rpc::Error;
use thalweg_types::{NodeId, TopicPartition};
use tokio::time::{Instant, timeout};

use super::reads::{ANSWER_TIME_MAX, Reads, leader};
use crate::errors;
use crate::transactions::{PartitionProducers, ProducerFilter};
use crate::wire::transactions::{
    DESCRIBED_PARTITIONS_MAX, decode_producers_response, encode_producers_request,
};

/// Single calls under way at a time.
const RETRIES_AT_ONCE_MAX: usize = 64;

type Answer = Result<PartitionProducers, Error>;

/// See [`crate::BrokerPort::describe_producers`].
pub(super) async fn describe(
    reads: &Reads,
    partitions: &[TopicPartition],
    filter: ProducerFilter,
) -> Vec<Answer> {
    let end = Instant::now() + reads.leader_wait_max;
    let first_answers = ask_leaders(reads, partitions, filter).await;
    let answers = first_answers.into_iter().enumerate().map(|(index, first)| async move {
        let answer = match first {
            Err(error) if errors::is_read_elsewhere(&error) && Instant::now() < end => {
                ask_again(reads, &partitions[index], filter, end).await
            }
            answer => answer,
        };
        answer.map_err(|error| errors::for_clients(error.not_applied()))
    });
    stream::iter(answers).buffered(RETRIES_AT_ONCE_MAX).collect().await
}

/// One attempt for each partition.
async fn ask_leaders(
    reads: &Reads,
    partitions: &[TopicPartition],
    filter: ProducerFilter,
) -> Vec<Answer> {
    let image = reads.feed.image();
    let mut answers = BTreeMap::new();
    let mut shares = BTreeMap::<NodeId, Vec<usize>>::new();
    for (index, at) in partitions.iter().enumerate() {
        match leader(&image, at) {
            Ok(node) => shares.entry(node).or_default().push(index),
            Err(error) => drop(answers.insert(index, Err(error))),
        }
    }
    let mut calls = Vec::new();
    for (node, indexes) in &shares {
        for indexes in indexes.chunks(DESCRIBED_PARTITIONS_MAX) {
            let client = reads.nodes.reads(&image, *node);
            let request =
                encode_producers_request(indexes.iter().map(|at| &partitions[*at]), filter);
            let asked = async move {
                let answer = timeout(ANSWER_TIME_MAX, client?.describe_producers(request)).await;
                let answer = answer.map_err(|_| Error::timed_out(ANSWER_TIME_MAX))??;
                decode_producers_response(answer.into_inner(), indexes.len())
            };
            calls.push(async move { (indexes, asked.await) });
        }
    }
    for (indexes, found) in join_all(calls).await {
        let found = found.unwrap_or_else(|error| vec![Err(error); indexes.len()]);
        answers.extend(indexes.iter().copied().zip(found));
    }
    answers.into_values().collect()
}

async fn ask_again(
    reads: &Reads,
    at: &TopicPartition,
    filter: ProducerFilter,
    end: Instant,
) -> Answer {
    let request = encode_producers_request([at], filter);
    let time_max = end.saturating_duration_since(Instant::now());
    let found = reads.ask_until_led((at, time_max), errors::is_read_elsewhere, |mut client| {
        let request = request.clone();
        async move {
            let answer = client.describe_producers(request).await?.into_inner();
            decode_producers_response(answer, 1)?.remove(0)
        }
        .boxed()
    });
    found.await
}
