//! Appending a batch: from a client's bytes to a pending acknowledgement.
//!
//! Both protocols take the same steps: check the batch, wait for room, let the partition stamp and journal it, and wait for the position
//! that `acks` requires. The first poll fixes a batch's place, so calls append in the order in which they were made, even if their
//! acknowledgements overlap.
//!
//! A batch is recompressed only if its topic sets a codec (`compression.type` other than `producer`) and the batch uses a different one.
//! All other batches are stored as they came.

use std::time::Duration;

use bytes::BytesMut;
use thalweg_record::{
    BatchError, BatchHeader, DecompressLimits, ProduceLimits, Produced, check_produced, records,
};
use thalweg_routes::ProduceCall;
use thalweg_storage::Appended;
use thalweg_types::{Acks, CompressionType, ErrorCode};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::admission::Admission;
use crate::broker::Broker;
use crate::error::{AckError, AppendError, NotLeading, ProduceError, RequestIdError};
use crate::partition::{AppendRules, Checked, Compression, Condition, Partition, Pending};
use crate::record_errors;

/// Limit on a batch's decompressed size during recompression, as a multiple of the largest batch allowed. The thread holds that much memory
/// meanwhile.
const UNPACKED_RATIO_MAX: usize = 8;
/// Batches that decompress to at most this size never hit that limit.
const UNPACKED_BYTES_FREE: usize = 16 << 20;

/// The most bytes that the length in front of a record takes.
const RECORD_LENGTH_BYTES_MAX: usize = 5;

/// A batch that has its place in its partition's order.
#[derive(Debug)]
pub enum Submitted {
    Appended(Pending),
    /// It waits for its transaction's coordinator.
    Waiting(Waiting),
}

impl Broker {
    /// Appends one batch. The first poll fixes its place, so calls made in order append in order. A transactional batch needs
    /// [`Broker::submit`].
    ///
    /// # Errors
    ///
    /// Nothing was appended.
    pub async fn append(
        &self,
        partition: &Partition,
        batch: BytesMut,
        acks: Acks,
    ) -> Result<Pending, AppendError> {
        self.append_if(partition, batch, acks, None).await
    }

    /// Like [`Broker::append`], but only if `condition` holds at the end of the log.
    ///
    /// # Errors
    ///
    /// Nothing was appended.
    pub async fn append_if(
        &self,
        partition: &Partition,
        batch: BytesMut,
        acks: Acks,
        condition: Option<&Condition>,
    ) -> Result<Pending, AppendError> {
        self.check_author(partition, acks, condition)?;
        let bytes = batch.len();
        let appended = match (self.check_batch(partition, batch), condition) {
            (Ok(checked), Some(&Condition::Request { partition_count, expected_offset })) => {
                self.append_request(partition, checked, acks, partition_count, expected_offset)
                    .await
            }
            // With another user's hash, a client could get that user's request refused.
            (Ok(checked), _) if checked.header().request_id().is_some() => {
                Err(RequestIdError::Reserved.into())
            }
            (Ok(checked), _) => append(&self.admission, partition, checked, acks, condition).await,
            (Err(error), _) => Err(error),
        };
        let is_look_up = matches!(
            condition,
            Some(
                Condition::Request { expected_offset: Some(ProduceCall::LOOK_UP), .. }
                    | Condition::Offset(ProduceCall::LOOK_UP)
            )
        );
        if !is_look_up {
            self.metrics.count_append(partition, appended.as_ref(), bytes);
        }
        appended
    }

    /// Checks a batch by the topic's rules, and begins its trace.
    pub(crate) fn check_batch(
        &self,
        partition: &Partition,
        batch: BytesMut,
    ) -> Result<Checked, AppendError> {
        let timeline = self.session.events.trace.begin(&partition.name(), batch.len());
        let rules = partition.rules();
        let checked = check(rules, batch)?;
        record_errors::check(partition, rules, &checked, self.clock.now()).map_err(|error| {
            // The producer's clock may have jumped too, as when a laptop wakes, and it would not send the batch again.
            let may_be_right =
                error.code() == ErrorCode::InvalidTimestamp && self.clock.is_in_doubt();
            if may_be_right { AppendError::TimeInDoubt } else { error }
        })?;
        if let Some(bytes) = checked.recompressed_bytes {
            self.metrics.recompressed(bytes);
        }
        Ok(checked.traced(timeline))
    }

    /// Waits until an appended batch may be acknowledged.
    ///
    /// # Errors
    ///
    /// The outcome is unknown.
    pub async fn acknowledged(
        &self,
        pending: Pending,
        wait: Duration,
    ) -> Result<Appended, ProduceError> {
        let (since, offset, timeline) =
            (pending.since, pending.appended.base_offset, pending.timeline.clone());
        let acknowledged = acknowledged(pending, wait).await;
        if let Some(timeline) = timeline {
            let code = acknowledged.as_ref().map_or_else(ProduceError::code, |_| ErrorCode::None);
            self.session.events.trace.end(timeline, offset, code);
        }
        match &acknowledged {
            Ok(_) => self.metrics.produce_seconds.observe(since.elapsed().as_secs_f64()),
            Err(_) => self.metrics.unacknowledged(),
        }
        acknowledged
    }
}

