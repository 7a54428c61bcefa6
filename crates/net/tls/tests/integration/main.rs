//! Files, handshakes and reloads, on connections in memory.

mod files;
mod handshakes;
mod nodes;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use tempfile::TempDir;
use thalweg_tls::{Authority, ClientCertificates, FileError, Issued, Server, ServerFiles, Usage};

const DAY: i64 = 86_400;

/// A root, and a folder with `ca.pem`, `server.pem` and `server.key`.
struct Folder {
    directory: TempDir,
    authority: Authority,
}

/// From and to so many seconds from now.
fn seconds(from: i64, to: i64) -> Range<Timestamp> {
    let at = |seconds| Timestamp::now() + SignedDuration::from_secs(seconds);
    at(from)..at(to)
}

impl Folder {
    fn new() -> Self {
        let authority = Authority::new("root", seconds(-9 * DAY, 99 * DAY)).expect("a root");
        let folder = Self { directory: TempDir::new().expect("a folder"), authority };
        folder.write("ca.pem", &folder.authority.root().certificate);
        folder.install(&folder.server_pair(seconds(-DAY, 90 * DAY)));
        folder
    }

    fn server_pair(&self, validity: Range<Timestamp>) -> Issued {
        let hosts = ["localhost".to_owned()];
        self.authority.issue("server", Usage::Server(&hosts), validity).expect("a certificate")
    }

    fn install(&self, pair: &Issued) {
        self.write("server.pem", &pair.certificate);
        self.write("server.key", &pair.key);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        std::fs::write(self.path(name), content).expect("writes");
        self.path(name)
    }

    fn load(&self, is_required: bool) -> Result<Arc<Server>, FileError> {
        Server::load(ServerFiles {
            certificate: self.path("server.pem"),
            key: self.path("server.key"),
            clients: Some(ClientCertificates { roots: self.path("ca.pem"), is_required }),
        })
    }
}
