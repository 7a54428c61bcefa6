//! ListOffsets: an end of the log, or the first record at or after a time.

use thalweg_kafka::RequestContext;
use thalweg_kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopicResponse};
use thalweg_kafka::messages::{ListOffsetsRequest, ListOffsetsResponse};
use thalweg_routes::ListedOffset;
use thalweg_routes::kafka::{listed_partition, offset_query};
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, PartitionIndex};

use crate::broker::{Broker, TopicRef};
use crate::fetch::list_offset_in;

/// The replica id of tools that compare replicas. Followers answer them too.
const DEBUGGING_REPLICA_ID: i32 = -2;

pub(super) async fn list_offsets(
    broker: &Broker,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let version = context.api_version;
    let isolation = IsolationLevel::from_wire(request.isolation_level);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let topic = TopicRef::Name(&topic.name);
            let found = find(broker, topic, wanted, isolation, request.replica_id, version).await;
            partitions.push(listed_partition(wanted.partition_index, found, version));
        }
        topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

async fn find(
    broker: &Broker,
    topic: TopicRef<'_>,
    wanted: &ListOffsetsPartition,
    isolation: Option<IsolationLevel>,
    replica_id: i32,
    version: i16,
) -> Result<Option<ListedOffset>, ErrorCode> {
    let isolation = isolation.ok_or(ErrorCode::InvalidRequest)?;
    let query = offset_query(wanted.timestamp, version)?;
    let index = PartitionIndex(wanted.partition_index);
    let partition = broker.partition(&topic, index).map_err(|unknown| unknown.code())?;
    let reader_epoch = LeaderEpoch(wanted.current_leader_epoch);
    let view = match replica_id {
        DEBUGGING_REPLICA_ID => partition.any_view(reader_epoch),
        _ => partition.view(reader_epoch),
    };
    let view = view.map_err(|error| error.code_for(reader_epoch))?;
    list_offset_in(&partition, view, query, isolation).await.map_err(|error| error.code())
}
