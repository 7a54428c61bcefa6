//! Permission checks for the calls about partitions. Each topic is allowed or refused separately.

use thalweg_access::Refusal;
use thalweg_kafka::messages::add_partitions_to_txn::AddPartitionsToTxnTopicResult;
use thalweg_kafka::messages::produce::PartitionProduceData;
use thalweg_kafka::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, DeleteRecordsRequest,
    DeleteRecordsResponse, DescribeProducersRequest, DescribeProducersResponse, ListOffsetsRequest,
    ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, ProduceRequest,
    ProduceResponse,
};
use thalweg_kafka::{Reason, Refused as _, Reply};
use thalweg_metadata_core::access::Mode;
use thalweg_record::BatchHeader;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{ClusterAction, Delete, Describe, Read, Write};

use super::check::{Check, Ruling};

pub(super) fn produce(check: &Check<'_>, request: &mut ProduceRequest) -> Result<Ruling, Refusal> {
    // Brokers refuse a transactional batch without an id, and ignore the id beside other batches.
    if let Some(id) = &request.transactional_id
        && request.topic_data.iter().flat_map(|topic| &topic.partition_data).any(is_transactional)
    {
        check.rights.check(Write.on_transactional_id(id))?;
    }
    let ruling = check.sift(
        &mut request.topic_data,
        |topic| check.topic(Write, (&topic.name, topic.topic_id), ProduceRequest::TOPIC_IDS_FROM),
        |responses| ProduceResponse { responses, ..Default::default() },
    );
    Ok(match ruling {
        Ruling::Answer(_) if request.acks == 0 => Ruling::Answer(Box::new(Reply::Close)),
        ruling => ruling,
    })
}

/// Only the first header counts: brokers take one batch for a partition.
fn is_transactional(partition: &PartitionProduceData) -> bool {
    let header = BatchHeader::parse(partition.records.as_deref().unwrap_or_default());
    header.is_ok_and(|header| header.attributes.is_transactional())
}

pub(super) fn list_offsets(check: &Check<'_>, request: &mut ListOffsetsRequest) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Describe.on_topic(&topic.name)),
        |topics| ListOffsetsResponse { topics, ..Default::default() },
    )
}

pub(super) fn leader_epochs(
    check: &Check<'_>,
    request: &mut OffsetForLeaderEpochRequest,
) -> Ruling {
    // As in Kafka, either permission is enough. A rehearsal allows everything, and must still report the topics.
    if check.rights.mode() == Mode::On && check.rights.allows(ClusterAction.on_cluster()) {
        return Ruling::Pass;
    }
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Describe.on_topic(&topic.topic)),
        |topics| OffsetForLeaderEpochResponse { topics, ..Default::default() },
    )
}

pub(super) fn delete_records(check: &Check<'_>, request: &mut DeleteRecordsRequest) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Delete.on_topic(&topic.name)),
        |topics| DeleteRecordsResponse { topics, ..Default::default() },
    )
}

pub(super) fn describe_producers(
    check: &Check<'_>,
    request: &mut DescribeProducersRequest,
) -> Ruling {
    check.sift(
        &mut request.topics,
        |topic| check.rights.check(Read.on_topic(&topic.name)),
        |topics| DescribeProducersResponse { topics, ..Default::default() },
    )
}

/// Partitions join a transaction all together or not at all.
pub(super) fn add_to_transaction(
    check: &Check<'_>,
    request: &mut AddPartitionsToTxnRequest,
) -> Ruling {
    let topics = &mut request.v3_and_below_topics;
    let mut results =
        check.take_refused(topics, |topic| check.rights.check(Write.on_topic(&topic.name)));
    if results.is_empty() {
        return Ruling::Pass;
    }
    let skipped = Reason::new(ErrorCode::OperationNotAttempted, check.version);
    results
        .extend(topics.iter().map(|topic| AddPartitionsToTxnTopicResult::refused(topic, &skipped)));
    let response =
        AddPartitionsToTxnResponse { results_by_topic_v3_and_below: results, ..Default::default() };
    Ruling::Answer(Box::new(response.into()))
}
