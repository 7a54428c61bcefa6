//! Groups over gRPC: listed, described, their offsets kept and reset, their lag in records and in time.

use std::time::Duration;

use bytes::Bytes;
use thalweg_kafka::consumer_protocol::{Subscription, encode_assignment};
use thalweg_kafka::messages::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsResponse, JoinGroupRequest, OffsetCommitResponse,
    SyncGroupRequest, delete_groups, join_group, offset_commit, sync_group,
};
use thalweg_kafka::{ApiKey, Response};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, NodeId, Outcome, PartitionIndex, TopicName};

use crate::edge::faults::Fault;
use crate::edge::rig::{NOW_MS, Rig, assert_refused, record, records_to, values};
use crate::edge::subscribing::throw_out;
use admin::reset_group_offsets_request::To;

/// A record of an age.
async fn produce_at(rig: &Rig, partition: i32, timestamp_ms: i64, value: &str) {
    let one = thalweg_proto::producer::v1::Record {
        timestamp_ms: Some(timestamp_ms),
        ..record(None, value)
    };
    let request = thalweg_proto::producer::v1::ProduceRequest {
        partition: Some(partition),
        ..records_to("orders", vec![one])
    };
    rig.produce(request).await;
}

fn commit(group: &str, partition: i32, offset: i64) -> consumer::CommitRequest {
    consumer::CommitRequest {
        group_id: group.to_owned(),
        member: None,
        offsets: vec![consumer::OffsetToCommit {
            topic: "orders".to_owned(),
            partition,
            offset,
            leader_epoch: Some(2),
            metadata: "mine".to_owned(),
        }],
    }
}

async fn committed(rig: &Rig, group: &str) -> Vec<(i32, Option<i64>)> {
    let request =
        consumer::CommittedOffsetsRequest { group_id: group.to_owned(), ..Default::default() };
    let answer = rig.consumer().committed_offsets(request).await.unwrap().into_inner();
    answer.offsets.iter().map(|one| (one.partition, one.offset)).collect()
}

fn reset(group: &str, to: To) -> admin::ResetGroupOffsetsRequest {
    admin::ResetGroupOffsetsRequest {
        share_group: false,
        group_id: group.to_owned(),
        to: Some(to),
        ..Default::default()
    }
}

/// With a coordinator that has loaded its groups, so that each further call is made once.
async fn loaded() -> Rig {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    committed(&rig, "g").await;
    rig.coordinator.calls.lock().clear();
    rig
}

/// Joins by the consumer protocol as the only member that reads `topic`; returns the member's epoch.
async fn join(rig: &Rig, group: &str, member: &str, topic: &str) -> i32 {
    committed(rig, group).await;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![topic.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    match rig.coordinator.ask(group, request, 1).await {
        Response::ConsumerGroupHeartbeat(joined) if joined.error_code == 0 => joined.member_epoch,
        other => panic!("{other:?}"),
    }
}

fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

/// Joins an empty group by the classic protocol as a reader of `orders`, and gives itself `assignment`.
async fn join_classic(rig: &Rig, group: &str, assignment: Bytes) {
    let subscription = Subscription { topics: vec![orders()], ..Default::default() };
    join_classic_with(rig, group, subscription.encode_in(1), assignment).await;
}

async fn join_classic_with(rig: &Rig, group: &str, metadata: Bytes, assignment: Bytes) {
    committed(rig, group).await;
    let name = "range".into();
    let join = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::JoinGroupRequestProtocol { name, metadata }],
        ..Default::default()
    };
    let Response::JoinGroup(joined) = rig.coordinator.ask(group, join, 3).await else {
        panic!("an answer to JoinGroup")
    };
    let member_id = joined.member_id.clone();
    let sync = SyncGroupRequest {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        assignments: vec![sync_group::SyncGroupRequestAssignment { member_id, assignment }],
        ..Default::default()
    };
    rig.coordinator.ask(group, sync, 3).await;
}

fn commit_refused(code: ErrorCode) -> OffsetCommitResponse {
    let partition = offset_commit::OffsetCommitResponsePartition {
        partition_index: 0,
        error_code: code.code(),
    };
    let (name, partitions) = ("orders".into(), vec![partition]);
    let topic = offset_commit::OffsetCommitResponseTopic { name, partitions, ..Default::default() };
    OffsetCommitResponse { topics: vec![topic], ..Default::default() }
}

