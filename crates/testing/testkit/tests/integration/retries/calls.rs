//! The rules for repeating a unary call. Those of backups are tested in the crate `backup`, that of a search in `gateway`, and
//! that of a promotion in `mirror::promotion`.

use std::time::{Duration, Instant};

use thalweg_proto::admin::v1 as a;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1 as p;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::queue::v1 as q;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::registry::v1 as r;
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_rpc::Error;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape};
use thalweg_types::ErrorCode;
use tokio::time::sleep;

use super::streams::{acceptance, connect};
use super::{run, shape};

/// Repeats a call while its error is retriable, for a minute at most.
pub(crate) async fn retried<T>(
    mut call: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(error) if error.retriable && began.elapsed() < Duration::from_secs(60) => {}
            result => return result,
        }
        sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) fn item(error: Option<ErrorDetail>) -> Result<(), Error> {
    error.map(Error::from_detail).map_or(Ok(()), Err)
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_about_records_and_schemas_are_repeated_as_their_comments_say() {
    let Some(mut cluster) = Cluster::start("retries::calls", &shape(1, 1, 1)) else { return };
    the_other_records_of_a_refused_request_are_sent_again(&cluster).await;
    an_unstable_offset_is_asked_for_again(&cluster).await;
    changes_of_the_registry_are_safe_to_repeat(&cluster).await;
    an_acknowledgement_is_sent_again(&mut cluster).await;
}

async fn the_other_records_of_a_refused_request_are_sent_again(cluster: &Cluster) {
    run(cluster, "topic create table --partitions 1 --config cleanup.policy=compact", "");
    let record = |key: Option<&'static str>| {
        with!(p::Record { key: key.map(Into::into), value: Some("v".into()) })
    };
    let mut records = [Some("a"), None, Some("b")].map(record).to_vec();
    let send = async |records: &[p::Record]| {
        let records = with!(p::Records { records: records.to_vec() });
        let payload = Some(p::produce_request::Payload::Records(records));
        let request = with!(p::ProduceRequest { topic: "table".into(), payload });
        ProducerClient::new(connect(cluster.grpc(1))).produce(request).await
    };
    for refused in Error::from(send(&records).await.unwrap_err()).record_errors.iter().rev() {
        records.remove(refused.index.try_into().unwrap());
    }
    send(&records).await.unwrap();
    assert_eq!(run(cluster, "consume table --key-separator =", ""), "a=v\nb=v\n");
}

async fn an_unstable_offset_is_asked_for_again(cluster: &Cluster) {
    let channel = connect(cluster.grpc(1));
    let (mut producer, mut consumer) =
        (ProducerClient::new(channel.clone()), ConsumerClient::new(channel));
    let topics = vec!["table".into()];
    let init = with!(p::InitProducerRequest { transactional_id: "t".into(), topics });
    let producer_token =
        producer.init_producer(init).await.unwrap().into_inner().producer_token.unwrap();
    let result = p::TransactionResult::Commit.into();
    let end = with!(p::EndTransactionRequest { producer_token: producer_token.clone(), result });
    let offsets = vec![with!(c::OffsetToCommit { topic: "table".into(), offset: 2 })];
    let add = with!(p::AddOffsetsRequest { producer_token, group_id: "g".into(), offsets });
    producer.add_offsets(add).await.unwrap();
    let mut ask = async || {
        let (group_id, topic) = ("g".into(), "table".into());
        let partitions = vec![c::PartitionRef { topic, partition: 0 }];
        let request = c::CommittedOffsetsRequest { group_id, partitions, require_stable: true };
        let found = consumer.committed_offsets(request).await?.into_inner().offsets.remove(0);
        item(found.error).map(|()| found.offset)
    };
    let error = ask().await.unwrap_err();
    assert_eq!((error.code, error.retriable), (ErrorCode::UnstableOffsetCommit, true));
    producer.end_transaction(end).await.unwrap();
    assert_eq!(retried(ask).await, Ok(Some(2)));
}

async fn changes_of_the_registry_are_safe_to_repeat(cluster: &Cluster) {
    let mut registry = RegistryClient::new(connect(cluster.grpc(1)));
    let schema = Some(with!(r::Schema { text: r#""string""#.into() }));
    let request = with!(r::RegisterSchemaRequest { subject: "s".into(), schema });
    let mut register = async || Ok(registry.register_schema(request.clone()).await?.into_inner());
    let (first, second) = (retried(&mut register).await.unwrap(), register().await.unwrap());
    assert_eq!((second.version, second.added), (first.version, false));
    for _ in 0..2 {
        let reserved = registry.reserve_ids(r::ReserveIdsRequest { max_id: 500 }).await;
        assert_eq!(reserved.unwrap().into_inner().max_id, 500);
    }
}

async fn an_acknowledgement_is_sent_again(cluster: &mut Cluster) {
    run(cluster, "queue create workers --topic jobs", "");
    run(cluster, "produce jobs", "job");
    let queue = QueueClient::new(connect(cluster.grpc(1)));
    let take = async || {
        let (group_id, topics) = ("workers".into(), vec!["jobs".into()]);
        let request = with!(q::TakeRequest { group_id, topics, max_wait_ms: 60_000 });
        Ok(queue.clone().take(request).await?.into_inner().deliveries.remove(0).token)
    };
    let accept = async |token: &str| {
        let request =
            q::SettleRequest { group_id: "workers".into(), settlements: acceptance(token) };
        item(queue.clone().settle(request).await?.into_inner().results.remove(0).error)
    };
    let token = retried(&take).await.unwrap();
    cluster.kill(Party::Broker(1));
    assert!(accept(&token).await.unwrap_err().retriable);
    cluster.restart(Party::Broker(1));
    // The partition has a new leader, so the repeats end, and the job comes again.
    let over = retried(async || accept(&token).await).await.unwrap_err();
    assert_eq!(over.code, ErrorCode::InvalidRecordState);
    accept(&retried(&take).await.unwrap()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_about_a_broker_are_repeated_after_a_failover_of_the_controller() {
    let Some(mut cluster) = Cluster::start("retries::admin", &Shape::new(1, 2, 1)) else { return };
    let (mut admin, broker) = (AdminClient::new(connect(cluster.grpc(1))), Party::Broker(2));
    let node_id = cluster.id_of_broker(2).try_into().unwrap();
    let mut ask = async || {
        admin
            .decommission(a::DecommissionRequest { node_ids: vec![node_id], remove: false })
            .await?;
        Ok(admin.shut_down_broker(a::ShutDownBrokerRequest { node_id }).await?)
    };
    // So the broker does not hear of the first request.
    cluster.pause(broker);
    retried(&mut ask).await.unwrap();
    cluster.kill(Party::Controller(1));
    cluster.restart(Party::Controller(1));
    retried(&mut ask).await.unwrap();
    cluster.resume(broker);
    assert!(cluster.wait_end(broker).success());
}
