//! Sixteen writers increment a hundred counters by `Get` and a conditional write, while brokers are killed, cut off and relieved.
//!
//! A counter only grows, so its history is linearizable if its log counts up by one, has exactly the acknowledged increments, and no `Get`
//! shows less than somebody knew when it began.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use thalweg_proto::consumer::v1::ReadRequest;
use thalweg_testkit::network::Fault;
use thalweg_testkit::network::Party::{Broker, Gateway};
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, wait_until};
use thalweg_types::ErrorCode;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use super::{Keys, PATIENCE, TOPIC, text, write};

const WRITERS: u64 = 16;
const COUNTERS: usize = 100;
const CALL_TIME_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

struct Shared {
    /// The highest value of each counter that a writer has been told of.
    known: [AtomicU64; COUNTERS],
    increments: AtomicU64,
    conflicts: AtomicU64,
    stale_reads: AtomicU64,
    is_over: AtomicBool,
}

/// A record, as its key and its value `COUNT REQUEST-ID`.
type Increment = (String, String);

async fn keep_incrementing(
    writer: u64,
    gateways: [Keys; 2],
    shared: Arc<Shared>,
) -> Vec<Increment> {
    let (mut dice, mut done, mut own) = (Dice::new(writer), Vec::new(), None);
    for number in (0_u64..).take_while(|_| !shared.is_over.load(SeqCst)) {
        // Half of the calls meet on a few counters.
        let spread = if dice.one_in(2) { 4 } else { COUNTERS };
        let counter = own.take().unwrap_or_else(|| dice.below(spread as u64) as usize);
        let (key, known) = (format!("counter-{counter}"), &shared.known[counter]);
        let (before, gateway) = (known.load(SeqCst), dice.below(2) as usize);
        let Ok(Ok(mut entries)) = timeout(CALL_TIME_MAX, gateways[gateway].try_get(&[&key])).await
        else {
            sleep(PAUSE).await;
            continue;
        };
        let entry = entries.remove(0);
        let count = entry.record.map_or(0, |it| count_of(&text(it.value)));
        shared.stale_reads.fetch_add((count < before).into(), SeqCst);
        known.fetch_max(count, SeqCst);

        let id = format!("{writer}-{number}");
        let value = format!("{} {id}", count + 1);
        let mut request = write(&key, Some(&value), Some(entry.key_offset));
        request.request_id = id;
        let began = Instant::now();
        for gateway in gateways.iter().cycle().skip(gateway + 1) {
            match timeout(CALL_TIME_MAX, gateway.produce(request.clone())).await {
                Ok(Ok(_)) => {
                    known.fetch_max(count + 1, SeqCst);
                    shared.increments.fetch_add(1, SeqCst);
                    done.push((key, value));
                    // A stale answer is most likely just after a write.
                    own = dice.one_in(2).then_some(counter);
                    break;
                }
                Ok(Err(error)) if error.code == ErrorCode::InvalidUpdateVersion => {
                    assert!(error.key_offset > Some(entry.key_offset), "{error:?}");
                    shared.conflicts.fetch_add(1, SeqCst);
                    break;
                }
                other => assert!(began.elapsed() < PATIENCE, "{other:?}"),
            }
            sleep(PAUSE).await;
        }
        if own.is_none() {
            sleep(2 * PAUSE).await;
        }
    }
    done
}

fn count_of(value: &str) -> u64 {
    value.split(' ').next().and_then(|it| it.parse().ok()).expect("a value begins with its count")
}

