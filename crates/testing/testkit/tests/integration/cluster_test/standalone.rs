//! What one server can show: killed runs, vanished records, permissions, features that are off, and wrong input.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::{Operator, Server, reserve_port};

use super::{IMPATIENT, SMALL, Started, remains, run};

const TEST: &str = "cluster test";

/// After this time without a heartbeat a run counts as killed.
const SILENCE: Duration = Duration::from_secs(30);

#[test]
fn a_later_run_removes_only_what_a_killed_run_has_left_and_a_vanished_record_fails_the_load() {
    let Some(server) = Server::start_with(TEST, &SMALL) else { return };
    let (killed, killed_topic) = Started::load(&server, "--rate 1");
    let (living, living_topic) = Started::load(&server, "--rate 1");
    let users = ["thalweg-test-orders".to_owned(), format!("{killed_topic}-copy")];
    for topic in &users {
        server.ok(&format!("topic create {topic}"));
    }
    let of_run = |topic: &str| {
        let is_own = |name: &String| name.starts_with(topic.trim_end_matches("load"));
        remains(&server).into_iter().filter(|name| is_own(name) && !users.contains(name)).count()
    };
    drop(killed);
    let killed_at = Instant::now();
    // Eight topics, two groups, a queue and a subject.
    assert_eq!(of_run(&killed_topic), 12);

    // The time is the condition here. Two seconds more cover the gap between two heartbeats of the later run.
    std::thread::sleep((SILENCE + Duration::from_secs(2)).saturating_sub(killed_at.elapsed()));
    let later = run(&server, "--output json").expect(0);

    assert_eq!(
        later.check("other runs")["detail"],
        "removed the remains of 1 killed run, and spared 1 run with a heartbeat in the last 30 s"
    );
    assert_eq!((of_run(&killed_topic), of_run(&living_topic)), (0, 12));

    server.ok(&format!("topic delete-records {living_topic} --partition 0 --before 2"));
    server.ok(&format!("topic delete-records {living_topic} --partition 1 --before 1"));
    let ended = living.stop(Signal::INT).expect(1);

    let lost = ended.stdout.lines().find(|line| line.starts_with("lost "));
    assert_eq!(lost.map(|line| line[4..].trim()), Some("3"), "{}", ended.stdout);
    assert!(ended.stdout.contains("broker: records are wrong: 3 lost"), "{}", ended.stdout);
    assert!(ended.stderr.ends_with("1 check failed, at: broker\n"), "{}", ended.stderr);
    let mut left = remains(&server);
    left.reverse();
    assert_eq!(left, users);
}

#[test]
fn missing_permissions_are_named_as_the_commands_of_the_guide_which_then_suffice() {
    let Some(shell) = Shell::open(TEST) else { return };
    let grant = script("docs/guides/cross-service-tests.md", "test-user");
    let grant_alter = script("docs/guides/cross-service-tests.md", "test-user-alter");
    let commands = format!(
        r#"
        export THALWEG__BROKER__OFFSETS_TOPIC_PARTITIONS=1 THALWEG__BROKER__TRANSACTIONS_TOPIC_PARTITIONS=1
        thalweg security init keys --first-user admin --host 127.0.0.1 >node.toml
        thalweg standalone --config node.toml --data-dir data >announced &
        until grep -qx ready announced; do kill -0 $!; sleep 0.2; done
        export THALWEG_BOOTSTRAP=https://127.0.0.1:50051 THALWEG_CA=keys/ca.pem
        export THALWEG_USER=admin THALWEG_PASSWORD_FILE=keys/admin.password
        thalweg user add nobody --new-password-file keys/admin.password
        if THALWEG_USER=nobody thalweg cluster test; then exit 1; fi
        echo secret-of-the-tester >tester.password
        {grant}
        thalweg cluster test --user tester --password-file tester.password --for 1s --rate 20
        {grant_alter}
        thalweg cluster test --user tester --password-file tester.password --for 1s --rate 20
        thalweg acl remove tester delete --group thalweg-test- --prefix
        if thalweg cluster test --user tester --password-file tester.password; then exit 1; fi
        "#
    );

    let printed = shell.run(&commands, &[]);

    let advice = printed.lines().map(str::trim).filter(|line| line.starts_with("thalweg acl"));
    let granted = grant.lines().filter(|line| line.starts_with("thalweg acl"));
    let mut expected: Vec<_> = granted.map(|line| line.replace("tester", "User:nobody")).collect();
    expected.push(grant_alter.trim().replace("tester", "User:tester"));
    expected.push("thalweg acl allow User:tester delete --group thalweg-test- --prefix".to_owned());
    assert_eq!(advice.collect::<Vec<_>>(), expected, "{printed}");
    assert!(printed.contains("\n15 passed, 0 failed, 1 skipped"), "{printed}");
    assert!(printed.contains("\n16 passed, 0 failed, 0 skipped"), "{printed}");
}

#[test]
fn a_check_that_cannot_run_is_skipped_with_the_reason() {
    let Some(server) = Server::start_with(TEST, &SMALL) else { return };
    server.ok("schema mode --set READONLY");
    let ended = run(&server, "--output json").expect(0);

    assert_eq!(ended.checks("skipped"), ["schema"]);
    assert_eq!(ended.check("schema")["detail"], "the schema registry is in the mode READONLY");
}

#[test]
fn wrong_addresses_fail_the_test_and_wrong_flags_are_refused() {
    let nowhere = reserve_port();
    let nowhere = nowhere.local_addr().unwrap();
    let port = nowhere.port().to_string();
    let Some(server) = Server::start_with(TEST, &[("broker.kafka.advertised_port", &port)]) else {
        return;
    };
    let other = Server::start(TEST).unwrap();
    let advertised = format!("advertises {nowhere} to clients; check broker.kafka.advertised_host");

    for (flags, check, service, told) in [
        (String::new(), "Kafka address", "broker", advertised.as_str()),
        (format!("--kafka {}", other.kafka()), "Kafka address", "gateway", "to another cluster"),
        (format!("-b {nowhere}"), "cluster", "gateway", "cannot reach"),
        (format!("-b {}", server.kafka()), "cluster", "gateway", "this is a Kafka port"),
    ] {
        let ended = run(&server, &format!("{flags} --output json {IMPATIENT}")).expect(1);
        assert_eq!(ended.checks("failed"), [check]);
        assert_eq!(ended.check(check)["failed_service"], service);
        assert!(ended.check(check)["detail"].as_str().unwrap().contains(told), "{}", ended.stdout);
    }
    for (flags, told) in [
        ("--for 5", "with a unit"),
        ("--for 10ms", "from 1s to 1d"),
        ("--for 2d --rate 1", "from 1s to 1d"),
        ("--for 1d", "which is 115 a second"),
        ("--for 1m --rate 0", "from 1 to 20000"),
        ("--rate 5", "--for"),
        ("--timeout 1ms", "from 1s to 10m"),
        ("--kafka 9092", "expected HOST:PORT"),
        ("--kafka a:1,,b:2", "expected HOST:PORT"),
        ("--sasl-mechanism PLAIN", "needs --user"),
        ("--output xml", "junit"),
    ] {
        let ended = run(&server, flags).expect(2);
        assert!(
            ended.stderr.contains(told) && ended.stdout.is_empty(),
            "{flags}: {}",
            ended.stderr
        );
    }
}
