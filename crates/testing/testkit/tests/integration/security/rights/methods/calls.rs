//! One request for each method that needs a right. With enough rights, each is harmless to those after it.

use bytes::Bytes;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::mirror::v1 as mirror;
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::queue::v1 as queue;
use thalweg_proto::registry::v1 as registry;
use thalweg_proto::security::v1 as security;
use thalweg_types::access::Operation::*;
use thalweg_types::access::Right;
use tonic_prost::prost::Message;

use crate::security::rights::streams::two_records;

const TOPIC: &str = "topic";
const GROUP: &str = "group";
const ID: &str = "transaction";
const SECRET: &str = "secret";

pub(super) struct Call {
    /// The path, after `/thalweg.`.
    pub(super) method: String,
    pub(super) needs: Vec<Right<'static>>,
    pub(super) message: Bytes,
}

fn call(service: &str, method: &str, needs: &[Right<'static>], message: &dyn Encodes) -> Call {
    let method = format!("{}.v1.{service}/{method}", service.to_lowercase());
    Call { method, needs: needs.to_vec(), message: message.bytes() }
}

trait Encodes {
    fn bytes(&self) -> Bytes;
}

impl<M: Message> Encodes for M {
    fn bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}

pub(super) fn all() -> Vec<Call> {
    [
        producers(),
        consumers(),
        queues(),
        schemas(),
        topics(),
        configs(),
        groups(),
        transactions(),
        cluster(),
        mirrors(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn commit(group: &str, topic: &str) -> consumer::CommitRequest {
    let offsets = vec![with!(consumer::OffsetToCommit { topic: topic.into() })];
    with!(consumer::CommitRequest { group_id: group.into(), offsets })
}

fn init(id: &str) -> producer::InitProducerRequest {
    with!(producer::InitProducerRequest { transactional_id: id.into() })
}

pub(super) fn create(names: &[&str]) -> Call {
    let topics = names.iter().map(|name| with!(admin::NewTopic { name: (*name).into() })).collect();
    let request = admin::CreateTopicsRequest { topics, validate_only: true };
    call("Admin", "CreateTopics", &[Create.on_topic("new")], &request)
}

/// Makes groups and transactional ids, some called `secret`.
pub(super) fn furnishing() -> Vec<Call> {
    let commits = [commit(GROUP, TOPIC), commit(GROUP, SECRET), commit(SECRET, TOPIC)];
    let commits = commits.map(|request| call("Consumer", "Commit", &[], &request));
    let inits = [ID, SECRET].map(|id| call("Producer", "InitProducer", &[], &init(id)));
    // The first worker of a queue needs further rights.
    let take = with!(queue::TakeRequest { group_id: "queue".into(), topics: vec![TOPIC.into()] });
    commits.into_iter().chain(inits).chain([call("Queue", "Take", &[], &take)]).collect()
}

/// Each with a word that its response has for a user who may see some of it.
pub(super) fn lists() -> Vec<(Call, &'static str)> {
    let committed = with!(consumer::CommittedOffsetsRequest { group_id: GROUP.into() });
    vec![
        (call("Admin", "ListTopics", &[], &()), TOPIC),
        (call("Admin", "ListGroups", &[], &()), GROUP),
        (call("Admin", "ListTransactions", &[], &()), ID),
        (call("Consumer", "CommittedOffsets", &[], &committed), TOPIC),
        (call("Admin", "GroupLag", &[], &lag()), TOPIC),
        (call("Admin", "DiagnoseGroup", &[], &diagnose()), TOPIC),
        (call("Admin", "ResetGroupOffsets", &[], &reset(Vec::new())), TOPIC),
    ]
}

fn lag() -> admin::GroupLagRequest {
    with!(admin::GroupLagRequest { group_ids: vec![GROUP.into()] })
}

fn diagnose() -> admin::DiagnoseGroupRequest {
    admin::DiagnoseGroupRequest { group_id: GROUP.into(), watch_ms: 1 }
}

fn reset(scopes: Vec<admin::ResetScope>) -> admin::ResetGroupOffsetsRequest {
    let to = Some(admin::reset_group_offsets_request::To::Earliest(true));
    with!(admin::ResetGroupOffsetsRequest { group_id: GROUP.into(), scopes, to, dry_run: true })
}

fn producers() -> Vec<Call> {
    let call =
        |method, needs: &[_], message: &dyn Encodes| call("Producer", method, needs, message);
    let (write, id) = (Write.on_topic(TOPIC), Write.on_transactional_id(ID));
    let sequence =
        with!(producer::ProducerSequence { producer_id: 999, transactional_id: ID.into() });
    let in_transaction = producer::ProduceRequest {
        producer: Some(sequence),
        partition: Some(0),
        ..two_records(TOPIC)
    };
    let creating = producer::ProduceRequest { create_topic: true, ..two_records("auto") };
    let offsets = commit(GROUP, TOPIC).offsets;
    let add = with!(producer::AddOffsetsRequest {
        transactional_id: ID.into(),
        producer_id: 999,
        group_id: GROUP.into(),
        offsets
    });
    let end =
        with!(producer::EndTransactionRequest { transactional_id: ID.into(), producer_id: 999 });
    let with_topics = producer::InitProducerRequest { topics: vec![TOPIC.into()], ..init(ID) };
    vec![
        call("Produce", &[write], &two_records(TOPIC)),
        call("ProduceStream", &[write], &two_records(TOPIC)),
        call("Produce", &[id, write], &in_transaction),
        call("Produce", &[Write.on_topic("auto"), Create.on_topic("auto")], &creating),
        call("InitProducer", &[IdempotentWrite.on_cluster()], &()),
        call("InitProducer", &[id], &init(ID)),
        call("InitProducer", &[id, write], &with_topics),
        call("EndTransaction", &[id], &end),
        call("AddOffsets", &[id, Read.on_group(GROUP), Read.on_topic(TOPIC)], &add),
    ]
}

fn consumers() -> Vec<Call> {
    let call =
        |method, needs: &[_], message: &dyn Encodes| call("Consumer", method, needs, message);
    let (read, describe) = (Read.on_topic(TOPIC), Describe.on_topic(TOPIC));
    let partitions = vec![with!(consumer::FetchPartition { topic: TOPIC.into() })];
    let start =
        with!(consumer::FetchStreamStart { partitions: partitions.clone(), credit_bytes: 1 });
    let message = Some(consumer::fetch_stream_request::Message::Start(start));
    let stream = consumer::FetchStreamRequest { message };
    let ranges = vec![with!(consumer::SearchRange { topic: TOPIC.into(), end_offset: Some(1) })];
    let spec = consumer::OffsetSpec::Latest.into();
    let queries = vec![with!(consumer::OffsetQuery { topic: TOPIC.into(), spec })];
    let start =
        with!(consumer::SubscribeStart { group_id: GROUP.into(), topics: vec![TOPIC.into()] });
    let message = Some(consumer::subscribe_request::Message::Start(start));
    let named = vec![with!(consumer::PartitionRef { topic: TOPIC.into() })];
    let committed =
        with!(consumer::CommittedOffsetsRequest { group_id: GROUP.into(), partitions: named });
    vec![
        call("Read", &[read], &with!(consumer::ReadRequest { topic: TOPIC.into() })),
        call("Fetch", &[read], &with!(consumer::FetchRequest { partitions })),
        call("FetchStream", &[read], &stream),
        call("Search", &[read], &with!(consumer::SearchRequest { ranges })),
        call(
            "Get",
            &[read],
            &with!(consumer::GetRequest { topic: TOPIC.into(), keys: vec!["k".into()] }),
        ),
        call("ListOffsets", &[describe], &with!(consumer::ListOffsetsRequest { queries })),
        call("CommittedOffsets", &[Describe.on_group(GROUP), describe], &committed),
        call("Commit", &[Read.on_group(GROUP), read], &commit(GROUP, TOPIC)),
        call("Subscribe", &[Read.on_group(GROUP), read], &consumer::SubscribeRequest { message }),
    ]
}

fn queues() -> Vec<Call> {
    let (group_id, topics) = (|| "queue".to_owned(), || vec![TOPIC.to_owned()]);
    let needs = [Read.on_group("queue"), Read.on_topic(TOPIC)];
    let start = with!(queue::ReceiveStart { group_id: group_id(), topics: topics() });
    let receive =
        queue::ReceiveRequest { message: Some(queue::receive_request::Message::Start(start)) };
    let settle =
        queue::SettleRequest { group_id: group_id(), settlements: vec![Default::default()] };
    vec![
        call(
            "Queue",
            "Take",
            &needs,
            &with!(queue::TakeRequest { group_id: group_id(), topics: topics() }),
        ),
        call("Queue", "Settle", &needs[..1], &settle),
        call("Queue", "Receive", &needs, &receive),
    ]
}

/// A registration is a read once it has succeeded, so it has its own test in `schemas`, as the calls by id have.
fn schemas() -> Vec<Call> {
    let schema = Some(with!(registry::Schema { text: "\"int\"".into() }));
    // The other requests also begin with these fields, or with the subject alone.
    let of = |subject: &str| {
        with!(registry::RegisterSchemaRequest { subject: subject.into(), schema: schema.clone() })
    };
    let named =
        |subject: &str| with!(registry::DescribeSettingsRequest { subject: subject.into() });
    let call = |method, need, message: &dyn Encodes| call("Registry", method, &[need], message);
    let (subject, describe) = ("topic-value", Describe.on_topic(TOPIC));
    vec![
        call("LookUpSchema", describe, &of(subject)),
        call("CheckSchema", describe, &of(subject)),
        call("ListVersions", describe, &named(subject)),
        call("DescribeSettings", describe, &named(subject)),
        call("EncodeJson", describe, &named(subject)),
        call("DeleteVersions", Delete.on_topic(TOPIC), &named(subject)),
        call("DeleteVersions", Delete.on_topic("__schemas"), &named("shared")),
        call("AlterSettings", AlterConfigs.on_topic(TOPIC), &named(subject)),
        call("AlterSettings", AlterConfigs.on_topic("__schemas"), &named("")),
        call("ReserveIds", AlterConfigs.on_topic("__schemas"), &named("")),
    ]
}

fn admin(method: &str, needs: &[Right<'static>], message: &dyn Encodes) -> Call {
    call("Admin", method, needs, message)
}

fn topics() -> Vec<Call> {
    let [describe, alter, delete] = [Describe, Alter, Delete].map(|it| [it.on_topic(TOPIC)]);
    // The requests for maintenance all have these fields.
    let maintain = with!(admin::DescribeReplicasRequest { topic: TOPIC.into() });
    let grown = vec![with!(admin::NewPartitions { topic: TOPIC.into(), partition_count: 2 })];
    let deleted = with!(admin::DeleteTopicsRequest { names: vec![SECRET.into()] });
    vec![
        create(&["new"]),
        admin(
            "DescribeTopics",
            &describe,
            &with!(admin::DescribeTopicsRequest { names: vec![TOPIC.into()] }),
        ),
        admin("DescribeReplicas", &describe, &maintain),
        admin(
            "CreatePartitions",
            &alter,
            &with!(admin::CreatePartitionsRequest { topics: grown, validate_only: true }),
        ),
        admin("CompactTopic", &alter, &maintain),
        admin("ScrubTopic", &alter, &maintain),
        admin("DropDamagedRecords", &delete, &maintain),
        admin("DeleteRecords", &delete, &maintain),
        admin("DescribeProducers", &[Read.on_topic(TOPIC)], &maintain),
        admin("DeleteTopics", &[Delete.on_topic(SECRET)], &deleted),
        admin(
            "RestoreTopic",
            &[Read.on_topic(SECRET), Delete.on_topic(SECRET), Create.on_topic("new")],
            &with!(admin::RestoreTopicRequest { name: SECRET.into(), new_name: "new".into() }),
        ),
    ]
}

fn configs() -> Vec<Call> {
    use admin::config_resource::Resource;
    let kinds = [
        (Resource::Topic(TOPIC.into()), All.on_topic(TOPIC)),
        (Resource::Group(GROUP.into()), All.on_group(GROUP)),
        (Resource::Broker(1), All.on_cluster()),
    ];
    let of_kind = |(resource, on): (_, Right<'static>)| {
        let resource = admin::ConfigResource { resource: Some(resource) };
        let alterations = vec![with!(admin::ConfigAlteration { resource: Some(resource.clone()) })];
        let [describe, alter] =
            [DescribeConfigs, AlterConfigs].map(|operation| [Right { operation, ..on }]);
        [
            admin(
                "DescribeConfigs",
                &describe,
                &admin::DescribeConfigsRequest { resources: vec![resource] },
            ),
            admin("AlterConfigs", &alter, &with!(admin::AlterConfigsRequest { alterations })),
        ]
    };
    kinds.into_iter().flat_map(of_kind).collect()
}

fn groups() -> Vec<Call> {
    let [read, describe, delete] = [Read, Describe, Delete].map(|it| [it.on_group(GROUP)]);
    let group_ids = || vec![GROUP.to_owned()];
    let scopes = vec![with!(admin::ResetScope { topic: TOPIC.into() })];
    let removal =
        with!(admin::RemoveGroupMembersRequest { group_id: GROUP.into(), member_ids: group_ids() });
    let offsets =
        with!(admin::DeleteGroupOffsetsRequest { group_id: GROUP.into(), topic: TOPIC.into() });
    vec![
        admin(
            "DescribeGroups",
            &describe,
            &admin::DescribeGroupsRequest { group_ids: group_ids() },
        ),
        admin("GroupLag", &describe, &lag()),
        admin("DiagnoseGroup", &describe, &diagnose()),
        admin("ResetGroupOffsets", &[read[0], Read.on_topic(TOPIC)], &reset(scopes)),
        admin("RemoveGroupMembers", &read, &removal),
        admin("DeleteGroupOffsets", &[delete[0], Read.on_topic(TOPIC)], &offsets),
        admin("DeleteGroups", &delete, &admin::DeleteGroupsRequest { group_ids: group_ids() }),
    ]
}

fn transactions() -> Vec<Call> {
    let described = admin::DescribeTransactionsRequest { transactional_ids: vec![ID.into()] };
    let blocking = admin::ListBlockingTransactionsRequest { topics: vec![TOPIC.into()] };
    let abort =
        with!(admin::AbortTransactionRequest { transactional_id: ID.into(), validate_only: true });
    vec![
        admin("DescribeTransactions", &[Describe.on_transactional_id(ID)], &described),
        admin("ListBlockingTransactions", &[Read.on_topic(TOPIC)], &blocking),
        admin("AbortTransaction", &[Write.on_transactional_id(ID)], &abort),
    ]
}

/// Most are refused before their message is read, so that can be empty.
fn cluster() -> Vec<Call> {
    let (describe, alter) = (Describe.on_cluster(), Alter.on_cluster());
    let rows = [
        ("Admin", describe, "DescribeStorage DescribeQuorum ListReassignments PlanReassignment"),
        ("Admin", describe, "ListClients DescribeBucket ListBackups"),
        ("Admin", describe, "CheckReassignment DescribeBalance"),
        ("Security", describe, "ListUsers ListRules ListRoles DescribeAuthorization"),
        ("Admin", alter, "AddVoter RemoveVoter Reassign ElectPreferredLeaders UpdateFeatures"),
        ("Admin", alter, "ElectUncleanLeaders Recover AbortHangingTransaction"),
        ("Admin", alter, "CheckBucket CreateBackup RestoreCluster ReleaseHold AdoptSource"),
        ("Admin", alter, "VerifyBackups RemoveFolder EraseDeleted Rebalance Decommission"),
        ("Security", alter, "SetPassword DeleteUser AddRules RemoveRules AlterRole"),
        ("Security", alter, "SetAuthorization"),
        ("Security", DescribeConfigs.on_cluster(), "DescribeQuotas"),
        ("Security", AlterConfigs.on_cluster(), "AlterQuotas"),
        ("Security", Read.on_topic("__audit"), "ListAuditEvents VerifyAudit SuggestRules"),
    ];
    let of_row = |(service, need, methods): (_, _, &'static str)| {
        methods.split(' ').map(move |method| call(service, method, &[need], &()))
    };
    let (operation, resource_type) = (Read.code().into(), describe.resource.code().into());
    let of_another =
        with!(security::ExplainRequest { principal: "User:bob".into(), operation, resource_type });
    let nobody = admin::ShutDownBrokerRequest { node_id: 99 };
    let others = [
        admin("ShutDownBroker", &[alter], &nobody),
        admin("UnregisterBroker", &[alter], &nobody),
        call("Security", "Explain", &[describe], &of_another),
    ];
    others.into_iter().chain(rows.into_iter().flat_map(of_row)).collect()
}

fn mirrors() -> Vec<Call> {
    let (describe, alter) = ([Describe.on_cluster()], [Alter.on_cluster()]);
    let source = mirror::Source { cluster_id: "source".into(), ..Default::default() };
    let topic =
        with!(mirror::NewMirror { name: "copy".into(), partition_count: 1, source: Some(source) });
    let create = mirror::CreateMirrorsRequest { topics: vec![topic] };
    vec![
        call("Mirror", "DescribeMirrors", &describe, &mirror::DescribeMirrorsRequest {}),
        call("Mirror", "DescribeLogs", &describe, &mirror::DescribeLogsRequest::default()),
        call("Mirror", "AlterMirrors", &alter, &mirror::AlterMirrorsRequest::default()),
        call("Mirror", "ReportProgress", &alter, &mirror::ReportProgressRequest::default()),
        call("Mirror", "Append", &alter, &mirror::AppendRequest::default()),
        call("Mirror", "CreateMirrors", &[Alter.on_cluster(), Create.on_topic("copy")], &create),
    ]
}
