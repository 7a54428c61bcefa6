//! A mirror of an Apache Kafka of three nodes stays exact while nodes of both sides and the copier are killed.

use std::collections::BTreeMap;

use rustix::process::Signal;
use thalweg_kafka::messages::{InitProducerIdRequest, InitProducerIdResponse, ProduceResponse};
use thalweg_record::BatchBuilder;
use thalweg_testkit::members::{Member, What};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Library, sample, wait_repeatable, wait_until};
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence};

use super::kafka_source::inspector::Isolation::{Committed, Uncommitted};
use super::kafka_source::inspector::{Inspector, Log, assert_same};
use super::kafka_source::ledger;
use super::kafka_source::writers::{self, Background, PRODUCE, call, produce_request, text_record};

type Scene = super::kafka_source::Scene<3>;

const TEST: &str = "a mirror of Kafka under faults";

/// Each has a partition of the topic `codecs`. Java frames snappy in a way of its own.
const CODECS: [(&str, Library); 5] = [
    ("none", Library::Librdkafka),
    ("gzip", Library::Librdkafka),
    ("snappy", Library::Java),
    ("lz4", Library::Librdkafka),
    ("zstd", Library::Librdkafka),
];

/// As the inspector creates them. Only node 1 and node 2 have the first two partitions of `fragile`.
const TOPICS: [&str; 7] = [
    "codecs 1,2,3/2,3,1/3,1,2/1,3,2/2,1,3",
    "ledger 1,2,3/2,3,1",
    "idle 1,2,3",
    "table 3,1,2 cleanup.policy=compact segment.ms=2000 min.cleanable.dirty.ratio=0.01",
    "trimmed 2,3,1",
    "twins 1,2,3",
    "fragile 1,2/1,2/3,2 min.insync.replicas=1 unclean.leader.election.enable=true",
];

const BATCH_RECORDS: usize = 100;

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn a_copy_stays_exact_through_kills_and_halts_where_kafka_loses_records() {
    let settings = [("min.insync.replicas", "2"), ("unclean.leader.election.interval.ms", "1000")];
    let Some(librdkafka) = Client::find(Library::Librdkafka, TEST) else { return };
    let Some(franz) = Client::find(Library::FranzGo, TEST) else { return };
    let Some(mut scene) = Scene::start(TEST, &settings) else { return };
    TOPICS.iter().for_each(|topic| drop(scene.there.ask(&format!("create {topic}"))));
    let twin = new_producer_id(&scene);
    assert_eq!(first_batch(&scene.source(), "twins", twin), 0);

    let read_there = copy_through_kills(&mut scene, librdkafka, franz);
    trim_without_new_records(&mut scene);
    lose_records_in_an_unclean_election(&mut scene, librdkafka);

    scene.mirror("verify", "codecs ledger table trimmed twins");
    scene.mirror("promote", "codecs ledger table trimmed twins --producers-stopped");
    // Its id, epoch and sequences are those of the batch that was copied.
    assert_eq!(first_batch(&scene.thalweg.bootstrap(), "twins", twin), BATCH_RECORDS as i64);
    assert_eq!(scene.here.read("twins", 0, Committed, None).len(), 2 * BATCH_RECORDS);
    assert_eq!(first_batch(&scene.thalweg.bootstrap(), "trimmed", twin), 400);
    group_reads_on(&mut scene, &read_there);
}

