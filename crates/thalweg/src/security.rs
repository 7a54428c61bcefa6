//! `thalweg security init`: the certificates for TLS between clients and servers.
//!
//! ```text
//! DIRECTORY/            0700
//!   ca.pem              0444  the root that clients trust, and that signs their certificates
//!   ca.key              0400  its key; no server needs it
//!   server.pem          0444  the certificate of all listeners
//!   server.key          0444  its key
//!   client-NAME.pem     0400  a client's key and certificate
//! ```
//!
//! The directory's mode protects `server.key`. The file itself is readable, because a container mounts it as it is and runs as another
//! user. No file is named after a node's role, and other files in the directory are left alone.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use thalweg_tls::{Authority, IssueError, Usage};

use crate::cli::security::{Init, Security};
use crate::client::Failure;

const ROOT_DAYS: i64 = 3650;

/// Apple's systems reject a server certificate that is valid for over 825 days.
const CERTIFICATE_DAYS: i64 = 730;

const SHARED: u32 = 0o444;
const PRIVATE: u32 = 0o400;

/// Name, mode and content.
type NewFile = (String, u32, String);

pub(crate) async fn run(Security::Init(init): Security) -> Result<(), Failure> {
    let files = issue(&init).map_err(|error| Failure::Incomplete(error.to_string()))?;
    let directory = std::path::absolute(&init.directory).map_err(at(&init.directory))?;
    prepare(&directory, &files)?;
    write_all(&directory, &files)?;

    let names: Vec<_> = files.iter().map(|(name, ..)| name.as_str()).collect();
    eprintln!("created in {}: {}", directory.display(), names.join(", "));
    eprintln!("the certificates expire in {CERTIFICATE_DAYS} days; give ca.pem to the clients");
    Ok(io::stdout().write_all(settings(&directory, !init.clients.is_empty()).as_bytes())?)
}

fn issue(init: &Init) -> Result<Vec<NewFile>, IssueError> {
    let now = Timestamp::now();
    // From yesterday on, for machines whose clocks are behind.
    let days = |days: i64| {
        now - SignedDuration::from_hours(24)..now + SignedDuration::from_hours(24 * days)
    };
    // Clients find a root by its name, so two clusters' roots must differ in it.
    let authority = Authority::new(&format!("Thalweg client root {now}"), days(ROOT_DAYS))?;
    let server = authority.issue("Thalweg", Usage::Server(&init.hosts), days(CERTIFICATE_DAYS))?;
    let mut files = vec![
        ("ca.pem".to_owned(), SHARED, authority.root().certificate.clone()),
        ("ca.key".to_owned(), PRIVATE, authority.root().key.clone()),
        ("server.pem".to_owned(), SHARED, server.certificate),
        ("server.key".to_owned(), SHARED, server.key),
    ];
    for name in init.clients.iter().collect::<BTreeSet<_>>() {
        let client = authority.issue(name, Usage::Client, days(CERTIFICATE_DAYS))?;
        files.push((format!("client-{name}.pem"), PRIVATE, client.together()));
    }
    Ok(files)
}

/// Makes sure that the directory exists, is private and has none of the files.
fn prepare(directory: &Path, files: &[NewFile]) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(at(directory))?;
    let mut paths = files.iter().map(|(name, ..)| directory.join(name));
    if let Some(path) = paths.find(|path| path.symlink_metadata().is_ok()) {
        let path = path.display();
        return Err(Failure::Usage(format!("{path} exists already; choose another directory")));
    }
    if fs::metadata(directory).map_err(at(directory))?.permissions().mode() & 0o077 != 0 {
        return Err(Failure::Usage(format!(
            "other users can open {}; run `chmod 700` on it, or name a new directory",
            directory.display()
        )));
    }
    Ok(())
}

/// All files or none, so that the command can be run again after a failure.
fn write_all(directory: &Path, files: &[NewFile]) -> Result<(), Failure> {
    let mut created = Vec::new();
    let written = files.iter().try_for_each(|(name, mode, content)| {
        let path = directory.join(name);
        let opened = OpenOptions::new().write(true).create_new(true).mode(*mode).open(&path);
        let mut file = opened.map_err(at(&path))?;
        created.push(path.clone());
        file.write_all(content.as_bytes())
            // The umask may have taken rights away.
            .and_then(|()| file.set_permissions(fs::Permissions::from_mode(*mode)))
            .and_then(|()| file.sync_all())
            .map_err(at(&path))
    });
    if written.is_err() {
        for path in created {
            let _ = fs::remove_file(path);
        }
    }
    written
}

/// A configuration file that turns TLS on for every service.
fn settings(directory: &Path, has_clients: bool) -> String {
    // A JSON string is also a TOML string.
    let path = |name| serde_json::Value::from(directory.join(name).to_string_lossy());
    let mut text = format!(
        "[tls]\ncertificate_file = {}\nkey_file = {}\n",
        path("server.pem"),
        path("server.key")
    );
    if has_clients {
        text +=
            &format!("client_ca_file = {}\nclient_certificate = \"required\"\n", path("ca.pem"));
    }
    for listener in ["broker.kafka", "coordinator.kafka", "gateway.kafka", "gateway.grpc"] {
        text += &format!("\n[{listener}]\nprotocol = \"SSL\"\n");
    }
    text
}

fn at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |source| Failure::File { path: path.display().to_string(), source }
}
