//! Recovery after the controllers were restored from older copies: the active controller does it, and this node audits it.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::LogIndex;

use super::cluster::BROKERS_MAX;
use crate::call::Call;
use crate::convert;

/// The timeout is long because a recovery changes every partition.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(120);

pub(super) async fn recover(
    call: &Call,
    request: proto::RecoverRequest,
) -> Result<proto::RecoverResponse, Error> {
    convert::at_most("the number of brokers in without", request.without.len(), BROKERS_MAX)?;
    if request.execute {
        // It replaces the users and the members of `admin` too.
        call.rights()?.check_admin("recover the metadata")?;
    }
    let controller = call.controller_within(RECOVERY_TIME_MAX);
    let answer = controller.call_recovery(&call.context.caller, request).await?;
    call.see(LogIndex(answer.index)).await;
    Ok(proto::RecoverResponse { recovery: answer.recovery })
}
