//! A gateway with its defaults under a container's limit, and all that takes its memory at once.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use crc_fast::{CrcAlgorithm, checksum};
use prost::encoding::encode_varint;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_kafka::messages::FetchRequest;
use thalweg_kafka::messages::fetch::FetchPartition;
use thalweg_proto::admin::v1 as a;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::producer::v1 as p;
use thalweg_proto::producer::v1::produce_stream_response::Result as Outcome;
use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Shape, http2, skip, wait_until};

use super::MIB;
use super::backlog::Backlog;
use super::calls::{Call, Client, End, LARGE_WINDOW, SMALL_WINDOW, framed};
use super::gateway::{Gateway, wait_until_steady};
use super::readers::{Readers, Way};
use crate::cost::memory_limit::ControlGroup;
use crate::hostile::wire::frame;
use crate::hostile::words::{FETCH, fetch_request};

const GATEWAY: Party = Party::Gateway(1);

/// The most that a topic may have, and the most that a cursor may stand for.
const WIDE_PARTITIONS: usize = 10_000;
const CURSOR_PARTITIONS: u64 = 100_000;

const LARGE: Backlog = Backlog {
    topic: "large",
    batches: 4,
    batch_records: 1,
    record_bytes: 900_000,
    ..Backlog::USUAL
};
const STALLED_READERS: usize = 500;
const SHORT_CURSORS: usize = 600;
const WRITERS: usize = 200;
const REQUESTS: u64 = 5;

/// Of each protocol. Uncounted, they would take more than 256 MiB together.
const CONNECTIONS: usize = 6_000;

/// The two tests share the limit on open files.
static CROWD: Mutex<()> = Mutex::new(());

#[test]
#[ignore = "needs root and the optimised server; `make soak` runs it"]
fn a_gateway_with_a_gibibyte_survives_the_mix() {
    survive(1_024 * MIB);
}

#[test]
#[ignore = "needs root and the optimised server; `make soak` runs it"]
fn so_does_one_with_a_quarter_of_that() {
    survive(256 * MIB);
}

fn survive(limit_bytes: usize) {
    let test = format!("mix in {} MiB", limit_bytes / MIB);
    // The group is dropped after the cluster, because it must be empty then.
    let group = match ControlGroup::with_limit(&test, limit_bytes as u64) {
        Ok(group) => group,
        Err(error) => return skip(&test, &format!("cannot make a control group: {error}")),
    };
    let Some(mut cluster) = Cluster::prepare(&test, &Shape::new(1, 1, 1).direct()) else { return };
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("limited");
    group.wrap(cluster.bare_command(GATEWAY).get_program().as_ref(), &script).unwrap();
    cluster.set_program(GATEWAY, script);
    cluster.start_all();
    let said = format!("limit_mib={}", limit_bytes / MIB);
    assert!(cluster.whole_log(GATEWAY).contains(&said), "the gateway does not know its limit");

    let gateway = Gateway::of(&cluster, 1);
    let mut client = gateway.client(LARGE_WINDOW);
    cluster.ok(&format!("topic create wide --partitions {WIDE_PARTITIONS}"));
    cluster.ok("topic create flood --partitions 1");
    cluster.ok("topic create quiet --partitions 1");
    cluster.ok(&LARGE.creation());
    LARGE.write(&mut client);
    let mut whole =
        client.unary("consumer.v1.Consumer/Read", &with!(c::ReadRequest { topic: "wide".into() }));
    let responses = std::iter::from_fn(|| whole.read::<c::ReadResponse>().ok());
    let cursor = responses.last().expect("the wide topic can be read").cursor;
    let short = stretched(&mut client);
    let report = |what: &str| {
        println!(
            "{test}, {what}: {} MiB; {:?}",
            gateway.resident_bytes_peak() / MIB,
            gateway.figures()
        );
    };

    // Writers and stalled readers come first, or they would find no room among the wide streams.
    let mut writers: Vec<_> = (0..WRITERS).map(|_| writer(&mut client)).collect();
    let stalled =
        Readers::new(&gateway, SMALL_WINDOW, Way::Read, LARGE).open("large", STALLED_READERS);
    wait_until("stalled readers wait for memory", || gateway.figures().waiting_calls > 0);
    report("stalled readers");
    let mut idle = fill(&mut client, "wide", &cursor);
    assert!(idle.len() >= limit_bytes / (64 * MIB), "only {} wide streams fit", idle.len());
    let wide_count = idle.len();
    idle.extend(fill(&mut client, "quiet", ""));
    report(&format!("{wide_count} wide and {} narrow streams", idle.len() - wide_count));

    // The broker stands still, so that the writers fill their budgets however fast it is.
    cluster.pause(Party::Broker(1));
    let request = framed(&record_of(MIB - 100));
    for call in &mut writers {
        (1..=REQUESTS).for_each(|it| call.send_framed(request.clone(), it == REQUESTS));
    }
    let absurd: Vec<_> = (0..SHORT_CURSORS).map(|_| follow(&mut client, "wide", &short)).collect();
    wait_until_steady("the gateway takes no more", || gateway.resident_bytes_peak() / MIB);
    cluster.resume(Party::Broker(1));
    let began = Instant::now();
    for mut call in absurd {
        let end = call.read::<c::ReadResponse>().unwrap_err();
        let is_invalid = matches!(&end, End::Failed(why) if why.starts_with("InvalidArgument"));
        assert!(is_invalid || is_refusal(&end), "{end:?}");
    }
    for call in &mut writers {
        (0..REQUESTS).for_each(|_| expect_produced(call));
    }
    report(&format!("written in {:.1?}", began.elapsed()));

    let figures = gateway.figures();
    assert!(figures.calls_bytes <= figures.calls_bytes_max, "{figures:?}");
    assert!(gateway.resident_bytes_peak() < limit_bytes);
    for call in &mut idle {
        assert_eq!(call.unread_bytes().err(), None, "an idle stream has ended");
    }
    drop(idle);

    // Connections get the streams' memory, and then Kafka's fetches do. Uncounted, these alone would exceed the limit.
    for wide_fetches in [0, limit_bytes / (4 * MIB)] {
        wait_until("half of the memory for calls is free", || {
            let figures = gateway.figures();
            figures.calls_bytes < figures.calls_bytes_max / 2
        });
        crowd(&cluster, &gateway, wide_fetches, report);
        assert!(gateway.resident_bytes_peak() < limit_bytes);
    }
    assert!(cluster.whole_log(GATEWAY).contains("no more room for Kafka requests"));

    drop((writers, stalled, whole, client));
    gateway.wait_until_nothing_is_held();
    wait_until("no call is counted", || gateway.figures().calls_bytes == 0);
    Readers::new(&gateway, LARGE_WINDOW, Way::Read, LARGE).read_all("afterwards");
    assert!(cluster.is_running(GATEWAY), "{}", cluster.log(GATEWAY));
}

