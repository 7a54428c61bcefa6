//! Groups, configs and names belong to one side, and change sides only by a command (N9). `operator` has the way back.

use std::time::{Duration, Instant};

use thalweg_testkit::{Operator, Server, finish, wait_until};

use super::{
    Target, assert_refused, assert_says, file_for, lines, produce, status, wait_copied,
    wait_for_status, wait_round,
};

const PROMOTE: &str = "mirror promote mirror.toml --all --producers-stopped";

fn read(cluster: &impl Operator, group: &str, count: usize) -> String {
    cluster.ok(&format!("consume orders --group {group} --count {count}"))
}

#[test]
fn a_trial_against_the_copy_makes_no_group_skip_work() {
    let test = "mirror: trial";
    let Some((source, here)) = Target::with_source(test) else { return };
    produce(&source, "orders", 0..9);
    produce(&source, "unread", 0..2);
    assert_eq!(read(&source, "nightly", 2), lines(0..2));
    let _copier = here.copier();
    wait_round(&here, "orders");
    here.ok("consume unread --group nightly --count 1");
    let tried = "has an offset in unread-0 only here";
    assert_refused(&here, PROMOTE, &[tried]);
    wait_for_status(&here, tried);
    assert_eq!(read(&here, "nightly", 5), lines(2..7));

    here.ok("mirror demote mirror.toml orders");
    let named = "group nightly belongs at the source";
    for line in
        [PROMOTE, "mirror sync mirror.toml nightly", "mirror sync mirror.toml nightly --back"]
    {
        assert_refused(&here, line, &[named, "--replace-offsets", "nothing was"]);
    }
    wait_for_status(&here, named);
    here.ok("mirror sync mirror.toml nightly --replace-offsets --dry-run");
    assert_says(&here.ok("group offsets nightly"), &["orders,0,7"]);

    read(&here, "tried", 1);
    let back = "mirror sync mirror.toml tried --back";
    for flag in ["", "--keep-offsets", "--replace-offsets"] {
        let question = ["would skip to offset 1", "--replace-offsets --accept-data-loss"];
        assert_refused(&here, &format!("{back} {flag}"), &question);
    }
    here.ok(&format!("{back} --replace-offsets --accept-data-loss"));
    assert_says(&source.ok("group offsets tried"), &["orders,0,1"]);
    here.ok("mirror sync mirror.toml nightly --replace-offsets");
    assert_says(&here.ok("group offsets nightly"), &["unread,0,0"]);
    assert_eq!(read(&here, "nightly", 2), lines(2..4));
    here.ok("mirror sync mirror.toml nightly");
    assert_says(&here.ok("mirror status"), &["owned here: group nightly"]);
    assert_says(&source.ok("group offsets nightly"), &["orders,0,2"]);
    let returned = finish(&mut here.command_of("mirror sync mirror.toml nightly --back"), b"");
    assert_says(&returned.stderr, &["group nightly has moved: orders-0 from 2 to 4"]);
    assert_eq!(read(&source, "nightly", 1), lines(4..5));
}

#[test]
fn what_was_promoted_stays_here_and_late_records_come_over_once() {
    let test = "mirror: promoted";
    let Some((source, here)) = Target::with_source(test) else { return };
    ["orders", "scratch"].iter().for_each(|topic| produce(&source, topic, 0..3));
    let _copier = here.copier();
    wait_round(&here, "orders");
    here.ok("config set topic orders retention.ms=-1");
    source.ok("config set topic orders retention.ms=3600000 segment.ms=7200000");
    here.ok(PROMOTE);
    let configs = here.json("topic describe orders")[0]["configs"].take();
    assert_eq!([&configs["retention.ms"], &configs["segment.ms"]], ["-1", "7200000"]);

    here.ok("topic delete scratch");
    produce(&here, "orders", 3..5);
    assert_refused(
        &here,
        "mirror demote mirror.toml orders --timeout 1ms",
        &["no way back", "nothing was changed"],
    );
    produce(&here, "orders", 5..6);
    produce(&source, "orders", 6..8);
    let said = wait_for_status(&here, "late: topic orders");
    assert!(
        said.lines().next().unwrap().ends_with(": thalweg mirror rescue FILE orders"),
        "{said}"
    );
    assert_refused(&here, "mirror finish mirror.toml orders", &["mirror rescue"]);
    for flags in ["--dry-run", "", ""] {
        let rescue = || here.ok(&format!("mirror rescue mirror.toml orders {flags}"));
        std::thread::scope(|scope| drop([scope.spawn(rescue), scope.spawn(rescue)]));
        assert_eq!(here.ok("consume orders"), lines(0..if flags.is_empty() { 8 } else { 6 }));
    }
    produce(&source, "later", 0..1);
    wait_copied(&here, "later", 1);
    assert_says(&here.ok("mirror status"), &["deleted topic scratch"]);
    assert!(!here.ok("topic list").contains("scratch"));
    wait_until("the alert has ended", || status(&here, "orders")["late_partitions"] == 0);
}

