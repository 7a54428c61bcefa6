//! A copy of what a user's clone has for Compose, in which commands are typed as the manual gives them. They write `.env` and secrets
//! there, and not into the real checkout.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use tempfile::TempDir;

use super::{Watch, docker, expect_up, free_ports};
use crate::client::clients_directory;
use crate::documents::repository;
use crate::process::{Finished, finish, finish_within};

/// Libraries are fetched, which is the slowest thing that the manual asks for.
const PATIENCE: Duration = Duration::from_secs(900);

/// Whatever Docker has of projects that begin with its name is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Checkout {
    folder: TempDir,
    project: String,
    image: String,
    watch: Watch,
}

impl Checkout {
    /// Its `.env` names the project and the image, so that the developer's own cluster is left alone.
    pub(crate) fn new(project: &str, image: &str) -> Self {
        let checkout = Self::empty(project, image);
        checkout.update();
        checkout.choose("COMPOSE_PROJECT_NAME", project);
        checkout.choose("THALWEG_IMAGE", image);
        checkout
    }

    pub(crate) fn empty(project: &str, image: &str) -> Self {
        Self {
            folder: TempDir::new().expect("a folder"),
            project: project.to_owned(),
            image: image.to_owned(),
            watch: Watch::start(project),
        }
    }

    /// Brings in the present files, as `git pull` would.
    pub(crate) fn update(&self) {
        let copy = r#"tar -c --exclude=.env --exclude=secrets --exclude=node_modules \
            Makefile Cargo.toml compose.yaml deploy docs/samples scripts | tar -x -C "$0""#;
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", copy]).arg(self.path()).current_dir(repository());
        finish(&mut command, b"").expect_success();
    }

    /// This container may refuse to start. A crash still fails the test.
    pub(crate) fn expect_refusal(&mut self, container: &str) {
        let name = docker(&["inspect", "--format", "{{.Name}}", container]);
        self.watch.refusing.push(name.trim().trim_start_matches('/').to_owned());
    }

    /// Adds a line to `.env`.
    pub(crate) fn choose(&self, name: &str, value: &str) {
        let file = self.path().join(".env");
        let text = fs::read_to_string(&file).unwrap_or_default();
        fs::write(file, format!("{text}{name}={value}\n")).expect("it is ours");
    }

    /// Variables that move the published ports to free ones.
    pub(crate) fn other_ports() -> Vec<(String, String)> {
        let names = ["KAFKA", "GRPC", "HTTP"].map(|name| format!("THALWEG_{name}_PORT"));
        names.into_iter().zip(free_ports().map(|port| port.to_string())).collect()
    }

    /// Runs commands that must succeed, and gives their output.
    pub(crate) fn run(&self, commands: &str) -> String {
        expect_up(self.try_in(self.path(), commands))
    }

    pub(crate) fn try_in(&self, place: &Path, commands: &str) -> Finished {
        let path = env::var("PATH").unwrap_or_default();
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", &commands.replace("thalweg:latest", &self.image)])
            .current_dir(place)
            .env("PATH", format!("{}:{path}", clients_directory().display()));
        // The choices must come from the files, as they do for a user.
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|it| it.starts_with("THALWEG_") || it.starts_with("COMPOSE_")) {
            command.env_remove(name);
        }
        finish_within(&mut command, b"", PATIENCE)
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// The ids of the project's containers, in a fixed order. A container that is made again gets another id.
    pub(crate) fn containers(&self) -> Vec<String> {
        let mut ids = self.list("container");
        ids.sort();
        ids
    }

    pub(crate) fn assert_nothing_is_left(&self) {
        for kind in KINDS {
            assert_eq!(self.list(kind), [""; 0], "{kind}s are left");
        }
    }

    fn list(&self, kind: &str) -> Vec<String> {
        let filter = format!("name=^{}", self.project);
        let mut arguments = vec![kind, "ls", "--quiet", "--filter", &filter];
        arguments.extend((kind == "container").then_some("--all"));
        docker(&arguments).lines().map(str::to_owned).collect()
    }
}

/// In the order in which they can be removed.
const KINDS: [&str; 3] = ["container", "volume", "network"];

impl Drop for Checkout {
    fn drop(&mut self) {
        for kind in KINDS {
            let force = (kind == "container").then_some("--force");
            let _ = Command::new("docker")
                .args([kind, "rm"])
                .args(force)
                .args(self.list(kind))
                .output();
        }
    }
}
