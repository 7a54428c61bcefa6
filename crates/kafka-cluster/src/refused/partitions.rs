//! Calls about records at a node that stores none.

use thalweg_kafka::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersRequest,
    DescribeProducersResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest,
    ProduceResponse, delete_records, describe_producers, fetch, list_offsets,
    offset_for_leader_epoch, produce,
};
use thalweg_kafka::{Reply, Request};
use thalweg_types::ErrorCode;

const NOT_LEADER: i16 = ErrorCode::NotLeaderOrFollower as i16;

/// Sends the client to look for the leaders. A producer that expects no answer does that when its connection is closed.
pub(crate) fn refuse_partition_call(request: Request) -> Reply {
    match request {
        Request::Produce(request) if request.acks != 0 => produce(request).into(),
        Request::Fetch(request) => fetch(request).into(),
        Request::ListOffsets(request) => list_offsets(request).into(),
        Request::DeleteRecords(request) => delete_records(request).into(),
        Request::OffsetForLeaderEpoch(request) => offset_for_leader_epoch(request).into(),
        Request::DescribeProducers(request) => describe_producers(request).into(),
        _ => Reply::Close,
    }
}

fn produce(request: ProduceRequest) -> ProduceResponse {
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|one| produce::PartitionProduceResponse {
            error_code: NOT_LEADER,
            index: one.index,
            base_offset: -1,
            ..Default::default()
        });
        produce::TopicProduceResponse {
            partition_responses: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    ProduceResponse { responses: topics.collect(), ..Default::default() }
}

fn fetch(request: FetchRequest) -> FetchResponse {
    if request.session_epoch > 0 {
        return FetchResponse {
            error_code: ErrorCode::FetchSessionIdNotFound.code(),
            ..Default::default()
        };
    }
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| fetch::PartitionData {
            error_code: NOT_LEADER,
            partition_index: one.partition,
            high_watermark: -1,
            ..Default::default()
        });
        fetch::FetchableTopicResponse {
            partitions: partitions.collect(),
            topic: topic.topic,
            topic_id: topic.topic_id,
        }
    });
    FetchResponse { responses: topics.collect(), ..Default::default() }
}

fn list_offsets(request: ListOffsetsRequest) -> ListOffsetsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|one| list_offsets::ListOffsetsPartitionResponse {
                error_code: NOT_LEADER,
                partition_index: one.partition_index,
                ..Default::default()
            });
        list_offsets::ListOffsetsTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
}

fn delete_records(request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|one| delete_records::DeleteRecordsPartitionResult {
                error_code: NOT_LEADER,
                partition_index: one.partition_index,
                low_watermark: -1,
            });
        delete_records::DeleteRecordsTopicResult {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }
}

fn offset_for_leader_epoch(request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|one| offset_for_leader_epoch::EpochEndOffset {
                error_code: NOT_LEADER,
                partition: one.partition,
                ..Default::default()
            });
        offset_for_leader_epoch::OffsetForLeaderTopicResult {
            partitions: partitions.collect(),
            topic: topic.topic,
        }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
}

fn describe_producers(request: DescribeProducersRequest) -> DescribeProducersResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions =
            topic.partition_indexes.iter().map(|index| describe_producers::PartitionResponse {
                error_code: NOT_LEADER,
                partition_index: *index,
                ..Default::default()
            });
        describe_producers::TopicResponse { partitions: partitions.collect(), name: topic.name }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
}
