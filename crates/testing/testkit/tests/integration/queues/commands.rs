//! `thalweg queue`, and queues in `export` and `apply`.

use serde_json::json;
use thalweg_proto::queue::v1::Verdict;
use thalweg_testkit::{Operator as _, Server, finish, wait_until};

use super::calls::Queue;
use super::{FEW_PARTITIONS, produce};

fn refusal(server: &Server, line: &str) -> String {
    finish(&mut server.command_of(line), b"").expect_failure()
}

#[test]
fn a_queue_is_created_once_and_counts_its_jobs() {
    let Some(server) = Server::start_with("queues::commands", &FEW_PARTITIONS) else { return };
    assert!(refusal(&server, "queue create jobs --topic jobs --deliveries 1").contains("2"));
    assert!(refusal(&server, "queue create a/b --topic jobs").contains("--dead-letters"));
    assert!(!server.ok("topic list").contains("jobs"));
    let create = "queue create jobs --topic jobs --backoff 1h";
    assert_eq!(
        server.ok(create),
        "created topic jobs\ncreated topic dlq.jobs\ncreated queue jobs\n"
    );
    let queue = Queue::new(&server, "jobs", "", &["a:0", "b:1", "c:2", "d:3", "e:4"]);
    let taken = queue.take(3);
    assert_eq!(queue.settle(&taken[0], Verdict::Release), None);
    assert_eq!(queue.settle(&taken[1], Verdict::Reject), None);
    assert!(refusal(&server, create).contains("already exists"));
    server.ok(&format!("{create} --from latest --if-not-exists"));
    let counts = json!({
        "queue": "jobs", "topics": ["jobs"], "workers": 0, "waiting": 2, "held": 1, "delayed": 1, "blocked": 0, "dying": 0,
        "dead": 1, "filtered": false,
    });
    wait_until("the letter is written", || server.json("queue list") == [counts.clone()]);
    let described = server.ok("queue describe jobs");
    assert!(described.contains("3600000") && described.contains("read_committed"), "{described}");

    server.ok("queue create late --topic jobs --from latest");
    produce(&server, "jobs", ["f:5"]);
    assert_eq!(server.ok("consume jobs --queue late --count 1"), "5\n");
    server.ok("consume jobs --group readers --count 1");
    for line in ["queue create readers --topic jobs", "queue describe readers"] {
        assert!(refusal(&server, line).contains("consumer group"));
    }
}

#[test]
fn dead_letters_are_sent_back_and_discarded_in_any_order() {
    let Some(server) = Server::start_with("queues::chosen", &FEW_PARTITIONS) else { return };
    server.ok("topic create jobs --partitions 1");
    server.ok("queue create jobs --topic jobs");
    let queue = Queue::new(&server, "jobs", "", &["a:0", "b:1", "c:2", "d:3"]);
    let pending =
        || Vec::from_iter(server.json("dlq list jobs").iter().map(|it| it["offset"].clone()));
    for (count, taken) in (1..).zip(queue.take(4)) {
        assert_eq!(queue.settle(&taken, Verdict::Reject), None);
        wait_until("the letter is written", || pending().len() == count);
    }
    assert_eq!(server.ok("dlq redrive jobs --only jobs:0:2"), "wrote 1 record to jobs\n");
    for (line, said) in [
        ("discard jobs --only jobs:0:1 --only jobs:0:2", "discarded 1 dead letter\n"),
        ("redrive jobs --only jobs:0:2", "wrote 0 records\n"),
    ] {
        let partly = finish(&mut server.command_of(&format!("dlq {line}")), b"");
        assert_eq!((partly.status.code(), &partly.stdout[..]), (Some(1), said.as_bytes()));
    }
    for nothing in ["--cause other", "--until 1h", "--since 2999-01-01"] {
        assert_eq!(server.ok(&format!("dlq redrive jobs {nothing}")), "wrote 0 records\n");
    }
    assert_eq!(pending(), [0, 3]);
    assert_eq!(server.json("queue list")[0]["dead"], 2);
    assert!(refusal(&server, "dlq discard jobs --only jobs:0").contains("TOPIC:PARTITION:OFFSET"));
    let mistyped = finish(&mut server.command_of("dlq discard jobs --only job:0:3"), b"").stderr;
    assert!(mistyped.contains("no pending dead letter was chosen for offset 3 of job-0"));

    // The discarded record is given up once more, and a pending one for another cause.
    for offset in [1, 3] {
        let header = |(name, value)| format!("-H __dlq.errors.{name}={value}");
        let offset = offset.to_string();
        let parts = [
            ("group", "jobs"),
            ("topic", "jobs"),
            ("partition", "0"),
            ("offset", &offset),
            ("message", "again"),
        ];
        let produce = format!("produce dlq.jobs --input json {}", parts.map(header).join(" "));
        finish(&mut server.command_of(&produce), br#"{"value": null}"#).expect_success();
    }
    assert_eq!(pending(), [0, 3, 1]);
    assert_eq!(server.json("dlq list jobs --cause again").len(), 2);
    server.ok("dlq discard jobs --only jobs:0:1");
    assert_eq!(server.ok("dlq redrive jobs --since 1h"), "wrote 2 records to jobs\n");
    assert_eq!(server.ok("consume jobs --from 4"), "2\n0\n3\n");
    assert!(pending().is_empty());
}

#[test]
fn large_jobs_behind_small_letters_are_sent_back_in_several_transactions() {
    let Some(server) = Server::start_with("queues::large", &FEW_PARTITIONS) else { return };
    server.ok("queue create jobs --topic jobs --no-copies");
    let jobs = format!("{}\n", "x".repeat(900_000)).repeat(6);
    finish(&mut server.command_of("produce jobs"), jobs.as_bytes()).expect_success();
    let queue = Queue::new(&server, "jobs", "", &[]);
    for _ in 0..6 {
        assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Reject), None);
    }
    wait_until("the letters are written", || server.json("queue list")[0]["dead"] == 6);
    assert_eq!(server.ok("dlq redrive jobs"), "wrote 6 records to jobs\n");
    // The first transaction's marker has offset 11.
    assert_eq!(server.ok("consume jobs --from 6 --format %o,"), "6,7,8,9,10,12,");
    assert_eq!(server.json("queue list")[0]["dead"], 0);
}

