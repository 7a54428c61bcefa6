//! A cluster goes through a year of short-lived clients, while one broker stores a tenth of a terabyte's index entries.
//!
//! After each third of the year it rests until everything has expired, and every process is measured. The first third warms it up, and the
//! last figures are compared with the first. Only one broker stores that history, so the other shows what the clients alone leave behind.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_proto::admin::v1 as a;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Dice, Folder, Operator as _, Shape, with_open_files_max};
use thalweg_types::ErrorCode;
use tokio::task::{JoinSet, LocalSet};

use super::clients::{Client, Route, Work};
use super::rounds::Rounds;
use super::{figure, written_bytes};
use crate::retries::calls::item;
use crate::retries::streams::connect;

const YEAR_DAYS: i64 = 365;

/// 1,000 clients, each with at least one connection.
const DAY: [(Work, usize); 5] = [
    (Work::Topic, 10),
    (Work::Group, 100),
    (Work::Transaction, 300),
    (Work::Producer, 300),
    (Work::Reader, 290),
];
const CONCURRENT_CLIENTS: usize = 100;
/// A controller keeps its last 4,096 entries. These topics fill that history before the year begins.
const WARM_UP_TOPICS: usize = 2_048;

/// The history has 6.1 million batches, also in a shortened year. A terabyte has ten times as many of 16 KiB.
const ROUNDS: i64 = 122_000;
const PARTITIONS: i32 = 50;
/// The history is written in pieces of so many rounds, each followed by reads.
const PIECE_ROUNDS: i64 = 200;

const HISTORY: &str = "history";
const HISTORY_BROKER: Party = Party::Broker(1);
/// Led by the first and the second broker.
const LASTING_TOPICS: [&str; 2] = ["orders", "payments"];
const COORDINATOR: Party = Party::Coordinator(1);
const GATEWAY: Party = Party::Gateway(1);

const BROKER_BYTES_MAX: u64 = 1 << 30;
/// In two thirds of a year, that is 9 bytes for each client, or 29 for each producer or transactional id.
const GROWTH_BYTES_MAX: u64 = 2 << 20;
/// A broker also lists its segments.
const GROWTH_BYTES_PER_SEGMENT_MAX: u64 = 1 << 10;

/// Within a minute of the last deletion by retention, a broker has overwritten the copies in its journal.
const REST: Duration = Duration::from_secs(80);
const IDLE: Duration = Duration::from_secs(15);
/// A coordinator looks for expired offsets at least every ten minutes.
const EXPIRY_TIME_MAX: Duration = Duration::from_secs(11 * 60);

const SETTINGS: [(&str, &str); 18] = [
    ("controller.snapshot_after_entries", "200"),
    ("broker.log.segment_bytes", "1048576"),
    ("broker.log.max_message_bytes", "1048576"),
    ("broker.log.retention_ms", "5000"),
    ("broker.log.retention_check_interval_ms", "1000"),
    // By default, the first pass begins after ten minutes, and only the last rest would count its buffer.
    ("broker.scrub.interval_ms", "1000"),
    ("broker.offsets_topic_partitions", "4"),
    ("broker.transactions_topic_partitions", "4"),
    // These budgets must be full after the first third of the year.
    ("broker.tail_bytes_max", "8388608"),
    ("broker.journal.file_bytes", "4194304"),
    ("broker.journal.space_bytes_max", "16777216"),
    ("broker.backlog_cache_bytes_max", "16777216"),
    ("broker.read_cache_bytes_max", "33554432"),
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_session_timeout_ms", "10000"),
    ("coordinator.groups.offsets_retention_ms", "10000"),
    ("coordinator.groups.idle_max", "0"),
    ("coordinator.transactions.id_expiration_ms", "10000"),
];

/// One process at rest.
#[derive(Debug, Clone, Copy)]
struct Figures {
    /// Without the pages that the kernel may take back.
    memory_bytes: u64,
    /// Without the history's segments, which must fit into the broker's lowered limit.
    descriptors: u64,
    written_bytes_per_second: u64,
}

