//! What 10,000 idle streams cost, and that other clients do not notice them.

use std::time::{Duration, Instant};

use thalweg_proto::consumer::v1 as c;
use thalweg_testkit::Cluster;
use thalweg_testkit::network::Party;
use tokio::time::sleep;

use super::streams::{Member, Reader, Worker, connect, subscription};
use super::{run, shape};

/// As long as an idle stream's wait, so that each renews it once.
const MEASURED: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures the optimised server's CPU time; `make soak` runs it"]
async fn ten_thousand_idle_streams_take_under_a_tenth_of_a_core() {
    let Some(mut cluster) = Cluster::start("retries::waiting", &shape(1, 3, 1).direct()) else {
        return;
    };
    run(&cluster, "topic create quiet --partitions 3", "");
    run(&cluster, "topic create other --partitions 1", "");
    let from = |partition| with!(c::FetchPartition { topic: "quiet".into(), partition });
    let (mut readers, mut members, mut workers) = (Vec::new(), Vec::new(), Vec::new());
    for connection in 0..10 {
        let channel = connect(cluster.grpc(1));
        let [group, queue] = ["group", "queue"].map(|it| format!("{it}-{connection}"));
        for _ in 0..800 {
            readers.push(Reader::open(channel.clone(), (0..3).map(from).collect()).await.unwrap());
        }
        for _ in 0..100 {
            members
                .push(Member::open(channel.clone(), subscription(&group, "quiet")).await.unwrap());
            workers.push(Worker::open(channel.clone(), &queue, "quiet").await.unwrap());
        }
    }
    for (member, worker) in members.iter_mut().zip(&mut workers) {
        member.until(Some).await.unwrap();
        worker.until(Some).await.unwrap();
    }
    // The groups settle meanwhile.
    sleep(MEASURED / 3).await;
    let cores = cores(&cluster).await;
    assert!(cores < 0.1, "all nodes together took {cores:.3} cores");

    // A coordinator that starts has to read its log from the brokers.
    cluster.kill(Party::Coordinator(1));
    cluster.restart(Party::Coordinator(1));
    let began = Instant::now();
    run(&cluster, "produce other", "beside");
    assert!(began.elapsed() < Duration::from_secs(2), "a write took {:?}", began.elapsed());
    let mut member =
        Member::open(connect(cluster.grpc(1)), subscription("late", "other")).await.unwrap();
    let records = |it: c::SubscribeResponse| {
        it.message.filter(|it| matches!(it, c::subscribe_response::Message::Records(_)))
    };
    member.until(records).await.unwrap();

    run(&cluster, "produce quiet", "news");
    for reader in &mut readers {
        assert_eq!(reader.until(Some).await.unwrap().partitions[0].records.len(), 1);
    }
}

async fn cores(cluster: &Cluster) -> f64 {
    let seconds = |party| cluster.metric(party, "process_cpu_seconds_total");
    let before: Vec<_> = cluster.parties().into_iter().map(|it| (it, seconds(it))).collect();
    sleep(MEASURED).await;
    let used = before.into_iter().map(|(party, before)| {
        let cores = (seconds(party) - before) / MEASURED.as_secs_f64();
        println!("{party:?}: {cores:.4} cores");
        cores
    });
    used.sum()
}