/// Returns the number of stale reads.
fn count(
    cluster: &mut Cluster,
    meanwhile: impl FnOnce(&mut Cluster, &dyn Fn(&str), &Shared),
) -> u64 {
    cluster.ok(&format!("topic create {TOPIC} --partitions 3"));
    let runtime = Runtime::new().expect("a runtime");
    let gateways = runtime.block_on(async { [1, 2].map(|it| Keys::at(cluster.grpc(it))) });
    let (increments, conflicts, stale_reads, is_over) = Default::default();
    let known = std::array::from_fn(|_| AtomicU64::new(0));
    let shared = Arc::new(Shared { known, increments, conflicts, stale_reads, is_over });
    let writer = |it| runtime.spawn(keep_incrementing(it, gateways.clone(), Arc::clone(&shared)));
    let writers: Vec<_> = (0..WRITERS).map(writer).collect();
    let goes_on = |after: &str| {
        let before = shared.increments.load(SeqCst);
        wait_until(&format!("counting goes on after {after}"), || {
            shared.increments.load(SeqCst) > before + 100
        });
    };
    goes_on("the start");
    meanwhile(cluster, &goes_on, &shared);
    shared.is_over.store(true, SeqCst);

    let done = writers.into_iter().flat_map(|it| runtime.block_on(it).expect("no writer fails"));
    let mut done: Vec<_> = done.collect();
    let log = runtime.block_on(gateways[0].read(with!(ReadRequest { topic: TOPIC.into() })));
    let mut log: Vec<_> =
        log.expect("it is read").into_iter().map(|it| (text(it.key), text(it.value))).collect();
    let mut counts = BTreeMap::<_, u64>::new();
    for (key, value) in &log {
        let count = counts.entry(key.clone()).or_default();
        *count += 1;
        assert_eq!(count_of(value), *count, "{key}");
    }
    for (counter, known) in shared.known.iter().enumerate() {
        let stored = counts.get(&format!("counter-{counter}")).copied().unwrap_or(0);
        assert_eq!(known.load(SeqCst), stored, "counter {counter}");
    }
    log.sort();
    done.sort();
    assert!(
        log == done,
        "the log has {} increments, and {} were acknowledged",
        log.len(),
        done.len()
    );
    assert!(shared.conflicts.load(SeqCst) > 0);
    println!("{} increments, {} conflicts", log.len(), shared.conflicts.load(SeqCst));
    shared.stale_reads.load(SeqCst)
}

fn count_through_faults(test: &str, rounds: usize) {
    let shape = Shape::new(1, 4, 2).short_sessions().returning_leaders();
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let stale_reads = count(&mut cluster, |cluster, goes_on, _| {
        for round in 0..rounds {
            let leader = |cluster: &Cluster, partition| {
                let id = cluster.partition(TOPIC, partition)["leader"].as_i64();
                Broker(cluster.broker_with_id(id.expect("it has a leader")))
            };
            for party in [leader(cluster, 0), Gateway(1 + round % 2)] {
                cluster.kill(party);
                goes_on(&format!("a kill of {party}"));
                cluster.restart(party);
            }
            cluster
                .isolate(leader(cluster, 1), if round % 2 == 0 { Fault::Hold } else { Fault::Cut });
            thread::sleep(Duration::from_secs(4));
            cluster.network().heal();
            goes_on("a cut");
            (0..3).for_each(|partition| cluster.wait_in_sync(TOPIC, partition, 3));
            let moves = (0..3).map(|partition| {
                let ids = [1, 2, 3]
                    .map(|it| cluster.id_of_broker(1 + (round + partition + it) % 4).to_string());
                format!("{TOPIC}:{partition}={}", ids.join(","))
            });
            cluster.ok(&format!("cluster reassign {} --wait", Vec::from_iter(moves).join(" ")));
            goes_on("a move");
        }
    });
    assert_eq!(stale_reads, 0);
}

#[test]
fn no_increment_is_lost_or_doubled_through_one_fault_of_each_kind() {
    count_through_faults("keys::counters", 1);
}

#[test]
#[ignore = "takes minutes; part of make soak"]
fn no_increment_is_lost_or_doubled_through_many_faults() {
    count_through_faults("keys::many_counters", 10);
}

#[test]
fn a_planted_stale_get_is_found() {
    let Some(mut cluster) = Cluster::prepare("keys::planted", &Shape::new(1, 1, 2)) else { return };
    cluster.set_variable(Broker(1), "THALWEG_PLANTED_BUG", Some("M141"));
    cluster.start_all();
    let stale_reads = count(&mut cluster, |_, _, shared| {
        wait_until("a Get is stale", || shared.stale_reads.load(SeqCst) > 0);
    });
    assert!(stale_reads > 0);
}
