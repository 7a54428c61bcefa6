//! A mirror topic has one writer, and a planned promotion loses nothing or does not happen.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use thalweg_testkit::{
    Client, Library, Operator, Watched, finish, sample, wait_repeatable, wait_until,
};

use super::{
    Target, assert_refused, assert_same, assert_says, lines, produce, status, wait_copied,
};
use crate::positions::Readers;

const PROMOTE: &str = "mirror promote mirror.toml orders --producers-stopped";

#[test]
fn two_copiers_copy_each_record_once_and_nobody_else_writes() {
    let test = "mirror: writers";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some((source, here)) = Target::with_source(test) else { return };
    produce(&source, "orders", 0..10);
    let _copiers = [here.copier(), here.copier()];
    wait_copied(&here, "orders", 10);

    let cause = ["POLICY_VIOLATION", "read-only mirror of cluster", "thalweg mirror promote"];
    assert_refused(&here, "produce orders", &cause);
    assert_refused(&here, &format!("produce orders --kafka {}", here.server.kafka()), &cause);
    let mut producer = client.command(here.server.kafka(), "produce", &["orders", "0", "none"]);
    let record = sample(1)[0].to_line();
    assert_says(&finish(&mut producer, record.as_bytes()).expect_failure(), &cause[..1]);
    assert_refused(&here, "topic delete-records orders --all", &["follows that of its source"]);
    let unconfirmed = ["may be lost", "nothing was promoted; add --accept-data-loss"];
    assert_refused(&here, "mirror promote mirror.toml orders --force", &unconfirmed);

    let mut member = source.command_of("consume orders --group billing");
    let _member = Watched::start(member.stdout(Stdio::null()));
    wait_repeatable("the coordinator has loaded, and the group has a member", || {
        let listed = finish(&mut source.command_of("group list"), b"");
        listed.status.success() && listed.expect_success().contains("stable")
    });
    let running = ["group billing still has members at the source"];
    assert_refused(&here, "mirror sync mirror.toml billing --timeout 1ms", &running);

    let too_soon = ["no write at the source for 10", "--producers-stopped", "nothing was promoted"];
    assert_refused(&here, "mirror promote mirror.toml orders --timeout 4s", &too_soon);
    assert_eq!(here.ok(&format!("{PROMOTE} --dry-run")), "would be promoted: orders\n");
    assert_eq!(status(&here, "orders")["state"], "mirroring");

    let mut end = 10;
    thread::scope(|scope| {
        let parts =
            ["orders is still written at the source", "nothing was promoted", "last written"];
        let (here, line) = (&here, format!("{PROMOTE} --timeout 4s"));
        let promotion = scope.spawn(move || assert_refused(here, &line, &parts));
        while !promotion.is_finished() {
            produce(&source, "orders", end..end + 10);
            end += 10;
            thread::sleep(Duration::from_millis(100));
        }
    });
    assert_eq!(status(&here, "orders")["state"], "draining");
    here.ok("mirror demote mirror.toml orders");
    assert_eq!(status(&here, "orders")["state"], "mirroring");
    wait_copied(&here, "orders", end);
    assert_eq!(here.ok("consume orders"), lines(0..end));
    assert_same(&source, &here, "orders");
}