/// Validates a batch by the topic's config, and recompresses it if the topic requires another codec. This runs inline on the thread of the
/// producer's connection, so that the producer's next batch cannot overtake this one.
///
/// # Errors
///
/// Nothing was appended.
pub(crate) fn check(rules: AppendRules, batch: BytesMut) -> Result<Checked, AppendError> {
    let produced =
        check_produced(&batch, &ProduceLimits { batch_bytes_max: rules.batch_bytes_max })?;
    check_decompressed(&batch, &produced.header, rules.decompressed_record_bytes_max)?;
    match rules.compression {
        // Control batches, which hold one marker, stay as they are.
        Some(target) if !target.is_met_by(&produced.header) => {
            recompress(rules, target, &batch, produced)
        }
        _ => Ok(Checked { batch, produced, recompressed_bytes: None, timeline: None }),
    }
}

/// Appends one batch. The returned [`Pending`] waits for its acknowledgement.
///
/// # Errors
///
/// Nothing was appended.
pub(crate) async fn append(
    admission: &Admission,
    partition: &Partition,
    checked: Checked,
    acks: Acks,
    condition: Option<&Condition>,
) -> Result<Pending, AppendError> {
    let _permit = admission.enter().await?;
    partition.append(checked.batch, &checked.produced, acks, condition, checked.timeline)
}

/// Waits at most `wait` for the acknowledgement.
pub(crate) async fn acknowledged(
    pending: Pending,
    wait: Duration,
) -> Result<Appended, ProduceError> {
    match timeout(wait, pending.acknowledged()).await {
        Ok(verdict) => Ok(verdict?),
        Err(_elapsed) => Err(AckError::TimedOut.into()),
    }
}

/// Refuses a compressed batch that has a record of more than `bytes_max`. Only a topic that sets such a limit pays for this second pass.
fn check_decompressed(
    batch: &[u8],
    header: &BatchHeader,
    bytes_max: usize,
) -> Result<(), AppendError> {
    let mut limits = DecompressLimits::default();
    if bytes_max >= limits.output_bytes_max
        || header.attributes.compression() == Some(CompressionType::None)
    {
        return Ok(());
    }
    // More output than this proves that a record is too large, so the rest need not be held in memory.
    let room = (bytes_max + RECORD_LENGTH_BYTES_MAX)
        .saturating_mul(header.record_count.unsigned_abs() as usize);
    limits.output_bytes_max = limits.output_bytes_max.min(room);
    let unpacked = records(batch, &limits).map_err(|error| match error {
        BatchError::Expansion { .. } => AppendError::TooLargeDecompressed(bytes_max),
        error => error.into(),
    })?;
    for record in &unpacked {
        let record = record?;
        let headers = record.headers.flat_map(|header| [Some(header.key), header.value]);
        let parts = headers.chain([record.key, record.value]).flatten();
        if parts.map(<[u8]>::len).sum::<usize>() > bytes_max {
            return Err(AppendError::TooLargeDecompressed(bytes_max));
        }
    }
    Ok(())
}

fn recompress(
    rules: AppendRules,
    target: Compression,
    batch: &[u8],
    sent: Produced,
) -> Result<Checked, AppendError> {
    let limits = DecompressLimits {
        output_bytes_max: rules
            .batch_bytes_max
            .saturating_mul(UNPACKED_RATIO_MAX)
            .max(UNPACKED_BYTES_FREE)
            .min(DecompressLimits::default().output_bytes_max),
        ..DecompressLimits::default()
    };
    let unpacked = records(batch, &limits)?;
    let batch = unpacked.recompressed(target.codec, target.level)?;
    let (bytes, bytes_max) = (batch.len(), rules.batch_bytes_max);
    if bytes > bytes_max {
        return Err(AppendError::TooLargeRecompressed { codec: target.codec, bytes, bytes_max });
    }
    let produced = Produced { header: BatchHeader::parse(&batch)?, ..sent };
    Ok(Checked { batch, produced, recompressed_bytes: Some(unpacked.size_bytes()), timeline: None })
}

impl Compression {
    fn is_met_by(self, header: &BatchHeader) -> bool {
        header.attributes.is_control() || header.attributes.compression() == Some(self.codec)
    }
}

/// A batch in its producer's line. Dropping this only stops waiting; the batch may still be appended.
#[derive(Debug)]
pub struct Waiting(pub(crate) oneshot::Receiver<Result<Pending, AppendError>>);

