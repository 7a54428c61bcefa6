//! Changes of users, ACLs, roles, quotas and the authorization mode.

use std::sync::Arc;

use thalweg_metadata_core::access::{Altered, Requester, SecurityChange};
use thalweg_metadata_core::{Decision, Image, ItemResult};
use thalweg_metadata_feed::codec::{rule_to_proto, security_request_from_proto};
use thalweg_proto::internal::controller::v1 as proto;
use tonic::Status;

use super::Server;
use super::translate::{ToDetail as _, check_count};
use crate::error::unreadable;

pub(super) async fn alter(
    server: &Server,
    request: proto::AlterSecurityRequest,
) -> Result<proto::AlterSecurityResponse, Status> {
    let (requester, changes) = read(request)?;
    let policy = Arc::clone(&server.policy);
    let voids_pass = changes.iter().any(|change| matches!(change, SecurityChange::VoidPass(..)));
    let time = server.time.agree(&server.quorum).filter(|_| voids_pass).map(|time| time.agreed());
    let decide = move |image: &Image| {
        let removals = time.map(|time| image.ended_passes_removed(time)).unwrap_or_default();
        let decided = image.with(&removals).decide_alter_security(&requester, &changes, &policy);
        Ok(Decision { records: [removals, decided.records].concat(), response: decided.response })
    };
    let (index, results) =
        server.calls.decide(decide).await.map_err(|error| server.status(error))?;
    let results = results.into_iter().map(result).collect();
    Ok(proto::AlterSecurityResponse { results, index: index.0 })
}

pub(super) fn read(
    request: proto::AlterSecurityRequest,
) -> Result<(Requester, Vec<SecurityChange>), Status> {
    check_count(request.changes.len())?;
    check_count(request.groups.len())?;
    security_request_from_proto(request).map_err(|error| unreadable(&error).into())
}

fn result(result: ItemResult<Altered>) -> proto::SecurityResult {
    match result {
        Ok(Altered { is_changed, removed_rules }) => proto::SecurityResult {
            error: None,
            changed: is_changed,
            removed_rules: removed_rules.iter().map(rule_to_proto).collect(),
        },
        Err(refusal) => proto::SecurityResult { error: refusal.to_detail(), ..Default::default() },
    }
}
