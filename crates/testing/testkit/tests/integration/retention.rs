//! Nothing is deleted by surprise: not for an old timestamp, and not by a change of configs without consent.

use serde_json::{Value, json};
use thalweg_testkit::cluster::post;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator, Server, Shape, finish, wait_until};

const CHECKED_OFTEN: (&str, &str) = ("broker.log.retention_check_interval_ms", "100");

/// Writes 100 records with `key_count` keys. Without a timestamp they get the present time.
fn write(server: &impl Operator, topic: &str, key_count: usize, timestamp_ms: Option<i64>) {
    let line = |at: usize| {
        let mut record = json!({ "key": (at % key_count).to_string(), "value": "value" });
        if let Some(time) = timestamp_ms {
            record["timestamp_ms"] = time.into();
        }
        format!("{record}\n")
    };
    let mut command = server.command_of(&format!("produce {topic} --input json"));
    finish(&mut command, String::from_iter((0..100).map(line)).as_bytes()).expect_success();
}

fn count(server: &impl Operator, topic: &str) -> usize {
    server.ok(&format!("consume {topic} --from earliest")).lines().count()
}

#[track_caller]
fn assert_refused(server: &impl Operator, line: &str, told: &str) {
    let refusal = finish(&mut server.command_of(line), b"").expect_failure();
    assert!(refusal.contains(told) && refusal.contains("--accept-data-loss"), "{line}: {refusal}");
}

#[test]
fn records_with_old_timestamps_stay_for_the_retention_after_their_append() {
    let Some(mut server) = Server::start_with("old timestamps", &[CHECKED_OFTEN]) else { return };
    let topics = [
        ("plain", ""),
        ("compacted", "-c cleanup.policy=compact,delete"),
        ("tiered", "-c remote.storage.enable=true -c local.retention.bytes=0"),
    ];
    for (topic, configs) in topics {
        server.ok(&format!("topic create {topic} {configs}"));
        write(&server, topic, 100, Some(1_700_000_000));
    }
    server.ok("topic compact compacted");
    server.ok("backup now");
    server.ok("topic create witness -c retention.ms=1");
    for _ in 0..2 {
        // The second time, a whole check has passed since the first.
        for _ in 0..2 {
            write(&server, "witness", 1, None);
            wait_until("retention has run", || {
                server.partition("witness", 0)["start_offset"] == server.end_offset("witness", 0)
            });
        }
        assert_eq!(topics.map(|(topic, _)| count(&server, topic)), [100; 3]);
        server.kill();
        server.restart();
    }
    for (topic, _) in topics {
        server.ok(&format!("config set topic {topic} retention.ms=1h"));
        let shortest = format!("config set topic {topic} retention.ms=1");
        assert_refused(&server, &shortest, "up to 100 records");
        server.ok(&format!("{shortest} --accept-data-loss"));
        wait_until("they expire", || server.partition(topic, 0)["start_offset"] == 100);
    }
}

