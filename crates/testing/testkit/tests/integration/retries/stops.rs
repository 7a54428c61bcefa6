//! How streams go on when a node stops: at another gateway, or once a leader is back.

use std::fmt::Debug;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use thalweg_proto::consumer::v1 as c;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use thalweg_proto::queue::v1 as q;
use thalweg_rpc::Error;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, wait_until};
use thalweg_types::Outcome;
use tonic::{Code, Status};

use super::streams::{Member, Reader, Worker, connect, subscription};
use super::{run, shape};

const STOPPING: Party = Party::Gateway(2);

fn joined(response: c::SubscribeResponse) -> Option<c::GroupMembership> {
    let Told::Joined(member) = response.message? else { return None };
    Some(member)
}

fn records(response: c::SubscribeResponse) -> Option<c::FetchedPartition> {
    let Told::Records(mut records) = response.message? else { return None };
    records.partitions.pop()
}

fn job(mut response: q::ReceiveResponse) -> Option<q::Delivery> {
    response.deliveries.pop()
}

#[track_caller]
fn assert_sent_away(ended: Result<impl Debug, Status>) {
    let status = ended.expect_err("no more work");
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert_eq!(status.metadata().get("thalweg-retriable").expect("it is typed"), "true");
    assert_eq!(Error::from(status).outcome, Outcome::NotApplied);
}

/// The lines of the events that follow the topic `jobs` over HTTP, after the event with this id.
fn events(
    gateway: SocketAddr,
    query: &str,
    last_id: Option<&str>,
) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(gateway).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let resumed = last_id.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
    let head = format!("Host: {gateway}\r\nAccept: text/event-stream\r\n{resumed}");
    write!(stream, "GET /v1/topics/jobs/records?{query} HTTP/1.0\r\n{head}\r\n").unwrap();
    BufReader::new(stream).lines().map(Result::unwrap)
}

fn field(lines: &mut impl Iterator<Item = String>, name: &str) -> String {
    lines.find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned())).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_stream_goes_on_at_another_gateway_without_a_gap_or_a_repeat() {
    let shape = shape(1, 1, 2).with_own(STOPPING, "operations.shutdown_timeout_ms", "15000");
    let Some(mut cluster) = Cluster::start("retries::stops", &shape) else { return };
    run(&cluster, "topic create jobs --partitions 1", "");
    run(&cluster, "queue create workers --topic jobs", "");
    run(&cluster, "produce jobs", "0\n1\n2\n");
    let port = cluster.listener_itself(STOPPING, "grpc");
    let (old, new) = (connect(port), connect(cluster.grpc(1)));

    let start = c::OffsetSpec::Latest.into();
    let partitions = vec![with!(c::FetchPartition { topic: "jobs".into(), start })];
    let mut reader = Reader::open(old.clone(), partitions.clone()).await.unwrap();
    let long_poll = with!(c::FetchRequest { partitions, min_bytes: 1, max_wait_ms: 60_000 });
    let mut client = ConsumerClient::new(old.clone());
    let long_poll = tokio::spawn(async move { client.fetch(long_poll).await });
    let mut start = subscription("readers", "jobs");
    let mut member = Member::open(old.clone(), start.clone()).await.unwrap();
    let identity = member.until(joined).await.unwrap();
    let held = member.until(records).await.unwrap();
    let mut quick = Worker::open(old.clone(), "workers", "jobs").await.unwrap();
    let mut slow = Worker::open(old, "workers", "jobs").await.unwrap();
    let (short_job, long_job) = (quick.until(job).await.unwrap(), slow.until(job).await.unwrap());

    let mut followed = events(cluster.http(STOPPING), "from=earliest", None);
    // The stream's start has an id, and so has each record.
    let last_id = (0..=3).map(|_| field(&mut followed, "id:")).last();

    cluster.interrupt(STOPPING);
    wait_until("the gateway has closed its port", || TcpStream::connect(port).is_err());
    member.acknowledge(&held);
    quick.accept(&short_job.token);
    assert_sent_away(member.until(records).await);
    start.resume_member_id = identity.member_id;
    let mut member = Member::open(new.clone(), start).await.unwrap();
    assert_eq!(member.until(joined).await.unwrap().epoch, identity.epoch, "no rebalance");
    assert_eq!(member.until(records).await.unwrap().records[0].offset, held.next_offset);
    assert_sent_away(quick.until(job).await);

    // This job outlasts the gateway's patience.
    assert_sent_away(slow.until(job).await);
    let mut slow = Worker::open(new.clone(), "workers", "jobs").await.unwrap();
    assert_eq!(slow.until(job).await.unwrap().record.unwrap().offset, 2);
    slow.accept(&long_job.token);
    assert_eq!(slow.until(|mut it| it.results.pop()).await.unwrap().error, None);

    let offset = reader.until(|mut it| it.partitions.pop()).await.unwrap().next_offset;
    assert_sent_away(reader.until(Some).await);
    assert_eq!(long_poll.await.unwrap().unwrap().into_inner().partitions[0].next_offset, 3);
    assert_eq!(field(&mut followed, "event:"), "failure");
    let failure: serde_json::Value = serde_json::from_str(&field(&mut followed, "data:")).unwrap();
    assert!(failure.to_string().contains(r#""retriable":true"#), "{failure}");
    assert!(cluster.wait_end(STOPPING).success());
    run(&cluster, "produce jobs", "3\n");
    let mut followed = events(cluster.http(Party::Gateway(1)), "from=earliest", last_id.as_deref());
    assert!(field(&mut followed, "data:").contains(r#""offset":3"#));
    let partitions = vec![with!(c::FetchPartition { topic: "jobs".into(), offset })];
    let mut reader = Reader::open(new, partitions).await.unwrap();
    assert_eq!(reader.until(|mut it| it.partitions.pop()).await.unwrap().records[0].offset, 3);
}

#[test]
fn an_event_stream_goes_on_with_the_other_partitions_until_a_killed_leader_is_back() {
    let Some(mut cluster) = Cluster::start("retries::stops::leader", &shape(1, 2, 1)) else {
        return;
    };
    run(&cluster, "topic create jobs --partitions 2 --replication-factor 1", "");
    let gateway = cluster.http(Party::Gateway(1));
    let mut streams = ["from=earliest", "where=true"].map(|query| events(gateway, query, None));
    let mut pass_through = |cluster: &Cluster, partition, value: &str| {
        run(cluster, &format!("produce jobs --partition {partition}"), value);
        for stream in &mut streams {
            let event = field(stream, "data:");
            assert!(event.contains(&format!(r#""value":"{value}""#)), "{event}");
        }
    };
    pass_through(&cluster, 0, "before");
    let leader = cluster.partition("jobs", 0)["leader"].as_i64().unwrap();
    let leader = Party::Broker(cluster.broker_with_id(leader));
    cluster.kill(leader);
    // The first may come with the fetch that was waiting at the kill.
    pass_through(&cluster, 1, "meanwhile");
    pass_through(&cluster, 1, "still");
    // A new stream opens without that leader too, if its cursor says where each partition starts.
    let mut late = events(gateway, "where=true&from=0:1,1:1", None);
    assert!(field(&mut late, "data:").contains(r#""value":"still""#));
    cluster.restart(leader);
    pass_through(&cluster, 0, "after");
}
