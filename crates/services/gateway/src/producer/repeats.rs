//! Makes sure that a batch which a leader takes for a repeat really is one.
//!
//! A leader goes by request ids and sequence numbers alone. A caller that gives up request 7 at its deadline, and then sends its next order as request 7,
//! would be told that this order is stored. Repeats are rare, so the gateway reads the stored batch and compares.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::consumer::v1::Record;
use thalweg_record::BatchHeader;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, Produced, Wanted};
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName,
};
use tonic::Code;

use crate::decode::{Form, Hidden, decode};
use crate::shared::Shared;

/// A new leader may need a moment before it shows the batch that it has just recognised.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);

/// An error travels in a response's trailers, which clients limit to a few kilobytes.
const RUNS_NAMED_MAX: usize = 50;

/// Succeeds if the records of `original` have the keys, values and headers of `sent`. Timestamps may differ, because each gateway
/// that sees a request gives them anew.
pub(super) async fn confirm(
    shared: &Shared,
    (topic, partition): (&TopicName, PartitionIndex),
    original: Produced,
    sent: Bytes,
) -> Result<Produced, Error> {
    let first = original.base_offset;
    let has_id = BatchHeader::parse(&sent).is_ok_and(|header| header.request_id().is_some());
    let wanted = Wanted { offset: first, max_bytes: 1, reader_epoch: LeaderEpoch::NONE };
    let isolation = IsolationLevel::ReadUncommitted;
    let call = FetchCall {
        partitions: vec![FetchPartition { topic: topic.clone(), partition, wanted }],
        bounds: Bounds { min_bytes: 1, max_bytes: 1, max_wait: READ_WAIT_MAX, isolation },
        rack: String::new(),
    };
    let place = || format!("offset {first} of {topic}-{partition}");
    let fetched = shared.broker.fetch(call).await.and_then(|mut fetched| match fetched.pop() {
        Some(fetched) => fetched.result,
        None => Err(ErrorCode::UnknownServerError.into()),
    });
    let batches = match fetched {
        Ok(fetched) if !fetched.batches.is_empty() => fetched.batches,
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
            return Err(gone(&place(), has_id));
        }
        other => {
            let why = other.err().map_or_else(|| "it is not readable yet".into(), |it| it.message);
            let message =
                format!("cannot compare the request with the batch at {}: {why}", place());
            return Err(Error::new(ErrorCode::LeaderNotAvailable, message).outcome_unknown());
        }
    };
    let header =
        BatchHeader::parse(&batches[0]).ok().filter(|it| it.base_offset == first && !it.is_hole());
    let stored_count = header.map(|it| it.next_offset().records_since(first));
    let (stored, sent) = (records(batches).await?, records(vec![sent]).await?);
    if stored_count.is_some_and(|count| count != sent.len() as i64) {
        return Err(taken(&place(), has_id));
    }
    let mut found_count = 0;
    for record in &stored {
        let index = usize::try_from(record.offset - first.0).ok();
        let Some(own) = index.and_then(|index| sent.get(index)) else { continue };
        if (&own.key, &own.value, &own.headers) != (&record.key, &record.value, &record.headers) {
            return Err(taken(&place(), has_id));
        }
        found_count += 1;
    }
    if found_count < sent.len() {
        return Err(gone(&place(), has_id));
    }
    // A leader does not remember the times of request ids.
    let time = stored.iter().find(|it| it.offset == first.0).map(|it| Timestamp(it.timestamp_ms));
    Ok(Produced { log_append_time: original.log_append_time.and(time), ..original })
}

/// The error of a request with an id. That is safe to repeat whatever the outcome, so every state that passes gets the status which
/// gRPC's retry policies repeat. A lasting error names the records that are `stored`, because they must not be sent under another id.
pub(super) fn with_id(error: Error, stored: impl Iterator<Item = u32>) -> Error {
    let is_lasting = matches!(error.grpc_code(), Code::NotFound | Code::InvalidArgument);
    if error.retriable && !is_lasting {
        return Error { status: Some(Code::Unavailable), ..error };
    }
    let mut stored: Vec<_> = stored.collect();
    if stored.is_empty() {
        return error;
    }
    stored.sort_unstable();
    let run = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let runs = stored.chunk_by(|one, next| one + 1 == *next);
    let mut named: Vec<_> = runs.map(run).take(RUNS_NAMED_MAX + 1).collect();
    named.iter_mut().skip(RUNS_NAMED_MAX).for_each(|last| "and more".clone_into(last));
    let message = format!(
        "{}. But {} of this request's records are stored, counting from 0: {}",
        error.message,
        stored.len(),
        named.join(", ")
    );
    Error { message, ..error }
}

/// Whether the request has used a number that belongs to other records, or may have.
pub(super) fn is_about_numbers(error: &Error) -> bool {
    matches!(error.code, ErrorCode::InvalidRequest | ErrorCode::OutOfOrderSequenceNumber)
}

async fn records(batches: Vec<Bytes>) -> Result<Vec<Record>, Error> {
    let decoded =
        decode(Form::Records, batches, &Hidden::default(), Offset(i64::MIN), usize::MAX).await;
    Ok(decoded.map_err(Error::outcome_unknown)?.records)
}

fn taken(place: &str, has_id: bool) -> Error {
    let message = if has_id {
        format!(
            "other records are stored under this request id, at {place}. Repeat a request \
             unchanged, and give other records another id"
        )
    } else {
        format!(
            "other records are stored under this request's number, at {place}. Repeat a request \
             unchanged until it is answered, or call InitProducer again"
        )
    };
    Error::invalid_request(message).not_applied()
}

fn gone(place: &str, has_id: bool) -> Error {
    if has_id {
        let message = format!(
            "a request with this id was stored at {place}, but its records have been deleted, so \
             they cannot be compared with these. If they are the same, the request has succeeded"
        );
        let error = Error::new(ErrorCode::DuplicateSequenceNumber, message).not_applied();
        return Error { status: Some(Code::AlreadyExists), ..error };
    }
    let message = format!(
        "a request with this number was stored at {place}, but its records have been deleted, so \
         they cannot be compared with these. Call InitProducer again"
    );
    Error::invalid_request(message).outcome_unknown()
}
