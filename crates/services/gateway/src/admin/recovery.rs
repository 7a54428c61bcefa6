//! Recovery after the controllers were restored from older copies: the active controller does it, and this node audits it.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::LogIndex;

use super::cluster::BROKERS_MAX;
use crate::convert;
use crate::shared::Shared;

/// The timeout is long because a recovery changes every partition.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(120);

pub(super) async fn recover(
    shared: &Shared,
    request: proto::RecoverRequest,
    context: &CallContext,
) -> Result<proto::RecoverResponse, Error> {
    convert::at_most("the number of brokers in without", request.without.len(), BROKERS_MAX)?;
    if request.execute {
        // It replaces the users and the members of `admin` too.
        shared.rights(context)?.check_admin("recover the metadata")?;
    }
    let controller = shared.controller_for(context, RECOVERY_TIME_MAX);
    let answer = controller.call_recovery(&context.caller, request).await?;
    shared.see(LogIndex(answer.index), context.deadline).await;
    Ok(proto::RecoverResponse { recovery: answer.recovery })
}
