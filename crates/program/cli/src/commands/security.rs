//! `thalweg security init | renew`: everything that a cluster needs to be secured, as files.
//!
//! ```text
//! DIRECTORY/            0700
//!   ca.pem              0444  the root that clients trust, and that signs their certificates
//!   ca.key              0400  its key; no server needs it
//!   server.pem          0444  the certificate of all listeners for clients
//!   server.key          0400  its key
//!   client-NAME.pem     0400  a client's key and certificate
//!   nodes.pem           0444  the roots of all roles
//!   ROLE.pem            0400  one role's root, with its key
//!   ROLE.next.pem       0400  its successor, while the roots are being replaced
//!   first-user          0400  NAME:PASSWORD, for controllers
//!   NAME.password       0400  that password, for its user
//! ```
//!
//! A copy of a key is thus as private as the key. A file that is replaced keeps its mode, because its owner may have opened it to a
//! container's user. Other files in the directory are left alone.

pub(crate) mod arguments;
mod files;
mod init;
mod renew;
mod roots;

use std::collections::BTreeSet;
use std::ops::Range;

use jiff::{SignedDuration, Timestamp};
use thalweg_tls::{Authority, Usage};

use crate::client::Failure;
use arguments::Security;
use files::NewFile;

const ROOT_DAYS: i64 = 3650;

/// Apple's systems reject a server certificate that is valid for over 825 days.
const CERTIFICATE_DAYS: i64 = 730;

pub(crate) async fn run(command: Security) -> Result<(), Failure> {
    match command {
        Security::Init(arguments) => init::run(&arguments),
        Security::Renew(arguments) => renew::run(&arguments),
    }
}

/// A new CA for `purpose`.
fn root(purpose: &str) -> Result<Authority, Failure> {
    // Peers find a CA by its name, so two CAs must have different names.
    let name = format!("Thalweg {purpose} root {:.6}", Timestamp::now());
    Authority::new(&name, days(ROOT_DAYS)).map_err(incomplete)
}

/// The certificate of the servers and those of `clients`, and when they expire.
fn certificates(
    root: &Authority,
    hosts: &[String],
    clients: &[String],
) -> Result<(Vec<NewFile>, Timestamp), Failure> {
    let Range { start, end } = days(CERTIFICATE_DAYS);
    let end = end.min(root.expires_at());
    let issue = |name, usage| root.issue(name, usage, start..end).map_err(incomplete);
    let server = issue("Thalweg", Usage::Server(hosts))?;
    let mut files = vec![
        NewFile::shared("server.pem", server.certificate),
        NewFile::private("server.key", server.key),
    ];
    for name in clients.iter().collect::<BTreeSet<_>>() {
        let client = issue(name, Usage::Client)?;
        files.push(NewFile::private(format!("client-{name}.pem"), client.together()));
    }
    Ok((files, end))
}

/// From yesterday on, for machines whose clocks are behind.
fn days(days: i64) -> Range<Timestamp> {
    let now = Timestamp::now();
    now - SignedDuration::from_hours(24)..now + SignedDuration::from_hours(24 * days)
}

fn incomplete(error: impl ToString) -> Failure {
    Failure::Incomplete(error.to_string())
}