#[test]
#[ignore = "takes about twenty minutes; part of make soak"]
fn memory_descriptors_and_idle_writes_level_off() {
    let days = std::env::var("THALWEG_AGE_DAYS").map_or(YEAR_DAYS, |it| it.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let Some(cluster) = start(folder.path()) else { return };
    let history =
        Rounds::new(cluster.kafka_itself(HISTORY_BROKER), vec![HISTORY.into()], PARTITIONS, 1);
    let (begun, mut rests, mut segments) = (Instant::now(), Vec::new(), Vec::new());
    block_on(run((0..WARM_UP_TOPICS).map(|number| client(&cluster, Work::Topic, -1, number)), 4));
    println!("the topics of the warm-up took {:.0?}", begun.elapsed());
    for third in 0..3 {
        let span = third * days / 3..(third + 1) * days / 3;
        let rounds = third * ROUNDS / 3..(third + 1) * ROUNDS / 3;
        // Groups that await their expiry must not count in the first figures. A shortened run does not wait for them.
        let abandons_groups = third == 1 && days >= YEAR_DAYS;
        thread::scope(|scope| {
            scope.spawn(|| store(&history, rounds.clone()));
            block_on(serve(&cluster, span.clone(), abandons_groups));
        });
        println!("day {} ended after {:.0?}", span.end, begun.elapsed());
        if third == 2 {
            wait_until_groups_expire(&cluster);
        }
        rests.push(rest(&cluster));
        segments.push(count_segments(&cluster, rounds.end));
    }
    judge(&cluster, &rests, segments[2] - segments[0]);
}

fn block_on(work: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, work);
}

fn start(folder: &Path) -> Option<Cluster> {
    let shape = Shape::new(3, 2, 1).coordinators(1).direct().returning_leaders();
    let shape = shape.with("gateway.group_lag_interval_ms", "1000");
    let shape = SETTINGS.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let mut cluster = Cluster::prepare("a year", &shape)?;
    for party in cluster.parties() {
        // By default, jemalloc keeps freed pages for half a minute.
        cluster.set_variable(party, "_RJEM_MALLOC_CONF", Some("dirty_decay_ms:1000"));
    }
    // A broker keeps segments open in proportion to this limit, which a year's segments exceed.
    let command = cluster.bare_command(HISTORY_BROKER);
    let limited = with_open_files_max(command.get_program().as_ref(), 768, folder);
    cluster.set_program(HISTORY_BROKER, limited);
    cluster.start_all();
    cluster.ok("config set cluster producer.id.expiration.ms=5000 thalweg.delete.grace.ms=5000");
    // It throttles nobody, but makes the nodes keep an account for each client id.
    cluster.ok("quota set --for-client-id * producer_byte_rate=1GB consumer_byte_rate=1GB");

    let [first, second] = [1, 2].map(|broker| cluster.id_of_broker(broker) as i32);
    let topic = |name: &str, count, replicas: &[i32], configs: &[(&str, &str)]| {
        let on = |partition| a::ReplicaAssignment { partition, replicas: replicas.to_vec() };
        let configs = configs.iter().chain(&[("thalweg.balance", "false")]);
        let configs = configs.map(|(key, value)| ((*key).into(), (*value).into())).collect();
        with!(a::NewTopic { name: name.into(), assignments: (0..count).map(on).collect(), configs })
    };
    let topics = vec![
        topic(
            HISTORY,
            PARTITIONS,
            &[first],
            &[("retention.ms", "-1"), ("index.interval.bytes", "1")],
        ),
        topic(LASTING_TOPICS[0], 1, &[first, second], &[]),
        topic(LASTING_TOPICS[1], 1, &[second, first], &[]),
    ];
    block_on(async {
        let mut admin = AdminClient::new(connect(cluster.grpc(1)));
        let created = admin.create_topics(with!(a::CreateTopicsRequest { topics })).await.unwrap();
        created.into_inner().topics.into_iter().for_each(|topic| item(topic.error).unwrap());
    });
    Some(cluster)
}