/// Opens connections of every protocol, and closes them again.
fn crowd(cluster: &Cluster, gateway: &Gateway, wide_fetches: usize, report: impl Fn(&str)) {
    let _alone = CROWD.lock().unwrap_or_else(PoisonError::into_inner);
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    let (kafka, grpc) = (cluster.kafka_itself(GATEWAY), cluster.listener_itself(GATEWAY, "grpc"));
    let preface = [http2::PREFACE, &http2::frame(http2::SETTINGS, 0, 0, &[])].concat();
    let _others = [
        connect(kafka, wide_fetches, &waiting_fetch("wide", WIDE_PARTITIONS)),
        connect(kafka, CONNECTIONS, &waiting_fetch("quiet", 1)),
        connect(grpc, CONNECTIONS, &preface),
    ];
    // This also shows that the HTTP listener still answers.
    report(&format!("{wide_fetches} wide fetches, and Kafka and gRPC connections"));
    let http = connect(gateway.http, CONNECTIONS, b"GET /healthz HTTP/1.1\r\nhost: test\r\n\r\n");
    wait_until_steady("the gateway takes no more", || gateway.resident_bytes_peak() / MIB);
    drop(http);
    wait_until("HTTP is served again", || get(gateway.http, "/healthz").is_ok());
}

fn connect(address: SocketAddr, count: usize, first_bytes: &[u8]) -> Vec<TcpStream> {
    let open = |_| {
        let mut socket = TcpStream::connect(address).unwrap();
        // The gateway may have closed it.
        socket.write_all(first_bytes).ok();
        socket
    };
    (0..count).map(open).collect()
}

fn waiting_fetch(topic: &str, partition_count: usize) -> Vec<u8> {
    let mut request = FetchRequest { max_wait_ms: 600_000, ..fetch_request(topic, 0) };
    let first = request.topics[0].partitions.remove(0);
    let like_first = |partition| FetchPartition { partition, ..first.clone() };
    request.topics[0].partitions.extend((0..).take(partition_count).map(like_first));
    frame(request, FETCH)
}

fn follow(client: &mut Client, topic: &str, cursor: &str) -> Call {
    let request =
        with!(c::ReadRequest { topic: topic.into(), cursor: cursor.into(), follow: true });
    client.unary("consumer.v1.Consumer/Read", &request)
}

/// Opens idle streams until one is refused.
fn fill(client: &mut Client, topic: &str, cursor: &str) -> Vec<Call> {
    let mut calls = Vec::new();
    loop {
        let mut call = follow(client, topic, cursor);
        match call.read::<c::ReadResponse>() {
            Ok(_) => calls.push(call),
            Err(end) if is_refusal(&end) => return calls,
            Err(end) => panic!("after {} streams on {topic}: {end:?}", calls.len()),
        }
    }
}

fn is_refusal(end: &End) -> bool {
    let names_budget = |why: &str| why.contains("calls and their partitions");
    matches!(end, End::Failed(why) if why.starts_with("ResourceExhausted") && names_budget(why))
}

/// A cursor in the form of 0.6.0, which stands for offset 0 of far more partitions than the wide topic has.
fn stretched(client: &mut Client) -> String {
    let request = with!(a::DescribeTopicsRequest { names: vec!["wide".into()] });
    let mut call = client.unary("admin.v1.Admin/DescribeTopics", &request);
    let id = call.read::<a::DescribeTopicsResponse>().unwrap().topics.remove(0).topic_id;
    let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(id).unwrap();
    [4, 0, CURSOR_PARTITIONS - 1].into_iter().for_each(|it| encode_varint(it, &mut bytes));
    bytes.extend((checksum(CrcAlgorithm::Crc32Iscsi, &bytes) as u32).to_be_bytes());
    format!("c1{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

fn record_of(bytes: usize) -> p::ProduceRequest {
    let records = vec![with!(p::Record { value: Some(vec![7; bytes].into()) })];
    let payload = Some(p::produce_request::Payload::Records(p::Records { records }));
    with!(p::ProduceRequest { topic: "flood".into(), partition: Some(0), payload })
}

/// A stream that the gateway has admitted.
fn writer(client: &mut Client) -> Call {
    let mut call = client.stream("producer.v1.Producer/ProduceStream", &record_of(1));
    expect_produced(&mut call);
    call
}

#[track_caller]
fn expect_produced(call: &mut Call) {
    let response = call.read::<p::ProduceStreamResponse>().unwrap();
    assert!(matches!(response.result, Some(Outcome::Produced(_))), "{response:?}");
}
