//! A real S3 server, SeaweedFS, on loopback and behind a proxy that can be broken.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::client::clients_directory;
use crate::network::{Fault, Network, Party, Proxy};
use crate::ports::reserve_port;
use crate::process::Running;
use crate::skip::skip;
use crate::wait::wait_repeatable;

/// The one bucket that exists.
pub const BUCKET: &str = "thalweg";

/// The network is the server's own, so any party can stand for it.
const SERVER: Party = Party::Gateway(0);

/// Ends, and loses its objects, when it is dropped.
#[derive(Debug)]
pub struct S3 {
    _process: Running,
    network: Network,
    proxy: Proxy,
    directory: TempDir,
    /// No flag moves them into the directory.
    sockets: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    ReadWrite,
    ReadOnly,
    /// A known id with another secret.
    Wrong,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// Requests do not arrive until the trouble is over.
    Hang,
    /// Connections break, and new ones break at once.
    Cut,
    /// A request takes effect, and its connection breaks before the answer.
    LoseAnswers,
    /// Each request takes this much longer, whatever its size.
    Lag(Duration),
}

impl S3 {
    /// Takes about 17 seconds, nearly all of them idle. `None`, with a recorded skip, if SeaweedFS is not installed.
    ///
    /// # Panics
    /// If it does not become ready.
    pub fn start() -> Option<Self> {
        Self::start_in(&std::env::temp_dir())
    }

    /// The same, with its objects below `folder`.
    ///
    /// # Panics
    /// If it does not become ready.
    pub fn start_in(folder: &Path) -> Option<Self> {
        let program = clients_directory().join("seaweedfs/bin/weed");
        if !program.exists() {
            let thread = std::thread::current();
            skip(thread.name().unwrap_or("S3"), "no SeaweedFS: run scripts/dev/install-seaweedfs");
            return None;
        }
        let directory = TempDir::new_in(folder).expect("a temporary directory");
        write_keys(&directory);
        let mut command = Command::new(program);
        // It would read settings from the environment and the home directory, and listen on the machine's outer address.
        command.env_clear().env("HOME", directory.path()).current_dir(&directory);
        // A new master waits ten seconds before each further volume.
        command.env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
        command.args(["-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-master.electionTimeout=200ms"]);
        command.args(["-master.heartbeatInterval=50ms", "-master.volumeSizeLimitMB=4096"]);
        command.args(["-volume.max=64", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock"]);
        command.args([
            "-s3",
            "-s3.config=keys.json",
            "-s3.port.iceberg=0",
            "-s3.localSocket=s3.sock",
        ]);
        let (mut reserved, mut sockets) = (Vec::new(), Vec::new());
        let [_, _, filer, s3] = ["master", "volume", "filer", "s3"].map(|part| {
            let [http, grpc] = ["port", "port.grpc"].map(|flag| {
                let socket = reserve_port();
                let port = socket.local_addr().expect("it is bound").port();
                command.arg(format!("-{part}.{flag}={port}"));
                reserved.push(socket);
                SocketAddr::from((Ipv4Addr::LOCALHOST, port))
            });
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", grpc.port()));
            http
        });
        let log = directory.path().join("log");
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(File::create(&log).expect("the directory is writable"));
        let mut process = Running(command.spawn().expect("SeaweedFS starts"));

        // The first file makes the bucket, and shows that a volume takes writes.
        let file = format!("/buckets/{BUCKET}/ready");
        wait_repeatable("SeaweedFS serves", || {
            let has_ended = process.0.try_wait().is_ok_and(|status| status.is_some());
            assert!(
                !has_ended,
                "SeaweedFS ended: {}",
                fs::read_to_string(&log).unwrap_or_default()
            );
            succeeds(filer, "PUT", &file, "yes") && succeeds(s3, "GET", "/healthz", "")
        });
        // After its first volume, a new master takes no write for 15 seconds. That must not fall into the test.
        wait_repeatable("SeaweedFS has warmed up", || succeeds(filer, "PUT", &file, "still"));
        let network = Network::new();
        let proxy = network.proxy(SERVER);
        proxy.open(s3);
        Some(Self { _process: process, network, proxy, directory, sockets })
    }

    /// What gives a broker this bucket, by dotted names.
    pub fn settings(&self) -> [(&'static str, String); 3] {
        [
            ("bucket.url", format!("s3://{BUCKET}/tests")),
            ("bucket.endpoint", self.endpoint()),
            ("bucket.credentials_file", self.keys_file(Keys::ReadWrite).display().to_string()),
        ]
    }

    /// Of the proxy.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.proxy.address())
    }

    pub fn keys_file(&self, keys: Keys) -> PathBuf {
        self.directory.path().join(format!("{keys:?}"))
    }

    pub fn set(&self, trouble: Option<Trouble>) {
        self.network.heal();
        match trouble {
            None => {}
            Some(Trouble::Hang) => self.network.set(Party::Clients, SERVER, Fault::Hold),
            Some(Trouble::Cut) => self.network.set_between(Party::Clients, SERVER, Fault::Cut),
            Some(Trouble::LoseAnswers) => self.network.set(SERVER, Party::Clients, Fault::Cut),
            Some(Trouble::Lag(time)) => self.network.set(Party::Clients, SERVER, Fault::Lag(time)),
        }
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        for socket in &self.sockets {
            let _ = fs::remove_file(socket);
        }
    }
}

/// Nobody is an admin, for whom SeaweedFS would create any bucket that a put names.
fn write_keys(directory: &TempDir) {
    let write = |name: &str, text: String| {
        fs::write(directory.path().join(name), text).expect("the directory is writable");
    };
    for (keys, id, secret) in [
        (Keys::ReadWrite, "writer", "writer-secret"),
        (Keys::ReadOnly, "reader", "reader-secret"),
        (Keys::Wrong, "writer", "wrong-secret"),
    ] {
        let text =
            format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        write(&format!("{keys:?}"), text);
    }
    let identity = |id: &str, actions: &[&str]| {
        let credentials = json!([{ "accessKey": id, "secretKey": format!("{id}-secret") }]);
        json!({ "name": id, "credentials": credentials, "actions": actions })
    };
    let identities =
        [identity("writer", &["Read", "List", "Write"]), identity("reader", &["Read", "List"])];
    write("keys.json", json!({ "identities": identities }).to_string());
}

fn succeeds(address: SocketAddr, method: &str, path: &str, body: &str) -> bool {
    let mut status = [0; "HTTP/1.0 2".len()];
    let asked = TcpStream::connect(address).and_then(|mut stream| {
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let length = body.len();
        write!(stream, "{method} {path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}")?;
        stream.read_exact(&mut status)
    });
    asked.is_ok() && status.ends_with(b" 2")
}
