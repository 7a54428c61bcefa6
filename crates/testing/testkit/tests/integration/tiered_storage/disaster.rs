//! A cluster under load and kills, with a real S3 server behind a proxy that fails. Then every disk is lost.

use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use thalweg_testkit::s3::{S3, Trouble};
use thalweg_testkit::{Client, Cluster, Library, Plan, cluster_loop, wait_repeatable};

use super::*;

/// Records leave the disks at once, and garbage collection deletes all that the newest backup does not need.
const CONFIGS: &str = "thalweg.remote.storage.default=true log.local.retention.bytes=0 \
    thalweg.backup.interval.ms=1000 thalweg.backup.keep.ms=0 thalweg.sweep.interval.ms=1500";

/// What a restore must bring back besides the records.
const LISTINGS: [&str; 6] = [
    "user list",
    "acl list",
    "schema show notes-value",
    "group offsets billing",
    "config describe topic notes",
    "consume notes --from earliest",
];

fn furnish(cluster: &Cluster) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).expect("it is writable");
        folder.path().join(name).display().to_string()
    };
    cluster
        .ok(&format!("user add alice --new-password-file {}", file("password", "a long password")));
    cluster.ok("acl allow alice produce,consume --topic notes --group billing");
    cluster.ok(&format!("schema add notes-value {}", file("note.avsc", "\"string\"")));
    cluster.ok("topic create notes --config retention.ms=123456789");
    produce(cluster, "notes", 0..10);
    cluster.ok("group reset billing --topic notes --to 4");
}

/// Each trouble lasts a second, and the bucket is well in between.
fn trouble(bucket: &S3, time: Duration) {
    let end = Instant::now() + time;
    let troubles = [
        Trouble::LoseAnswers,
        Trouble::Hang,
        Trouble::Cut,
        Trouble::Lag(Duration::from_millis(200)),
    ];
    for trouble in troubles.into_iter().cycle().take_while(|_| Instant::now() < end) {
        bucket.set(Some(trouble));
        thread::sleep(Duration::from_secs(1));
        bucket.set(None);
        thread::sleep(Duration::from_secs(2));
    }
}

#[test]
fn nothing_is_lost_under_faults_and_a_restore_has_all_up_to_its_recovery_point() {
    let test = "tiered storage: disaster";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some(bucket) = S3::start() else { return };
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let time = Duration::from_secs(number("THALWEG_CLUSTER_SECONDS", 15));
    let shape = Shape::new(1, 3, 1)
        .returning_leaders()
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "2");
    let shape = shape.with("broker.log.retention_check_interval_ms", "200");
    let shape = bucket.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok("bucket check");
    cluster.ok(&format!("config set cluster {CONFIGS}"));
    furnish(&cluster);
    let listed = LISTINGS.map(|line| cluster.ok(line));

    let mut last_backup = [
        cluster.command_of("backup now"),
        cluster.command_of("config set cluster thalweg.backup.interval.ms=86400000"),
    ];
    let plan = Plan {
        time,
        troubles_min: 1,
        seed: number("THALWEG_CLUSTER_SEED", 14),
        replicas: 3,
        through_gateways: false,
    };
    let report = thread::scope(|scope| {
        scope.spawn(|| {
            trouble(&bucket, time * 2 / 3);
            // The disaster comes between two backups.
            for command in &mut last_backup {
                wait_repeatable("the cluster serves the operator", || {
                    finish(command, b"").status.success()
                });
            }
        });
        cluster_loop(&mut cluster, client, plan)
    });
    println!("{report}");
    report.expect_sound();
    assert!(cluster.partition("broken", 0)["archive_end_offset"].as_i64() > Some(30));
    drop(cluster);

    let Some(cluster) = Cluster::start(test, &shape) else { return };
    let found = follow(&cluster, "find-backup", &[]).expect_success();
    let source = cluster.json("backup list --all-clusters")[0]["cluster_id"].take();
    let source = source.as_str().unwrap();
    assert!(found.contains(source), "{found}");
    let plan = cluster.json(&format!("cluster restore --from {source}")).remove(0);
    for tag in ["restore-plan", "restore-cluster", "restore-cluster"] {
        follow(&cluster, tag, &[("SOURCE", &source)]).expect_success();
    }
    let recovery_point =
        UNIX_EPOCH + Duration::from_millis(plan["backup"]["began_ms"].as_u64().unwrap());
    let restored = report.restored(&cluster, client, recovery_point);
    println!("{restored}");
    restored.expect_sound();
    assert!(restored.verdict.acknowledged > 100, "{restored}");
    assert_eq!(LISTINGS.map(|line| cluster.ok(line)), listed);
    // The source may have given ids after its last backup.
    finish(&mut cluster.command_of("schema add later - --type avro"), b"\"int\"").expect_success();
    assert!(cluster.json("schema show later")[0]["id"].as_i64() > Some(10_000));

    // The restored cluster takes records, and does without its source once it has copied them.
    cluster.ok("config set cluster thalweg.backup.interval.ms=1000");
    produce(&cluster, "notes", 10..20);
    cluster.ok(&format!("bucket adopt {source}"));
    wait_until("the hold is given up", || doctor(&cluster).contains("no longer needs it"));
    follow(&cluster, "remove-folder", &[("GONE", &source)]).expect_success();
    assert!(cluster.json(&format!("backup list --from {source}")).is_empty());
    follow(&cluster, "verify", &[]).expect_success();
    report.restored(&cluster, client, recovery_point).expect_sound();
    assert_eq!(consume(&cluster, "notes"), lines(0..20));
}