fn error_code(detail: &Option<thalweg_proto::common::v1::ErrorDetail>) -> Option<ErrorCode> {
    detail.clone().map(|detail| Error::from_detail(detail).code)
}

#[tokio::test]
async fn what_is_committed_is_there_with_its_epoch_and_metadata() {
    let rig = Rig::with_coordinator(&[("orders", 2)]).await;
    let answer = rig.consumer().commit(commit("g", 1, 42)).await.unwrap().into_inner();
    assert_eq!(error_code(&answer.partitions[0].error), None);
    let partition = |index| consumer::PartitionRef { topic: "orders".to_owned(), partition: index };
    let request = consumer::CommittedOffsetsRequest {
        group_id: "g".to_owned(),
        partitions: vec![partition(1), partition(0)],
        require_stable: true,
    };
    let answer = rig.consumer().committed_offsets(request).await.unwrap().into_inner();
    let [none, some] = &answer.offsets[..] else { panic!("{answer:?}") };
    assert_eq!((none.partition, none.offset), (0, None));
    let found = (some.partition, some.offset, some.leader_epoch, some.metadata.as_str());
    assert_eq!(found, (1, Some(42), Some(2), "mine"));
    assert_eq!(committed(&rig, "g").await, [(1, Some(42))]);
    assert_eq!(committed(&rig, "nobody").await, []);
}

#[tokio::test]
async fn a_partition_that_is_refused_says_so_in_its_place() {
    let rig = Rig::with_coordinator(&[("orders", 2)]).await;
    let mut request = commit("g", 1, 5);
    let mut long = request.offsets[0].clone();
    (long.partition, long.metadata) = (0, "x".repeat(100));
    request.offsets.insert(0, long);
    let answer = rig.consumer().commit(request).await.unwrap().into_inner();
    let codes: Vec<_> = answer.partitions.iter().map(|one| error_code(&one.error)).collect();
    assert_eq!(codes, [Some(ErrorCode::OffsetMetadataTooLarge), None]);
    assert_eq!(committed(&rig, "g").await, [(1, Some(5))]);
}

#[tokio::test]
async fn commits_in_the_name_of_a_member_need_its_epoch() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    let epoch = join(&rig, "g", "m-1", "orders").await;
    let member = |epoch| {
        Some(consumer::GroupMembership { member_id: "m-1".to_owned(), epoch, ..Default::default() })
    };
    for (member, expected) in [
        (member(epoch), None),
        (member(epoch + 1), Some(ErrorCode::StaleMemberEpoch)),
        (None, Some(ErrorCode::UnknownMemberId)),
    ] {
        let request = consumer::CommitRequest { member, ..commit("g", 0, 9) };
        let answer = rig.consumer().commit(request).await.unwrap().into_inner();
        assert_eq!(error_code(&answer.partitions[0].error), expected);
    }
}

#[tokio::test]
async fn commits_that_make_no_sense_are_refused_before_a_coordinator_is_asked() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    let twice = {
        let mut request = commit("g", 0, 1);
        request.offsets.extend(request.offsets.clone());
        request
    };
    let bad_member = |member_id: &str, epoch| consumer::CommitRequest {
        member: Some(consumer::GroupMembership {
            member_id: member_id.to_owned(),
            epoch,
            ..Default::default()
        }),
        ..commit("g", 0, 1)
    };
    let cases = [
        (commit("", 0, 1), ErrorCode::InvalidGroupId),
        (commit(&"g".repeat(32_768), 0, 1), ErrorCode::InvalidGroupId),
        (commit("g", -1, 1), ErrorCode::InvalidRequest),
        (commit("g", 0, -1), ErrorCode::InvalidRequest),
        (twice, ErrorCode::InvalidRequest),
        (bad_member("", 1), ErrorCode::InvalidRequest),
        (bad_member("m", -1), ErrorCode::InvalidRequest),
        (
            consumer::CommitRequest { offsets: Vec::new(), ..commit("g", 0, 1) },
            ErrorCode::InvalidRequest,
        ),
    ];
    for (request, code) in cases {
        let error = Error::from(rig.consumer().commit(request).await.unwrap_err());
        assert_refused(&error, code);
    }
    assert!(rig.coordinator.calls.lock().is_empty());
}

