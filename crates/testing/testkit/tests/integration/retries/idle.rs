//! As many idle streams as a gateway admits, and one more.

use thalweg_proto::consumer::v1 as c;
use thalweg_rpc::Error;
use thalweg_testkit::{Cluster, Shape};
use tonic::Code;

use super::streams::{Member, Reader, Worker, connect, subscription};
use super::{run, shape};

const STREAMS_PER_CONNECTION: usize = 1_000;
const GROUP_MEMBERS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn streams_leave_calls_their_places_and_only_the_one_too_many_is_refused() {
    let shape = shape(1, 1, 1).with("gateway.grpc.calls_max", "4");
    fill(&shape.with("gateway.grpc.streams_max", "16"), 16).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "opens 16,384 streams; `make soak` runs it"]
async fn the_default_limit_is_reached() {
    fill(&shape(1, 1, 1).direct(), 16_384).await;
}

/// Half of the streams are readers, a quarter members, and a quarter workers.
async fn fill(shape: &Shape, limit: usize) {
    let Some(cluster) = Cluster::start("retries::idle", shape) else { return };
    run(&cluster, "topic create quiet --partitions 1", "");
    let partitions = vec![with!(c::FetchPartition { topic: "quiet".into() })];
    let (mut readers, mut members, mut workers) = (Vec::new(), Vec::new(), Vec::new());
    let mut channel = connect(cluster.grpc(1));
    for round in 1..=limit / 4 {
        if round.is_multiple_of(STREAMS_PER_CONNECTION / 4) {
            channel = connect(cluster.grpc(1));
        }
        for _ in 0..2 {
            readers.push(Reader::open(channel.clone(), partitions.clone()).await.unwrap());
        }
        let [group, queue] = ["group", "queue"].map(|it| format!("{it}-{}", round / GROUP_MEMBERS));
        members.push(Member::open(channel.clone(), subscription(&group, "quiet")).await.unwrap());
        workers.push(Worker::open(channel.clone(), &queue, "quiet").await.unwrap());
    }
    for (member, worker) in members.iter_mut().zip(&mut workers) {
        member.until(Some).await.unwrap();
        worker.until(Some).await.unwrap();
    }
    let refused = Reader::open(channel, partitions).await.err().expect("it is one too many");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let error = Error::from(refused);
    assert!(error.retriable && error.message.contains(&format!("{limit} open streams")), "{error}");
    // The command writes through a stream, so it needs a place.
    readers.pop();
    run(&cluster, "produce quiet", "news");
    for reader in &mut readers {
        assert_eq!(reader.until(Some).await.unwrap().partitions[0].records.len(), 1);
    }
}
