//! The README's first commands and docs/guides/quickstart.md, typed word for word, on this machine's usual ports; and that nothing is left when it says so.

use std::env;
use std::fs;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::client::clients_directory;
use crate::containers::docker;
use crate::documents::{Block, blocks, read, repository};
use crate::process::finish_within;

/// Of everybody who would otherwise lose what their own cluster has stored.
const PROJECT: &str = "thalweg-quickstart";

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
    let _gone_at_the_end = Leftovers { image };
    let directory = TempDir::new().expect("a temporary directory");
    fs::write(directory.path().join("compose.dev.yaml"), read("deploy/compose.dev.yaml"))
        .expect("it is writable");
    let readme = blocks(&read("README.md")).into_iter().filter(|block| block.has("compose"));
    let printed: String = readme.map(|block| run(&block, image, &directory)).collect();
    for record in [r#""value":"hello""#, r#""value": "aGVsbG8=""#] {
        assert!(printed.contains(record), "README.md: {record} did not come back:\n{printed}");
    }
    let blocks = blocks(&read("docs/guides/quickstart.md"));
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
                assert_shown(&block, &run(&block, image, &directory));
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

fn run(block: &Block, image: &str, directory: &TempDir) -> String {
    let is_of_the_clone = block.text.contains("make ") || block.text.contains("scripts/");
    let root = repository();
    let place = if is_of_the_clone { root.as_path() } else { directory.path() };
    let path =
        format!("{}:{}", clients_directory().display(), env::var("PATH").unwrap_or_default());
    let text = block
        .text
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
    finish_within(&mut command, b"", PATIENCE).expect_success()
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