#[tokio::test]
async fn a_coordinator_that_loads_or_moves_is_asked_again() {
    let rig = loaded().await;
    let unreached = Error::from(ErrorCode::NetworkException).not_applied();
    rig.coordinator.inject([Fault::Fail(unreached)]);
    let codes = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
    ];
    rig.coordinator.script(codes.map(commit_refused));
    let answer = rig.consumer().commit(commit("g", 0, 7)).await.unwrap().into_inner();
    assert_eq!(error_code(&answer.partitions[0].error), None);
    assert_eq!(*rig.coordinator.calls.lock(), [ApiKey::OffsetCommit; 5]);
    assert_eq!(committed(&rig, "g").await, [(0, Some(7))]);
}

#[tokio::test]
async fn a_commit_whose_fate_is_unknown_is_not_repeated_and_says_so() {
    let rig = loaded().await;
    rig.coordinator.inject([Fault::LoseAnswer]);
    let error = Error::from(rig.consumer().commit(commit("g", 0, 7)).await.unwrap_err());
    assert_eq!((error.code, error.outcome), (ErrorCode::NetworkException, Outcome::Unknown));
    assert_eq!(*rig.coordinator.calls.lock(), [ApiKey::OffsetCommit; 1]);
}

#[tokio::test]
async fn a_coordinator_that_never_comes_is_not_waited_for_beyond_the_deadline() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    rig.coordinator.script(vec![commit_refused(ErrorCode::NotCoordinator); 1_000]);
    let mut request = tonic::Request::new(commit("g", 0, 7));
    request.set_timeout(Duration::from_secs(2));
    let error = Error::from(rig.consumer().commit(request).await.unwrap_err());
    assert!(
        matches!(error.code, ErrorCode::NotCoordinator | ErrorCode::RequestTimedOut),
        "{error}"
    );
    assert_eq!(error.outcome, Outcome::Unknown, "{error}");
}

#[tokio::test]
async fn what_is_refused_after_a_coordinator_was_lost_may_have_been_done_before() {
    let rig = loaded().await;
    let delete = || admin::DeleteGroupsRequest { group_ids: vec!["gone".to_owned()] };
    for (lost, expected) in [(true, Outcome::Unknown), (false, Outcome::NotApplied)] {
        if lost {
            let error_code = ErrorCode::CoordinatorLoadInProgress.code();
            let results =
                vec![delete_groups::DeletableGroupResult { error_code, ..Default::default() }];
            rig.coordinator.script([DeleteGroupsResponse { results, ..Default::default() }]);
        }
        let answer = rig.admin().delete_groups(delete()).await.unwrap().into_inner();
        let error = Error::from_detail(answer.groups[0].error.clone().unwrap());
        assert_eq!((error.code, error.outcome), (ErrorCode::GroupIdNotFound, expected));
    }
    rig.coordinator.script([commit_refused(ErrorCode::NotCoordinator)]);
    let mut request = commit("g", 0, 7);
    request.offsets[0].metadata = "x".repeat(100);
    let answer = rig.consumer().commit(request).await.unwrap().into_inner();
    let error = Error::from_detail(answer.partitions[0].error.clone().unwrap());
    assert_eq!(error.code, ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(error.outcome, Outcome::Unknown);
}

#[tokio::test]
async fn groups_are_listed_in_pages_and_by_state_and_what_is_missing_is_told() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    rig.consumer().commit(commit("c", 0, 0)).await.unwrap();
    join_classic(&rig, "a", Bytes::new()).await;
    join(&rig, "b", "m", "orders").await;
    let list = |request: admin::ListGroupsRequest| {
        let mut client = rig.admin();
        async move { client.list_groups(request).await.map(tonic::Response::into_inner) }
    };
    let ids = |answer: &admin::ListGroupsResponse| -> Vec<String> {
        answer.groups.iter().map(|group| group.group_id.clone()).collect()
    };
    let first =
        list(admin::ListGroupsRequest { page_size: 2, ..Default::default() }).await.unwrap();
    assert_eq!((ids(&first), first.next_page_token.as_str()), (vec!["a".into(), "b".into()], "b"));
    let page_token = first.next_page_token;
    let rest = list(admin::ListGroupsRequest { page_token, ..Default::default() }).await.unwrap();
    assert_eq!((ids(&rest), rest.next_page_token.as_str()), (vec!["c".into()], ""));
    let states = vec![admin::GroupState::Stable.into()];
    let stable = list(admin::ListGroupsRequest { states, ..Default::default() }).await.unwrap();
    assert_eq!(ids(&stable), ["a", "b"]);
    let types = vec![admin::GroupType::Consumer.into()];
    let consumer = list(admin::ListGroupsRequest { types, ..Default::default() }).await.unwrap();
    assert_eq!(ids(&consumer), ["b"]);
    assert_eq!(consumer.unreached, []);
    *rig.coordinator.lost.lock() = Some(NodeId(8));
    let partial = list(admin::ListGroupsRequest::default()).await.unwrap();
    assert_eq!((ids(&partial).len(), partial.unreached[0].node_id), (3, 8));
    let states = vec![99];
    let refused = list(admin::ListGroupsRequest { states, ..Default::default() }).await;
    assert_refused(&Error::from(refused.unwrap_err()), ErrorCode::InvalidRequest);
}

