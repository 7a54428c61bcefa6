//! The cluster of `deploy/compose.yaml` in containers, as whoever operates it handles it: by `scripts/compose` and `docker`.
//!
//! A project of its own, on ports of its own, with volumes that go when the value is dropped.

mod checkout;
mod watch;

use std::ffi::OsStr;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::documents::repository;
use crate::process::{Finished, finish, finish_repeatable, finish_within};
use crate::wait::too_slow;

pub(crate) use checkout::Checkout;
pub(crate) use watch::Watch;

/// Takes the place of the checkout's `.env`.
const CHOICES: &str = "choices";

/// Longest wait for a container to be well.
const PATIENCE: Duration = Duration::from_secs(120);
/// Longest run of a script: a rolling restart waits for every replica of every broker.
const SCRIPT_PATIENCE: Duration = Duration::from_secs(900);
const POLL: Duration = Duration::from_millis(200);

/// Ports that nobody listens on, on any interface, from a place of this process's own. Below those that connections get: whoever has one
/// by the time that a container wants it, or had it a minute ago, keeps the container from starting.
fn free_ports() -> impl Iterator<Item = u16> {
    let first = 10_000 + u16::try_from(std::process::id() % 1_000).unwrap_or(0) * 20;
    (first..32_000).filter(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_ok())
}

/// A compose project that is up.
#[derive(Debug)]
pub struct Containers {
    project: String,
    image: String,
    kafka: SocketAddr,
    grpc: SocketAddr,
    http: SocketAddr,
    /// Holds the project's choices, and its secrets if it is secured.
    folder: TempDir,
    _watch: Watch,
}

/// How many containers a service has, where it is not what the file says.
pub type Scale<'a> = &'a [(&'a str, usize)];

impl Containers {
    /// A project that is not up yet. Its ports are free at this moment.
    pub fn prepare(project: &str, image: &str) -> Self {
        let mut ports = free_ports();
        let mut free = || SocketAddr::from((Ipv4Addr::LOCALHOST, ports.next().expect("a port")));
        let (kafka, grpc, http) = (free(), free(), free());
        let folder = TempDir::new().expect("a folder");
        fs::write(folder.path().join(CHOICES), "").expect("it is ours");
        Self {
            project: project.to_owned(),
            image: image.to_owned(),
            kafka,
            grpc,
            http,
            folder,
            _watch: Watch::start(project),
        }
    }

    /// Starts what is not running and waits until it serves; gives how long that took.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn up(&self, scale: Scale<'_>) -> Duration {
        let begun = Instant::now();
        let mut command = self.script("cluster");
        command.arg("up").arg("--no-recreate");
        for (service, count) in scale {
            command.arg("--scale").arg(format!("{service}={count}"));
        }
        expect_up(finish_repeatable(&mut command, b""));
        begun.elapsed()
    }

    /// Starts with a variable such as `THALWEG_SECURE=1`, as `make up SECURE=1` does.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn up_with(&self, name: &str, value: impl AsRef<OsStr>) {
        let mut command = self.script("cluster");
        expect_up(finish_within(command.arg("up").env(name, value), b"", SCRIPT_PATIENCE));
    }

    /// A file that the start of a secured project has made.
    pub fn secret(&self, name: &str) -> PathBuf {
        self.folder.path().join("secrets").join(name)
    }

    /// Stops and removes the containers; volumes are kept.
    pub fn down(&self) {
        finish(self.script("cluster").arg("down"), b"").expect_success();
    }

    /// Runs a script of the repository on this project.
    pub fn run_script(&self, name: &str, arguments: &[&str]) -> Finished {
        finish_within(self.script(name).args(arguments), b"", SCRIPT_PATIENCE)
    }

    /// Running containers of a service, in the order of their numbers.
    pub fn of(&self, service: &str) -> Vec<String> {
        let project = format!("label=com.docker.compose.project={}", self.project);
        let service = format!("label=com.docker.compose.service={service}");
        let number = "{{.Label \"com.docker.compose.container-number\"}} {{.ID}}";
        let arguments = ["ps", "--filter", &project, "--filter", &service, "--format", number];
        let listed = docker(&arguments);
        let mut numbered: Vec<(u32, String)> = listed
            .lines()
            .filter_map(|line| line.split_once(' '))
            .map(|(number, id)| (number.parse().unwrap_or(0), id.to_owned()))
            .collect();
        numbered.sort();
        numbered.into_iter().map(|(_, id)| id).collect()
    }

    /// Waits until a container's own health check is content.
    ///
    /// # Panics
    /// When it is not in time; shows the end of its log.
    pub fn wait_healthy(&self, container: &str) {
        let end = Instant::now() + PATIENCE;
        while docker(&["inspect", "--format", "{{.State.Health.Status}}", container]).trim()
            != "healthy"
        {
            if Instant::now() >= end {
                let log =
                    finish(Command::new("docker").args(["logs", "--tail", "20", container]), b"");
                too_slow(format_args!("{container} does not become healthy:\n{}", log.stderr));
            }
            std::thread::sleep(POLL);
        }
    }

    /// Every interface of the container is gone, until it is put back.
    pub fn disconnect(&self, container: &str) {
        docker(&["network", "disconnect", "--force", &self.network(), container]);
    }

    pub fn reconnect(&self, container: &str) {
        docker(&["network", "connect", &self.network(), container]);
    }

    /// `thalweg ARGUMENTS` in a container of the image, against the gateways.
    pub fn thalweg(&self, arguments: &[&str]) -> Finished {
        let network = self.network();
        let fixed =
            ["run", "--rm", "--network", &network, &self.image, "--bootstrap", "edge:50051"];
        finish(Command::new("docker").args(fixed).args(arguments), b"")
    }

    /// Where Kafka clients outside begin.
    pub fn kafka(&self) -> SocketAddr {
        self.kafka
    }

    pub fn grpc(&self) -> SocketAddr {
        self.grpc
    }

    pub fn http(&self) -> SocketAddr {
        self.http
    }

    pub fn image(&self) -> &str {
        &self.image
    }

    pub fn project(&self) -> &str {
        &self.project
    }

    /// The one that its containers are in.
    pub(crate) fn network(&self) -> String {
        format!("{}_default", self.project)
    }

    fn script(&self, name: &str) -> Command {
        let mut command = Command::new(repository().join("scripts").join(name));
        command
            .env("COMPOSE_ENV_FILES", self.folder.path().join(CHOICES))
            .env("THALWEG_PROJECT", &self.project)
            .env("THALWEG_IMAGE", &self.image)
            .env("THALWEG_SECRETS", self.secret(""))
            .env("THALWEG_KAFKA_PORT", self.kafka.port().to_string())
            .env("THALWEG_GRPC_PORT", self.grpc.port().to_string())
            .env("THALWEG_HTTP_PORT", self.http.port().to_string());
        command
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        // What is left over would be in the way of nobody but its owner.
        let _ = self.script("cluster").arg("destroy").output();
    }
}

/// The output of commands that must succeed. If they start a cluster, its wait for readiness depends on the machine's speed.
pub(crate) fn expect_up(finished: Finished) -> String {
    if let Some(late) = finished.stderr.lines().find(|line| line.contains("not ready after")) {
        too_slow(late);
    }
    finished.expect_success()
}

/// Runs `docker` to its end; gives its output.
///
/// # Panics
/// When it fails.
pub fn docker(arguments: &[&str]) -> String {
    finish(Command::new("docker").args(arguments), b"").expect_success()
}
