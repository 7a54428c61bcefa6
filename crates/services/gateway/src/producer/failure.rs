//! Makes one error of the results of a request's batches. A request succeeds only if all its records are stored (P6).

use thalweg_invariants::{Mutant, mutant};
use thalweg_proto::common::v1::StoredRecords;
use thalweg_rpc::{Error, RECORD_MESSAGES_MAX};
use thalweg_types::{Acks, Outcome};
use tonic::Code;

use super::delivery::Delivered;
use super::repeats::is_gone;

/// An error travels in a response's trailers, which clients limit to a few kilobytes.
const RUNS_NAMED_MAX: usize = 50;

/// `None` if no batch has failed. If the request `is_idempotent`, an earlier attempt may have stored any of them.
pub(super) fn of(results: &[Delivered], acks: Acks, is_idempotent: bool) -> Option<Error> {
    let errors = || results.iter().filter_map(|(_, result)| result.as_ref().err());
    // A lasting error decides what the caller must do. Deleted records mean success, so they count only if nothing else has failed.
    let first = errors().min_by_key(|error| (is_gone(error), error.retriable))?;
    if mutant!(Mutant::M134) && errors().count() < results.len() {
        return None;
    }
    let mut record_errors: Vec<_> =
        errors().flat_map(|error| error.record_errors.iter().cloned()).collect();
    record_errors.sort_by_key(|record| record.index);
    record_errors.iter_mut().skip(RECORD_MESSAGES_MAX).for_each(|record| record.message.clear());
    let mut error = Error { record_errors: record_errors.into(), ..first.clone() };
    let refused =
        errors().filter(|it| it.outcome == Outcome::NotApplied && is_gone(it) == is_gone(first));
    if refused.count() == results.len() {
        return Some(error);
    }
    if is_gone(first) {
        return Some(error.outcome_unknown());
    }
    let (mut stored, mut not_stored) = (Vec::new(), Vec::new());
    for (part, result) in results {
        match result {
            Ok(_) if acks != Acks::None => stored.extend(part.indexes()),
            Err(error) if is_gone(error) => stored.extend(part.indexes()),
            // A leader that refuses a batch for good has looked for it first.
            Err(it) if it.outcome == Outcome::NotApplied && !(is_idempotent && it.retriable) => {
                not_stored.extend(part.indexes());
            }
            _ => {}
        }
    }
    if !stored.is_empty() || !not_stored.is_empty() {
        error.stored_records = Some(Box::new(StoredRecords {
            stored_count: stored.len() as u32,
            stored: set_of(&stored).into(),
            not_stored: set_of(&not_stored).into(),
        }));
    }
    if !stored.is_empty() {
        error.message = format!("{}. But {}", error.message, in_words(stored));
    }
    if !is_idempotent && results.iter().any(|(_, result)| result.is_ok()) {
        // The same request would store those records again.
        (error.status, error.retriable) = (Some(Code::Aborted), false);
    }
    Some(error.outcome_unknown())
}

/// The error for a request of which a [look-up](super::delivery::look_up) has `found` these batches. `None` if the rest may be sent.
pub(super) fn before_sending(found: &[Delivered]) -> Option<Error> {
    let error = of(found, Acks::All, true).filter(|error| !is_gone(error))?;
    // A look-up stores nothing, whatever became of it.
    Some(if error.is_partly_applied() {
        error
    } else {
        Error { stored_records: None, ..error }.not_applied()
    })
}

/// The error of a request with an id. That is safe to repeat whatever the outcome, so every state that passes gets the status which
/// gRPC's retry policies repeat.
pub(super) fn with_id(error: Error) -> Error {
    let is_lasting = matches!(error.grpc_code(), Code::NotFound | Code::InvalidArgument);
    if error.retriable && !is_lasting {
        return Error { status: Some(Code::Unavailable), ..error };
    }
    error
}

/// One bit for each record.
fn set_of(indexes: &[u32]) -> Vec<u8> {
    let mut bits = vec![0; indexes.iter().max().map_or(0, |last| *last as usize / 8 + 1)];
    indexes.iter().for_each(|index| bits[*index as usize / 8] |= 1 << (index % 8));
    bits
}

fn in_words(mut stored: Vec<u32>) -> String {
    stored.sort_unstable();
    let run = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let runs = stored.chunk_by(|one, next| one + 1 == *next);
    let mut named: Vec<_> = runs.map(run).take(RUNS_NAMED_MAX + 1).collect();
    named.iter_mut().skip(RUNS_NAMED_MAX).for_each(|last| "and more".clone_into(last));
    format!(
        "{} of this request's records are stored, counting from 0: {}",
        stored.len(),
        named.join(", ")
    )
}
