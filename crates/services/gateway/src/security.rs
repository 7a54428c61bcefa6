//! The Security service: changes go to the controller, questions are answered from the image and the audit log.
//!
//! The caller's permissions were checked before a method is reached (`rights.rs`).

mod audit;
mod quotas;
mod roles;
mod rules;
mod users;

use std::sync::Arc;

use thalweg_login::Authenticator;
use thalweg_metadata_core::access::{Altered, SecurityChange};
use thalweg_metadata_feed::rights as wire;
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::{Error, context_of};
use thalweg_types::ErrorCode;
use tonic::{Request, Response, Status};

use crate::admin::methods;
use crate::call::Call;
use crate::convert;
use crate::shared::Shared;

/// ACLs or members in one call.
const CHANGES_MAX: usize = 1_000;

/// Implements `thalweg.security.v1.Security`.
pub(crate) struct SecurityService {
    pub(crate) shared: Arc<Shared>,
    /// Decides which callers may send a password. If it is `None`, no caller may.
    pub(crate) authenticator: Option<Authenticator>,
}

methods! {
    impl proto::security_server::Security => SecurityService.shared;
    who_am_i(WhoAmIRequest) -> WhoAmIResponse = users::who_am_i;
    list_users(ListUsersRequest) -> ListUsersResponse = users::list;
    delete_user(DeleteUserRequest) -> DeleteUserResponse = users::delete;
    list_rules(ListRulesRequest) -> ListRulesResponse = rules::list;
    add_rules(AddRulesRequest) -> AddRulesResponse = rules::add;
    remove_rules(RemoveRulesRequest) -> RemoveRulesResponse = rules::remove;
    explain(ExplainRequest) -> ExplainResponse = rules::explain;
    list_roles(ListRolesRequest) -> ListRolesResponse = roles::list;
    alter_role(AlterRoleRequest) -> AlterRoleResponse = roles::alter;
    describe_authorization(DescribeAuthorizationRequest) -> DescribeAuthorizationResponse = describe_authorization;
    set_authorization(SetAuthorizationRequest) -> SetAuthorizationResponse = set_authorization;
    list_audit_events(ListAuditEventsRequest) -> ListAuditEventsResponse = audit::list;
    verify_audit(VerifyAuditRequest) -> VerifyAuditResponse = audit::verify;
    suggest_rules(SuggestRulesRequest) -> SuggestRulesResponse = audit::suggest;
    describe_quotas(DescribeQuotasRequest) -> DescribeQuotasResponse = quotas::describe;
    alter_quotas(AlterQuotasRequest) -> AlterQuotasResponse = quotas::alter;
    {
        async fn set_password(
            &self,
            request: Request<proto::SetPasswordRequest>,
        ) -> Result<Response<proto::SetPasswordResponse>, Status> {
            let call = Call { shared: Arc::clone(&self.shared), context: context_of(&request) };
            users::check_private(self.authenticator.as_ref(), &call.context.caller)?;
            Ok(Response::new(users::set_password(&call, request.into_inner()).await?))
        }
    }
}

async fn describe_authorization(
    call: &Call,
    _: proto::DescribeAuthorizationRequest,
) -> Result<proto::DescribeAuthorizationResponse, Error> {
    let image = call.image();
    Ok(proto::DescribeAuthorizationResponse {
        mode: wire::mode_of(&image),
        allow_everyone_if_no_acl_found: image.access().is_unnamed_open(),
    })
}

async fn set_authorization(
    call: &Call,
    request: proto::SetAuthorizationRequest,
) -> Result<proto::SetAuthorizationResponse, Error> {
    let image = call.image();
    alter_one(call, authorization_change(&request)?).await?;
    Ok(proto::SetAuthorizationResponse { previous_mode: wire::mode_of(&image) })
}

fn authorization_change(request: &proto::SetAuthorizationRequest) -> Result<SecurityChange, Error> {
    let Some(is_open) = request.allow_everyone_if_no_acl_found else {
        return Ok(SecurityChange::SetMode(wire::mode(request.mode)?));
    };
    convert::ensure(request.mode == 0, "set mode or allow_everyone_if_no_acl_found, not both")?;
    Ok(SecurityChange::SetUnnamedOpen(is_open))
}

/// One result for each change. Returns once this node has applied them.
async fn alter(
    call: &Call,
    changes: Vec<SecurityChange>,
) -> Result<Vec<Result<Altered, Error>>, Error> {
    let answer = call.shared.controller.alter_security(&call.context.caller, changes).await?;
    call.see(answer.index).await;
    Ok(answer.items)
}

async fn alter_one(call: &Call, change: SecurityChange) -> Result<Altered, Error> {
    let result = alter(call, vec![change]).await?.pop();
    result
        .ok_or_else(|| Error::new(ErrorCode::UnknownServerError, "the controller sent no result"))?
}
