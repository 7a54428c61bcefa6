//! Fetches by gRPC calls: for a coordinator's log, and for brokers without a fetch stream.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::{Error, slices};
use thalweg_types::IsolationLevel;
use tonic::transport::Channel;

use super::inbox::Answer;
use super::session::LinkSession;
use crate::target::Target;
use crate::wire::encode_refusal;
use crate::wire::fetch::{Assembly, PATH, encode_request};

/// The items of a session that one call stands for.
enum Items {
    Read(u64),
    /// One for each partition.
    Watches(Vec<u64>),
}

/// Reads one partition from one broker, without waiting for records and without retrying.
pub(crate) async fn fetch_once(channel: Channel, target: &Target, wanted: Wanted) -> Answer {
    let bounds = Bounds {
        min_bytes: 0,
        max_bytes: wanted.max_bytes,
        max_wait: Duration::ZERO,
        isolation: IsolationLevel::ReadUncommitted,
    };
    let mut assembly = Assembly::new(1, wanted.max_bytes);
    let request = encode_request([(target, wanted)], bounds, false);
    call(channel, &request, |partitions| assembly.extend(partitions)).await?;
    assembly.finish().pop().expect("one answer for each partition")
}

/// Does the job of a fetch stream. Watches that begin together share one call. No call is cancelled,
/// because a broker closes a connection with many resets.
pub(super) async fn carry(session: &LinkSession, channels: &[Channel]) -> ! {
    session.decline();
    let (mut calls, mut channels) = (FuturesUnordered::new(), channels.iter().cycle());
    loop {
        tokio::select! {
            biased;
            Some(()) = calls.next() => {}
            message = poll_fn(|context| session.poll_request(context)) => {
                for ((items, request), channel) in split(message).into_iter().zip(&mut channels) {
                    calls.push(answer(session, channel.clone(), items, request));
                }
            }
        }
    }
}

fn split(message: proto::FetchStreamRequest) -> Vec<(Items, proto::FetchRequest)> {
    let mut groups = BTreeMap::new();
    for watch in message.watches {
        let Some(mut request) = watch.request else { continue };
        let partitions = std::mem::take(&mut request.partitions);
        let group = groups.entry((request.isolation_level, request.followers_too));
        let (numbers, shared) = group.or_insert_with(|| (Vec::new(), request));
        numbers.push(watch.number);
        shared.partitions.extend(partitions);
    }
    let reads =
        message.reads.into_iter().filter_map(|it| Some((Items::Read(it.number), it.request?)));
    reads.chain(groups.into_values().map(|(numbers, it)| (Items::Watches(numbers), it))).collect()
}

async fn answer(
    session: &LinkSession,
    channel: Channel,
    items: Items,
    request: proto::FetchRequest,
) {
    let piece = |number, partitions| proto::StreamAnswer {
        number,
        partitions,
        has_more: true,
        refusal: None,
    };
    let take = |partitions: Vec<proto::FetchedPartition>| match &items {
        Items::Read(number) => session.receive([piece(*number, partitions)]),
        Items::Watches(numbers) => session.receive(partitions.into_iter().filter_map(|one| {
            let number = *numbers.get(one.index as usize)?;
            Some(piece(number, vec![proto::FetchedPartition { index: 0, ..one }]))
        })),
    };
    let refusal = call(channel, &request, take).await.err().map(|error| encode_refusal(&error));
    let last =
        |number| proto::StreamAnswer { number, refusal: refusal.clone(), ..Default::default() };
    match items {
        Items::Read(number) => session.receive([last(number)]),
        Items::Watches(numbers) => session.receive(numbers.into_iter().map(last)),
    }
}

async fn call(
    channel: Channel,
    request: &proto::FetchRequest,
    mut take: impl FnMut(Vec<proto::FetchedPartition>),
) -> Result<(), Error> {
    let mut pieces = slices::call::<proto::FetchResponse>(channel, PATH, request).await?;
    while let Some(piece) = pieces.next().await? {
        take(piece.partitions);
    }
    Ok(())
}
