//! The recovery point stays young with 1,000 partitions that grow and 1,000 groups that keep committing.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::{OffsetCommitResponse, ProduceResponse};
use thalweg_record::BatchBuilder;
use thalweg_testkit::assert_in_time;
use thalweg_testkit::wire::commit_request;
use thalweg_types::CompressionType;

use super::kafka_source::Scene;
use super::kafka_source::inspector::assert_same;
use super::kafka_source::writers::{Background, PRODUCE, call, produce_request};

const TOPICS: usize = 100;
const PARTITIONS_PER_TOPIC: usize = 10;
const GROUPS: usize = 1_000;

/// Shorter than the time between rounds, so every round finds every partition and every group changed.
const BEAT: Duration = Duration::from_secs(3);

const MEASURED: Duration = Duration::from_secs(45);
const AGE_MS_MAX: i64 = 15_000;

#[test]
#[ignore = "needs scripts/install-kafka; part of make soak"]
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

    let (begun, mut ages) = (Instant::now(), Vec::new());
    while begun.elapsed() < MEASURED {
        let topics = scene.status();
        ages.extend(topics.iter().map(|it| it["recovery_point_age_ms"].as_i64().unwrap()).max());
        thread::sleep(Duration::from_millis(500));
    }
    ages.sort_unstable();
    let (median, oldest) = (ages[ages.len() / 2], ages[ages.len() - 1]);
    scene.note(&format!("the recovery point's age: median {median} ms, at most {oldest} ms"));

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
    assert_in_time!(oldest < AGE_MS_MAX, "the recovery point was {oldest} ms old");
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
