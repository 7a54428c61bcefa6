//! `thalweg topic compact`, and compaction in `doctor` and the metrics.

use std::process::Stdio;

use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, FileSystem, Server, Shape, SmallDisk, Watched, wait_repeatable};

use crate::shell::{Shell, assert_says};

fn create_prices(shell: &Shell, options: &str) {
    shell.ok(&format!("topic create prices --config cleanup.policy=compact {options}"));
    shell.fill("prices");
}

#[test]
fn a_topic_shrinks_to_its_last_values_and_status_and_metrics_follow() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    create_prices(&shell, "--partitions 2");
    let dirty = shell.json("topic compact prices --status");
    assert_eq!(dirty[1]["state"], "active_segment");
    assert_eq!(dirty[1]["dirty_ratio"], 1.0);
    assert!(dirty[1]["oldest_dirty_age_ms"].is_i64() && dirty[1]["last_round"].is_null());

    let done = shell.json("topic compact prices --partition 1");
    let size = |name: &str| done[0][name].as_u64().unwrap();
    assert_eq!(done[0]["bytes_before"], dirty[1]["size_bytes"]);
    assert!(size("bytes_after") < size("bytes_before") / 4, "{done}");
    shell.until("topic compact prices --status", " ago, ");
    let metrics = get(server.broker_http(), "/metrics").unwrap();
    for (name, partition, value) in [
        ("dirty_ratio", 0, 1),
        ("dirty_bytes", 1, 0),
        ("oldest_dirty_seconds", 1, 0),
        ("last_round_before_bytes", 1, size("bytes_before")),
        ("last_round_after_bytes", 1, size("bytes_after")),
    ] {
        let labels = format!(r#"topic="prices",partition="{partition}""#);
        assert_says(&metrics, &format!("thalweg_broker_compaction_{name}{{{labels}}} {value}.0\n"));
    }

    assert_says(&shell.ok("topic compact prices --no-wait"), "requested");
    shell.until("topic compact prices --status --partition 0", " ago, ");
    assert_says(&shell.ok("topic compact prices"), "already clean");
    let values = shell.values("prices");
    assert!(values.len() < 100 && (1_990..2_000).all(|it| values.contains(&it)), "{values:?}");
}

#[test]
fn only_the_dirtiest_partitions_have_series_and_a_deleted_one_has_none() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    create_prices(&shell, "--partitions 103");
    shell.fill("prices --partition 102");
    let metrics = get(server.broker_http(), "/metrics").unwrap();
    assert_eq!(metrics.matches("compaction_dirty_bytes{").count(), 100);
    assert_says(&metrics, r#"partition="102",state="active_segment"} 1"#);
    assert_says(&metrics, "compaction_left_out 3\n");

    shell.ok("topic delete prices");
    // Returns once the broker has applied all changes so far.
    shell.ok("topic create orders");
    assert!(!get(server.broker_http(), "/metrics").unwrap().contains("prices"));
}

#[test]
fn configs_in_the_way_are_named_with_their_remedy() {
    let Some((_server, shell)) = Shell::standalone(&[("broker.cleaner.threads", "0")]) else {
        return;
    };
    shell.ok("topic create orders");
    assert_says(&shell.fails("topic compact orders", 2), "topic orders cleanup.policy=compact");
    assert_says(&shell.fails("topic compact nowhere", 1), "there is no topic nowhere");
    create_prices(&shell, "--config min.compaction.lag.ms=1h");
    assert_says(&shell.fails("topic compact prices --partition 1", 1), "has no partition 1");

    assert_says(&shell.fails("topic compact prices --no-wait", 1), "log.cleaner.threads");
    assert_says(&shell.fails("doctor --strict", 1), "broker 1 cannot compact prices");
    shell.ok("config set cluster log.cleaner.threads=1");
    assert_says(&shell.fails("topic compact prices", 1), "prices min.compaction.lag.ms=0");
    shell.ok("config set topic prices min.compaction.lag.ms=0 --accept-data-loss");
    shell.ok("topic compact prices");
}

#[test]
fn the_wait_ends_at_the_timeout_and_when_the_broker_restarts() {
    let slow = [("broker.cleaner.bytes_per_second", "100")];
    let Some((mut server, shell)) = Shell::standalone(&slow) else { return };
    create_prices(&shell, "");
    assert_says(&shell.fails("topic compact prices --timeout 100ms", 1), "timed out");

    let mut command = shell.command("topic compact prices --timeout 1m");
    let mut waiting = Watched::start(command.stdout(Stdio::null()));
    wait_repeatable("the command has started", || waiting.log().contains('\n'));
    assert_eq!(waiting.log().lines().next(), Some("compacting prices: 0%, 0 of 1 replica done"));
    server.kill();
    server.restart();
    assert_eq!(waiting.wait_end().code(), Some(1));
    assert_says(&waiting.log(), "broker 1 restarted and forgot the request");
}

#[test]
fn a_full_disk_is_reported() {
    let test = "compaction on a full disk";
    let Some(disk) = SmallDisk::mount(test, FileSystem::Ext4, 128 << 20) else { return };
    let journal =
        [("broker.journal.file_bytes", "4194304"), ("broker.journal.space_bytes_max", "16777216")];
    let Some(server) = Server::start_in(test, disk.path().join("data"), &journal) else { return };
    let (shell, filler) = (Shell(server.grpc()), disk.path().join("filler"));
    create_prices(&shell, "");
    disk.fill(&filler);
    assert_says(&shell.fails("topic compact prices --timeout 20s", 1), "free disk space");
    std::fs::remove_file(filler).unwrap();
    shell.until("topic compact prices", "compacted 1 replica");
}

#[test]
fn the_other_replicas_are_compacted_while_a_broker_is_down() {
    let Some(mut cluster) = Cluster::start("compaction", &Shape::new(1, 3, 1)) else { return };
    let shell = Shell(cluster.grpc(1));
    create_prices(&shell, "--replication-factor 3");
    cluster.terminate(Party::Broker(2));
    shell.until("topic compact prices --status", "is offline");

    let replicas = shell.json_with_code("topic compact prices", 1);
    let (done, failed): (Vec<_>, Vec<_>) =
        replicas.as_array().unwrap().iter().partition(|it| it["ok"] == true);
    assert_eq!(failed[0]["result"], format!("broker {} is offline", failed[0]["node_id"]));
    assert_eq!(done.len(), 2, "{replicas}");
    assert!(done.iter().all(|it| it["bytes_after"].as_u64().unwrap() < 10_000), "{replicas}");
}