impl Waiting {
    /// Waits at most `wait` for the append. Also returns how much of that time is left.
    pub(crate) async fn appended(
        self,
        wait: Duration,
    ) -> (Result<Pending, ProduceError>, Duration) {
        let began = Instant::now();
        let result = match timeout(wait, self.0).await {
            Ok(Ok(result)) => result.map_err(ProduceError::from),
            Ok(Err(_line_dropped)) => Err(AppendError::from(NotLeading::ShuttingDown).into()),
            Err(_elapsed) => Err(AckError::StillWaiting.into()),
        };
        (result, wait.saturating_sub(began.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_record::BatchBuilder;
    use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};

    use super::*;
    use crate::fixture::Fixture;

    fn rules(codec: Option<CompressionType>) -> AppendRules {
        let compression = codec.map(|codec| Compression { codec, level: None });
        AppendRules { compression, ..crate::fixture::RULES }
    }

    /// A batch with `value` split over three records.
    fn batch(codec: CompressionType, sequence: i32, value: &[u8]) -> BytesMut {
        let mut builder =
            BatchBuilder::new(codec).producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence));
        for part in value.chunks(value.len().div_ceil(3)) {
            builder.push(Timestamp(1_000), None, Some(part), &[]).unwrap();
        }
        builder.finish().unwrap()
    }

    /// Bytes that no codec makes smaller.
    fn noise(bytes: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_be_bytes()[0]
        };
        std::iter::repeat_with(next).take(bytes).collect()
    }

    #[test]
    fn a_topics_codec_replaces_the_producers_and_its_own_is_left_alone() {
        let sent = batch(CompressionType::Lz4, 0, b"value");
        let kept = check(rules(None), sent.clone()).unwrap();
        assert_eq!((&kept.batch, kept.recompressed_bytes), (&sent, None));
        let same = check(rules(Some(CompressionType::Lz4)), sent.clone()).unwrap();
        assert_eq!((&same.batch, same.recompressed_bytes), (&sent, None));

        let stored = check(rules(Some(CompressionType::Zstd)), sent.clone()).unwrap();
        assert_eq!(stored.produced.header.attributes.compression(), Some(CompressionType::Zstd));
        assert!(stored.recompressed_bytes.is_some());
        let plain = check(rules(Some(CompressionType::None)), sent).unwrap();
        assert_eq!(plain.produced.header.attributes.compression(), Some(CompressionType::None));
    }

    #[test]
    fn a_batch_that_is_too_large_once_compressed_anew_is_refused() {
        let sent = batch(CompressionType::Zstd, 0, &[7; 100_000]);
        let small = AppendRules { batch_bytes_max: 10_000, ..rules(Some(CompressionType::None)) };
        assert!(sent.len() < small.batch_bytes_max);
        let refused = check(small, sent).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::MessageTooLarge);
        assert!(refused.to_string().contains("the limit is 10000"), "{refused}");

        let noise = batch(CompressionType::None, 0, &noise(3_000));
        let size = noise.len();
        let exact = AppendRules { batch_bytes_max: size, ..rules(Some(CompressionType::Snappy)) };
        let refused = check(exact, noise).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::MessageTooLarge, "it grew: {refused}");
    }

    #[test]
    fn what_unpacks_beyond_the_bound_is_refused_before_it_is_unpacked() {
        let sent = batch(CompressionType::Zstd, 0, &vec![0; 17 << 20]);
        let refused = check(rules(Some(CompressionType::Lz4)), sent.clone()).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::MessageTooLarge, "{refused}");
        assert!(check(rules(Some(CompressionType::Zstd)), sent).is_ok(), "it is only walked");
    }

    #[test]
    fn malformed_records_are_refused_compressed_or_not() {
        let malformed = |codec| {
            let mut sent = batch(codec, 0, b"value");
            sent[61] = 0x7f;
            // This also recomputes the checksum.
            thalweg_record::stamp_log_append_time(&mut sent, Timestamp(1_000));
            sent
        };
        for sent in [CompressionType::None, CompressionType::Lz4] {
            for codec in [None, Some(CompressionType::Gzip)] {
                let refused = check(rules(codec), malformed(sent)).unwrap_err();
                assert_eq!(refused.code(), ErrorCode::InvalidRecord, "{refused}");
            }
        }
    }

    #[tokio::test]
    async fn a_batch_sent_again_is_still_a_duplicate() {
        let fixture = Fixture::running();
        let partition = fixture.leading();
        let (log_dir, events) =
            (std::sync::Arc::clone(&fixture.log_dir), std::sync::Arc::clone(&fixture.events));
        let admission = Admission::new(log_dir, events, Duration::from_secs(5));
        let send = async |codec, sequence| {
            let sent = batch(codec, sequence, b"value");
            let checked = check(rules(Some(CompressionType::Zstd)), sent).unwrap();
            append(&admission, &partition, checked, Acks::Leader, None).await.unwrap().appended
        };
        let first = send(CompressionType::Lz4, 0).await;
        let again = send(CompressionType::Lz4, 0).await;
        let next = send(CompressionType::None, 3).await;
        assert_eq!((first.base_offset.0, first.duplicate), (0, false));
        assert_eq!((again.base_offset.0, again.duplicate), (0, true));
        assert_eq!((next.base_offset.0, next.duplicate), (3, false));
    }
}
