//! What the caller may see and do. A command asks before it changes something, or judges the whole from a list.

use thalweg_doctor::View;
use thalweg_proto::security::v1 as security;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::{ResourceType, Right};

use super::{Failure, Server};

impl Server {
    /// Prints the [gap](View::gap) on standard error, so that scripts can still read the rest.
    pub(crate) fn tell_gap(&self, view: View, things: &str) {
        if let Some(gap) = view.gap(things) {
            eprintln!("thalweg: {gap}");
        }
    }

    /// Fails as a call would that needs this permission, but leaves no refusal in the audit log.
    pub(crate) async fn check_right(&self, right: Right<'_>) -> Result<(), Failure> {
        let code = match right.resource {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        };
        self.refusal(right).await?.map_or(Ok(()), |reason| {
            let error = Error::new(code, reason).not_applied();
            Err(Failure::Refused { what: String::new(), error })
        })
    }

    /// Why the caller lacks this permission, if it does.
    pub(crate) async fn refusal(&self, right: Right<'_>) -> Result<Option<String>, Failure> {
        let request = security::ExplainRequest {
            operation: right.operation.code().into(),
            resource_type: right.resource.code().into(),
            name: right.name.to_owned(),
            ..Default::default()
        };
        let answer = self.answer(self.security().explain(request).await)?;
        Ok((!answer.allowed && answer.mode() == security::Mode::On).then_some(answer.reason))
    }

    /// Whether no ACL limits the caller, so that no single permission has to be asked for.
    pub(crate) async fn is_unlimited(&self) -> bool {
        thalweg_doctor::is_unlimited(&mut self.security()).await
    }
}
