//! The README's first commands and docs/guides/quickstart.md, typed word for word, on this machine's usual ports; and that nothing is left when it says so.

use std::env;
use std::fs;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::client::clients_directory;
use crate::containers::{Watch, docker, expect_up};
use crate::documents::{Block, blocks, read, repository, script};
use crate::process::finish_within;
use crate::wait::wait_repeatable;

/// Of everybody who would otherwise lose what their own cluster has stored.
const PROJECT: &str = "thalweg-quickstart";

const PAGE: &str = "docs/guides/quickstart.md";

/// The tag of the page's block that starts the cluster a second way.
const WITHOUT_MAKE: &str = "without-make";

/// The checks of `doctor` that may speak up in a new cluster, about this machine's limits.
const EXPECTED_FINDINGS: [&str; 2] = ["disk", "open files"];

/// Under which a cluster is reached that was brought up without a word about ports.
const PORTS: [u16; 3] = [9092, 50051, 8080];

/// Libraries are fetched, the slowest of it.
const PATIENCE: Duration = Duration::from_secs(900);

/// What a block prints that has these words in it.
const SHOWN: [(&str, &[&str]); 8] = [
    ("consume orders", &["first", "second"]),
    ("grpcurl", &["thalweg.admin.v1.Admin", "highWatermark"]),
    ("kcat", &["from kcat"]),
    ("orders.py", &["from Python"]),
    ("Orders.java", &["from Java"]),
    ("go run", &["from Go"]),
    ("schema add", &[r#"{"cents":250}"#, r#"["prices-value"]"#]),
    ("make down", &["first", "from kcat", "from Python", "from Java", "from Go"]),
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
    // Also when a command fails.
    let _gone_at_the_end = Leftovers { image, _watch: Watch::start(PROJECT) };
    let directory = TempDir::new().expect("a temporary directory");
    fs::write(directory.path().join("compose.dev.yaml"), read("deploy/compose.dev.yaml"))
        .expect("it is writable");
    let shell = |text: &str| run(text, image, &directory);
    let (up, greetings) = readme();
    shell(&up);
    assert_greeted(&shell(&greetings), 1);
    assert_doctor_is_content(&shell("scripts/thalweg doctor --output json"));
    greet_without_the_leader(&greetings, shell);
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
            None if block.language() == "sh" && !block.has(WITHOUT_MAKE) => {
                assert_shown(&block, &shell(&block.text));
            }
            None => {}
        }
    }
    let label = format!("label=com.docker.compose.project={PROJECT}");
    for what in ["container", "volume", "network"] {
        let mut arguments = vec![what, "ls", "--quiet", "--filter", &label];
        if what == "container" {
            arguments.push("--all");
        }
        assert_eq!(docker(&arguments), "", "{what}s are left");
    }
}

/// Starts the cluster with Compose alone, which builds `image` if it is missing.
///
/// # Panics
/// When a command fails, or the README's records do not come back.
pub fn compose_alone(image: &str) {
    let _gone_at_the_end = Leftovers { image, _watch: Watch::start(PROJECT) };
    let directory = TempDir::new().expect("a temporary directory");
    let shell = |text: &str| run(text, image, &directory);
    shell(&script(PAGE, WITHOUT_MAKE));
    assert_greeted(&shell(&readme().1), 1);
}

/// The README's command that starts the cluster, and those that write and read greetings.
fn readme() -> (String, String) {
    let blocks = blocks(&read("README.md")).into_iter().filter(|block| block.has("compose"));
    let mut commands = blocks.map(|block| block.text);
    (commands.next().expect("the README starts a cluster"), commands.collect())
}

/// Each round writes a greeting by HTTP and reads all, and then does the same by gRPC.
fn assert_greeted(printed: &str, rounds: usize) {
    let counts =
        [r#""value":"hello""#, r#""value": "aGVsbG8=""#].map(|it| printed.matches(it).count());
    assert_eq!(
        counts,
        [2 * rounds - 1, 2 * rounds],
        "README.md: greetings are missing:\n{printed}"
    );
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
    assert_greeted(&shell(greetings), 2);
    docker(&["start", container]);
    wait_repeatable("the broker is in sync again", || {
        partition()["in_sync_replicas"].as_array().map(Vec::len) == Some(3)
    });
}

fn run(text: &str, image: &str, directory: &TempDir) -> String {
    let is_of_the_clone = ["make ", "scripts/", "deploy/"].iter().any(|words| text.contains(words));
    let root = repository();
    let place = if is_of_the_clone { root.as_path() } else { directory.path() };
    let path =
        format!("{}:{}", clients_directory().display(), env::var("PATH").unwrap_or_default());
    let text = text
        .replace("thalweg:latest", image)
        .replace("thalweg-single", PROJECT)
        .replace("docker compose", compose());
    let mut command = Command::new("bash");
    command
        .args(["-euo", "pipefail", "-c", &text])
        .current_dir(place)
        .env("PATH", path)
        .env("THALWEG_PROJECT", PROJECT)
        .env("COMPOSE_PROJECT_NAME", PROJECT)
        .env("THALWEG_IMAGE", image);
    expect_up(finish_within(&mut command, b"", PATIENCE))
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

/// The generation of Compose that is installed.
fn compose() -> &'static str {
    let plugin = Command::new("docker").args(["compose", "version"]).output();
    if plugin.is_ok_and(|output| output.status.success()) {
        "docker compose"
    } else {
        "docker-compose"
    }
}

struct Leftovers<'a> {
    image: &'a str,
    _watch: Watch,
}

impl Drop for Leftovers<'_> {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rm", "--force", PROJECT]).output();
        let _ = Command::new(repository().join("scripts/cluster"))
            .arg("destroy")
            .env("THALWEG_PROJECT", PROJECT)
            .env("THALWEG_IMAGE", self.image)
            .output();
        let volume = format!("{PROJECT}_thalweg");
        let _ = Command::new("docker").args(["volume", "rm", &volume]).output();
    }
}