/// Returns the offsets at which the group `readers` has stopped at the source.
fn copy_through_kills(scene: &mut Scene, librdkafka: Client, franz: Client) -> BTreeMap<i32, i64> {
    let source = scene.source();
    let writers = Vec::from_iter((0..).zip(CODECS).map(|(partition, (codec, library))| {
        let (client, records) = (Client::find(library, TEST).unwrap(), sample(60));
        let record = move |number: usize| records[number % records.len()].clone();
        writers::write(client, &source, ("codecs", partition), codec, record)
    }));
    // Old keys fall out of use, and some end with a tombstone.
    let table = writers::write(librdkafka, &source, ("table", 0), "lz4", |number| {
        let key = format!("key-{}", number / 50 + number % 5);
        text_record(Some(key), (number % 7 != 0).then(|| number.to_string()))
    });
    let ledger = ledger::transact([scene.java, librdkafka], source.clone());
    // franz-go commits the source's leader epochs with its offsets.
    let mut reader = Member::join(&franz, &source, "codecs", "readers", "range");
    grow_and_trim(scene, 1, 37);
    scene.wait("Kafka has cleaned the table", |scene| {
        let log = scene.there.read("table", 0, Uncommitted, None);
        log.windows(2).any(|pair| pair[1].0 > pair[0].0 + 1)
    });
    scene.start_copier();
    scene.wait_round(TOPICS.len());
    assert_trimmed(scene, 37, 100);

    // Kafka's node 2 dies later, for the unclean election.
    for node in [0, 2] {
        let broker = Party::Broker(node + 1);
        scene.kafka[node].kill();
        scene.thalweg.kill(broker);
        if node == 0 {
            grow_and_trim(scene, 1, 150);
            assert_trimmed(scene, 150, 200);
        } else {
            // The log's start passes the end of the copy.
            scene.kill_copier();
            grow_and_trim(scene, 2, 342);
            scene.start_copier();
            assert_trimmed(scene, 342, 400);
            reader.leave();
        }
        scene.wait_round(TOPICS.len());
        scene.thalweg.restart(broker);
        scene.kill_copier();
        scene.start_copier();
        scene.kafka[node].restart();
        scene.note("both nodes run again");
        wait_in_sync(scene);
    }

    let (committed, table) = (ledger.stop(), table.stop());
    let written = Vec::from_iter(writers.into_iter().map(Background::stop));
    scene.wait_round(TOPICS.len());
    for (partition, written) in (0..).zip(written) {
        assert_same("what was acknowledged", &scene.same("codecs", partition, Committed), &written);
        scene.same("codecs", partition, Uncommitted);
    }
    for partition in 0..2 {
        scene.wait_level("ledger", partition);
        let log = scene.same("ledger", partition, Committed);
        assert_same("what was committed", &ledger::numbers(&log), &committed);
        assert!(scene.same("ledger", partition, Uncommitted).len() > log.len(), "some are aborted");
    }
    for isolation in [Committed, Uncommitted] {
        for side in [&mut scene.there, &mut scene.here] {
            let log = side.read("table", 0, isolation, None);
            assert!(log.len() < table.len(), "it is compacted");
            assert_same("the last values", &last_values(&log), &last_values(&table));
        }
    }
    assert_eq!(scene.halts(), [""; 0]);
    commits_at_source(scene, &reader)
}

/// Only Kafka knows them, because a coordinator that is killed may have stored a commit without answering it.
fn commits_at_source(scene: &mut Scene, reader: &Member) -> BTreeMap<i32, i64> {
    let (lines, events) = (scene.there.ask("commits"), reader.events());
    let commits = lines.iter().filter_map(|line| {
        let (partition, offset) = line.strip_prefix("readers codecs-")?.split_once(' ').unwrap();
        let (partition, offset): (i32, i64) = (partition.parse().unwrap(), offset.parse().unwrap());
        let was_read =
            events.iter().any(|it| (it.partition, it.what) == (partition, What::Got(offset - 1)));
        assert!(was_read, "a commit is beyond what was read: {line}");
        Some((partition, offset))
    });
    commits.collect()
}

fn last_values(log: &Log) -> Log {
    let last: BTreeMap<_, _> = log.iter().map(|entry| (&entry.1.key, entry)).collect();
    last.into_values().cloned().collect()
}

fn wait_in_sync(scene: &mut Scene) {
    let is_in_sync = |side: &mut Inspector| {
        ["codecs", "ledger", "table", "trimmed", "twins", "__consumer_offsets"].iter().all(
            |topic| side.leaders(topic).is_some_and(|all| all.iter().all(|(_, count)| *count == 3)),
        )
    };
    scene.wait("Thalweg's replicas are in sync", |scene| is_in_sync(&mut scene.here));
    scene.wait("Kafka's replicas are in sync", |scene| is_in_sync(&mut scene.there));
}

/// Appends batches to `trimmed` at the source, and moves its start.
fn grow_and_trim(scene: &mut Scene, batch_count: i64, start: i64) {
    for batch in 0..batch_count {
        // Kafka gives out no such id in this test.
        first_batch(&scene.source(), "trimmed", 1_000_000 + start + batch);
    }
    scene.there.ask(&format!("trim trimmed 0 {start}"));
}

#[track_caller]
fn assert_trimmed(scene: &mut Scene, start: i64, end: i64) {
    scene.wait_level("trimmed", 0);
    assert_eq!(scene.here.bounds("trimmed", 0), Some((start, end)));
    for isolation in [Committed, Uncommitted] {
        assert_eq!(scene.same("trimmed", 0, isolation).len() as i64, end - start);
    }
}

fn trim_without_new_records(scene: &mut Scene) {
    for start in [371, 400] {
        grow_and_trim(scene, 0, start);
        assert_trimmed(scene, start, 400);
    }
}

