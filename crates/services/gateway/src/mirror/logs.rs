//! Splits a call about logs among their leaders. Nothing is retried, because the copier must look at a log again after any error.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::Image;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_proto::mirror::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, NodeId, PartitionIndex};
use tonic::Status;
use tonic::transport::Channel;

use super::ITEMS_MAX;
use crate::call::Call;
use crate::convert;

/// A leader answers from memory. One that is frozen must not hold up the partitions of the others.
const DESCRIBE_TIME_MAX: Duration = Duration::from_secs(3);

/// Above the leader's own waits for room, for its followers, and for a new log start.
const APPEND_TIME_MAX: Duration = Duration::from_secs(15);

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeLogsRequest,
) -> Result<proto::DescribeLogsResponse, Error> {
    let (image, rights) = (call.image(), call.rights()?);
    let mut topics =
        request.logs.iter().filter_map(|log| image.topic_by_id(log.topic_id.parse().ok()?));
    topics.try_for_each(|topic| rights.check(Describe.on_topic(topic.name.as_str())))?;
    let ask = |mut leader: BrokerClient<Channel>, logs| async move {
        let request = proto::DescribeLogsRequest { logs };
        Ok(leader.describe_mirrored_logs(request).await?.into_inner().logs)
    };
    let logs = at_leaders(call, request.logs, |id| Some(id), DESCRIBE_TIME_MAX, ask).await?;
    Ok(proto::DescribeLogsResponse { logs })
}

pub(super) async fn append(
    call: &Call,
    request: proto::AppendRequest,
) -> Result<proto::AppendResponse, Error> {
    let ask = |mut leader: BrokerClient<Channel>, logs| async move {
        Ok(leader.append_mirrored(proto::AppendRequest { logs }).await?.into_inner().logs)
    };
    let logs = at_leaders(call, request.logs, |it| it.log.as_ref(), APPEND_TIME_MAX, ask).await?;
    Ok(proto::AppendResponse { logs })
}

/// A result for each item, in their order.
async fn at_leaders<T, F: Future<Output = Result<Vec<proto::Log>, Status>>>(
    call: &Call,
    items: Vec<T>,
    id_of: fn(&T) -> Option<&proto::LogId>,
    time_max: Duration,
    ask: impl Fn(BrokerClient<Channel>, Vec<T>) -> F,
) -> Result<Vec<proto::Log>, Error> {
    convert::some_but_at_most("logs", items.len(), ITEMS_MAX)?;
    let (image, mut results) = (call.image(), vec![proto::Log::default(); items.len()]);
    let mut shares = BTreeMap::<NodeId, (Vec<usize>, Vec<T>)>::new();
    for (place, item) in items.into_iter().enumerate() {
        let id =
            id_of(&item).ok_or_else(|| Error::invalid_request("log must be set").not_applied())?;
        match leader(&image, convert::topic_id(&id.topic_id)?, id.partition) {
            Ok(leader) => {
                let (places, items) = shares.entry(leader).or_default();
                places.push(place);
                items.push(item);
            }
            Err(error) => results[place].error = Some(error.not_applied().to_detail()),
        }
    }
    let calls = shares.into_iter().map(|(leader, (places, items))| {
        let asked = call.shared.broker.routed().client(leader).map(|client| ask(client, items));
        async move {
            let answer = async {
                let answer = tokio::time::timeout(time_max, asked?).await;
                Ok::<_, Error>(answer.map_err(|_| Error::timed_out(time_max))??)
            };
            (places, answer.await)
        }
    });
    for (places, answer) in join_all(calls.collect::<Vec<_>>()).await {
        let error = match answer {
            Ok(logs) if logs.len() == places.len() => {
                places.into_iter().zip(logs).for_each(|(place, log)| results[place] = log);
                continue;
            }
            Ok(_) => Error::new(ErrorCode::UnknownServerError, "the leader's answer is incomplete"),
            Err(error) => error,
        };
        places.into_iter().for_each(|place| results[place].error = Some(error.to_detail()));
    }
    Ok(results)
}

fn leader(image: &Image, topic: thalweg_types::TopicId, partition: i32) -> Result<NodeId, Error> {
    let found = image.topic_by_id(topic).ok_or_else(|| {
        Error::new(ErrorCode::UnknownTopicId, format!("there is no topic {topic}"))
    })?;
    let refusal = |code, what| Error::new(code, format!("{}-{partition} {what}", found.name));
    let state = found.partitions.get(&PartitionIndex(partition));
    let state =
        state.ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition, "does not exist"))?;
    state.leader.ok_or_else(|| refusal(ErrorCode::LeaderNotAvailable, "currently has no leader"))
}
