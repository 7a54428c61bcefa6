//! Programs that read, work and write: `finish` under faults, and what an operator does to a group
//! while it runs.

mod faults;
mod plain_protobuf;
mod processor;
mod resets;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::Value;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer, basic};
use thalweg_testkit::{Finished, Operator, Server, finish, wait_until};
use tonic::Code;

use processor::{Copy, GROUP, Processor, RESULTS};

const SETTINGS: [(&str, &str); 4] = [
    ("coordinator.groups.initial_rebalance_delay_ms", "0"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "500"),
    ("broker.offsets_topic_partitions", "4"),
    ("broker.transactions_topic_partitions", "4"),
];

fn run(at: &impl Operator, line: &str, input: impl AsRef<[u8]>) -> Finished {
    finish(&mut at.command_of(line), input.as_ref())
}

fn create_topics(at: &impl Operator, partition_count: i32) {
    for topic in RESULTS.into_iter().chain(["orders"]) {
        at.ok(&format!("topic create {topic} --partitions {partition_count}"));
    }
}

/// The committed offsets of the group, which reads one topic.
fn offsets(at: &impl Operator) -> Vec<i64> {
    let offset = |row: &str| row.rsplit(',').next()?.parse().ok();
    let rows = at.ok(&format!("group offsets {GROUP}"));
    rows.lines().map(|row| offset(row).expect("a row ends with its offset")).collect()
}

/// A default reader sees one result for each of these orders, and those of a key in their order.
fn assert_results(at: &impl Operator, orders: &[u64]) {
    for topic in RESULTS {
        let mut results = Vec::new();
        // A transaction's markers are written after its commit is answered.
        wait_until(&format!("{topic} has {} results", orders.len()), || {
            results = at.json(&format!("consume {topic}"));
            results.len() >= orders.len()
        });
        let (mut latest, mut counts) = (BTreeMap::new(), BTreeMap::<u64, u32>::new());
        for result in &results {
            let order = result["value"].as_str().and_then(|it| it.parse().ok()).expect("a number");
            *counts.entry(order).or_default() += 1;
            // A key moves when its topic grows, and partitions have no order among each other.
            let place = (result["partition"].as_i64(), result["key"].as_str());
            let before = latest.insert(place, order);
            assert!(before < Some(order), "{topic}: {result} comes after {before:?}");
        }
        let wrong = orders.iter().find(|order| counts.get(order) != Some(&1));
        assert_eq!((wrong, results.len()), (None, orders.len()), "{topic}");
    }
}

#[test]
fn a_poison_record_is_found_and_skipped_while_its_worker_keeps_crashing() {
    let Some(server) = Server::start_with("workers::poison", &SETTINGS) else { return };
    create_topics(&server, 1);
    let orders: String = (0..100).map(|order| format!("customer-{order}={order}\n")).collect();
    run(&server, "produce orders -K =", orders).expect_success();
    let processor = Processor::new(false, |record, _| record.offset == 37);
    let copy = Copy::start(processor, vec![server.grpc()]);
    wait_until("the worker has crashed often", || copy.processor().crashes.load(Relaxed) >= 6);

    let told = run(&server, &format!("group diagnose {GROUP} --watch 2s --output json"), "");
    let told: Value = serde_json::from_slice(&told.stdout).unwrap();
    let [kind, finding, advice] =
        ["kind", "finding", "advice"].map(|name| told["diagnoses"][0][name].as_str().unwrap());
    assert_eq!(kind, "poison-record", "{told}");
    assert!(finding.contains("offset 37 ") && finding.contains("no other record"), "{finding}");

    let typed = |line: &str| {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", line]).env("PATH", server.program().parent().unwrap());
        finish(shell.env("THALWEG_BOOTSTRAP", server.grpc().to_string()), b"").expect_success()
    };
    let [_, show, _, skip, _] = advice.split('`').collect::<Vec<_>>()[..] else {
        panic!("not two commands: {advice}")
    };
    assert_eq!(serde_json::from_str::<Value>(&typed(show)).unwrap()["key"], "customer-37");
    typed(skip);
    wait_until("the other orders are finished", || offsets(&server) == [100]);
    drop(copy);
    assert_results(&server, &Vec::from_iter((0..100).filter(|order| *order != 37)));
}

struct Admin(SecureServer);

impl Operator for Admin {
    fn command_of(&self, line: &str) -> Command {
        self.0.command(ADMIN, ADMIN_PASSWORD, &Vec::from_iter(line.split(' ')))
    }
}

#[tokio::test]
async fn finish_needs_write_on_its_topics_and_no_right_on_a_transactional_id() {
    const PASSWORD: &str = "the-password-of-ann";
    let Some(admin) = SecureServer::start("workers::rights").map(Admin) else { return };
    admin.0.set_password("ann", PASSWORD).await;
    create_topics(&admin, 1);
    run(&admin, "produce orders -k customer", "0\n1\n2\n").expect_success();
    for right in ["read --topic orders", &format!("read --group {GROUP}"), "write --topic invoices"]
    {
        admin.ok(&format!("acl allow ann {right}"));
    }
    let processor = Processor::new(false, |_, _| false);
    let serve = async || {
        let channel = admin.0.files.channel(admin.0.server.grpc());
        processor.serve(channel, Some(basic("ann", PASSWORD)), &mut String::new()).await
    };

    let refusal = serve().await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal}");
    for words in ["offset 0 of orders-0", "Write", "stock"] {
        assert!(refusal.message().contains(words), "{refusal}");
    }
    assert_eq!(admin.ok("consume invoices --isolation read-uncommitted"), "");

    admin.ok("acl allow ann write --topic stock");
    let mut reader = admin.command_of("consume stock --follow --count 3");
    tokio::select! {
        ended = serve() => panic!("{ended:?}"),
        read = tokio::task::spawn_blocking(move || finish(&mut reader, b"")) => drop(read.unwrap()),
    }
    assert_results(&admin, &[0, 1, 2]);
}
