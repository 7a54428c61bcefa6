//! Checks for listeners that unauthenticated clients can use, and checks the certificate that the node shows to other nodes.

use jiff::Timestamp;
use thalweg_doctor::Finding;
use thalweg_rpc::nodes::NodeTls;
use thalweg_settings::{OpenListeners, Service, Settings};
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
    open.chain(certificate).collect()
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