/// Partition 0 ends up shorter than its copy, and partition 1 longer, with other records. Partition 2 loses nothing.
fn lose_records_in_an_unclean_election(scene: &mut Scene, client: Client) {
    let produce = |scene: &Scene, partition, text: &str, count| {
        let records = vec![text_record(None, Some(text.to_owned())); count];
        client.produce(scene.source(), "fragile", partition, "none", &records)[0]
    };
    let wait_for = |scene: &mut Scene, what, holds: fn(&[(i64, i64)]) -> bool| {
        scene.wait(what, |scene| scene.there.leaders("fragile").is_some_and(|all| holds(&all)));
    };
    wait_for(scene, "node 2 is in sync", |all| all.iter().all(|(_, count)| *count == 2));
    (0..3).for_each(|partition| assert_eq!(produce(scene, partition, "kept", 10), 0));
    scene.kafka[1].kill();
    wait_for(scene, "node 2 is out of sync", |all| all == [(1, 1), (1, 1), (3, 1)]);
    let copies = [0, 1].map(|partition| {
        produce(scene, partition, "lost", 10);
        scene.wait_level("fragile", partition);
        scene.same("fragile", partition, Uncommitted)
    });

    // A copier that looked too early would find both partitions shorter.
    scene.signal_copier(Signal::STOP);
    scene.kafka[0].kill();
    scene.kafka[1].restart();
    wait_for(scene, "node 2 is elected", |all| all[..2] == [(2, 1), (2, 1)]);
    assert_eq!(produce(scene, 1, "other", 20), 10);
    scene.signal_copier(Signal::CONT);
    scene.wait("both partitions have halted", |scene| scene.halts() == ["fragile diverged [0,1]"]);

    scene.kafka[0].restart();
    produce(scene, 0, "other", 20);
    produce(scene, 2, "later", 10);
    scene.wait_level("fragile", 2);
    assert_eq!(scene.same("fragile", 2, Committed).len(), 20);
    for (partition, copy) in (0..).zip(copies) {
        assert_same(
            "a halted copy",
            &scene.here.read("fragile", partition, Committed, None),
            &copy,
        );
    }
    assert_eq!(scene.halts(), ["fragile diverged [0,1]"]);
}

fn group_reads_on(scene: &mut Scene, stopped_at: &BTreeMap<i32, i64>) {
    assert_eq!(stopped_at.len(), CODECS.len());
    let member = Member::join(&scene.java, scene.thalweg.bootstrap(), "codecs", "readers", "range");
    for (&partition, &from) in stopped_at {
        let (_, end) = scene.here.bounds("codecs", partition).unwrap();
        assert!(from < end, "the group has left something to read");
        let read = || {
            let events = member.events().into_iter().filter(|it| it.partition == partition);
            Vec::from_iter(events.map(|it| it.what).filter(|it| matches!(it, What::Got(_))))
        };
        let what = format!("Java's group has read codecs-{partition}");
        scene.wait(&what, |_| read().contains(&What::Got(end - 1)));
        assert_same(&what, &read(), &Vec::from_iter((from..end).map(What::Got)));
    }
}

/// Thalweg gives it out. Kafka takes batches with any id, so one producer there can have the same.
fn new_producer_id(scene: &Scene) -> i64 {
    let mut id = None;
    wait_repeatable("Thalweg gives out a producer id", || {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let answers: Option<Vec<InitProducerIdResponse>> =
            call(&scene.thalweg.kafka(1).to_string(), 4, [request]);
        id = answers.filter(|it| it[0].error_code == 0).map(|it| it[0].producer_id);
        id.is_some()
    });
    id.unwrap()
}

/// Offers an idempotent producer's first batch for partition 0 to each node, until the leader takes it. Returns its offset.
fn first_batch(bootstrap: &str, topic: &str, producer_id: i64) -> i64 {
    let batch = BatchBuilder::new(CompressionType::None);
    let batch = batch.producer(ProducerId(producer_id), ProducerEpoch(0), Sequence(0));
    let (request, mut offset) = (produce_request(topic, 1, batch, BATCH_RECORDS), None);
    wait_until(&format!("a leader takes a batch for {topic}"), || {
        offset = bootstrap.split(',').find_map(|address| {
            let answers: Vec<ProduceResponse> = call(address, PRODUCE, [request.clone()])?;
            let answer = &answers[0].responses[0].partition_responses[0];
            (answer.error_code == 0).then_some(answer.base_offset)
        });
        offset.is_some()
    });
    offset.unwrap()
}