/// Writes the rounds, and reads earlier ones at random.
fn store(history: &Rounds, rounds: Range<i64>) {
    let mut dice = Dice::new(rounds.start as u64);
    for start in rounds.clone().step_by(PIECE_ROUNDS as usize) {
        let end = rounds.end.min(start + PIECE_ROUNDS);
        history.write(start..end).unwrap();
        let partition = dice.below(PARTITIONS as u64 - 9) as i32;
        let round = dice.below(end as u64 - 99) as i64;
        history.assert_stored(partition..partition + 10, round..round + 100);
    }
}

/// Runs each day's clients, deletes their groups, and scrapes the metrics.
async fn serve(cluster: &Cluster, days: Range<i64>, abandons_groups: bool) {
    let mut admin = AdminClient::new(connect(cluster.listener_itself(GATEWAY, "grpc")));
    let mut groups = Vec::new();
    for day in days {
        let of_kind = |(work, count)| (0..count).map(move |it| client(cluster, work, day, it));
        let clients: Vec<_> = DAY.into_iter().flat_map(of_kind).collect();
        for (number, client) in clients.iter().filter(|it| it.work == Work::Group).enumerate() {
            // The first twelve are of every kind. A share group never expires.
            let is_share = client.is_odd && matches!(client.route, Route::Grpc(_));
            if !abandons_groups || number >= 12 || is_share {
                groups.push(client.name.clone());
            }
        }
        run(clients, CONCURRENT_CLIENTS).await;
        groups = delete_groups(&mut admin, groups).await;
        cluster.parties().into_iter().for_each(|party| drop(cluster.metrics(party)));
    }
    let begun = Instant::now();
    while !groups.is_empty() {
        assert!(begun.elapsed().as_secs() < 120, "these groups keep their members: {groups:?}");
        tokio::time::sleep(Duration::from_secs(1)).await;
        groups = delete_groups(&mut admin, groups).await;
    }
}

async fn run(clients: impl IntoIterator<Item = Client>, concurrent_max: usize) {
    let mut running = JoinSet::new();
    for client in clients {
        if running.len() == concurrent_max {
            running.join_next().await.unwrap().unwrap();
        }
        running.spawn_local(client.run());
    }
    running.join_all().await;
}

/// A third of the clients use gRPC, a third the gateway's Kafka listener, and a third the brokers and the coordinator themselves.
fn client(cluster: &Cluster, work: Work, day: i64, number: usize) -> Client {
    let (gateway, broker) = (cluster.kafka_itself(GATEWAY), number / 6 % 2);
    let route = match number % 3 {
        0 => Route::Grpc(cluster.listener_itself(GATEWAY, "grpc")),
        // Any broker may lead a new topic.
        2 if work != Work::Topic => Route::Kafka {
            leader: cluster.kafka_itself(Party::Broker(broker + 1)),
            coordinator: cluster.kafka_itself(COORDINATOR),
        },
        _ => Route::Kafka { leader: gateway, coordinator: gateway },
    };
    let name = format!("{work:?}-{number}-of-the-application-of-day-{day}");
    Client { name, work, route, topic: LASTING_TOPICS[broker], is_odd: number % 2 == 1 }
}

/// Returns the groups that still have a member.
async fn delete_groups(
    admin: &mut AdminClient<tonic::transport::Channel>,
    group_ids: Vec<String>,
) -> Vec<String> {
    let response = admin.delete_groups(a::DeleteGroupsRequest { group_ids }).await.unwrap();
    let left = response.into_inner().groups.into_iter().filter_map(|group| {
        let error = item(group.error).err().filter(|it| it.code != ErrorCode::GroupIdNotFound)?;
        assert!(error.retriable || error.code == ErrorCode::NonEmptyGroup, "{error:?}");
        Some(group.group_id)
    });
    left.collect()
}

