//! Names the records for which a topic refuses a batch (KIP-467), so that a producer can tell them from the others.

use thalweg_log_core::SequenceCheck;
use thalweg_record::{BatchError, BatchHeader, visit_records};
use thalweg_rpc::{RECORD_MESSAGES_MAX, RecordError};
use thalweg_types::{ErrorCode, Timestamp};

use crate::error::{AppendError, InvalidRecords};
use crate::partition::{AppendRules, Checked, Partition};

/// Most records that one refusal names.
const NAMED_MAX: usize = 10_000;

/// Compaction keeps the last record of each key.
const NO_KEY: &str = "a record of a compacted topic needs a key";

/// A duplicate batch passes: its original was stored, whatever the time and the rules are now.
pub(crate) fn check(
    partition: &Partition,
    rules: AppendRules,
    checked: &Checked,
    now: Timestamp,
) -> Result<(), AppendError> {
    match find(rules, checked, now)? {
        Some(invalid) if !is_duplicate(partition, checked.header()) => Err(invalid.into()),
        _ => Ok(()),
    }
}

pub(crate) fn is_duplicate(partition: &Partition, header: &BatchHeader) -> bool {
    let verdict = partition.log().inspect(|log| log.producers().check(header));
    matches!(verdict, Ok(SequenceCheck::Duplicate(_)))
}

/// Adds the record at `index` to those that a refusal names, as far as there is room.
pub(crate) fn name(records: &mut Vec<RecordError>, index: i32, reason: impl FnOnce() -> String) {
    match records.len() {
        ..RECORD_MESSAGES_MAX => records.push(RecordError { index, message: reason() }),
        RECORD_MESSAGES_MAX..NAMED_MAX => {
            records.push(RecordError { index, message: String::new() })
        }
        _ => {}
    }
}

/// Walks the records only if their summary shows a fault.
fn find(
    rules: AppendRules,
    checked: &Checked,
    now: Timestamp,
) -> Result<Option<InvalidRecords>, BatchError> {
    let summary = checked.produced.records;
    let is_untimely = |timestamp| rules.timestamps.check(timestamp, now).is_err();
    let has_fault = rules.keys_required && summary.has_keyless_record
        || is_untimely(summary.min_timestamp)
        || is_untimely(summary.max_timestamp);
    if !has_fault {
        return Ok(None);
    }
    let (mut code, mut records) = (ErrorCode::InvalidRecord, Vec::new());
    visit_records(&checked.batch, checked.header(), |index, timestamp, has_key| {
        let timely = rules.timestamps.check(timestamp, now);
        let reason: &dyn ToString = match &timely {
            _ if rules.keys_required && !has_key => &NO_KEY,
            Ok(()) => return,
            Err(untimely) => {
                code = untimely.code();
                untimely
            }
        };
        name(&mut records, index, || reason.to_string());
    })?;
    Ok((!records.is_empty()).then(|| InvalidRecords { code, records: records.into() }))
}

#[cfg(test)]
mod tests {
    use thalweg_log_core::TimestampLimits;
    use thalweg_record::BatchBuilder;
    use thalweg_types::{Acks, CompressionType};

    use super::*;
    use crate::append;
    use crate::fixture::{Fixture, idempotent_batch};

    const NOW: Timestamp = Timestamp(100_000);

    const STRICT: AppendRules = AppendRules {
        batch_bytes_max: 1 << 20,
        decompressed_record_bytes_max: usize::MAX,
        keys_required: true,
        checks_schemas: [false; 2],
        key_index: None,
        timestamps: TimestampLimits { before_ms: 1_000, after_ms: 1_000 },
        compression: None,
    };

    /// Each record as its distance from now, and whether it has a key.
    fn found(codec: CompressionType, records: &[(i64, bool)]) -> Option<InvalidRecords> {
        let mut builder = BatchBuilder::new(codec);
        for (distance_ms, has_key) in records {
            let key = has_key.then_some(&b"key"[..]);
            builder.push(Timestamp(NOW.0 + distance_ms), key, None, &[]).unwrap();
        }
        find(STRICT, &append::check(STRICT, builder.finish().unwrap()).unwrap(), NOW).unwrap()
    }

    #[test]
    fn every_bad_record_is_named_and_a_bad_timestamp_decides_the_code() {
        for codec in [CompressionType::None, CompressionType::Zstd] {
            let named = |records| {
                let found = found(codec, records)?;
                Some((found.code, found.records.iter().map(|it| it.index).collect::<Vec<_>>()))
            };
            assert_eq!(named(&[(-1_000, true), (1_000, true)]), None);
            assert_eq!(
                named(&[(0, true), (0, false), (0, true), (5_000, false)]),
                Some((ErrorCode::InvalidRecord, vec![1, 3]))
            );
            assert_eq!(
                named(&[(0, false), (-1_001, true), (0, true), (1_001, true)]),
                Some((ErrorCode::InvalidTimestamp, vec![0, 1, 3]))
            );
        }
    }

    #[test]
    fn the_refusal_of_a_large_batch_is_bounded() {
        let found = found(CompressionType::Lz4, &vec![(0, false); NAMED_MAX + 1]).unwrap();
        assert_eq!(found.records.len(), NAMED_MAX);
        assert_eq!(
            found.records.iter().filter(|it| !it.message.is_empty()).count(),
            RECORD_MESSAGES_MAX
        );
        assert_eq!(found.to_string(), format!("{NO_KEY} (record 0)"));
    }

    #[test]
    fn a_stored_batch_that_is_sent_again_too_late_is_not_refused() {
        let fixture = Fixture::stepped();
        let partition = fixture.leading();
        let batch = || append::check(STRICT, idempotent_batch(1, 0, 3)).unwrap();
        assert!(check(&partition, STRICT, &batch(), NOW).is_err());
        let stored = batch();
        partition.append(stored.batch, &stored.produced, Acks::Leader, None, None).unwrap();
        check(&partition, STRICT, &batch(), NOW).unwrap();
    }
}
