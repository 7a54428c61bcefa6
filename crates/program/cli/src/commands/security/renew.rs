//! `thalweg security renew`: new certificates from the CA that clients already trust.

use thalweg_tls::{Authority, hosts_in};

use super::arguments::Renew;
use super::{certificates, files, incomplete, roots};
use crate::client::Failure;

pub(super) fn run(renew: &Renew) -> Result<(), Failure> {
    let directory = &renew.directory;
    if let Some(step) = renew.roots {
        return roots::take(step, directory);
    }
    let root = Authority::load(&directory.join("ca.pem"), &directory.join("ca.key"));
    let root = root.map_err(incomplete)?;
    let hosts = if renew.hosts.is_empty() {
        hosts_in(&directory.join("server.pem")).map_err(incomplete)?
    } else {
        renew.hosts.clone()
    };
    if hosts.is_empty() {
        return Err(Failure::Usage("server.pem names no host; give them with --host".to_owned()));
    }
    let (new, end) = certificates(&root, &hosts, &renew.clients)?;
    files::replace(directory, &new)?;
    eprintln!("the certificate for {} expires on {}", hosts.join(", "), end.strftime("%F"));
    Ok(())
}