#[test]
fn an_interrupted_promotion_promotes_nothing_and_can_be_repeated() {
    let test = "mirror: interrupted";
    let Some((source, here)) = Target::with_source(test) else { return };
    produce(&source, "orders", 0..3);
    let copier = here.copier();
    wait_copied(&here, "orders", 3);
    // Without a copier, these records keep every promotion waiting.
    drop(copier);
    produce(&source, "orders", 3..5);
    let state = || status(&here, "orders")["state"].take();
    let interrupt = |signal| {
        here.ok("mirror demote mirror.toml orders");
        let mut promotion = Watched::start(&mut here.command_of(PROMOTE));
        wait_until("the topic drains", || state() == "draining");
        promotion.signal(signal);
        assert!(!promotion.wait_end().success());
        promotion.log()
    };

    let behind = ["orders-0 has a lag of 2", "mirror run", "nothing was promoted"];
    assert_refused(&here, &format!("{PROMOTE} --timeout 1ms"), &behind);
    assert_says(&interrupt(Signal::INT), &["interrupted; nothing was promoted"]);
    assert_eq!(state(), "draining");
    interrupt(Signal::KILL);
    assert_eq!(state(), "draining");
    assert_eq!(here.ok("consume orders"), lines(0..3));

    // A producer that has moved already retries until the topic is promoted.
    let _copier = here.copier();
    thread::scope(|scope| {
        scope.spawn(|| produce(&here, "orders", 5..7));
        assert_eq!(here.ok(PROMOTE), "promoted: orders\n");
    });
    assert_eq!(here.ok(PROMOTE), "promoted: orders\n");
    assert_refused(&here, &format!("{PROMOTE} --back"), &["there would be no way back"]);
    let recopy = "mirror recopy mirror.toml orders --accept-data-loss";
    assert_refused(&here, recopy, &["is promoted", "mirror demote"]);
    assert_eq!(state(), "promoted");
    assert_eq!(here.ok("consume orders"), lines(0..7));
}

#[test]
fn a_cursor_of_the_source_goes_on_unless_its_records_may_not_have_been_copied() {
    let Some((source, here)) = Target::with_source("mirror: cursors") else { return };
    let topics = ["orders", "forced"];
    topics.iter().for_each(|topic| produce(&source, topic, 0..3));
    let (there, readers) = (Readers::of_server(&source), Readers::of_server(&here.server));
    let copied = there.cursors_at_end("orders");
    produce(&source, "orders", 3..5);
    let copier = here.copier();
    wait_copied(&here, "forced", 3);
    here.ok(PROMOTE);
    drop(copier);
    produce(&here, "orders", 5..7);
    readers.assert_goes_on("orders", &copied, 3..7);

    produce(&source, "forced", 3..5);
    let beyond = there.cursors_at_end("forced");
    here.ok("mirror promote mirror.toml forced --force --accept-data-loss");
    produce(&here, "forced", 100..110);
    readers.assert_refuses("forced", &beyond, "replaced");
}

#[test]
fn a_dead_letter_that_was_discarded_at_the_source_is_not_pending_after_a_promotion() {
    let Some((source, here)) = Target::with_source("mirror: dead letters") else { return };
    source.ok("queue create workers --topic orders");
    produce(&source, "orders", 0..2);
    for offset in 0..2 {
        let headers = ["group=workers", "topic=orders", "partition=0", &format!("offset={offset}")]
            .map(|header| format!("-H __dlq.errors.{header}"));
        let line = format!("produce dlq.workers --partition 0 {}", headers.join(" "));
        finish(&mut source.command_of(&line), b"letter\n").expect_success();
    }
    source.ok("dlq discard workers --only orders:0:1");

    let _copier = here.copier();
    wait_copied(&here, "orders", 2);
    wait_copied(&here, "dlq.workers", 2);
    here.ok("mirror promote mirror.toml orders dlq.workers --producers-stopped");
    here.ok("config set group workers errors.deadletterqueue.topic.name=dlq.workers");
    let pending = here.json("dlq list workers");
    assert_eq!(Vec::from_iter(pending.iter().map(|it| it["offset"].clone())), [0]);
}

#[test]
fn a_queue_goes_on_at_its_oldest_unfinished_record() {
    let test = "mirror: queue";
    let Some((source, here)) = Target::with_source(test) else { return };
    source.ok("queue create workers --topic orders");
    produce(&source, "orders", 0..5);
    assert_eq!(source.ok("consume orders --queue workers --count 2"), lines(0..2));

    let _copier = here.copier();
    wait_copied(&here, "orders", 5);
    here.ok(PROMOTE);
    assert_eq!(here.ok("consume orders --queue workers --count 3"), lines(2..5));
}
