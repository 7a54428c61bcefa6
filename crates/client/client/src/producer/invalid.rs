//! The records for which a leader refused their batch (KIP-467), and what that means for each record of it.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fmt;

use thalweg_kafka_codec::messages::produce::PartitionProduceResponse;
use thalweg_types::Outcome;

use crate::{Error, ErrorKind, Operation};

/// The source of a batch's error.
#[derive(Debug)]
struct InvalidRecords {
    /// By position in the batch. Never empty.
    reasons: BTreeMap<u32, Box<str>>,
}

/// The error of the whole batch, if the leader refused it.
pub(super) fn check(response: &PartitionProduceResponse) -> Result<(), Error> {
    let general = response.error_message.as_deref();
    let named = response.record_errors.iter().filter_map(|it| {
        let reason = it.batch_index_error_message.as_deref().or(general);
        Some((u32::try_from(it.batch_index).ok()?, reason.unwrap_or("no reason given").into()))
    });
    let reasons: BTreeMap<_, _> = named.collect();
    if reasons.is_empty() {
        return Error::check(Operation::Produce, response.error_code, general);
    }
    Error::check(Operation::Produce, response.error_code, None)
        .map_err(|error| error.caused_by(InvalidRecords { reasons }))
}

/// The error of the record at `position`, in a batch that failed with `batch`.
pub(super) fn of_record(batch: &Error, position: u32) -> Error {
    let invalid = batch.source().and_then(|source| source.downcast_ref::<InvalidRecords>());
    let (Some(invalid), Some(code)) = (invalid, batch.code) else { return batch.clone() };
    let mut error = match invalid.reasons.get(&position) {
        Some(reason) => Error::refused(batch.operation, code).because(reason),
        None => {
            let message = "dropped with its batch, in which another record is invalid";
            let mut error = Error::new(batch.operation, ErrorKind::Dropped, message);
            error.retriable = batch.outcome == Outcome::NotApplied;
            error.caused_by(batch.clone())
        }
    };
    error.partition.clone_from(&batch.partition);
    error.with_outcome(batch.outcome)
}

impl fmt::Display for InvalidRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reasons.values().next().map_or("", |first| first))?;
        match self.reasons.len() {
            1 => Ok(()),
            count => write!(f, " (the first of {count} invalid records)"),
        }
    }
}

impl std::error::Error for InvalidRecords {}

#[cfg(test)]
mod tests {
    use thalweg_kafka_codec::messages::produce::BatchIndexAndErrorMessage;
    use thalweg_types::ErrorCode;

    use super::*;

    fn refusal(named: &[(i32, Option<&str>)]) -> Error {
        let named = named.iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
            batch_index: *batch_index,
            batch_index_error_message: message.map(Into::into),
        });
        let response = PartitionProduceResponse {
            error_code: ErrorCode::InvalidRecord.code(),
            error_message: Some("rejected".into()),
            record_errors: named.collect(),
            ..Default::default()
        };
        check(&response).unwrap_err()
    }

    #[test]
    fn named_records_get_their_own_reasons_and_the_others_are_dropped() {
        let batch = refusal(&[(2, None), (1, Some("no key"))]);
        let [first, second, third] = [0, 1, 2].map(|position| of_record(&batch, position));
        assert_eq!(second.message(), "INVALID_RECORD: no key");
        assert_eq!(third.message(), "INVALID_RECORD: rejected");
        assert_eq!((second.kind, second.retriable), (ErrorKind::Refused, false));
        assert_eq!((first.kind, first.retriable), (ErrorKind::Dropped, true));
        assert!(first.message().ends_with("no key (the first of 2 invalid records)"), "{first}");
    }

    #[test]
    fn without_a_named_record_all_share_the_error_of_the_batch() {
        for named in [&[][..], &[(-1, Some("nowhere"))]] {
            let error = of_record(&refusal(named), 0);
            assert_eq!(error.message(), "INVALID_RECORD: rejected");
            assert_eq!((error.kind, error.retriable), (ErrorKind::Refused, false));
        }
    }
}