#[test]
fn an_application_moves_with_its_state_and_its_results_are_not_doubled_unasked() {
    let Some((source, here)) = Target::with_source("mirror: application") else { return };
    let store = "billing-totals-changelog";
    ["orders", "invoices", store].iter().for_each(|topic| produce(&source, topic, 0..2));
    read(&source, "billing", 2);
    let file = file_for(source.kafka()).replace("*", "orders\", \"invoices");
    here.write("mirror.toml", &file);
    assert_says(&here.ok("mirror plan mirror.toml"), &[store]);
    let _copier = here.copier();
    wait_copied(&here, "orders", 2);
    wait_copied(&here, "invoices", 2);
    assert_refused(&here, "mirror sync mirror.toml billing", &[store, "nothing was changed"]);
    let promoted = finish(&mut here.command_of(PROMOTE), b"");
    assert_says(&promoted.stderr, &[store, "who may still write"]);
    promoted.expect_success();

    produce(&source, "invoices", 0..2);
    let question = ["may be repeats", "group billing", "--accept-repeats", "nothing was changed"];
    assert_refused(&here, "mirror rescue mirror.toml --all", &question);
    let shown = [&question[..], &["only at the source, from offset"]].concat();
    assert_refused(&here, "mirror rescue mirror.toml --all --dry-run", &shown);
    here.ok("mirror rescue mirror.toml --all --leave");
    produce(&source, "invoices", 2..3);
    here.ok("mirror rescue mirror.toml --all --accept-repeats");
    assert_eq!(here.ok("consume invoices"), lines(0..3));
}

#[test]
fn a_repeated_demotion_keeps_history_and_returns_the_groups_of_a_deleted_topic() {
    let test = "mirror: demoted";
    let Some((source, here)) = Target::with_source(test) else { return };
    ["orders", "long"].iter().for_each(|topic| produce(&source, topic, 0..5));
    read(&source, "billing", 2);
    let _copier = here.copier();
    wait_round(&here, "long");
    here.ok("mirror sync mirror.toml billing");
    here.ok(PROMOTE);
    source.ok("topic add-partitions long --partitions 2");
    finish(&mut source.command_of("produce long -p 1"), b"late").expect_success();
    assert_refused(&here, "mirror finish mirror.toml long", &["further partitions"]);
    here.ok("topic delete orders");
    source.ok("topic delete-records long --partition 0 --before 3");

    here.ok("mirror demote mirror.toml --all --dry-run");
    assert_eq!(status(&here, "long")["state"], "promoted");
    for _ in 0..2 {
        here.ok("mirror demote mirror.toml --all --accept-data-loss");
        assert_eq!(status(&here, "long")["keeps_history"], true);
    }
    wait_copied(&here, "orders", 5);
    wait_round(&here, "orders");
    assert_says(&here.ok("group offsets billing"), &["orders,0,2"]);
    assert_eq!(here.ok("consume long -p 0"), lines(0..5));
    here.ok("mirror demote mirror.toml long --drop-history --accept-data-loss");
    wait_until("the log start follows", || here.partition("long", 0)["start_offset"] == 3);
}

