//! `thalweg security`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The longest common name of a certificate (RFC 5280).
const NAME_BYTES_MAX: usize = 64;

#[derive(Debug, Subcommand)]
pub(crate) enum Security {
    /// Make the certificates for clients and nodes, and a first user.
    Init(Init),
    /// Replace certificates that `init` made.
    Renew(Renew),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg security init secrets --host kafka.example.com --host 192.0.2.7
  thalweg security init secrets --host localhost --first-user admin
  thalweg security init secrets --host localhost --client alice

The command needs no server, overwrites nothing, and prints the settings that
use the new files.")]
pub(crate) struct Init {
    /// Directory for the files. Created if missing.
    pub(crate) directory: PathBuf,
    /// Host name or IP address that clients connect to; may be repeated. Name every advertised host.
    #[arg(long = "host", value_name = "NAME", required = true, num_args = 1.., value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// Also make a client certificate with this name; may be repeated.
    #[arg(long = "client", value_name = "NAME", value_parser = client)]
    pub(crate) clients: Vec<String>,
    /// Also make a password for a first user with this name, and require clients to authenticate.
    #[arg(long, value_name = "NAME", value_parser = client)]
    pub(crate) first_user: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg security renew secrets
  thalweg security renew secrets --client alice
  thalweg security renew secrets --roots add

Servers and nodes use changed files without a restart. Give the files to every
node before the next step of --roots.")]
pub(crate) struct Renew {
    /// Directory that `init` made.
    pub(crate) directory: PathBuf,
    /// Host of the new server certificate; may be repeated [default: those of the old one].
    #[arg(long = "host", value_name = "NAME", num_args = 1.., value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// Also make or replace the client certificate with this name; may be repeated.
    #[arg(long = "client", value_name = "NAME", value_parser = client)]
    pub(crate) clients: Vec<String>,
    /// Instead, run one step of rotating the CAs of the nodes.
    #[arg(long, value_name = "STEP", conflicts_with_all = ["hosts", "clients"])]
    pub(crate) roots: Option<RootsStep>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum RootsStep {
    /// Make new CAs, and trust them as well as the old ones.
    Add,
    /// Sign with the new CAs.
    Switch,
    /// Stop trusting the old CAs.
    Drop,
}

fn host(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let is_label = |label: &str| (1..64).contains(&label.len()) && label.bytes().all(is_plain);
    let is_name = text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label);
    match text.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        Ok(address) if address.is_unspecified() => Err("name an address that clients connect to"),
        Ok(address) => Ok(address.to_string()),
        Err(_) if is_name => Ok(text.to_lowercase()),
        Err(_) => Err("expected a host name or an IP address, without a port"),
    }
}

fn client(text: &str) -> Result<String, String> {
    let is_allowed = |byte| is_plain(byte) || matches!(byte, b'.' | b'@');
    if (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed) {
        Ok(text.to_owned())
    } else {
        Err(format!("expected 1 to {NAME_BYTES_MAX} letters, digits, '.', '@', '_' and '-'"))
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}
