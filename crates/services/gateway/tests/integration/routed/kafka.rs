//! The Kafka calls through a gateway, to several brokers: split, put together, and told as Kafka tells it.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::poll_immediate;
use thalweg_controller_client::{ControllerClient, Registered, Standing};
use thalweg_env::{OsRandom, SystemClock};
use thalweg_gateway::{Advertised, KafkaBackend, KafkaOptions, KafkaParts};
use thalweg_kafka::messages::{
    DeleteRecordsRequest, DescribeLogDirsRequest, FetchRequest, FetchResponse, HeartbeatRequest,
    ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest, ProduceRequest,
    delete_records, describe_log_dirs, fetch, list_offsets, offset_for_leader_epoch, produce,
};
use thalweg_kafka::{ApiKey, Backend as _, Reply, Request, RequestContext, Response};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{CoordinatorPort, NoCoordinators, RoutedOptions};
use thalweg_types::{BrokerEpoch, Caller, ClusterId, ErrorCode, NodeId, Outcome, TopicId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::nodes::PATIENCE;
use crate::routed::cluster::{Cluster, numbered};

const ME: i32 = 40;
/// Clients know a gateway by an id that is made from its address, here `gateway:9092`.
const SHOWN_AS: i32 = 1_405_724;
const PRODUCE: i16 = 9;
const FETCH: i16 = 11;
/// Of Produce and Fetch, with topics named by id.
const BY_ID: i16 = 13;

pub(crate) fn backend(cluster: &Cluster) -> Arc<KafkaBackend> {
    backend_with(cluster, Arc::new(NoCoordinators))
}

pub(crate) fn backend_with(
    cluster: &Cluster,
    coordinators: Arc<dyn CoordinatorPort>,
) -> Arc<KafkaBackend> {
    let registered = Registered {
        cluster_id: ClusterId::default(),
        node_id: NodeId(ME),
        broker_epoch: BrokerEpoch(1),
        has_gone_back: false,
    };
    let parts = KafkaParts {
        brokers: Arc::clone(&cluster.routed),
        coordinators,
        feed: cluster.feed.clone(),
        controller: ControllerClient::new(cluster.real.nodes.controller.clone()),
        standing: watch::channel(Standing::Held(registered)).1,
        advertised: Advertised {
            endpoints: vec![thalweg_metadata_core::Endpoint {
                listener: "kafka".to_owned(),
                host: "gateway".to_owned(),
                port: 9092,
            }],
            rack: None,
        },
        clock: Arc::new(SystemClock::new()),
        random: Arc::new(OsRandom),
    };
    let options = KafkaOptions {
        fetch_sessions_bytes_max: 32 << 20,
        static_configs: Default::default(),
        auto_create_topics: false,
        fetch_bytes_max: 1 << 20,
        fetch_memory_bytes_max: 1 << 22,
        fetch_sessions_max: 10,
    };
    Arc::new(KafkaBackend::new(parts, options))
}

pub(crate) async fn ask(
    backend: &Arc<KafkaBackend>,
    version: i16,
    request: impl Into<Request>,
) -> Reply {
    ask_as(Caller::anonymous("kafka", None), backend, version, request).await
}

pub(crate) async fn ask_as(
    caller: Caller,
    backend: &Arc<KafkaBackend>,
    version: i16,
    request: impl Into<Request>,
) -> Reply {
    let request = request.into();
    let context = RequestContext {
        hurry: Default::default(),
        closing: Default::default(),
        permit: Default::default(),
        api_key: request.api_key(),
        api_version: version,
        correlation_id: 1,
        client_id: None,
        client_software: None,
        caller: Arc::new(caller),
        peer: "127.0.0.1:1".parse().unwrap(),
        listener: "127.0.0.1:2".parse().unwrap(),
        connection: 1,
        received_at: Instant::now(),
    };
    timeout(PATIENCE, backend.handle(context, request)).await.expect("it takes less")
}

/// One batch for each of the partitions.
pub(crate) fn produce_request(
    acks: i16,
    batches: impl IntoIterator<Item = (i32, bytes::BytesMut)>,
) -> Request {
    let data = |(index, records)| produce::PartitionProduceData { index, records: Some(records) };
    let topic = produce::TopicProduceData {
        name: "orders".into(),
        partition_data: batches.into_iter().map(data).collect(),
        ..Default::default()
    };
    let request =
        ProduceRequest { acks, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    request.into()
}

async fn produced(backend: &Arc<KafkaBackend>, request: Request) -> Vec<(i16, i64)> {
    let Reply::Response(Response::Produce(answer)) = ask(backend, PRODUCE, request).await else {
        panic!("an answer to Produce")
    };
    let partitions = answer.responses.into_iter().flat_map(|topic| topic.partition_responses);
    partitions.map(|one| (one.error_code, one.base_offset)).collect()
}

pub(crate) fn fetch_request(session: (i32, i32), offsets: &[(i32, i64)]) -> FetchRequest {
    let partition = |(partition, fetch_offset): &(i32, i64)| fetch::FetchPartition {
        partition: *partition,
        fetch_offset: *fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = fetch::FetchTopic {
        topic: "orders".into(),
        partitions: offsets.iter().map(partition).collect(),
        ..Default::default()
    };
    FetchRequest {
        // After a wait the brokers have only 250 ms to answer, which is too little on a busy machine.
        max_wait_ms: 0,
        min_bytes: 1,
        session_id: session.0,
        session_epoch: session.1,
        topics: if offsets.is_empty() { Vec::new() } else { vec![topic] },
        ..Default::default()
    }
}

pub(crate) async fn fetched(backend: &Arc<KafkaBackend>, request: FetchRequest) -> FetchResponse {
    match ask(backend, FETCH, request).await {
        Reply::Response(Response::Fetch(answer)) => answer,
        other => panic!("{other:?}"),
    }
}

/// Of each partition in an answer: its number, error, and how many bytes of records.
pub(super) fn told(answer: &FetchResponse) -> Vec<(i32, i16, usize)> {
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    let bytes = |records: &[Bytes]| records.iter().map(Bytes::len).sum();
    partitions.map(|one| (one.partition_index, one.error_code, bytes(&one.records))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_several_leaders_is_split_and_answered_as_one() {
    let cluster = Cluster::start(3).await;
    let backend = backend(&cluster);
    let batches = (0..3).rev().map(|index| (index, numbered("orders", index).batch));
    assert_eq!(produced(&backend, produce_request(-1, batches)).await, [(0, 0), (0, 0), (0, 0)]);
    let unknown = produce_request(1, [(7, numbered("orders", 1).batch)]);
    let refused = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(produced(&backend, unknown).await, [(refused, -1)]);

    let answer = fetched(&backend, fetch_request((0, -1), &[(2, 0), (0, 0), (1, 1), (9, 0)])).await;
    let size = cluster.real.nodes.batches("orders", 0).await[0].len();
    let expected = [(2, 0, size), (0, 0, size), (1, 0, 0), (9, refused, 0)];
    assert_eq!(told(&answer), expected);
    let bytes = answer.responses[0].partitions[0].records.concat();
    assert_eq!(bytes, cluster.real.nodes.batches("orders", 2).await[0], "as the broker has them");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_wants_no_answer_gets_none_and_hears_of_a_refusal_by_the_end_of_the_connection() {
    let cluster = Cluster::start(1).await;
    let backend = backend(&cluster);
    let request = produce_request(0, [(0, numbered("orders", 1).batch)]);
    assert!(matches!(ask(&backend, PRODUCE, request).await, Reply::None));
    cluster.real.nodes.until_batches("orders", 0, 1).await;
    assert_eq!(cluster.numbers("orders", 0).await, [1]);
    let request = produce_request(0, [(5, numbered("orders", 1).batch)]);
    assert!(matches!(ask(&backend, PRODUCE, request).await, Reply::Close));
    let request = produce_request(2, [(0, numbered("orders", 1).batch)]);
    let refused = ErrorCode::InvalidRequiredAcks.code();
    assert_eq!(produced(&backend, request).await, [(refused, -1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_leader_is_hidden_and_a_lost_answer_is_not() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    // Broker 2 does not lead, and refuses.
    cluster.announce("orders", Some(2));
    let waiting = tokio::spawn({
        let backend = Arc::clone(&backend);
        async move { produced(&backend, produce_request(-1, [(0, numbered("orders", 0).batch)])).await }
    });
    cluster.tap(2).until_requests("Append", 1).await;
    cluster.announce("orders", Some(1));
    assert_eq!(waiting.await.unwrap(), [(0, 0)]);

    // Appended, and never answered.
    cluster.tap(1).answer(false);
    let plain = tokio::spawn({
        let backend = Arc::clone(&backend);
        let request = produce_request(-1, [(0, numbered("orders", 1).batch)]);
        async move { produced(&backend, request).await }
    });
    cluster.real.nodes.until_batches("orders", 0, 2).await;
    cluster.kill(1);
    let code = ErrorCode::from_code(plain.await.unwrap()[0].0).unwrap();
    assert_eq!(code, ErrorCode::RequestTimedOut, "it may be there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_is_told_what_is_news_from_all_brokers() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    let first = fetched(&backend, fetch_request((0, 0), &[(0, 0), (1, 0)])).await;
    assert_eq!(told(&first), [(0, 0, 0), (1, 0, 0)]);
    let id = first.session_id;
    assert!(id > 0);
    let nothing = fetched(&backend, fetch_request((id, 1), &[])).await;
    assert_eq!((nothing.session_id, told(&nothing)), (id, Vec::new()));

    let request = produce_request(-1, [(1, numbered("orders", 5).batch)]);
    produced(&backend, request).await;
    let news = fetched(&backend, fetch_request((id, 2), &[])).await;
    let size = cluster.real.nodes.batches("orders", 1).await[0].len();
    assert_eq!(told(&news), [(1, 0, size)]);
    let again = fetched(&backend, fetch_request((id, 2), &[])).await;
    assert_eq!(again.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_waits_for_news() {
    let cluster = Cluster::start(1).await;
    let backend = backend(&cluster);
    let id = fetched(&backend, fetch_request((0, 0), &[(0, 0)])).await.session_id;
    let waiting = FetchRequest { max_wait_ms: 30_000, ..fetch_request((id, 1), &[]) };
    let (news, _) = tokio::join!(fetched(&backend, waiting), async {
        cluster.tap(1).until_requests("Fetch", 2).await;
        cluster.produce(numbered("orders", 0)).await.unwrap()
    });
    let size = cluster.real.nodes.batches("orders", 0).await[0].len();
    assert_eq!(told(&news), [(0, 0, size)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_says_where_it_is_is_read_for_at_the_replica_there() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    let at =
        |rack: &str| FetchRequest { rack_id: rack.into(), ..fetch_request((0, -1), &[(0, 0)]) };
    let asked = |broker: i32| cluster.tap(broker).requests::<proto::FetchRequest>("Fetch");
    fetched(&backend, at("")).await;
    assert_eq!((asked(1).len(), asked(2).len()), (1, 0), "1 leads");
    fetched(&backend, at("rack-2")).await;
    assert!(asked(2)[0].followers_too);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_directories_of_all_brokers_are_those_of_the_only_gateway() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    let request = DescribeLogDirsRequest { topics: None };
    let ask_all = async |request: DescribeLogDirsRequest| {
        let Reply::Response(Response::DescribeLogDirs(answer)) = ask(&backend, 4, request).await
        else {
            panic!("an answer to DescribeLogDirs")
        };
        let dirs = answer.results.iter().map(|dir| {
            let partitions = dir.topics.iter().flat_map(|topic| &topic.partitions);
            let indexes = partitions.map(|partition| partition.partition_index).collect::<Vec<_>>();
            (dir.log_dir.to_string(), dir.error_code, indexes)
        });
        dirs.collect::<Vec<_>>()
    };
    for (id, (dir, code, indexes)) in (1..=2).zip(ask_all(request.clone()).await) {
        assert!(
            dir.starts_with(&format!("{id}:/")) && dir.contains(&format!("broker-{id}")),
            "{dir}"
        );
        assert_eq!((code, indexes), (0, vec![0, 1]));
    }
    let only =
        describe_log_dirs::DescribableLogDirTopic { topic: "orders".into(), partitions: vec![1] };
    let some = DescribeLogDirsRequest { topics: Some(vec![only]) };
    let some = ask_all(some).await;
    assert_eq!((&some[0].2[..], &some[1].2[..]), (&[1][..], &[1][..]));
    // What cannot be asked is told, not left out.
    cluster.kill(2);
    let told = ask_all(request).await;
    assert_eq!((told.len(), &*told[1].0), (2, "2:"));
    assert_ne!(told[1].1, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_and_epochs_are_asked_for_at_the_leaders() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    // Partition 0 gets one record in its first epoch and one in a later epoch.
    cluster.produce(numbered("orders", 0)).await.unwrap();
    cluster.elect("orders", 2).await;
    cluster.elect("orders", 1).await;
    let epoch = cluster.true_state("orders").leader_epoch.0;
    assert!(epoch > 0);
    cluster.announce_state("orders", cluster.true_state("orders"));
    cluster.produce(numbered("orders", 1)).await.unwrap();
    for number in 0..3 {
        produced(&backend, produce_request(-1, [(1, numbered("orders", number).batch)])).await;
    }
    let partitions = [0, 1, 4].map(|partition_index| list_offsets::ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    });
    let topic =
        list_offsets::ListOffsetsTopic { name: "orders".into(), partitions: partitions.into() };
    let request = ListOffsetsRequest { topics: vec![topic], ..Default::default() };
    let Reply::Response(Response::ListOffsets(answer)) = ask(&backend, 5, request).await else {
        panic!("an answer to ListOffsets")
    };
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let listed: Vec<_> = answer.topics[0]
        .partitions
        .iter()
        .map(|one| (one.error_code, one.offset, one.leader_epoch))
        .collect();
    assert_eq!(listed, [(0, 2, epoch), (0, 3, 0), (unknown, -1, -1)]);

    for (partition, current_leader_epoch, leader_epoch, end_offset) in
        [(0, epoch, epoch, 2), (0, epoch, 0, 1), (1, 0, 0, 3)]
    {
        let partition = offset_for_leader_epoch::OffsetForLeaderPartition {
            partition,
            current_leader_epoch,
            leader_epoch,
        };
        let topic = offset_for_leader_epoch::OffsetForLeaderTopic {
            topic: "orders".into(),
            partitions: vec![partition],
        };
        let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
        let Reply::Response(Response::OffsetForLeaderEpoch(answer)) =
            ask(&backend, 3, request).await
        else {
            panic!("an answer to OffsetForLeaderEpoch")
        };
        let end = &answer.topics[0].partitions[0];
        assert_eq!(
            (end.error_code, end.leader_epoch, end.end_offset),
            (0, leader_epoch, end_offset)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_shows_itself_as_the_leader_and_true_replicas() {
    let cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    let request = MetadataRequest { topics: None, ..Default::default() };
    let Reply::Response(Response::Metadata(answer)) = ask(&backend, 9, request).await else {
        panic!("an answer to Metadata")
    };
    let nodes: Vec<_> =
        answer.brokers.iter().map(|node| (node.node_id, &*node.host, node.port)).collect();
    assert_eq!(nodes, [(SHOWN_AS, "gateway", 9092)]);
    assert_eq!(answer.controller_id, SHOWN_AS);
    for (partition, replicas) in answer.topics[0].partitions.iter().zip([[1, 2], [2, 1]]) {
        assert_eq!(partition.leader_id, SHOWN_AS);
        assert_eq!(partition.replica_nodes, replicas);
        let mut in_sync = partition.isr_nodes.clone();
        in_sync.sort_unstable();
        assert_eq!(in_sync, [1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_groups_are_told_to_look_for_their_coordinator() {
    let cluster = Cluster::start(1).await;
    let backend = backend(&cluster);
    assert!(backend.apis().get(ApiKey::Heartbeat).is_some());
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let Reply::Response(Response::Heartbeat(answer)) = ask(&backend, 4, request).await else {
        panic!("an answer to Heartbeat")
    };
    assert_eq!(answer.error_code, ErrorCode::CoordinatorNotAvailable.code());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_meant_for_a_topic_that_is_gone_does_not_go_to_another_of_its_name() {
    let cluster = Cluster::start(1).await;
    let backend = backend(&cluster);
    let unknown = ErrorCode::UnknownTopicId.code();
    // The broker knows it before the gateway does.
    cluster.delete("orders").await;
    cluster.real.create(&[("orders", 1)]).await;
    let new = cluster.real.nodes.feed.image().topic("orders").unwrap().id;
    let gone = cluster.id_of("orders");
    cluster.produce(numbered("orders", 0)).await.unwrap();

    let read = async |id: TopicId| {
        let mut request = fetch_request((0, -1), &[(0, 0)]);
        request.topics[0].topic_id = id.0;
        let Reply::Response(Response::Fetch(answer)) = ask(&backend, BY_ID, request).await else {
            panic!("an answer to Fetch")
        };
        told(&answer)
    };
    let write = async |id: TopicId, number| {
        let request = produce_request(-1, [(0, numbered("orders", number).batch)]);
        let Request::Produce(mut request) = request else { panic!("a Produce") };
        request.topic_data[0].topic_id = id.0;
        let Reply::Response(Response::Produce(answer)) = ask(&backend, BY_ID, request).await else {
            panic!("an answer to Produce")
        };
        answer.responses[0].partition_responses[0].error_code
    };
    assert_eq!(read(gone).await, [(0, unknown, 0)]);
    let mut writing = Box::pin(write(gone, 1));
    assert!(poll_immediate(&mut writing).await.is_none());
    cluster.announce_deletion("orders");
    cluster.announce_topic("orders", new);
    assert_eq!(writing.await, unknown);
    assert_eq!(cluster.numbers("orders", 0).await, [0]);

    assert_eq!(write(new, 2).await, 0);
    let bytes = cluster.real.nodes.batches("orders", 0).await.iter().map(Bytes::len).sum();
    assert_eq!(read(new).await, [(0, 0, bytes)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_does_not_answer_holds_up_no_other_topic_of_the_request() {
    let options = RoutedOptions { leader_wait_max: 2 * PATIENCE, ..RoutedOptions::default() };
    let cluster = Cluster::with(2, &["orders"], options).await;
    let backend = backend(&cluster);
    cluster.tap(1).freeze(true);
    let topic = |partition_index| list_offsets::ListOffsetsTopic {
        name: "orders".into(),
        partitions: vec![list_offsets::ListOffsetsPartition {
            partition_index,
            timestamp: -1,
            ..Default::default()
        }],
    };
    let request = ListOffsetsRequest { topics: vec![topic(0), topic(1)], ..Default::default() };
    let asking = tokio::spawn(async move { ask(&backend, 5, request).await });
    cluster.tap(2).until_requests("FindOffset", 1).await;
    cluster.tap(1).freeze(false);
    let Reply::Response(Response::ListOffsets(answer)) = asking.await.unwrap() else {
        panic!("an answer to ListOffsets")
    };
    let indexes = answer.topics.iter().map(|topic| topic.partitions[0].partition_index);
    assert_eq!(indexes.collect::<Vec<_>>(), [0, 1]);
}

pub(crate) async fn delete(backend: Arc<KafkaBackend>, offset: i64, timeout_ms: i32) -> ErrorCode {
    let partition = delete_records::DeleteRecordsPartition { partition_index: 0, offset };
    let (name, partitions) = ("orders".into(), vec![partition]);
    let topics = vec![delete_records::DeleteRecordsTopic { name, partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms };
    let Reply::Response(Response::DeleteRecords(answer)) = ask(&backend, 2, request).await else {
        panic!("an answer to DeleteRecords")
    };
    ErrorCode::from_code(answer.topics[0].partitions[0].error_code).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_waits_for_a_deletion_on_other_replicas_as_long_as_the_client() {
    let mut cluster = Cluster::start(2).await;
    let backend = backend(&cluster);
    for number in 0..2 {
        cluster.produce(numbered("orders", number)).await.unwrap();
    }
    assert_eq!(delete(Arc::clone(&backend), 1, 30_000).await, ErrorCode::None);
    cluster.real.nodes.crash(2).await;
    assert_eq!(delete(backend, 2, 300).await, ErrorCode::RequestTimedOut);
    assert_eq!(deletions(&cluster), [(1, 30_000), (2, 300)]);
}

/// The offsets and timeouts that broker 1 was sent.
fn deletions(cluster: &Cluster) -> Vec<(i64, u32)> {
    let requests = cluster.tap(1).requests::<proto::DeleteRecordsRequest>("DeleteRecords");
    requests.iter().map(|one| (one.partitions[0].before_offset, one.timeout_ms)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_whose_answer_is_lost_is_made_again_only_if_it_means_the_same() {
    let cluster = Cluster::start(1).await;
    cluster.produce(numbered("orders", 0)).await.unwrap();
    let (backend, tap) = (backend(&cluster), cluster.tap(1));
    let begin = |offset| tokio::spawn(delete(Arc::clone(&backend), offset, 0));
    let interrupt_after = async |request_count| {
        tap.until_requests("DeleteRecords", request_count).await;
        cluster.kill(1);
        cluster.revive(1);
    };
    tap.answer(false);
    let up_to_1 = begin(1);
    interrupt_after(1).await;
    tap.until_requests("DeleteRecords", 2).await;
    tap.answer(true);
    assert_eq!(up_to_1.await.unwrap(), ErrorCode::None);

    tap.answer(false);
    let all = begin(-1);
    interrupt_after(3).await;
    assert_eq!(all.await.unwrap().outcome(), Outcome::Unknown);
    assert_eq!(deletions(&cluster), [(1, 0), (1, 0), (-1, 0)]);
}
