//! The error that explains to a client why it is not authorized.
//!
//! The message depends only on the request and the ACLs, never on whether the resource exists (S3).

use thalweg_metadata_core::access::Verdict;
use thalweg_rpc::Error;
use thalweg_types::access::{Operation, ResourceType, Right};
use thalweg_types::{ErrorCode, Identity, TopicId};

use super::advice::{allow_command, remove_command, transact_command};

/// Most bytes of a resource name that are quoted back to the client.
const NAME_BYTES_MAX: usize = 255;

/// Nothing of the refused part of a request was applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: ErrorCode,
    /// For a missing permission: the ACL that decided, and the command that changes it.
    pub message: String,
}

impl Refusal {
    /// For a `verdict` that does not allow `right`.
    pub fn of(identity: &Identity, right: Right<'_>, verdict: &Verdict) -> Self {
        let (reason, advice) = match verdict.rule() {
            Some(deny) => (
                format!("refused by the ACL: {deny}"),
                remove_command(deny).map(|command| format!("; to remove the ACL: {command}")),
            ),
            // A producer meets Describe first, when it looks for its coordinator. Write includes that.
            None if right.resource == ResourceType::TransactionalId
                && matches!(right.operation, Operation::Describe | Operation::Write) =>
            {
                (
                    "no ACL allows it".to_owned(),
                    transact_command(&identity.principal, right.name)
                        .map(|command| format!("; to allow its transactions: {command}")),
                )
            }
            None => (
                "no ACL allows it".to_owned(),
                allow_command(&identity.principal, right)
                    .map(|command| format!("; to allow it: {command}")),
            ),
        };
        let name = &right.name[..right.name.floor_char_boundary(NAME_BYTES_MAX)];
        let (principal, shown) = (identity.principal.escape_debug(), Right { name, ..right });
        let message = format!("{principal} lacks {shown}: {reason}{}", advice.unwrap_or_default());
        Self { code: code_of(right.resource), message }
    }

    /// For a client that knows the id, but must not learn the name.
    pub(super) fn by_topic_id(identity: &Identity, operation: Operation, id: TopicId) -> Self {
        let message = format!(
            "{} lacks {operation} on the topic with id {id}; `thalweg acl explain` shows why",
            identity.principal.escape_debug()
        );
        Self { code: ErrorCode::TopicAuthorizationFailed, message }
    }

    pub(super) fn not_admin(identity: &Identity, action: &str) -> Self {
        let principal = identity.principal.escape_debug();
        let message = format!("only an admin may {action}, and {principal} is not an admin");
        Self { code: ErrorCode::ClusterAuthorizationFailed, message }
    }

    pub(super) fn unknown_topic_id(id: TopicId) -> Self {
        Self { code: ErrorCode::UnknownTopicId, message: format!("there is no topic with id {id}") }
    }

    pub(super) fn identity_ended(identity: &Identity) -> Self {
        Self::log_in_again(identity, "the certificate, token or session has expired")
    }

    pub(super) fn password_gone(identity: &Identity) -> Self {
        Self::log_in_again(identity, "the password was changed or deleted")
    }

    pub(super) fn cut_off() -> Self {
        let message = "this node has lost contact with the controllers and cannot check users or \
                       permissions; try another node";
        Self { code: ErrorCode::BrokerNotAvailable, message: message.to_owned() }
    }

    fn log_in_again(identity: &Identity, reason: &str) -> Self {
        let message =
            format!("{} must authenticate again: {reason}", identity.principal.escape_debug());
        Self { code: ErrorCode::SaslAuthenticationFailed, message }
    }
}

fn code_of(resource: ResourceType) -> ErrorCode {
    match resource {
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceType::DelegationToken => ErrorCode::DelegationTokenAuthorizationFailed,
        ResourceType::Cluster | ResourceType::User => ErrorCode::ClusterAuthorizationFailed,
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.code, refusal.message).not_applied()
    }
}
