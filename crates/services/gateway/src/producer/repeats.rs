//! Makes sure that a batch which a leader takes for a repeat really is one.
//!
//! A leader goes by request ids and sequence numbers alone. A caller that gives up request 7 at its deadline, and then sends its next order as request 7,
//! would be told that this order is stored. Repeats are rare, so the gateway reads the stored batch and compares.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::common::v1::{EarlierBatch, Header};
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

/// Tracing libraries give each attempt other values of these headers. A name that ends in a hyphen stands for all that begin so.
const TRACE_HEADERS: [&str; 15] = [
    "traceparent",
    "tracestate",
    "baggage",
    "b3",
    "x-b3-",
    "uber-trace-id",
    "grpc-trace-bin",
    "x-amzn-trace-id",
    "x-cloud-trace-context",
    "x-datadog-",
    "dd-pathway-",
    "elasticapmtraceparent",
    "newrelic",
    "sentry-trace",
    "sw8",
];

/// Succeeds if the records of `original` have the keys, values and headers of `sent`. Trace headers may differ, and so may timestamps,
/// which each gateway that sees a request sets again.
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
    let earlier_batch =
        || Some(Box::new(EarlierBatch { partition: partition.0, base_offset: first.0 }));
    let taken = || Error { earlier_batch: earlier_batch(), ..taken(&place(), has_id) };
    let gone = || Error { earlier_batch: earlier_batch(), ..gone(&place(), has_id) };
    let fetched = shared.broker.fetch(call).await.and_then(|mut fetched| match fetched.pop() {
        Some(fetched) => fetched.result,
        None => Err(ErrorCode::UnknownServerError.into()),
    });
    let batches = match fetched {
        Ok(fetched) if !fetched.batches.is_empty() => fetched.batches,
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Err(gone()),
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
        return Err(taken());
    }
    let mut found_count = 0;
    for record in &stored {
        let index = usize::try_from(record.offset - first.0).ok();
        let Some(own) = index.and_then(|index| sent.get(index)) else { continue };
        if !is_same(own, record) {
            return Err(taken());
        }
        found_count += 1;
    }
    if found_count < sent.len() {
        return Err(gone());
    }
    // A leader does not remember the times of request ids.
    let time = stored.iter().find(|it| it.offset == first.0).map(|it| Timestamp(it.timestamp_ms));
    Ok(Produced { log_append_time: original.log_append_time.and(time), ..original })
}

/// Whether the error says that a batch was stored under the request's id, and has been deleted since.
pub(super) fn is_gone(error: &Error) -> bool {
    error.code == ErrorCode::DuplicateSequenceNumber
}

fn is_same(one: &Record, other: &Record) -> bool {
    let is_content = |header: &&Header| {
        let name = header.key.to_ascii_lowercase();
        !TRACE_HEADERS.iter().any(|it| name == *it || it.ends_with('-') && name.starts_with(it))
    };
    (&one.key, &one.value) == (&other.key, &other.value)
        && one.headers.iter().filter(is_content).eq(other.headers.iter().filter(is_content))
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
    // ALREADY_EXISTS would tell many programs that all is well.
    let error = Error::new(ErrorCode::DuplicateResource, message).not_applied();
    Error { status: Some(Code::InvalidArgument), ..error }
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
