//! Calls about records at a node that stores none, and the refusal of one topic in each.

use thalweg_kafka::messages::{
    DeleteRecordsResponse, DescribeProducersResponse, FetchRequest, FetchResponse,
    ListOffsetsResponse, OffsetForLeaderEpochResponse, ProduceResponse, delete_records,
    describe_producers, fetch, list_offsets, offset_for_leader_epoch, produce,
};
use thalweg_kafka::{Reply, Request};
use thalweg_types::ErrorCode;

const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// Sends the client to look for the leaders. A producer that expects no answer does that when its connection is closed.
pub(crate) fn refuse_partition_call(request: Request) -> Reply {
    match request {
        Request::Produce(request) if request.acks != 0 => {
            let responses = each(&request.topic_data, produce);
            ProduceResponse { responses, ..Default::default() }.into()
        }
        Request::Fetch(request) => fetch(request).into(),
        Request::ListOffsets(request) => {
            let topics = each(&request.topics, list_offsets);
            ListOffsetsResponse { topics, ..Default::default() }.into()
        }
        Request::DeleteRecords(request) => {
            let topics = each(&request.topics, delete_records);
            DeleteRecordsResponse { topics, ..Default::default() }.into()
        }
        Request::OffsetForLeaderEpoch(request) => {
            let topics = each(&request.topics, offset_for_leader_epoch);
            OffsetForLeaderEpochResponse { topics, ..Default::default() }.into()
        }
        Request::DescribeProducers(request) => {
            let topics = each(&request.topics, describe_producers);
            DescribeProducersResponse { topics, ..Default::default() }.into()
        }
        _ => Reply::Close,
    }
}

fn each<T, R>(topics: &[T], refuse: fn(&T, ErrorCode) -> R) -> Vec<R> {
    topics.iter().map(|topic| refuse(topic, NOT_LEADER)).collect()
}

pub(crate) fn produce(
    topic: &produce::TopicProduceData,
    code: ErrorCode,
) -> produce::TopicProduceResponse {
    let partitions = topic.partition_data.iter().map(|one| produce::PartitionProduceResponse {
        error_code: code.code(),
        index: one.index,
        base_offset: -1,
        ..Default::default()
    });
    produce::TopicProduceResponse {
        partition_responses: partitions.collect(),
        name: topic.name.clone(),
        topic_id: topic.topic_id,
    }
}

fn fetch(request: FetchRequest) -> FetchResponse {
    if request.session_epoch > 0 {
        return FetchResponse {
            error_code: ErrorCode::FetchSessionIdNotFound.code(),
            ..Default::default()
        };
    }
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| not_fetched(one.partition, NOT_LEADER));
        fetch::FetchableTopicResponse {
            partitions: partitions.collect(),
            topic: topic.topic,
            topic_id: topic.topic_id,
        }
    });
    FetchResponse { responses: topics.collect(), ..Default::default() }
}

pub(crate) fn not_fetched(partition_index: i32, code: ErrorCode) -> fetch::PartitionData {
    let error_code = code.code();
    fetch::PartitionData { error_code, partition_index, high_watermark: -1, ..Default::default() }
}

pub(crate) fn list_offsets(
    topic: &list_offsets::ListOffsetsTopic,
    code: ErrorCode,
) -> list_offsets::ListOffsetsTopicResponse {
    let partitions =
        topic.partitions.iter().map(|one| list_offsets::ListOffsetsPartitionResponse {
            error_code: code.code(),
            partition_index: one.partition_index,
            ..Default::default()
        });
    list_offsets::ListOffsetsTopicResponse {
        partitions: partitions.collect(),
        name: topic.name.clone(),
    }
}

pub(crate) fn delete_records(
    topic: &delete_records::DeleteRecordsTopic,
    code: ErrorCode,
) -> delete_records::DeleteRecordsTopicResult {
    let partitions =
        topic.partitions.iter().map(|one| delete_records::DeleteRecordsPartitionResult {
            error_code: code.code(),
            partition_index: one.partition_index,
            low_watermark: -1,
        });
    delete_records::DeleteRecordsTopicResult {
        partitions: partitions.collect(),
        name: topic.name.clone(),
    }
}

pub(crate) fn offset_for_leader_epoch(
    topic: &offset_for_leader_epoch::OffsetForLeaderTopic,
    code: ErrorCode,
) -> offset_for_leader_epoch::OffsetForLeaderTopicResult {
    let partitions = topic.partitions.iter().map(|one| offset_for_leader_epoch::EpochEndOffset {
        error_code: code.code(),
        partition: one.partition,
        ..Default::default()
    });
    offset_for_leader_epoch::OffsetForLeaderTopicResult {
        partitions: partitions.collect(),
        topic: topic.topic.clone(),
    }
}

pub(crate) fn describe_producers(
    topic: &describe_producers::TopicRequest,
    code: ErrorCode,
) -> describe_producers::TopicResponse {
    let partitions =
        topic.partition_indexes.iter().map(|index| describe_producers::PartitionResponse {
            error_code: code.code(),
            partition_index: *index,
            ..Default::default()
        });
    describe_producers::TopicResponse { partitions: partitions.collect(), name: topic.name.clone() }
}