#[test]
fn dead_letters_show_what_their_schema_makes_of_them() {
    let Some(server) = Server::start_with("queues::decoded", &FEW_PARTITIONS) else { return };
    let schema = tempfile::Builder::new().suffix(".avsc").tempfile().expect("a file");
    let text = r#"{"type": "record", "name": "Job", "fields": [{"name": "size", "type": "int"}]}"#;
    std::fs::write(&schema, text).expect("it is ours");
    server.ok(&format!("schema add jobs-value {}", schema.path().display()));
    server.ok("queue create jobs --topic jobs --no-copies");
    finish(&mut server.command_of("produce jobs --encode -k cat"), br#"{"size": 700}"#)
        .expect_success();
    let queue = Queue::new(&server, "jobs", "", &[]);
    assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Reject), None);
    wait_until("the letter is written", || !server.json("dlq list jobs").is_empty());
    let (listed, table) = (server.json("dlq list jobs").remove(0), server.ok("dlq list jobs"));
    assert_eq!((&listed["key"], &listed["value"]), (&json!("cat"), &json!({ "size": 700 })));
    assert!(table.contains("cat") && table.contains(r#"{"size":700}"#), "{table}");
    let shown = server.ok("dlq show jobs");
    assert!(shown.contains(r#""decoded_value":{"size":700}"#), "{shown}");
    finish(&mut server.command_of("produce jobs --input json"), shown.as_bytes()).expect_success();
    assert_eq!(server.ok("consume jobs --decode"), "{\"size\":700}\n".repeat(2));
}

#[test]
fn a_file_carries_the_configs_of_groups_and_one_without_groups_leaves_them_alone() {
    let Some(server) = Server::start_with("queues::file", &FEW_PARTITIONS) else { return };
    server.ok("queue create jobs --topic jobs --order-by-key");
    server.ok("config set group unborn share.delivery.count.limit=9");
    let (file, exported) = (tempfile::NamedTempFile::new().expect("a file"), server.ok("export"));
    let apply = format!("apply {} --prune", file.path().display());
    std::fs::write(&file, server.ok("export --only topics")).expect("it is ours");
    assert_eq!(server.ok(&apply), "nothing to change\n");
    assert!(refusal(&server, &format!("{apply} --only groups")).contains("--accept-data-loss"));
    server.ok(&format!("{apply} --only groups --accept-data-loss"));
    assert!(!server.ok("export").contains("[[groups]]"));
    std::fs::write(&file, &exported).expect("it is ours");
    assert!(
        server.ok(&apply).contains("change group unborn, share.delivery.count.limit (unset) -> 9")
    );
    assert_eq!(server.ok("export"), exported);
}
