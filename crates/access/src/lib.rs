//! Applies the security metadata to clients: credentials, rights, quotas and audit.

mod authorizer;

pub use authorizer::{Authorizer, Decision, Observer, Outcome, Refusal, Rights, allow_command};
