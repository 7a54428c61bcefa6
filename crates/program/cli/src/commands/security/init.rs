//! `thalweg security init`: a new directory, and the settings that use it.

use std::io::Write as _;
use std::path::Path;

use thalweg_env::{OsRandom, Random as _};

use super::arguments::Init;
use super::files::{self, NewFile, at};
use super::{CERTIFICATE_DAYS, certificates, root, roots};
use crate::client::Failure;
use crate::pipes::Stdout;

const FIRST_USER: &str = "first-user";

pub(super) fn run(init: &Init) -> Result<(), Failure> {
    let root = root("client")?;
    let mut new = vec![
        NewFile::shared("ca.pem", root.root().certificate.clone()),
        NewFile::private("ca.key", root.root().key.clone()),
    ];
    new.extend(certificates(&root, &init.hosts, &init.clients)?.0);
    new.extend(roots::first()?);
    if let Some(name) = &init.first_user {
        // Digits and letters need no quoting in any client's configuration.
        let password = format!("{:032x}", OsRandom.next_u128());
        new.push(NewFile::private(FIRST_USER, format!("{name}:{password}\n")));
        new.push(NewFile::private(format!("{name}.password"), password + "\n"));
    }
    let directory = std::path::absolute(&init.directory).map_err(at(&init.directory))?;
    files::create(&directory, &new)?;
    eprintln!("the certificates expire in {CERTIFICATE_DAYS} days; give ca.pem to the clients");
    if init.first_user.is_some() {
        eprintln!("a cluster that exists already enforces ACLs only after `thalweg acl mode on`");
    }
    Ok(Stdout.write_all(settings(&directory, init).as_bytes())?)
}

/// One configuration file for every service.
fn settings(directory: &Path, init: &Init) -> String {
    // A JSON string is also a TOML string.
    let quoted = |prefix: &str, name: &str| {
        serde_json::Value::from(format!("{prefix}{}", directory.join(name).display()))
    };
    let file = |key: &str, name: &str| format!("{key} = {}\n", quoted("", name));
    let mut text = "[tls]\n".to_owned();
    text += &file("certificate_file", "server.pem");
    text += &file("key_file", "server.key");
    if !init.clients.is_empty() {
        text += &file("client_ca_file", "ca.pem");
        text += "client_certificate = \"required\"\n";
    }
    text += "\n[security]\n# A cluster that runs without it needs one rolling restart at \"migrate\" first.\n";
    text += "internal = \"require\"\n";
    text += &file("nodes_file", roots::ALL);
    if init.first_user.is_some() {
        text += &format!("first_user = {}\n", quoted("file:", FIRST_USER));
    }
    let protocol = if init.first_user.is_some() { "SASL_SSL" } else { "SSL" };
    for listener in ["broker.kafka", "coordinator.kafka", "gateway.kafka", "gateway.grpc"] {
        text += &format!("\n[{listener}]\nprotocol = \"{protocol}\"\n");
    }
    text
}
