//! The README's four steps and docs/guides/quickstart.md, typed word for word, on this machine's usual ports; and that nothing is left when it says so.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::compose::CLI;
use crate::assert_in_time;
use crate::containers::{Checkout, docker, expect_up};
use crate::documents::{Block, blocks, read, script};
use crate::wait::wait_repeatable;

/// Of everybody who would otherwise lose what their own cluster has stored.
const PROJECT: &str = "thalweg-quickstart";

const PAGE: &str = "docs/guides/quickstart.md";

/// The checks of `doctor` that may speak up in a new cluster, about this machine's limits.
const EXPECTED_FINDINGS: [&str; 2] = ["disk", "open files"];

/// Under which a cluster is reached that was brought up without a word about ports.
const PORTS: [u16; 3] = [9092, 50051, 8080];

/// What the cross-service test may take, with the start of its container.
const TEST_TIME_MAX: Duration = Duration::from_secs(30);

/// What a block prints that has these words in it.
const SHOWN: [(&str, &[&str]); 8] = [
    ("consume orders", &["first", "second"]),
    ("grpcurl", &["thalweg.admin.v1.Admin", r#""value": "aGVsbG8=""#]),
    ("kcat", &["from kcat"]),
    ("orders.py", &["from Python"]),
    ("Orders.java", &["from Java"]),
    ("go run", &["from Go"]),
    ("schema add", &[r#"{"cents":250}"#, r#"["prices-value"]"#]),
    ("docker compose down\n", &["first", "from kcat", "from Python", "from Java", "from Go"]),
];

/// # Panics
/// When a command fails, does not print what it is there for, or something is left at the end.
pub fn quick_start(image: &str) {
    for port in PORTS {
        assert!(
            TcpStream::connect(("127.0.0.1", port)).is_err(),
            "the quick start uses port {port}, which is taken"
        );
    }
    let clone = Checkout::new(PROJECT, image);
    four_steps(&clone);

    let directory = TempDir::new().expect("a temporary directory");
    fs::write(directory.path().join("compose.dev.yaml"), read("deploy/compose.dev.yaml"))
        .expect("it is writable");
    let shell = |text: &str| {
        let is_of_the_clone = text.contains("docker compose") && !text.contains("compose.dev.yaml");
        if is_of_the_clone {
            return clone.run(text);
        }
        let text = text.replace("thalweg-single", PROJECT);
        let text = format!("export COMPOSE_PROJECT_NAME={PROJECT} THALWEG_IMAGE={image}\n{text}");
        expect_up(clone.try_in(directory.path(), &text))
    };
    let blocks = blocks(&read(PAGE));
    for (words, _) in SHOWN {
        let is_run = |block: &Block| block.file.is_none() && block.text.contains(words);
        assert!(blocks.iter().any(is_run), "nothing runs {words}");
    }
    for block in blocks {
        match &block.file {
            Some(file) => {
                fs::write(directory.path().join(file), &block.text).expect("it is writable");
            }
            None if block.language() == "sh" => {
                assert_shown(&block, &shell(&block.text));
            }
            None => {}
        }
    }
    clone.assert_nothing_is_left();
}

/// Start, write and read, scale, test.
fn four_steps(clone: &Checkout) {
    let step = |tag| {
        let commands =
            script("README.md", tag).replace("thalweg-broker", &format!("{PROJECT}-broker"));
        let printed = clone.run(&commands);
        assert_prints(&script("README.md", &format!("output-of-{tag}")), &printed);
        printed
    };
    clone.run(&script("README.md", "up"));
    assert_greeted(&step("greetings"), 1);
    assert_doctor_is_content(&clone.run("scripts/thalweg doctor --output json"));
    greet_without_the_leader(&script("README.md", "greetings"), |text| clone.run(text));

    step("scale");
    wait_repeatable("each of five brokers has its share of the topic", || {
        let described = clone.run(&format!("{CLI} topic describe events --output json"));
        is_spread(&serde_json::from_str(&described).expect("it is JSON"))
    });
    step("nodes");

    let begun = Instant::now();
    clone.run("docker compose run --rm test");
    let took = begun.elapsed();
    assert_in_time!(took < TEST_TIME_MAX, "the cross-service test took {took:?}");
    let printed = step("test");
    eprintln!("{printed}");
    let shown = script("README.md", "output-of-test");
    let (counts, _) = shown.lines().last().and_then(|it| it.split_once(" in ")).expect("a summary");
    assert!(printed.contains(&format!("\n{counts}")), "README.md shows {counts:?}");
    clone.run(&format!("{CLI} cluster wait"));
}

/// The shown lines must be printed in their order. `...` stands for more, and a word with a digit for any word, unless it is `0`.
fn assert_prints(shown: &str, printed: &str) {
    let varies = |word: &str| word != "0" && word.contains(|it: char| it.is_ascii_digit());
    let mut lines = printed.lines();
    for wanted in shown.lines().map(|it| it.trim_end_matches("...")).filter(|it| !it.is_empty()) {
        let is_like = |line: &str| {
            let mut words = line.split_whitespace();
            wanted
                .split_whitespace()
                .all(|it| words.next().is_some_and(|word| word == it || varies(it)))
        };
        assert!(lines.any(is_like), "README.md shows {wanted:?}, which is not in:\n{printed}");
    }
}

/// Whether each of five brokers leads a partition, and has about six of the topic's thirty replicas in sync.
fn is_spread(described: &Value) -> bool {
    let partitions = described[0]["partitions"].as_array().expect("a list");
    let mut counts = BTreeMap::<_, usize>::new();
    for id in partitions.iter().filter_map(|it| it["in_sync_replicas"].as_array()).flatten() {
        *counts.entry(id.as_i64()).or_default() += 1;
    }
    let leads = |id| partitions.iter().any(|partition| partition["leader"].as_i64() == id);
    counts.len() == 5 && counts.iter().all(|(id, count)| (5..=7).contains(count) && leads(*id))
}

/// Each round writes a greeting, and reads all.
fn assert_greeted(printed: &str, rounds: usize) {
    let count = printed.matches(r#""value": "aGVsbG8=""#).count();
    assert_eq!(count, rounds, "README.md: greetings are missing:\n{printed}");
}

fn assert_doctor_is_content(report: &str) {
    let report: Value = serde_json::from_str(report).expect("the report is JSON");
    for finding in report["findings"].as_array().expect("it has findings") {
        let is_expected = EXPECTED_FINDINGS.iter().any(|check| finding["check"] == *check);
        assert!(finding["severity"] == "ok" || is_expected, "in a new cluster: {finding}");
    }
}

/// Kills the broker whose loss would hurt most, and brings it back afterwards.
fn greet_without_the_leader(greetings: &str, shell: impl Fn(&str) -> String) {
    let partition = || {
        let described = shell("scripts/thalweg topic describe greetings --output json");
        let described: Value = serde_json::from_str(&described).expect("it is JSON");
        described[0]["partitions"][0].clone()
    };
    let first = partition();
    assert_eq!(first["replicas"].as_array().map(Vec::len), Some(3), "{first}");
    // A broker is reached by its container's host name, which is the container's id.
    let nodes = shell("scripts/thalweg cluster nodes");
    let row = nodes
        .lines()
        .find(|row| row.split_whitespace().next() == Some(&first["leader"].to_string()));
    let container = row.and_then(|row| row.split_once("://")?.1.split(':').next());
    let container = container.unwrap_or_else(|| panic!("the leader is not listed:\n{nodes}"));

    docker(&["kill", container]);
    let repeated = shell(greetings);
    assert!(repeated.contains(r#""duplicate": true"#), "the new leader forgot the id:\n{repeated}");
    assert_greeted(&repeated, 1);
    assert_greeted(&shell(&greetings.replace(r#""first""#, r#""second""#)), 2);
    docker(&["start", container]);
    wait_repeatable("the broker is in sync again", || {
        partition()["in_sync_replicas"].as_array().map(Vec::len) == Some(3)
    });
}

fn assert_shown(block: &Block, printed: &str) {
    for (words, shown) in SHOWN.iter().filter(|(words, _)| block.text.contains(words)) {
        for text in *shown {
            assert!(
                printed.contains(text),
                "docs/guides/quickstart.md, line {}: {words} does not show {text:?}:\n{printed}",
                block.line
            );
        }
    }
    eprintln!("line {}: done", block.line);
}
