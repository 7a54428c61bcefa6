//! Very many small groups that only live.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;
use thalweg_testkit::wire::Connection;
use thalweg_types::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::calls::{commit, percent_of_a_core, until_served};
use super::members::Member;
use super::{PATIENCE, Protocol, reference};
use crate::cluster::topics::{TOPIC, create};
use crate::figures::percentiles;

/// Members on one connection: 20,000 sockets, three times over with the proxies, are more than a test machine hands out without being asked.
const MEMBERS_PER_CONNECTION: usize = 20;

/// Commits come in the second half, each by a group of its own.
const COMMITTERS: usize = 10;
const COMMIT_PACE: Duration = Duration::from_millis(100);

const PARTITIONS: usize = 4;

#[derive(Debug)]
struct Shared {
    /// Between two heartbeats of a member.
    pause: Duration,
    /// Connections whose members have all joined and were heard of.
    settled: AtomicUsize,
    measures: AtomicBool,
    stops: AtomicBool,
    refused: AtomicUsize,
}

pub(crate) async fn run(
    cluster: &Cluster,
    protocol: Protocol,
    groups: usize,
    time: Duration,
    pause: Duration,
) {
    create(cluster, TOPIC, PARTITIONS, 1);
    until_served(cluster, "group").await;
    let address = cluster.kafka_itself(Party::Coordinator(1)).to_string();
    let shared = Arc::new(Shared {
        pause,
        settled: AtomicUsize::new(0),
        measures: AtomicBool::new(false),
        stops: AtomicBool::new(false),
        refused: AtomicUsize::new(0),
    });
    let begun = Instant::now();
    // The two members of a group are on different connections, so that both can wait.
    let pairs = (2 * groups).div_ceil(2 * MEMBERS_PER_CONNECTION).max(1);
    let mut tasks = JoinSet::new();
    for first in 0..pairs {
        let of_pair: Vec<_> = (first..groups).step_by(pairs).collect();
        let phase = first as f64 / pairs as f64;
        tasks.spawn(live(address.clone(), of_pair, protocol, phase, Arc::clone(&shared)));
    }
    while shared.settled.load(Ordering::Relaxed) < 2 * pairs {
        assert!(begun.elapsed() < 2 * PATIENCE, "the members do not all join");
        sleep(Duration::from_millis(50)).await;
    }
    println!("{groups} groups of two have joined after {:.1} s", begun.elapsed().as_secs_f64());
    sleep(2 * pause).await;

    let process = cluster.process_id(Party::Coordinator(1));
    shared.measures.store(true, Ordering::Relaxed);
    let alone = percent_of_a_core(process, time).await;
    let mut committers = JoinSet::new();
    for number in 0..COMMITTERS {
        committers.spawn(commits(address.clone(), number, Arc::clone(&shared)));
    }
    let with_commits = percent_of_a_core(process, time).await;
    shared.stops.store(true, Ordering::Relaxed);
    let beats = tasks.join_all().await.concat();
    let commits = committers.join_all().await.concat();
    let (count, refused) = (beats.len(), shared.refused.load(Ordering::Relaxed));
    println!(
        "{protocol:?}: heartbeats took {alone:.1} % of a core over {time:?}, with commits {with_commits:.1} % over as long"
    );
    println!("{count} heartbeats, {refused} refused: {}", percentiles(beats));
    println!("{} OffsetCommits: {}", commits.len(), percentiles(commits));
    let connections = 2 * pairs;
    let pause = pause.mul_f64(connections as f64 / (2 * groups) as f64);
    let reference = reference::measure(connections, pause, time).await;
    println!(
        "A server that only answers takes {reference:.1} % for as many requests: {:.1} times less",
        alone / reference
    );
}

/// The members of some groups on two connections, one of each group on either; how long their heartbeats took. `phase`, below 1, sets the
/// connections apart: clients that know nothing of each other do not all speak at once.
async fn live(
    address: String,
    groups: Vec<usize>,
    protocol: Protocol,
    phase: f64,
    shared: Arc<Shared>,
) -> Vec<Duration> {
    let open = async || Connection::open(&address, "figures").await.expect("a coordinator");
    let (mut first, mut second) = (open().await, open().await);
    let mut members = [Vec::new(), Vec::new()];
    for group in groups {
        let member = |number| Member::new(&format!("group-{group}"), number, protocol);
        let mut pair = [member(0), member(1)];
        if protocol == Protocol::Classic {
            let [one, other] = &mut pair;
            let epochs = [AtomicI32::new(0), AtomicI32::new(0)];
            tokio::join!(
                join_with(one, &mut first, &epochs[0], &epochs[1]),
                join_with(other, &mut second, &epochs[1], &epochs[0]),
            );
        }
        for (members, member) in members.iter_mut().zip(pair) {
            members.push(member);
        }
    }
    let [of_first, of_second] = members;
    let (mut times, more) = tokio::join!(
        beat(first, of_first, protocol, phase, &shared),
        beat(second, of_second, protocol, (phase + 0.5) % 1.0, &shared)
    );
    times.extend(more);
    times
}

/// Joins, again if need be, until the other member is in the same generation.
async fn join_with(
    member: &mut Member,
    connection: &mut Connection,
    mine: &AtomicI32,
    others: &AtomicI32,
) {
    loop {
        member.join(connection, PARTITIONS).await;
        mine.store(member.epoch(), Ordering::Relaxed);
        loop {
            if others.load(Ordering::Relaxed) == member.epoch() {
                return;
            }
            sleep(Duration::from_millis(20)).await;
            if member.beat(connection).await != ErrorCode::None {
                break;
            }
        }
    }
}

/// Sends the heartbeats of members that have joined, or join with the first; evenly spread.
async fn beat(
    mut connection: Connection,
    mut members: Vec<Member>,
    protocol: Protocol,
    phase: f64,
    shared: &Shared,
) -> Vec<Duration> {
    let pause = shared.pause / u32::try_from(members.len().max(1)).unwrap_or(1);
    // After four rounds a pair of the consumer protocol has shared what there is.
    let rounds_to_settle = if protocol == Protocol::Consumer { 4 } else { 1 };
    let (mut times, mut rounds) = (Vec::new(), 0);
    let mut next = Instant::now() + pause.mul_f64(phase);
    while !shared.stops.load(Ordering::Relaxed) {
        for member in &mut members {
            // What is late is not made up for.
            next = (next + pause).max(Instant::now());
            sleep_until(next).await;
            let begun = Instant::now();
            let error = member.beat(&mut connection).await;
            if shared.measures.load(Ordering::Relaxed) {
                times.push(begun.elapsed());
                if error != ErrorCode::None {
                    shared.refused.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
        rounds += 1;
        if rounds == rounds_to_settle {
            shared.settled.fetch_add(1, Ordering::Relaxed);
        }
    }
    times
}

async fn commits(address: String, number: usize, shared: Arc<Shared>) -> Vec<Duration> {
    let mut connection = Connection::open(&address, "figures").await.expect("a coordinator");
    let group = format!("commits-{number}");
    let mut times = Vec::new();
    while !shared.stops.load(Ordering::Relaxed) {
        let begun = Instant::now();
        assert_eq!(commit(&mut connection, &group, 1).await, 0, "a commit is refused");
        if shared.measures.load(Ordering::Relaxed) {
            times.push(begun.elapsed());
        }
        sleep(COMMIT_PACE).await;
    }
    times
}