#[test]
fn a_group_whose_results_are_given_up_does_not_take_its_offsets_back() {
    let test = "mirror: results given up";
    let Some((source, here)) = Target::with_source(test) else { return };
    ["orders", "invoices"].iter().for_each(|topic| produce(&source, topic, 0..5));
    read(&source, "billing", 1);
    let _copier = here.copier();
    wait_round(&here, "invoices");
    here.ok("mirror sync mirror.toml billing");
    here.ok("mirror promote mirror.toml invoices --producers-stopped");
    read(&here, "billing", 3);
    produce(&here, "invoices", 5..8);
    here.ok("mirror demote mirror.toml invoices --accept-data-loss");
    let back = "mirror sync mirror.toml billing --back";
    assert_refused(&here, back, &["topic invoices has no way back"]);
    here.ok("mirror recopy mirror.toml invoices --accept-data-loss");
    assert_refused(&here, back, &["would skip to offset 4"]);
    assert_eq!(read(&source, "billing", 1), lines(1..2));
}

#[test]
#[ignore = "needs the program of an older release than the last; part of make soak"]
fn a_mirror_that_release_0_4_0_began_goes_on() {
    let (test, folder) = ("mirror: upgraded", tempfile::TempDir::new().unwrap());
    let Some(old) = crate::releases::unpack_program("0.4.0", folder.path()) else { return };
    let (Some(source), Some(server)) = (Server::start(test), Server::prepare(test, &[])) else {
        return;
    };
    let (new, mut here) = (server.program().to_owned(), Target { server, folder });
    here.write("mirror.toml", file_for(source.kafka()));
    here.server.set_program(old);
    here.server.restart();
    ["orders", "clicks"].iter().for_each(|topic| produce(&source, topic, 0..5));
    read(&source, "billing", 2);
    let copier = here.copier();
    wait_round(&here, "orders");
    assert_eq!(read(&here, "billing", 2), lines(2..4));
    drop(copier);

    here.server.terminate();
    here.server.set_program(new);
    here.server.restart();
    let _copier = here.copier();
    produce(&source, "orders", 5..8);
    wait_copied(&here, "orders", 8);
    here.ok("mirror promote mirror.toml clicks --producers-stopped");
    here.ok("mirror sync mirror.toml billing --keep-offsets");
    here.ok("mirror promote mirror.toml orders --producers-stopped");
    ["orders", "clicks"].iter().for_each(|topic| produce(&here, topic, 8..9));
    assert_eq!(read(&here, "billing", 5), lines(4..9));
    assert_says(&source.ok("group offsets billing"), &["orders,0,2"]);
}

#[test]
fn offsets_wait_while_a_topic_has_halted() {
    let test = "mirror: held";
    let Some((source, here)) = Target::with_source(test) else { return };
    ["orders", "invoices"].iter().for_each(|topic| produce(&source, topic, 0..5));
    read(&source, "billing", 1);
    let _copier = here.copier();
    wait_round(&here, "orders");
    source.ok("topic delete invoices");
    produce(&source, "invoices", 1..4);
    read(&source, "billing", 3);
    read(&source, "new", 3);
    wait_for_status(&here, "offsets are not copied: topic invoices has halted");
    for group in ["billing", "new --keep-offsets"] {
        assert_refused(&here, &format!("mirror sync mirror.toml {group}"), &["could skip work"]);
    }
    here.ok("mirror promote mirror.toml orders --producers-stopped");
    here.ok("mirror promote mirror.toml --all --force --accept-data-loss");
    assert_eq!(read(&here, "billing", 1), lines(1..2));
}

#[test]
fn a_copy_keeps_to_its_rate() {
    let test = "mirror: rate";
    let Some((source, here)) = Target::with_source(test) else { return };
    for _ in 0..6 {
        finish(&mut source.command_of("produce orders --create-topic -z none"), &[b'x'; 100_000])
            .expect_success();
    }
    here.write("mirror.toml", format!("max_rate = \"100kB\"\n{}", file_for(source.kafka())));
    let (begun, _copier) = (Instant::now(), here.copier());
    wait_copied(&here, "orders", 6);
    assert!(begun.elapsed() >= Duration::from_secs(5), "{:?}", begun.elapsed());
}
