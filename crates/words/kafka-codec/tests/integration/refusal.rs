//! What the words `echo` and `refused` of the schema come to.

use thalweg_kafka_codec::messages::delete_topics::DeleteTopicState;
use thalweg_kafka_codec::messages::elect_leaders::TopicPartitions;
use thalweg_kafka_codec::messages::{
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeTopicPartitionsRequest, ElectLeadersRequest,
    ElectLeadersResponse,
};
use thalweg_kafka_codec::{Reason, Refused, Request};
use thalweg_types::{ErrorCode, Uuid};

const CODE: ErrorCode = ErrorCode::ClusterAuthorizationFailed;

#[test]
fn a_refusal_repeats_each_item_and_fills_only_the_fields_of_its_version() {
    let topic = TopicPartitions { topic: "t".into(), partitions: vec![3] };
    let request = ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
    for (version, whole_code) in [(0, 0), (1, CODE.code())] {
        let reason = Reason { code: CODE, version, message: &|| Some("no".into()) };
        let response = ElectLeadersResponse::refused(&request, &reason);
        let topic = &response.replica_election_results[0];
        let one = &topic.partition_result[0];
        assert_eq!((response.error_code, &*topic.topic), (whole_code, "t"));
        assert_eq!((one.partition_id, one.error_code), (3, CODE.code()));
        assert_eq!(one.error_message.as_deref(), Some("no"));
    }
}

#[test]
fn one_list_may_echo_both_names_and_structures() {
    let topic_id = Uuid::from_bytes([1; 16]);
    let topics = vec![DeleteTopicState { name: None, topic_id }];
    let request = DeleteTopicsRequest { topics, topic_names: vec!["t".into()], timeout_ms: 0 };
    let response = DeleteTopicsResponse::refused(&request, &Reason::new(CODE, 6));
    let named = response.responses.iter().map(|one| (one.name.as_deref(), one.topic_id));
    assert_eq!(named.collect::<Vec<_>>(), [(Some("t"), Uuid::ZERO), (None, topic_id)]);
}

#[test]
fn a_response_without_a_place_for_the_code_is_not_passed_off_as_a_refusal() {
    assert_eq!(Request::from(DescribeTopicPartitionsRequest::default()).refuse(CODE, 0), None);
}