fn wait_until_groups_expire(cluster: &Cluster) {
    let begun = Instant::now();
    while let count @ 2.0.. = cluster.metric(COORDINATOR, "thalweg_coordinator_groups") {
        assert!(begun.elapsed() < EXPIRY_TIME_MAX, "{count} groups do not expire");
        thread::sleep(Duration::from_secs(1));
    }
}

/// Measures all processes, once they have had the time to forget.
fn rest(cluster: &Cluster) -> Vec<Figures> {
    thread::sleep(REST);
    let processes: Vec<_> = cluster.parties().iter().map(|it| cluster.process_id(*it)).collect();
    let before: Vec<_> = processes.iter().map(|it| written_bytes(*it)).collect();
    thread::sleep(IDLE);
    let measure = |(process, before): (u32, u64)| {
        let memory = |label| figure(process, "smaps_rollup", label) << 10;
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).unwrap().flatten();
        let targets = descriptors.filter_map(|it| fs::read_link(it.path()).ok());
        let history = format!("/{HISTORY}-");
        Figures {
            memory_bytes: memory("Anonymous:") - memory("LazyFree:"),
            descriptors: targets.filter(|it| !it.to_string_lossy().contains(&history)).count()
                as u64,
            written_bytes_per_second: (written_bytes(process) - before) / IDLE.as_secs(),
        }
    };
    processes.into_iter().zip(before).map(measure).collect()
}

/// Also checks that the history's batches have brought their index entries.
fn count_segments(cluster: &Cluster, rounds: i64) -> u64 {
    let directory = cluster.data_directory(HISTORY_BROKER);
    let files = |it| Folder::new(&directory, HISTORY, it).files(".index");
    let indexes: Vec<_> = (0..PARTITIONS).flat_map(files).collect();
    let entries: u64 = indexes.iter().map(|it| it.metadata().unwrap().len() / 8).sum();
    let batches = rounds as u64 * PARTITIONS as u64;
    println!("{batches} batches, {entries} index entries, {} segments", indexes.len());
    assert!(entries >= batches / 100 * 99, "too few index entries");
    indexes.len() as u64
}

/// Prints the figures of all rests, and fails if any has not levelled off.
fn judge(cluster: &Cluster, rests: &[Vec<Figures>], new_segments: u64) {
    let mut grown = Vec::new();
    println!("{:<42}{:>9}{:>9}{:>9}{:>9}", "after month", 4, 8, 12, "bound");
    for (index, party) in cluster.parties().into_iter().enumerate() {
        let mut row = |what: &str, figure: fn(Figures) -> u64, growth_max: u64| {
            let values: Vec<_> = rests.iter().map(|it| figure(it[index])).collect();
            let (bound, name) = (values[0] + growth_max, format!("{party}: {what}"));
            let cells: String =
                values.iter().chain([&bound]).map(|it| format!("{it:>9}")).collect();
            println!("{name:<42}{cells}");
            grown.extend((values[2] > bound).then_some(name));
        };
        let segments = if party == HISTORY_BROKER { new_segments } else { 0 };
        let growth_bytes_max = GROWTH_BYTES_MAX + segments * GROWTH_BYTES_PER_SEGMENT_MAX;
        row("memory, KiB", |it| it.memory_bytes >> 10, growth_bytes_max >> 10);
        row("descriptors", |it| it.descriptors, 8);
        row("idle writes, bytes a second", |it| it.written_bytes_per_second, 2_000);
        if let Party::Broker(_) = party {
            let (peak, name) = (cluster.resident_bytes_peak(party), format!("{party}: peak, KiB"));
            println!("{name:<42}{:>27}{:>9}", peak >> 10, BROKER_BYTES_MAX >> 10);
            grown.extend((peak > BROKER_BYTES_MAX).then_some(name));
        }
    }
    assert!(grown.is_empty(), "above their bounds: {grown:#?}");
}
