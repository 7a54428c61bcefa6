//! Checks for listeners that unauthenticated clients can use, for keys that other accounts can read, and the certificate that the node
//! shows to other nodes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use thalweg_doctor::Finding;
use thalweg_rpc::nodes::NodeTls;
use thalweg_settings::{OpenListeners, SecretSource, Service, Settings};
use thalweg_tls::FileError;

const CHECK: &str = "security";

/// The same threshold as that of the first warning in the node's log.
const DAYS_LEFT_MIN: i64 = 30;

pub(super) fn judge(
    settings: &Settings,
    service: Service,
    tls: &Result<Option<NodeTls>, FileError>,
) -> Vec<Finding> {
    let is_accepted = settings.security.open == OpenListeners::Accept;
    let open = settings.open_listeners(service).into_iter().map(|open| {
        if is_accepted {
            Finding::note(CHECK, open.to_string(), "keep it on a private network")
        } else {
            Finding::warning(CHECK, open.to_string(), open.remedy)
        }
    });
    let certificate = match tls {
        Ok(tls) => tls.as_ref().map(|tls| expiry(tls.node().figures().expires_at)),
        Err(error) => Some(Finding::error(
            CHECK,
            error.to_string(),
            "give the node nodes.pem and its role's file from `thalweg security init`",
        )),
    };
    let exposed = secret_files(settings, service).filter(|path| is_readable_by_all(path));
    let exposed = exposed.map(|path| {
        let what = format!("every account of this machine can read {}", path.display());
        Finding::warning(CHECK, what, "run `chmod o-rwx` on it or on its directory")
    });
    open.chain(exposed).chain(certificate).collect()
}

/// A certificate's file has the key too, unless another is named.
fn secret_files(settings: &Settings, service: Service) -> impl Iterator<Item = PathBuf> {
    let (tls, security) = (&settings.tls, &settings.security);
    let for_clients = tls.key_file.as_ref().or(tls.certificate_file.as_ref()).cloned();
    let of_role = || Some(security.nodes_file.as_ref()?.with_file_name(format!("{service}.pem")));
    let for_nodes =
        security.key_file.as_ref().or(security.certificate_file.as_ref()).cloned().or_else(of_role);
    let first_user = match &security.first_user {
        Some(SecretSource::File(path)) => Some(path.clone()),
        Some(SecretSource::Variable(_)) | None => None,
    };
    [for_clients, for_nodes, first_user].into_iter().flatten()
}

fn is_readable_by_all(file: &Path) -> bool {
    let grants = |path: &Path, bit: u32| {
        fs::metadata(path).is_ok_and(|found| found.permissions().mode() & bit != 0)
    };
    fs::canonicalize(file).is_ok_and(|file| {
        grants(&file, 0o004) && file.ancestors().skip(1).all(|folder| grants(folder, 0o001))
    })
}

fn expiry(expires_at: Timestamp) -> Finding {
    let days = expires_at.duration_since(Timestamp::now()).as_hours() / 24;
    let what = format!("the certificate for other nodes is valid for {days} more days");
    if days < DAYS_LEFT_MIN {
        Finding::warning(CHECK, what, "replace it; see `thalweg security renew`")
    } else {
        Finding::ok(CHECK, what)
    }
}
