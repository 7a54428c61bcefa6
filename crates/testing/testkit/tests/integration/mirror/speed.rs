//! The copier and MirrorMaker 2 copy the same compressed backlog by turns. The test prints their rates and their memory.
//!
//! Each rate is that of the backlog's second half. The first half is all the time that MirrorMaker's JVM has to warm up.

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::ProduceResponse;
use thalweg_record::BatchBuilder;
use thalweg_testkit::{KafkaTools, Operator as _, Watched, assert_in_time};
use thalweg_types::{CompressionType, Timestamp};

use super::kafka_source::writers::{PRODUCE, call, produce_request};
use super::kafka_source::{Scene, now_ms};

const TEST: &str = "the speed of a mirror";
const TOPIC: &str = "bulk";
const PARTITIONS: i32 = 4;
const RECORD_BYTES: usize = 1_000;
const RECORDS_PER_BATCH: usize = 100;
const TURNS: usize = 3;

/// Without any new record for this long, a turn has failed.
const PATIENCE: Duration = Duration::from_secs(120);

/// The heap and the collector of `connect-mirror-maker.sh`. Unlike the other tools of the tests, it gets the optimising compiler.
const JVM: &str = "-XX:TieredStopAtLevel=4 -Xms256M -Xmx2G -XX:+UseG1GC";

#[derive(Debug, Clone, Copy)]
struct Turn {
    records_per_second: f64,
    peak_megabytes: f64,
}

#[test]
#[ignore = "needs scripts/dev/install-kafka and the optimised server; part of make soak"]
fn the_copier_has_twice_the_rate_of_mirror_maker_in_a_fifth_of_its_memory() {
    let Some(mut scene) = Scene::<1>::start(TEST, &[]) else { return };
    let wanted =
        std::env::var("THALWEG_MIRROR_RECORDS").map_or(1_500_000, |it| it.parse().unwrap());
    let total = fill(&mut scene, wanted);
    let (mut rates, mut memories) = (Vec::new(), Vec::new());
    for turn in 0..TURNS {
        let mut copier = scene.thalweg.command_of("mirror run mirror.toml");
        let ours = measure(&mut scene, &mut copier, TOPIC, total);
        let source = format!("kafka{turn}");
        let Some(mut maker) = mirror_maker(&scene, &source) else { return };
        let theirs = measure(&mut scene, &mut maker, &format!("{source}.{TOPIC}"), total);
        scene.note(&format!("the copier: {ours:.0?}; MirrorMaker 2: {theirs:.0?}"));
        rates.push(ours.records_per_second / theirs.records_per_second);
        memories.push(ours.peak_megabytes / theirs.peak_megabytes);
    }
    let [rate, memory] = [rates, memories].map(|mut ratios| {
        ratios.sort_by(f64::total_cmp);
        ratios[TURNS / 2]
    });
    scene.note(&format!(
        "the copier has {rate:.2} of MirrorMaker's rate, in {memory:.2} of its memory"
    ));
    assert!(memory <= 0.2);
    assert_in_time!(rate >= 2.0, "the copier has only {rate:.2} of MirrorMaker's rate");
}

/// Writes about `wanted` records that lz4 shrinks as it does JSON, and returns their number.
fn fill(scene: &mut Scene<1>, wanted: usize) -> i64 {
    scene.there.ask(&format!("create {TOPIC} {}", ["1"; PARTITIONS as usize].join("/")));
    let (random, source) = (RandomState::new(), scene.source());
    let mut batch = BatchBuilder::new(CompressionType::Lz4);
    for record in 1..RECORDS_PER_BATCH {
        let field = |number| {
            format!(
                "\"field_number_{number}\": \"{}\", ",
                random.hash_one((record, number)) % 1_000_000
            )
        };
        let value: String = (0..RECORD_BYTES / 28).map(field).collect();
        batch.push(Timestamp(now_ms()), None, Some(value.as_bytes()), &[]).unwrap();
    }
    let request = produce_request(TOPIC, PARTITIONS, batch, 1);
    let send = |count| {
        let answers: Vec<ProduceResponse> =
            call(&source, PRODUCE, std::iter::repeat_n(request.clone(), count)).unwrap();
        answers
            .iter()
            .flat_map(|it| &it.responses[0].partition_responses)
            .all(|it| it.error_code == 0)
    };
    scene.wait("Kafka takes records", |_| send(1));
    assert!(send(wanted / RECORDS_PER_BATCH / PARTITIONS as usize));
    (0..PARTITIONS).map(|partition| scene.there.bounds(TOPIC, partition).unwrap().1).sum()
}

/// It has a task for each core, and large compressed batches. Each turn has its own name for the source, so that it begins anew.
fn mirror_maker(scene: &Scene<1>, source: &str) -> Option<Command> {
    let (kafka, thalweg) = (scene.source(), scene.thalweg.bootstrap());
    let tasks = thread::available_parallelism().unwrap();
    let properties = format!(
        "clusters={source},thalweg
        {source}.bootstrap.servers={kafka}
        thalweg.bootstrap.servers={thalweg}
        {source}->thalweg.enabled=true
        tasks.max={tasks}
        replication.factor=3
        offset.storage.partitions=1
        status.storage.partitions=1
        offset-syncs.topic.location=target
        emit.heartbeats.enabled=false
        sync.topic.acls.enabled=false
        sync.topic.configs.enabled=false
        thalweg.producer.compression.type=lz4
        thalweg.producer.batch.size=262144
        thalweg.producer.linger.ms=20"
    );
    fs::write(scene.directory.path().join("maker.properties"), properties).unwrap();
    let mut command = KafkaTools::mirror_maker(TEST)?;
    command.arg("maker.properties").env("_JAVA_OPTIONS", JVM);
    Some(command)
}

/// Runs `copier` until `topic` has `total` records here, and deletes that topic.
fn measure(scene: &mut Scene<1>, copier: &mut Command, topic: &str, total: i64) -> Turn {
    let running = Watched::start(copier.current_dir(&scene.directory));
    let (mut last, mut half) = ((Instant::now(), 0), None);
    while last.1 < total {
        thread::sleep(Duration::from_millis(100));
        let ends = (0..PARTITIONS).map(|partition| Some(scene.here.bounds(topic, partition)?.1));
        let copied = ends.sum::<Option<i64>>().unwrap_or(0);
        assert!(last.0.elapsed() < PATIENCE, "{topic} stands still at {copied} records");
        if copied > last.1 {
            half = half.or_else(|| (copied >= total / 2).then_some(last));
            last = (Instant::now(), copied);
        }
    }
    let status = fs::read_to_string(format!("/proc/{}/status", running.child.id())).unwrap();
    drop(running);
    scene.thalweg.ok(&format!("topic delete {topic}"));
    let peak =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")).unwrap();
    let (since, then) = half.unwrap();
    Turn {
        records_per_second: (total - then) as f64 / (last.0 - since).as_secs_f64(),
        peak_megabytes: peak.trim().parse::<f64>().unwrap() / 1_000.0,
    }
}
