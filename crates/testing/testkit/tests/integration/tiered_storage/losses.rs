//! Objects that are lost for good, and the commands of a worst day, as the guides give them.

use std::fs;

use super::*;

#[test]
fn lost_records_are_named_and_left_out_only_on_request_and_a_lost_manifest_loses_none() {
    let (test, bucket) = ("tiered storage: losses", tempfile::tempdir().unwrap());
    let Some(mut source) = on_bucket(test, bucket.path()) else { return };
    for topic in ["orders", "tail", "whole"] {
        source.ok(&format!("topic create {topic} {TIERED}"));
        for end in [10, 20, 30] {
            produce(&source, topic, end - 10..end);
            wait_dropped(source.kafka(), topic, end);
        }
    }
    let id = back_up(&source);
    let folder = |topic: &str| {
        let topic_id = source.json(&format!("topic describe {topic}"))[0]["topic_id"].take();
        bucket.path().join(format!("{id}/topics/{}", topic_id.as_str().unwrap()))
    };
    let lost = [
        holding(&folder("orders"), "record 15").remove(0),
        holding(&folder("tail"), "record 25").remove(0),
        files(&folder("whole"), ".manifest").pop().unwrap(),
    ];
    source.kill();
    lost.iter().for_each(|path| fs::remove_file(path).unwrap());
    let expect_rest = |server: &Server| {
        assert_eq!(consume(server, "orders"), lines(0..10) + &lines(20..30));
        assert_eq!(consume(server, "whole"), lines(0..30));
        assert_eq!(consume(server, "tail"), lines(0..20));
        produce(server, "tail", 30..31);
        assert_eq!(consume(server, "tail"), lines(0..20) + &lines(30..31));
        back_up(server);
    };

    let Some(heir) = on_bucket(test, bucket.path()) else { return };
    let restore = format!("cluster restore --from {id} --execute");
    assert!(said(&heir, &restore, 1).contains("offsets 10 to 19 of orders-0"));
    assert!(
        heir.ok(&format!("{restore} --accept-data-loss")).contains("offsets 20 to 29 of tail-0")
    );
    expect_rest(&heir);

    source.restart();
    let verified = said(&source, "backup verify", 1);
    assert!(verified.contains("offsets 10 to 19 of orders-0"), "{verified}");
    assert!(doctor(&source).contains("offsets 10 to 19 of orders-0"));
    assert!(
        thalweg_testkit::cluster::get(source.broker_http(), "/metrics")
            .unwrap()
            .contains("thalweg_backup_missing_objects 2")
    );
    assert!(said(&source, "backup now", 1).contains("is damaged"));
    assert!(follow(&source, "give-up-objects", &[]).expect_success().contains("Dropped"));
    expect_rest(&source);
}

#[test]
fn an_old_disk_costs_no_newer_backup_and_a_second_restore_is_refused() {
    let (test, bucket) = ("tiered storage: old disk", tempfile::tempdir().unwrap());
    let Some(mut source) = on_bucket(test, bucket.path()) else { return };
    let (data, copy) = (source.data_directory(), tempfile::tempdir().unwrap());
    let saved = copy.path().join("data");
    source.ok(&format!("topic create orders {TIERED}"));
    produce(&source, "orders", 0..10);
    let first = source.json("backup now")[0]["backup"].take();
    let (id, first) = (first["cluster_id"].as_str().unwrap(), first["id"].as_str().unwrap());
    source.terminate();
    follow(&source, "back-up", &[("DATA_DIR", &data), ("BACKUP", &saved)]).expect_success();
    source.restart();
    produce(&source, "orders", 10..20);
    let newest = source.json("backup now")[0]["backup"]["id"].take();
    source.kill();
    follow(&source, "restore", &[("DATA_DIR", &data), ("BACKUP", &saved)]).expect_success();
    source.restart();
    back_up(&source);
    assert!(doctor(&source).contains("runs on older disks"));
    let newest = newest.as_str().unwrap();
    assert!(said(&source, &format!("bucket release {id}"), 1).contains(newest));

    let Some(heir) = on_bucket(test, bucket.path()) else { return };
    let restore = format!("cluster restore --from {id} --execute");
    assert!(said(&heir, &restore, 1).contains(&format!("{newest} (complete")));
    heir.ok(&format!("{restore} --backup {newest}"));
    assert_eq!(consume(&heir, "orders"), lines(0..20));
    heir.ok("topic delete orders");
    let refusal = said(&heir, &format!("{restore} --backup {first}"), 1);
    assert!(refusal.contains("was restored before"), "{refusal}");
}

#[test]
fn a_trickle_of_records_without_local_retention_costs_few_uploads() {
    let Some(server) = Server::start("tiered storage: trickle") else { return };
    server.ok(&format!("topic create orders {TIERED}"));
    for number in 0..12 {
        produce(&server, "orders", number..number + 1);
        if number < 8 {
            wait_dropped(server.kafka(), "orders", number + 1);
        }
    }
    back_up(&server);
    assert!(files(&server.data_directory().join("bucket"), ".records").len() <= 10);
    assert_eq!(consume(&server, "orders"), lines(0..12));
}

#[test]
fn a_newest_backup_that_is_damaged_or_lacks_records_is_named() {
    let Some(server) = Server::start("tiered storage: newest backup") else { return };
    server.ok("topic create orders --config remote.storage.enable=true");
    server.ok("topic create plain");
    produce(&server, "orders", 0..10);
    let folder = server.data_directory().join("bucket").join(back_up(&server)).join("backups");
    for backup in files(&folder, "") {
        let bytes = std::fs::read(&backup).unwrap();
        std::fs::write(backup, &bytes[..bytes.len() - 1]).unwrap();
    }
    let damaged = "the newest complete backup cannot be restored whole";
    let found = said(&server, "doctor --json", 1);
    assert!(found.contains(damaged) && !found.contains("complete backup began"), "{found}");
    assert!(
        said(&server, "backup now", 0).contains("is complete for the tiered topics. It has no records of 1 topic without tiered storage, such as plain")
    );
    assert!(!doctor(&server).contains(damaged));

    server.ok("config set topic orders remote.log.copy.disable=true");
    server.ok("erase --accept-data-loss");
    produce(&server, "orders", 10..100);
    for command in ["backup now", "erase --accept-data-loss"] {
        let told = said(&server, command, 1);
        assert!(told.contains("offsets 10 to 99 of orders-0: remote.log.copy.disable"), "{told}");
    }
    assert!(server.ok("backup verify").contains("The newest backup is incomplete"));
}

#[test]
fn a_verification_fails_while_the_newest_backup_stays_damaged() {
    let Some(server) = Server::start("tiered storage: damaged after a repair") else { return };
    server.ok("topic create orders --config remote.storage.enable=true");
    produce(&server, "orders", 0..10);
    let folder = server.data_directory().join("bucket").join(back_up(&server));
    std::fs::remove_dir_all(folder.join("topics")).unwrap();
    assert!(said(&server, "backup verify", 1).contains("The newest backup is damaged"));
    back_up(&server);
    server.ok("backup verify");
}
