//! Each Kafka call has a gRPC twin or a reason. These are the twins that no other file tests.

use thalweg_kafka::ApiKey;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::edge::rig::values;
use crate::edge::subscribing::{Member, rig, start};
use crate::edge::transactions::init;

const PAGE: &str = include_str!("../../../../../../docs/reference/grpc.md");

#[test]
fn the_manual_gives_every_kafka_call_a_twin_or_a_reason() {
    let (_, table) = PAGE.split_once("| Kafka | gRPC | note |\n|---|---|---|\n").unwrap();
    let mut listed = Vec::new();
    for row in table.lines().take_while(|line| line.starts_with('|')) {
        let [_, calls, twins, note, _] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            panic!("{row}")
        };
        listed.extend(calls.split(", "));
        // Another test holds the page's sections against the protobuf files.
        let exists = |twin| {
            PAGE.lines().any(|it| it.starts_with("###") && it.ends_with(&format!("/{twin}`")))
        };
        assert!(
            if twins == "none" { !note.is_empty() } else { twins.split(", ").all(exists) },
            "{row}"
        );
    }
    let mut served: Vec<_> = ApiKey::ALL.iter().map(|key| key.name()).collect();
    listed.sort_unstable();
    served.sort_unstable();
    assert_eq!(listed, served);
}

#[tokio::test]
async fn offsets_can_be_deleted_once_a_static_member_is_removed() {
    let rig = rig(2).await;
    rig.produce(values("orders", &["a"])).await;
    let static_start = consumer::SubscribeStart { instance_id: "one".to_owned(), ..start() };
    let mut member = Member::enter(&rig, static_start).await;
    member.records(1).await;
    member.ack(0, 1).await;
    let (group_id, topic) = ("g".to_owned(), "orders".to_owned());
    let deletion =
        admin::DeleteGroupOffsetsRequest { group_id: group_id.clone(), topic, partitions: vec![] };
    let delete = async || {
        let deleted =
            rig.admin().delete_group_offsets(deletion.clone()).await.unwrap().into_inner();
        deleted.partitions.into_iter().map(|one| one.error.map(|it| it.name)).collect::<Vec<_>>()
    };
    assert_eq!(delete().await, vec![Some("GROUP_SUBSCRIBED_TO_TOPIC".to_owned()); 2]);
    drop(member.requests);
    while member.stream.message().await.unwrap().is_some() {}
    let committed = async || {
        let request =
            consumer::CommittedOffsetsRequest { group_id: "g".to_owned(), ..Default::default() };
        rig.consumer().committed_offsets(request).await.unwrap().into_inner().offsets.len()
    };
    assert!(committed().await > 0);

    let instance_ids = vec!["one".to_owned(), "nobody".to_owned()];
    let removal = admin::RemoveGroupMembersRequest { group_id, instance_ids, member_ids: vec![] };
    let removed = rig.admin().remove_group_members(removal).await.unwrap().into_inner().members;
    assert_eq!(removed[0].error, None);
    assert_eq!(removed[1].error.as_ref().unwrap().name, "UNKNOWN_MEMBER_ID");
    assert_eq!(delete().await, [None, None]);
    assert_eq!(committed().await, 0);
    let absent =
        admin::DeleteGroupOffsetsRequest { group_id: "absent".to_owned(), ..deletion.clone() };
    let error = Error::from(rig.admin().delete_group_offsets(absent).await.unwrap_err());
    assert_eq!(error.code, ErrorCode::GroupIdNotFound);
}

#[tokio::test]
async fn a_partition_tells_its_producers_and_where_an_epoch_ends() {
    let rig = rig(1).await;
    rig.produce(values("orders", &["a"])).await;
    let producer = init(&rig, "pay").await;
    let mut request = values("orders", &["b", "c"]);
    request.producer = Some(producer.clone());
    rig.produce(request).await;
    let asked = admin::DescribeProducersRequest { topic: "orders".to_owned(), partition: 0 };
    let found = rig.admin().describe_producers(asked).await.unwrap().into_inner().producers;
    let found: Vec<_> = found
        .iter()
        .map(|it| (it.producer_id, it.last_sequence, it.transaction_start_offset))
        .collect();
    assert_eq!(found, [(producer.producer_id, 1, Some(1))]);

    let query = consumer::OffsetQuery {
        topic: "orders".to_owned(),
        spec: consumer::OffsetSpec::EpochEnd.into(),
        leader_epoch: rig.nodes.state("orders", 0).leader_epoch.0,
        ..Default::default()
    };
    let request =
        consumer::ListOffsetsRequest { queries: vec![query.clone()], ..Default::default() };
    let listed = rig.consumer().list_offsets(request).await.unwrap().into_inner().offsets.remove(0);
    assert_eq!((listed.offset, listed.leader_epoch), (Some(3), Some(query.leader_epoch)));
}
