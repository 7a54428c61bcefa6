//! Reading, transforming and writing over gRPC streams, as docs/guides/transactions.md describes it.

use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_record::BatchBuilder;
use thalweg_testkit::finish;
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use consumer::GroupProtocol::{Classic, Consumer};
use consumer::subscribe_request::Message as Asked;
use consumer::subscribe_response::Message as Told;
use producer::TransactionResult::{Abort, Commit};

const ID: &str = "copier";

/// Writes each record as a batch of its own, without waiting in between.
async fn write(
    client: &mut ProducerClient<Channel>,
    (id, epoch): (i64, i32),
    records: &[consumer::Record],
) {
    let request = |(sequence, record): (i32, &consumer::Record)| {
        let epoch = ProducerEpoch(epoch.try_into().expect("an epoch"));
        let builder = BatchBuilder::new(CompressionType::Lz4).transactional();
        let mut builder = builder.producer(ProducerId(id), epoch, Sequence(sequence));
        let timestamp = Timestamp(record.timestamp_ms);
        builder.push(timestamp, None, record.value.as_deref(), &[]).expect("it fits");
        let batch = builder.finish().expect("a batch").freeze();
        let transactional_id = ID.to_owned();
        producer::ProduceRequest {
            topic: "copy".to_owned(),
            partition: Some(0),
            producer: Some(producer::ProducerSequence { transactional_id, ..Default::default() }),
            payload: Some(producer::produce_request::Payload::Batch(batch)),
            ..Default::default()
        }
    };
    let requests: Vec<_> = (0..).zip(records).map(request).collect();
    let stream = client.produce_stream(tokio_stream::iter(requests)).await;
    let mut stream = stream.expect("a stream").into_inner();
    while let Some(answer) = stream.message().await.expect("an answer") {
        let is_written =
            matches!(answer.result, Some(producer::produce_stream_response::Result::Produced(_)));
        assert!(is_written, "{answer:?}");
    }
}

/// Copies the records of `t`, which come in one message: first in a transaction that aborts, then in one that commits.
async fn copy(channel: Channel, group_id: &str, protocol: consumer::GroupProtocol) {
    let mut client = ProducerClient::new(channel.clone());
    let init =
        producer::InitProducerRequest { transactional_id: ID.to_owned(), ..Default::default() };
    let given = client.init_producer(init).await.expect("an id").into_inner();
    let (mut producer_id, mut producer_epoch) = (given.producer_id, given.producer_epoch);
    let (requests, sent) = mpsc::unbounded_channel();
    let ask = |message| {
        requests.send(consumer::SubscribeRequest { message: Some(message) }).expect("it is open");
    };
    ask(Asked::Start(consumer::SubscribeStart {
        group_id: group_id.to_owned(),
        topics: vec!["t".to_owned()],
        offset_reset: consumer::OffsetReset::Earliest.into(),
        protocol: protocol.into(),
        credit_bytes: 1 << 20,
        transactional_commits: true,
        ..Default::default()
    }));
    let stream = ConsumerClient::new(channel).subscribe(UnboundedReceiverStream::new(sent)).await;
    let (mut stream, mut member) = (stream.expect("a stream").into_inner(), None);
    for result in [Abort, Commit] {
        let read = loop {
            match stream.message().await.expect("a message").expect("no end").message {
                Some(Told::Joined(joined)) => member = Some(joined),
                Some(Told::Records(mut records)) => break records.partitions.remove(0),
                _ => {}
            }
        };
        write(&mut client, (producer_id, producer_epoch), &read.records).await;
        let (topic, offset) = (read.topic.clone(), read.next_offset);
        let offsets = producer::AddOffsetsRequest {
            transactional_id: ID.to_owned(),
            producer_id,
            producer_epoch,
            group_id: group_id.to_owned(),
            member: member.clone(),
            offsets: vec![consumer::OffsetToCommit { topic, offset, ..Default::default() }],
            ..Default::default()
        };
        client.add_offsets(offsets).await.expect("they are added");
        let (transactional_id, result) = (ID.to_owned(), result.into());
        let end = producer::EndTransactionRequest {
            transactional_id,
            producer_id,
            producer_epoch,
            result,
            ..Default::default()
        };
        let next = client.end_transaction(end).await.expect("it ends").into_inner();
        (producer_id, producer_epoch) = (next.producer_id, next.producer_epoch);
        // After the commit, the gateway must not store this earlier position.
        let offset = if result == i32::from(Commit) { 1 } else { 0 };
        let start = consumer::PartitionPosition { topic: read.topic, partition: 0, offset };
        ask(Asked::Seek(consumer::PartitionPositions { partitions: vec![start] }));
    }
    drop(requests);
    while stream.message().await.expect("an end").is_some() {}
}

#[test]
fn a_member_of_either_protocol_copies_each_record_once() {
    let Some((_server, shell)) = super::start() else { return };
    shell.ok("topic create copy");
    finish(&mut shell.command("produce t"), b"1\n2\n3\n").expect_success();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (group, protocol) in [("new", Consumer), ("old", Classic)] {
        runtime.block_on(async {
            copy(thalweg_rpc::channel(&shell.0.to_string()).unwrap(), group, protocol).await;
        });
        shell.until(&format!("txn describe {ID}"), "complete-commit");
        let lag = shell.json(&format!("group lag {group}"));
        assert_eq!(lag[0]["partitions"][0]["committed_offset"], 3);
    }
    assert_eq!(shell.values("copy --isolation read-committed"), [1, 2, 3, 1, 2, 3]);
    assert_eq!(shell.values("copy --isolation read-uncommitted").len(), 12);
}