#[tokio::test]
async fn groups_of_both_types_are_described_alike() {
    let rig = Rig::with_coordinator(&[("orders", 2)]).await;
    let epoch = join(&rig, "new", "m-1", "orders").await;
    let assignment = encode_assignment(1, &vec![(orders(), vec![PartitionIndex(1)])]);
    join_classic(&rig, "old", assignment).await;
    join_classic(&rig, "garbled", Bytes::from_static(b"\x00\x01\xff\xff")).await;
    let group_ids = ["new", "old", "garbled", "none", ""].map(str::to_owned).to_vec();
    let request = admin::DescribeGroupsRequest { group_ids };
    let answer = rig.admin().describe_groups(request).await.unwrap().into_inner();
    let [new, old, garbled, none, empty] = &answer.groups[..] else { panic!("{answer:?}") };
    let list = |partitions: &[i32]| {
        vec![admin::TopicPartitionList {
            topic: "orders".to_owned(),
            partitions: partitions.to_vec(),
        }]
    };
    assert_eq!(
        (new.r#type(), new.state()),
        (admin::GroupType::Consumer, admin::GroupState::Stable)
    );
    assert_eq!((new.assignor.as_str(), new.group_epoch), ("uniform", Some(epoch)));
    assert_eq!(new.members[0].assignment, list(&[0, 1]));
    assert_eq!((old.r#type(), old.assignor.as_str()), (admin::GroupType::Classic, "range"));
    assert_eq!(old.members[0].assignment, list(&[1]));
    assert_eq!(old.members[0].subscribed_topics, ["orders"]);
    assert_eq!(garbled.members[0].assignment, []);
    assert_eq!(error_code(&none.error), Some(ErrorCode::GroupIdNotFound));
    assert_eq!(error_code(&empty.error), Some(ErrorCode::InvalidGroupId));
}

#[tokio::test]
async fn a_subscription_that_names_an_invalid_topic_still_shows_the_valid_ones() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    // Version 0, three topics and no user data. `Subscription` cannot hold an invalid name.
    let mut subscription = vec![0, 0, 0, 0, 0, 3];
    for topic in ["orders", "größe", "returns"] {
        subscription.extend(u16::try_from(topic.len()).unwrap().to_be_bytes());
        subscription.extend(topic.as_bytes());
    }
    subscription.extend((-1_i32).to_be_bytes());
    join_classic_with(&rig, "g", subscription.into(), Bytes::new()).await;
    let request = admin::DescribeGroupsRequest { group_ids: vec!["g".to_owned()] };
    let answer = rig.admin().describe_groups(request).await.unwrap().into_inner();
    assert_eq!(answer.groups[0].members[0].subscribed_topics, ["orders", "returns"]);
}

#[tokio::test]
async fn lag_is_told_in_records_and_in_time_by_partition_and_by_member() {
    let rig = Rig::with_coordinator(&[("orders", 3), ("returns", 1)]).await;
    for (age_ms, value) in [(90_000, "a"), (60_000, "b"), (30_000, "c")] {
        produce_at(&rig, 0, NOW_MS - age_ms, value).await;
    }
    produce_at(&rig, 1, NOW_MS - 5_000, "d").await;
    for partition in 0..2 {
        rig.consumer().commit(commit("g", partition, 1)).await.unwrap();
    }
    join(&rig, "g", "m-1", "orders").await;
    join(&rig, "g", "m-2", "returns").await;
    let group_ids = vec!["g".to_owned(), "none".to_owned()];
    let request = admin::GroupLagRequest { group_ids: group_ids.clone(), records_only: false };
    let answer = rig.admin().group_lag(request).await.unwrap().into_inner();
    let [lag, none] = &answer.groups[..] else { panic!("{answer:?}") };
    let rows: Vec<_> = lag
        .partitions
        .iter()
        .map(|row| (row.partition, row.committed_offset, row.lag_records, row.lag_ms))
        .collect();
    let expected = [
        (0, Some(1), Some(2), Some(60_000)),
        (1, Some(1), Some(0), Some(0)),
        (2, None, None, None),
        (0, None, None, None),
    ];
    assert_eq!(rows, expected);
    assert_eq!((lag.lag_records, lag.lag_ms), (2, Some(60_000)));
    let members: Vec<_> = lag
        .members
        .iter()
        .map(|member| (member.member_id.as_str(), member.partition_count, member.lag_records))
        .collect();
    assert_eq!(members, [("m-1", 3, 2), ("m-2", 1, 0)]);
    assert_eq!(error_code(&none.error), Some(ErrorCode::GroupIdNotFound));
    let request = admin::GroupLagRequest { group_ids, records_only: true };
    let answer = rig.admin().group_lag(request).await.unwrap().into_inner();
    assert_eq!((answer.groups[0].lag_records, answer.groups[0].lag_ms), (2, None));
}

#[tokio::test]
async fn an_offset_behind_the_log_is_no_lag_and_a_topic_that_is_gone_is_told() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    rig.produce(values("orders", &["a", "b"])).await;
    rig.consumer().commit(commit("g", 0, 50)).await.unwrap();
    // The coordinator has not yet dropped the offset of a deleted topic.
    *rig.coordinator.edit.lock() = Box::new(|response| {
        if let Response::OffsetFetch(fetched) = response {
            let topics = &mut fetched.groups[0].topics;
            topics.push(topics[0].clone());
            topics[0].name = "gone".into();
        }
    });
    let request = admin::GroupLagRequest { group_ids: vec!["g".to_owned()], records_only: false };
    let answer = rig.admin().group_lag(request).await.unwrap().into_inner();
    let [gone, orders] = &answer.groups[0].partitions[..] else { panic!("{answer:?}") };
    assert_eq!(error_code(&gone.error), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!((orders.lag_records, orders.log_end_offset), (Some(0), Some(2)));
}

#[tokio::test]
async fn offsets_are_reset_to_places_times_and_by_steps() {
    let rig = Rig::with_coordinator(&[("orders", 2)]).await;
    for (at, value) in [(1_000, "a"), (2_000, "b"), (3_000, "c"), (4_000, "d")] {
        produce_at(&rig, 0, at, value).await;
    }
    rig.consumer().commit(commit("g", 0, 2)).await.unwrap();
    let cases = [
        (To::Earliest(true), 0),
        (To::Latest(true), 4),
        (To::TimestampMs(2_500), 2),
        (To::TimestampMs(9_000), 4),
        (To::Shift(-1), 3),
        (To::Shift(-100), 0),
        (To::Offset(3), 3),
        (To::Offset(300), 4),
    ];
    let mut before = 2;
    for (to, expected) in cases {
        let dry = admin::ResetGroupOffsetsRequest { dry_run: true, ..reset("g", to) };
        let answer = rig.admin().reset_group_offsets(dry).await.unwrap().into_inner();
        let row = &answer.partitions[0];
        assert_eq!((row.previous_offset, row.offset), (Some(before), expected), "{to:?}");
        assert_eq!(committed(&rig, "g").await, [(0, Some(before))], "a dry run changes nothing");
        rig.admin().reset_group_offsets(reset("g", to)).await.unwrap();
        assert_eq!(committed(&rig, "g").await, [(0, Some(expected))], "{to:?}");
        before = expected;
    }
}

#[tokio::test]
async fn a_reset_of_a_topic_makes_a_group_where_there_was_none() {
    let rig = Rig::with_coordinator(&[("orders", 3)]).await;
    rig.produce(values("orders", &["a", "b"])).await;
    let scope = |partitions: &[i32]| {
        vec![admin::ResetScope {
            topic: "orders".to_owned(),
            partitions: partitions.to_vec(),
            offsets: Vec::new(),
        }]
    };
    let request = admin::ResetGroupOffsetsRequest {
        scopes: scope(&[0, 2]),
        ..reset("new", To::Latest(true))
    };
    rig.admin().reset_group_offsets(request).await.unwrap();
    assert_eq!(committed(&rig, "new").await, [(0, Some(2)), (2, Some(0))]);
    let request =
        admin::ResetGroupOffsetsRequest { scopes: scope(&[3]), ..reset("new", To::Latest(true)) };
    let error = Error::from(rig.admin().reset_group_offsets(request).await.unwrap_err());
    assert_refused(&error, ErrorCode::UnknownTopicOrPartition);
    let request =
        admin::ResetGroupOffsetsRequest { scopes: scope(&[1]), ..reset("new", To::Shift(1)) };
    let answer = rig.admin().reset_group_offsets(request).await.unwrap().into_inner();
    assert_eq!(error_code(&answer.partitions[0].error), Some(ErrorCode::InvalidRequest));
}

#[tokio::test]
async fn a_group_with_members_is_neither_reset_nor_deleted() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    rig.consumer().commit(commit("g", 0, 2)).await.unwrap();
    join(&rig, "g", "m", "orders").await;
    let refused = rig.admin().reset_group_offsets(reset("g", To::Earliest(true))).await;
    let error = Error::from(refused.unwrap_err());
    assert_refused(&error, ErrorCode::NonEmptyGroup);
    assert!(error.message.contains("app at 10.0.0.1"), "{error}");
    let group_ids = ["g", "none"].map(str::to_owned).to_vec();
    let request = admin::DeleteGroupsRequest { group_ids };
    let answer = rig.admin().delete_groups(request.clone()).await.unwrap().into_inner();
    let codes: Vec<_> = answer.groups.iter().map(|group| error_code(&group.error)).collect();
    assert_eq!(codes, [Some(ErrorCode::NonEmptyGroup), Some(ErrorCode::GroupIdNotFound)]);
    throw_out(&rig, "m").await;
    let answer = rig.admin().delete_groups(request).await.unwrap().into_inner();
    assert_eq!(error_code(&answer.groups[0].error), None);
    assert_eq!(committed(&rig, "g").await, []);
}

#[tokio::test]
async fn resets_that_say_nothing_or_nonsense_are_refused() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    let scope = |topic: &str| admin::ResetScope {
        topic: topic.to_owned(),
        partitions: vec![],
        offsets: Vec::new(),
    };
    let latest = || reset("g", To::Latest(true));
    let cases = [
        (admin::ResetGroupOffsetsRequest { to: None, ..latest() }, ErrorCode::InvalidRequest),
        (reset("g", To::Earliest(false)), ErrorCode::InvalidRequest),
        (reset("g", To::TimestampMs(-1)), ErrorCode::InvalidRequest),
        (reset("g", To::Offset(-1)), ErrorCode::InvalidRequest),
        (reset("", To::Latest(true)), ErrorCode::InvalidGroupId),
        (
            admin::ResetGroupOffsetsRequest { scopes: vec![scope("no such")], ..latest() },
            ErrorCode::InvalidTopicException,
        ),
        (
            admin::ResetGroupOffsetsRequest { scopes: vec![scope("none")], ..latest() },
            ErrorCode::UnknownTopicOrPartition,
        ),
        (
            admin::ResetGroupOffsetsRequest {
                scopes: vec![scope("orders"), scope("orders")],
                ..latest()
            },
            ErrorCode::InvalidRequest,
        ),
    ];
    for (request, code) in cases {
        let error = Error::from(rig.admin().reset_group_offsets(request).await.unwrap_err());
        assert_refused(&error, code);
    }
}

#[tokio::test]
async fn a_group_nobody_is_in_is_diagnosed_as_such() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    rig.produce(values("orders", &["a", "b"])).await;
    rig.consumer().commit(commit("g", 0, 0)).await.unwrap();
    let request = admin::DiagnoseGroupRequest { group_id: "g".to_owned(), watch_ms: 50 };
    let answer = rig.admin().diagnose_group(request).await.unwrap().into_inner();
    assert_eq!(answer.diagnoses[0].kind(), admin::DiagnosisKind::NoMembers);
    assert_eq!(answer.lag.unwrap().lag_records, 2);
    let request = admin::DiagnoseGroupRequest { group_id: "g".to_owned(), watch_ms: 60_001 };
    let error = Error::from(rig.admin().diagnose_group(request).await.unwrap_err());
    assert_refused(&error, ErrorCode::InvalidRequest);
}
