//! The recovery point stays young with 1,000 partitions that grow and 1,000 groups that keep committing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::{OffsetCommitResponse, ProduceResponse};
use thalweg_record::BatchBuilder;
use thalweg_testkit::assert_in_time;
use thalweg_testkit::wire::commit_request;
use thalweg_types::CompressionType;

use super::kafka_source::inspector::assert_same;
use super::kafka_source::writers::{Background, PRODUCE, call, produce_request};
use super::kafka_source::{Scene, now_ms};

const TOPICS: usize = 100;
const PARTITIONS_PER_TOPIC: usize = 10;
const GROUPS: usize = 1_000;

/// Shorter than the time between rounds, so every round finds every partition and every group changed.
const BEAT: Duration = Duration::from_secs(3);

const MEASURED_ROUNDS: usize = 9;

/// On an [`OwnClock`].
const AGE_MS_MAX: i64 = 13_000;

/// The unit of the times in `/proc`.
const TICK_MS: i64 = 10;

/// Counts the time that the machine spends on some processes or on nothing, averaged over its cores.
///
/// Where they are alone, that is the time on the wall, so both their work and their waits count. What other programs take does not.
struct OwnClock {
    process_ids: Vec<u32>,
    /// By the time on the wall.
    readings: BTreeMap<i64, i64>,
}

impl OwnClock {
    fn new(process_ids: Vec<u32>) -> Self {
        Self { process_ids, readings: BTreeMap::new() }
    }

    /// Reads the clock, and counts from the last reading before `wall_ms`, if there is one.
    fn ms_since(&mut self, wall_ms: i64) -> Option<i64> {
        let two_from = |line: &str, first| -> i64 {
            line.split_whitespace().skip(first).take(2).map(|it| it.parse::<i64>().unwrap()).sum()
        };
        let machine = fs::read_to_string("/proc/stat").unwrap();
        let core_count = machine.lines().skip(1).filter(|line| line.starts_with("cpu")).count();
        let idle_and_iowait = two_from(&machine, 4);
        let user_and_system = self.process_ids.iter().map(|id| {
            let stat = fs::read_to_string(format!("/proc/{id}/stat")).unwrap();
            two_from(stat.rsplit_once(')').unwrap().1, 11)
        });
        let own_ms = (idle_and_iowait + user_and_system.sum::<i64>()) * TICK_MS / core_count as i64;
        self.readings.insert(now_ms(), own_ms);
        self.readings.range(..=wall_ms).next_back().map(|(_, then)| own_ms - then)
    }
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn the_recovery_point_of_a_thousand_partitions_and_groups_stays_young() {
    let Some(mut scene) = Scene::<1>::start("a large mirror of Kafka", &[]) else { return };
    let replicas = ["1"; PARTITIONS_PER_TOPIC].join("/");
    (0..TOPICS)
        .for_each(|number| drop(scene.there.ask(&format!("create {} {replicas}", topic(number)))));
    // Kafka would create it when a client looks for a coordinator, which the commits below do not do.
    scene.there.ask("create __consumer_offsets 1 cleanup.policy=compact");
    let source = scene.source();
    scene.wait("Kafka takes all records and commits", |_| beat(&source, 0));
    let load = Background::start(move |goes_on| {
        for offset in (1..).take_while(|_| goes_on()) {
            let begun = Instant::now();
            assert!(beat(&source, offset), "Kafka has refused a record or a commit");
            thread::sleep(BEAT.saturating_sub(begun.elapsed()));
        }
    });
    scene.start_copier();
    // The first round also waits for the topics to be created, so its point is old when it is complete.
    scene.wait_round(TOPICS);
    scene.wait_round(TOPICS);

    let (mut clock, mut points) = (OwnClock::new(scene.process_ids()), BTreeSet::new());
    let (mut ages, mut own_ages) = (Vec::new(), Vec::new());
    for round in 1..=MEASURED_ROUNDS {
        scene.wait(&format!("round {round} is measured"), |scene| {
            let topics = scene.status();
            let point = topics.iter().map(|it| it["recovery_point_ms"].as_i64().unwrap()).min();
            let point = point.unwrap();
            if let Some(own_age) = clock.ms_since(point) {
                points.insert(point);
                own_ages.push(own_age);
                ages.push(now_ms() - point);
            }
            points.len() > round
        });
    }
    let [oldest, own_oldest] = [ages, own_ages].map(|it| it.into_iter().max().unwrap());
    scene.note(&format!(
        "the recovery point's age: at most {oldest} ms, or {own_oldest} ms without the machine's other work"
    ));

    // A young recovery point is worth something only if all that came before it is here.
    load.stop();
    scene.wait_round(TOPICS);
    let [here, there] = [&mut scene.here, &mut scene.there].map(|side| {
        let mut commits = side.ask("commits");
        commits.sort_unstable();
        commits
    });
    assert_eq!(there.len(), GROUPS * PARTITIONS_PER_TOPIC);
    assert_same("the groups' offsets", &here, &there);
    scene.mirror("verify", &topic(TOPICS - 1));
    // Other work on the disk still counts as a wait.
    assert_in_time!(own_oldest < AGE_MS_MAX, "the recovery point was {own_oldest} ms old");
}

fn topic(number: usize) -> String {
    format!("topic-{}", number % TOPICS)
}

/// Appends a record to every partition, and has every group commit `offset` in all partitions of its topic. False if any is refused.
fn beat(source: &str, offset: i64) -> bool {
    let records = (0..TOPICS).map(|number| {
        let batch = BatchBuilder::new(CompressionType::None);
        produce_request(&topic(number), PARTITIONS_PER_TOPIC as i32, batch, 1)
    });
    let produced: Vec<ProduceResponse> = call(source, PRODUCE, records).unwrap();
    let commits = (0..GROUPS).map(|number| {
        let offsets = [offset; PARTITIONS_PER_TOPIC].into_iter();
        commit_request(&format!("group-{number}"), &topic(number), offsets)
    });
    let committed: Vec<OffsetCommitResponse> = call(source, 8, commits).unwrap();
    produced.iter().flat_map(|it| &it.responses[0].partition_responses).all(|it| it.error_code == 0)
        && committed.iter().flat_map(|it| &it.topics[0].partitions).all(|it| it.error_code == 0)
}
