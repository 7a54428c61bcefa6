//! Makes sure that a batch which a leader takes for a repeat really is one.
//!
//! A leader goes by sequence numbers alone. A caller that gives up request 7 at its deadline, and then sends its next order as request 7,
//! would be told that this order is stored. Repeats are rare, so the gateway reads the stored batch and compares.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::consumer::v1::Record;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, Wanted};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName};

use crate::decode::{Form, Hidden, decode};
use crate::shared::Shared;

/// A new leader may need a moment before it shows the batch that it has just recognised.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);

/// Succeeds if the records from `first` on have the keys, values and headers of `sent`. Timestamps may differ, because each gateway
/// that sees a request gives them anew.
pub(super) async fn confirm(
    shared: &Shared,
    (topic, partition): (&TopicName, PartitionIndex),
    first: Offset,
    sent: Bytes,
) -> Result<(), Error> {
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
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Err(gone(&place())),
        other => {
            let why = other.err().map_or_else(|| "it is not readable yet".into(), |it| it.message);
            let message =
                format!("cannot compare the request with the batch at {}: {why}", place());
            return Err(Error::new(ErrorCode::LeaderNotAvailable, message).outcome_unknown());
        }
    };
    let (stored, sent) = (records(batches).await?, records(vec![sent]).await?);
    let mut found_count = 0;
    for record in &stored {
        let index = usize::try_from(record.offset - first.0).ok();
        let Some(own) = index.and_then(|index| sent.get(index)) else { continue };
        if (&own.key, &own.value, &own.headers) != (&record.key, &record.value, &record.headers) {
            return Err(taken(&place()));
        }
        found_count += 1;
    }
    if found_count < sent.len() { Err(gone(&place())) } else { Ok(()) }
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

fn taken(place: &str) -> Error {
    let message = format!(
        "other records are stored under this request's number, at {place}. Repeat a request \
         unchanged until it is answered, or call InitProducer again"
    );
    Error::invalid_request(message).not_applied()
}

fn gone(place: &str) -> Error {
    let message = format!(
        "a request with this number was stored at {place}, but its records have been deleted, so \
         they cannot be compared with these. Call InitProducer again"
    );
    Error::invalid_request(message).outcome_unknown()
}
