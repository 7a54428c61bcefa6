//! A job ends as done or as a dead letter: in a queue that its workers have created, under retention, and after a restore.

use std::thread;

use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_testkit::{Operator as _, Server, finish, wait_until};

use super::calls::{Queue, shown};
use super::{FEW_PARTITIONS, NO_BACKOFF, NO_LETTERS, configure, lag, produce};
use crate::tiered_storage::back_up;

const TIERED: &str = "--config remote.storage.enable=true";

fn with_bucket(test: &str, bucket: &tempfile::TempDir) -> Option<Server> {
    let url = bucket.path().display().to_string();
    let own = [("bucket.url", url.as_str()), ("broker.log.retention_check_interval_ms", "100")];
    Server::start_with(test, &[&FEW_PARTITIONS[..], &own].concat())
}

fn release(queue: &Queue<'_>, delivery: &proto::Delivery, delay_ms: u32, cause: &str) {
    let settlement = proto::Settlement {
        token: delivery.token.clone(),
        verdict: Verdict::Release.into(),
        delay_ms: Some(delay_ms),
        cause: cause.into(),
    };
    assert_eq!(queue.settle_with(settlement), None);
}

fn start_offset(server: &Server, topic: &str) -> Option<i64> {
    server.partition(topic, 0)["start_offset"].as_i64()
}

#[test]
fn a_queue_that_its_workers_create_is_the_one_of_queue_create() {
    let Some(server) = Server::start_with("queues::first workers", &FEW_PARTITIONS) else { return };
    server.ok("topic create jobs --partitions 1 --config max.message.bytes=2000000");
    produce(&server, "jobs", (0..20).map(|number| format!("{number}:{number}")));
    let queue = Queue::at(&server, "jobs");
    let mut taken = thread::scope(|scope| {
        let take = || {
            let (mut client, request) = (queue.client.clone(), queue.request(5, 30_000));
            let runtime = &queue.runtime;
            scope.spawn(move || runtime.block_on(client.take(request)).expect("an answer"))
        };
        let workers = [take(), take(), take(), take()];
        workers.map(|it| it.join().expect("it works").into_inner().deliveries).concat()
    });
    taken.sort_by_key(|it| it.record.as_ref().map(|record| record.offset));
    assert_eq!(shown(&taken), Vec::from_iter((0..20).map(|offset| (offset, 1))));
    assert_eq!(server.ok("consume jobs --queue streamed --count 1"), "0\n");

    server.ok("queue create model --topic jobs");
    let configs = |name: &str| {
        let lines =
            [format!("config describe group {name}"), format!("config describe topic dlq.{name}")];
        lines.map(|line| format!("{:?}", server.json(&line)).replace(name, "NAME"))
    };
    assert!(configs("model")[1].contains("2065536"), "{:?}", configs("model"));
    assert_eq!([configs("jobs"), configs("streamed")], [configs("model"), configs("model")]);

    let mut failing = taken.remove(0);
    for attempt in 1..5 {
        release(&queue, &failing, 0, &format!("failure {attempt}"));
        failing = queue.take(1).remove(0);
    }
    release(&queue, &failing, 0, "451 mailbox busy");
    wait_until("the letter is written", || !server.json("dlq list jobs").is_empty());
    assert_eq!(server.json("dlq list jobs")[0]["cause"], "451 mailbox busy");
    assert_eq!(server.ok("consume dlq.jobs"), "0\n");

    let refusal = finish(&mut server.command_of("consume jobs --queue a/b"), b"").expect_failure();
    assert!(refusal.contains("queue create GROUP --topic jobs --dead-letters"), "{refusal}");
    assert!(!server.ok("group list").contains("a/b"));
}

#[test]
fn a_group_keeps_its_own_configs_and_one_that_exists_gets_none() {
    let Some(server) = Server::start_with("queues::own configs", &FEW_PARTITIONS) else { return };
    let configs = format!("share.auto.offset.reset=latest {NO_BACKOFF} {NO_LETTERS}");
    let queue = Queue::new(&server, "jobs", &configs, &["a:old"]);
    queue.assert_nothing_to_take();
    // It is now like a group of Kafka's clients, or of an earlier release.
    server.ok("config unset group jobs errors.deadletterqueue.topic.name share.isolation.level");
    let before = server.ok("export");
    produce(&server, "jobs", ["b:new"]);
    assert_eq!(shown(&queue.take(10)), [(1, 1)]);
    assert_eq!(server.ok("export"), before);
    assert!(!before.contains("dlq."), "{before}");
}

