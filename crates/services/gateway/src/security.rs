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
use thalweg_metadata_core::access::{Altered, Rule, SecurityChange, SecurityFact};
use thalweg_metadata_core::{Image, Record};
use thalweg_metadata_feed::rights as wire;
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::{CallContext, Error, context_of};
use thalweg_types::ErrorCode;
use tonic::{Request, Response, Status};

use crate::shared::Shared;

/// ACLs or members in one call.
const CHANGES_MAX: usize = 1_000;

/// Implements `thalweg.security.v1.Security`.
pub(crate) struct SecurityService {
    pub(crate) shared: Arc<Shared>,
    /// Decides which callers may send a password. If it is `None`, no caller may.
    pub(crate) authenticator: Option<Authenticator>,
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl proto::security_server::Security for SecurityService {
    async fn who_am_i(
        &self,
        request: Request<proto::WhoAmIRequest>,
    ) -> Answer<proto::WhoAmIResponse> {
        Ok(Response::new(users::who_is(&self.shared.feed.image(), &context_of(&request).caller)))
    }

    async fn list_users(
        &self,
        _: Request<proto::ListUsersRequest>,
    ) -> Answer<proto::ListUsersResponse> {
        Ok(Response::new(users::list(&self.shared.feed.image())))
    }

    async fn set_password(
        &self,
        request: Request<proto::SetPasswordRequest>,
    ) -> Answer<proto::SetPasswordResponse> {
        let context = context_of(&request);
        users::check_private(self.authenticator.as_ref(), &context.caller)?;
        Ok(Response::new(users::set_password(&self.shared, request.into_inner(), &context).await?))
    }

    async fn delete_user(
        &self,
        request: Request<proto::DeleteUserRequest>,
    ) -> Answer<proto::DeleteUserResponse> {
        let context = context_of(&request);
        Ok(Response::new(users::delete(&self.shared, request.into_inner(), &context).await?))
    }

    async fn list_rules(
        &self,
        request: Request<proto::ListRulesRequest>,
    ) -> Answer<proto::ListRulesResponse> {
        Ok(Response::new(rules::list(&self.shared.feed.image(), request.into_inner())?))
    }

    async fn add_rules(
        &self,
        request: Request<proto::AddRulesRequest>,
    ) -> Answer<proto::AddRulesResponse> {
        let context = context_of(&request);
        let rules = request.into_inner().rules;
        let results = rules::change(&self.shared, rules, SecurityChange::AddRule, &context).await?;
        Ok(Response::new(proto::AddRulesResponse { results }))
    }

    async fn remove_rules(
        &self,
        request: Request<proto::RemoveRulesRequest>,
    ) -> Answer<proto::RemoveRulesResponse> {
        let context = context_of(&request);
        let rules = request.into_inner().rules;
        let remove = |rule: Rule| SecurityChange::RemoveRules((&rule).into());
        let results = rules::change(&self.shared, rules, remove, &context).await?;
        Ok(Response::new(proto::RemoveRulesResponse { results }))
    }

    async fn explain(
        &self,
        request: Request<proto::ExplainRequest>,
    ) -> Answer<proto::ExplainResponse> {
        let caller = context_of(&request).caller;
        Ok(Response::new(rules::explain(&self.shared, request.get_ref(), &caller)?))
    }

    async fn list_roles(
        &self,
        _: Request<proto::ListRolesRequest>,
    ) -> Answer<proto::ListRolesResponse> {
        Ok(Response::new(roles::list(&self.shared.feed.image())))
    }

    async fn alter_role(
        &self,
        request: Request<proto::AlterRoleRequest>,
    ) -> Answer<proto::AlterRoleResponse> {
        let context = context_of(&request);
        Ok(Response::new(roles::alter(&self.shared, request.into_inner(), &context).await?))
    }

    async fn describe_authorization(
        &self,
        _: Request<proto::DescribeAuthorizationRequest>,
    ) -> Answer<proto::DescribeAuthorizationResponse> {
        let image = self.shared.feed.image();
        Ok(Response::new(proto::DescribeAuthorizationResponse {
            mode: wire::mode_of(&image),
            allow_everyone_if_no_acl_found: image.access().is_unnamed_open(),
        }))
    }

    async fn set_authorization(
        &self,
        request: Request<proto::SetAuthorizationRequest>,
    ) -> Answer<proto::SetAuthorizationResponse> {
        let image = self.shared.feed.image();
        let previous_mode = wire::mode_of(&image);
        let change = authorization_change(&image, request.get_ref())?;
        alter_one(&self.shared, change, &context_of(&request)).await?;
        Ok(Response::new(proto::SetAuthorizationResponse { previous_mode }))
    }

    async fn list_audit_events(
        &self,
        request: Request<proto::ListAuditEventsRequest>,
    ) -> Answer<proto::ListAuditEventsResponse> {
        Ok(Response::new(audit::list(&self.shared, request.into_inner()).await?))
    }

    async fn verify_audit(
        &self,
        _: Request<proto::VerifyAuditRequest>,
    ) -> Answer<proto::VerifyAuditResponse> {
        Ok(Response::new(audit::verify(&self.shared).await?))
    }

    async fn suggest_rules(
        &self,
        request: Request<proto::SuggestRulesRequest>,
    ) -> Answer<proto::SuggestRulesResponse> {
        Ok(Response::new(audit::suggest(&self.shared, request.into_inner()).await?))
    }

    async fn describe_quotas(
        &self,
        _: Request<proto::DescribeQuotasRequest>,
    ) -> Answer<proto::DescribeQuotasResponse> {
        Ok(Response::new(quotas::describe(&self.shared.feed.image())))
    }

    async fn alter_quotas(
        &self,
        request: Request<proto::AlterQuotasRequest>,
    ) -> Answer<proto::AlterQuotasResponse> {
        let context = context_of(&request);
        alter_one(&self.shared, quotas::change(request.into_inner())?, &context).await?;
        Ok(Response::new(proto::AlterQuotasResponse {}))
    }
}

fn authorization_change(
    image: &Image,
    request: &proto::SetAuthorizationRequest,
) -> Result<SecurityChange, Error> {
    let Some(is_open) = request.allow_everyone_if_no_acl_found else {
        return Ok(SecurityChange::SetMode(wire::mode(request.mode)?));
    };
    if request.mode != 0 {
        return Err(Error::invalid_request("set mode or allow_everyone_if_no_acl_found, not both"));
    }
    // A controller of release 0.2.0 could not read the change, and so could not say what it needs.
    let checked = image.check_levels(&[Record::Security(SecurityFact::UnnamedOpenSet(is_open))]);
    checked.map_err(|error| Error::new(error.code(), error.to_string()).not_applied())?;
    Ok(SecurityChange::SetUnnamedOpen(is_open))
}

/// One result for each change. Returns once this node has applied them.
async fn alter(
    shared: &Shared,
    changes: Vec<SecurityChange>,
    context: &CallContext,
) -> Result<Vec<Result<Altered, Error>>, Error> {
    let answer = shared.controller.alter_security(&context.caller, changes).await?;
    shared.see(answer.index, context.deadline).await;
    Ok(answer.items)
}

async fn alter_one(
    shared: &Shared,
    change: SecurityChange,
    context: &CallContext,
) -> Result<Altered, Error> {
    let result = alter(shared, vec![change], context).await?.pop();
    result
        .ok_or_else(|| Error::new(ErrorCode::UnknownServerError, "the controller sent no result"))?
}
