//! The halts `stale` and `unreadable`, each with the cure that the reference gives. `wrong_sources` and `faults` have `diverged`.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use tempfile::TempDir;
use thalweg_kafka::messages::ProduceResponse;
use thalweg_record::BatchBuilder;
use thalweg_testkit::{Operator as _, Server, finish, wait_until};
use thalweg_types::CompressionType;

use super::kafka_source::Scene;
use super::kafka_source::inspector::Isolation::Committed;
use super::kafka_source::writers::{PRODUCE, call, produce_request};
use super::{
    Target, assert_refused, assert_same, assert_says, status, wait_copied, wait_for_status,
};

#[test]
fn a_copy_that_has_missed_a_tombstone_halts_until_it_is_copied_again() {
    let test = "mirror: stale";
    let settings = [("broker.cleaner.backoff_ms", "100")];
    let Some(source) = Server::start_with(test, &settings) else { return };
    let Some(here) = Target::start(test, &source, &[]) else { return };
    source.ok("topic create table --partitions 1 --config cleanup.policy=compact");
    source.ok(
        "config set topic table delete.retention.ms=1 segment.ms=1 min.cleanable.dirty.ratio=0",
    );
    let write = |key: &str| {
        let mut command = source.command_of(&format!("produce table --record-key {key}"));
        finish(&mut command, b"value\n").expect_success();
    };
    write("erased");
    write("kept");
    let copier = here.copier();
    wait_copied(&here, "table", 2);
    drop(copier);
    source.ok("produce table --record-key erased --tombstone");
    wait_until("the tombstone is compacted away", || {
        // The cleaner runs only for new records.
        write(&format!("later-{}", source.end_offset("table", 0)));
        !source.ok("consume table --format %k,").contains("erased")
    });

    let _copier = here.copier();
    let said = wait_for_status(&here, "halted as stale");
    assert_says(&said, &["offset 2", "raise delete.retention.ms", "recopy FILE table"]);
    assert!(status(&here, "table")["time_left_ms"].is_null(), "it will not catch up");
    assert_refused(&here, "mirror promote mirror.toml table", &["halted", "nothing was promoted"]);
    assert_eq!(here.ok("consume table --format %k,"), "erased,kept,");

    source.ok("config set topic table delete.retention.ms=1d");
    here.ok("mirror recopy mirror.toml table --accept-data-loss");
    wait_copied(&here, "table", source.end_offset("table", 0));
    assert_same(&source, &here, "table");
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn a_corrupt_batch_halts_the_copy_before_it_until_the_source_deletes_it() {
    let logs = TempDir::new().unwrap();
    let settings = [("log.dirs", logs.path().to_str().unwrap())];
    let Some(mut scene) = Scene::<1>::start("mirror: unreadable", &settings) else { return };
    scene.there.ask("create damaged 1");
    let request = produce_request("damaged", 1, BatchBuilder::new(CompressionType::None), 100);
    for _ in 0..3 {
        scene.wait("Kafka takes a batch", |scene| {
            let answers: Vec<ProduceResponse> =
                call(&scene.source(), PRODUCE, [request.clone()]).unwrap();
            answers[0].responses[0].partition_responses[0].error_code == 0
        });
    }
    // Kafka sends a batch as it is on its disk. The middle of the file lies in the second one.
    let segment = logs.path().join("damaged-0/00000000000000000000.log");
    let segment = File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"damage", segment.metadata().unwrap().len() / 2).unwrap();

    scene.start_copier();
    scene.wait("the partition has halted", |scene| scene.halts() == ["damaged unreadable [0]"]);
    assert_says(&scene.thalweg.ok("mirror status"), &["offset 100", "delete the records up to"]);
    assert_eq!(scene.here.bounds("damaged", 0), Some((0, 100)));

    scene.there.ask("trim damaged 0 200");
    scene.mirror("recopy", "damaged --accept-data-loss");
    scene.wait_level("damaged", 0);
    assert_eq!(scene.same("damaged", 0, Committed).len(), 100);
}