#[test]
fn retention_by_age_waits_for_the_jobs_of_a_queue_with_dead_letters() {
    let bucket = tempfile::tempdir().expect("a folder");
    let Some(mut server) = with_bucket("queues::retention", &bucket) else { return };
    let paused = format!("{TIERED} --config remote.log.copy.disable=true");
    let topics = [("plain", ""), ("tiered", TIERED), ("paused", paused.as_str())];
    let create = |server: &Server, topic: &str, configs: &str| {
        let line =
            format!("topic create {topic} --partitions 1 --config retention.ms=300 {configs}");
        server.ok(line.trim());
    };
    // Later records have expired, in both kinds of logs, although a group without dead letters has not finished them.
    let outlast = |server: &Server, round: i64| {
        for topic in ["clock", "tiered-clock"] {
            produce(server, topic, ["a:0"]);
            wait_until("retention has run", || start_offset(server, topic) == Some(round));
        }
    };
    for (topic, configs) in [("clock", ""), ("tiered-clock", TIERED)] {
        create(&server, topic, configs);
        configure(&server, topic, NO_LETTERS);
        Queue::at(&server, topic).assert_nothing_to_take();
    }
    for (topic, configs) in topics {
        create(&server, topic, configs);
        Queue::at(&server, topic).assert_nothing_to_take();
        produce(&server, topic, ["a:waiting", "b:delayed"]);
    }
    outlast(&server, 1);
    wait_until("the queue is named", || server.log().contains("expired records stay"));
    for (topic, _) in topics {
        let queue = Queue::at(&server, topic);
        assert_eq!(start_offset(&server, topic), Some(0), "{topic}");
        let taken = queue.take(2);
        assert_eq!(queue.settle(&taken[0], Verdict::Accept), None);
        release(&queue, &taken[1], 500, "");
    }
    server.kill();
    server.restart();
    outlast(&server, 2);
    for (topic, _) in topics {
        assert!(start_offset(&server, topic) <= Some(1), "{topic}");
        let queue = Queue::at(&server, topic);
        let taken = queue.take(2);
        assert_eq!(shown(&taken), [(1, 2)], "{topic}");
        assert_eq!(queue.settle(&taken[0], Verdict::Reject), None);
    }
    for (topic, _) in topics {
        wait_until("finished jobs expire", || start_offset(&server, topic) == Some(2));
        assert_eq!(server.ok(&format!("consume dlq.{topic}")), "delayed\n");
    }
}

#[test]
fn a_restored_queue_has_its_unfinished_jobs_and_its_dead_letters_and_repeats_nothing() {
    let (test, bucket) = ("queues::restore", tempfile::tempdir().expect("a folder"));
    let Some(server) = with_bucket(test, &bucket) else { return };
    server.ok(&format!("topic create jobs --partitions 1 {TIERED}"));
    produce(&server, "jobs", (0..2_000).map(|number| format!("{number}:{number}")));
    server.ok("topic create dlq.other");
    server.ok("queue create other --topic jobs");
    let queue = Queue::at(&server, "jobs");
    configure(&server, "jobs", "share.record.lock.duration.ms=3600000");
    let taken = queue.take(4);
    release(&queue, &taken[0], 3_600_000, "");
    assert_eq!(queue.settle(&taken[1], Verdict::Reject), None);
    assert_eq!(queue.settle(&taken[2], Verdict::Accept), None);
    // The fourth stays with its worker. The next job that is unfinished is in another block.
    server.ok("consume jobs --queue jobs --count 1994");
    let retried = queue.take(1);
    assert_eq!(shown(&retried), [(1_998, 1)]);
    release(&queue, &retried[0], 0, "");
    wait_until("the letter is written", || lag(&server, "jobs") == Some(3));
    let source = back_up(&server);
    drop(queue);
    drop(server);

    let Some(server) = with_bucket(test, &bucket) else { return };
    let said = server.ok(&format!("cluster restore --from={source} --execute"));
    assert!(said.contains("The queue other comes back without its dead letters"), "{said}");
    assert!(!said.contains("The queue jobs"), "{said}");
    let queue = Queue::at(&server, "jobs");
    assert_eq!(shown(&queue.take(10_000)), [(3, 1), (1_998, 2), (1_999, 1)]);
    assert_eq!(server.json("queue describe jobs")[0]["delayed"], 1);
    assert_eq!(server.ok("consume dlq.jobs"), "1\n");
}