#[test]
fn a_change_of_configs_that_removes_records_needs_consent_and_counts_them() {
    let settings = [CHECKED_OFTEN, ("broker.log.retention_ms", "1")];
    let Some(server) = Server::start_with("consent", &settings) else { return };
    server.ok("topic create orders -p 2 -c retention.ms=7d");
    server.ok("topic create customers -c cleanup.policy=compact");
    server.ok("topic create unique -c retention.ms=-1");
    write(&server, "orders", 10, None);
    write(&server, "customers", 100, None);
    write(&server, "unique", 100, None);
    let before = server.ok("export");
    for (line, told) in [
        ("set topic orders retention.ms=1", "up to 100 records of topic orders"),
        ("set topic orders retention.ms=1 --dry-run", "up to 100 records"),
        ("set topic unique retention.bytes=1", "up to 100 records"),
        ("unset topic orders retention.ms", "up to 100 records"),
        ("unset topic customers cleanup.policy", "up to 100 records"),
        ("append topic customers cleanup.policy=delete", "up to 100 records"),
        ("set topic orders cleanup.policy=compact", "up to 90 records"),
        ("set cluster log.retention.bytes=0", "up to 200 records of 2 topics"),
        ("set broker 1 log.retention.bytes=0", "up to 200 records of 2 topics"),
        ("set cluster log.cleanup.policy=compact", "up to 90 records of topic orders"),
    ] {
        assert_refused(&server, &format!("config {line}"), told);
    }
    let change = json!({ "name": "retention.ms", "set": "1" });
    let alterations =
        ["orders", "absent"].map(|it| json!({ "resource": { "topic": it }, "changes": [change] }));
    let request = json!({ "alterations": alterations }).to_string();
    let (_, answer) =
        post(server.http(), "/thalweg.admin.v1.Admin/AlterConfigs", &request).unwrap();
    let altered = &serde_json::from_str::<Value>(&answer).unwrap()["resources"];
    assert_eq!(altered[0]["error"]["name"], "POLICY_VIOLATION", "{answer}");
    assert_eq!(altered[0]["dataLoss"]["recordCount"], "100", "{answer}");
    assert_eq!(altered[1]["error"]["name"], "UNKNOWN_TOPIC_OR_PARTITION", "{answer}");
    assert_eq!(server.ok("export"), before);

    server.ok("config set topic orders retention.ms=1h retention.bytes=1MB");
    server.ok("config set topic unique cleanup.policy=compact");
    server.ok("topic create deleted");
    server.ok("topic delete deleted");
    assert_refused(&server, "config set cluster log.retention.bytes=0", "topic __deleted-");
    server.ok("topic restore deleted");
    server.ok("config set cluster log.retention.bytes=0");
    assert_eq!(["orders", "customers", "unique"].map(|it| count(&server, it)), [100; 3]);
}

#[test]
fn apply_counts_what_a_file_would_remove_before_its_first_step() {
    let Some(server) = Server::start("consent in apply") else { return };
    server.ok("topic create orders");
    write(&server, "orders", 1, None);
    let folder = tempfile::tempdir().unwrap();
    let apply = |text: &str| {
        let path = folder.path().join("cluster.toml");
        std::fs::write(&path, format!("{text}\n[[topics]]\nname = 'new'")).unwrap();
        format!("apply {}", path.display())
    };
    let (default, own) =
        ("[configs]\nlog.retention.ms = 1", "[[topics]]\nname = 'orders'\nconfigs.retention.ms");
    for text in [default, &format!("{own} = 1")] {
        assert_refused(&server, &apply(text), "which removes up to 100 records");
    }
    assert!(!server.ok("topic list").contains("new"));
    server.ok(&apply(&format!("{default}\n{own} = '1d'")));
    server.ok(&format!("{} --accept-data-loss", apply(&format!("{own} = 1"))));
    assert!(server.ok("export").contains("configs.\"retention.ms\" = \"1\""));
}

#[test]
fn a_move_keeps_the_age_of_records_and_a_missing_leader_is_not_counted_as_empty() {
    let shape = Shape::new(1, 2, 1).with("controller.balance.replicas", "false");
    let Some(mut cluster) = Cluster::start("ages and moves", &shape) else { return };
    let [one, two] = [1, 2].map(|at| cluster.id_of_broker(at));
    cluster.ok("topic create t -p 1 -r 1 -c cleanup.policy=compact");
    cluster.ok(&format!("cluster reassign t:0={one} --wait"));
    write(&cluster, "t", 100, Some(1));
    let appended_by = std::time::SystemTime::now();
    // This ends the segment and rewrites it.
    cluster.ok("topic compact t");
    cluster.ok(&format!("cluster reassign t:0={two} --wait"));
    cluster.ok("topic compact t");
    cluster.terminate(Party::Broker(2));
    let segment = cluster.data_directory(Party::Broker(2)).join(format!("logs/t-0/{:020}.log", 0));
    assert!(segment.metadata().unwrap().modified().unwrap() <= appended_by);

    assert_refused(&cluster, "config set topic t cleanup.policy=delete", "those of 1 partition");
    cluster.ok("config set topic t cleanup.policy=delete --accept-data-loss");
    cluster.ok("config set topic t retention.ms=30d");
}
