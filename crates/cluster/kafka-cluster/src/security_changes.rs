//! Sends the changes of a request about ACLs, users or quotas to the controller.

use thalweg_kafka::KafkaString;
use thalweg_metadata_core::FACTS_PER_REQUEST_MAX;
use thalweg_metadata_core::access::{Altered, SecurityChange, SecurityRefusal};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::{Call, admin_code};

/// One result for each item, in order. An item that is an error already keeps it.
pub(crate) async fn alter(
    call: &Call<'_>,
    items: Vec<Result<SecurityChange, Error>>,
) -> Vec<Result<Altered, Error>> {
    let changes: Vec<_> = items.iter().flatten().take(FACTS_PER_REQUEST_MAX).cloned().collect();
    let mut results = Vec::new().into_iter();
    let beyond = format!("too many changes in one request: the limit is {FACTS_PER_REQUEST_MAX}");
    let mut failure = Error::new(ErrorCode::PolicyViolation, beyond);
    if !changes.is_empty() {
        match call.member.controller().alter_security(&call.context.caller, changes).await {
            Ok(answer) => {
                call.member.served(answer.index).await;
                results = answer.items.into_iter();
            }
            Err(error) => failure = error,
        }
    }
    let mut next = || results.next().unwrap_or_else(|| Err(failure.clone()));
    items.into_iter().map(|item| item.and_then(|_| next())).collect()
}

/// The error code and message of a response.
pub(crate) fn told<T>(result: &Result<T, Error>) -> (i16, Option<KafkaString>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => (admin_code(error.code).code(), Some(error.message.as_str().into())),
    }
}

pub(crate) fn refused(refusal: &SecurityRefusal) -> Error {
    Error::new(refusal.code(), refusal.to_string())
}
