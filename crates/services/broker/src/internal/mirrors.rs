//! The copier's appends to mirror topics, which gateways pass on. Each partition gets a result or a refusal.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_log_core::{MirrorError, MirroredBatch};
use thalweg_metadata_core::HaltCause;
use thalweg_metadata_feed::codec::mirrors::{cause_to_proto, topic_id_from_text};
use thalweg_proto::mirror::v1 as proto;
use thalweg_record::Batches;
use thalweg_rpc::Error;
use thalweg_types::{LeaderEpoch, Offset, PartitionIndex};

use crate::append::acknowledged;
use crate::broker::{Broker, TopicRef};
use crate::deletion::delete_records;
use crate::error::{AppendError, FetchError, MirrorAppendError, NotCurrent, ProduceError};
use crate::partition::{CopierTerms, Partition, admit_copier};

/// The other partitions of the call wait as long, and the copier's next try loses nothing.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);

/// The answer has the log start that was reached, and the copier asks again if that is too low.
const DELETION_WAIT_MAX: Duration = Duration::from_secs(1);

/// As many as a gateway takes in one call.
const LOGS_MAX: usize = 10_000;

struct Refusal(Error, Option<HaltCause>);

pub(super) fn describe(
    broker: &Broker,
    request: &proto::DescribeLogsRequest,
) -> Result<proto::DescribeLogsResponse, Error> {
    check_count(request.logs.len())?;
    let describe = |id| describe_one(&*find(broker, Some(id))?);
    Ok(proto::DescribeLogsResponse {
        logs: request.logs.iter().map(describe).map(encode).collect(),
    })
}

pub(super) async fn append(
    broker: &Broker,
    request: proto::AppendRequest,
) -> Result<proto::AppendResponse, Error> {
    check_count(request.logs.len())?;
    let appended = join_all(request.logs.iter().map(|asked| append_one(broker, asked))).await;
    Ok(proto::AppendResponse { logs: appended.into_iter().map(encode).collect() })
}

fn check_count(count: usize) -> Result<(), Error> {
    if count > LOGS_MAX {
        let message = format!("too many items in the request: {count}, the limit is {LOGS_MAX}");
        return Err(Error::invalid_request(message).not_applied());
    }
    Ok(())
}

async fn append_one(broker: &Broker, asked: &proto::LogAppend) -> Result<proto::Log, Refusal> {
    let partition = find(broker, asked.log.as_ref())?;
    let mut terms = CopierTerms {
        epoch: asked.epoch,
        expected_end: Offset(asked.expected_end_offset),
        source_start: Offset(asked.source_start_offset),
    };
    let mut last = None;
    for batch in Batches::new(&asked.batches) {
        let batch = batch.and_then(|(header, bytes)| MirroredBatch::new(&header, bytes));
        let refusal = move |error| Refusal::of_batch(error, terms.expected_end);
        let batch = batch.map_err(AppendError::from).map_err(refusal)?;
        let (bytes, next) = (batch.bytes.len(), batch.header.next_offset());
        let permit = broker.admission.enter().await?;
        let pending =
            partition.append_mirrored(batch, terms, broker.clock.now()).map_err(refusal)?;
        drop(permit);
        broker.metrics.count_append(&partition, Ok(&pending), bytes);
        (terms.expected_end, last) = (next, Some(pending));
        // Checking megabytes of compressed records must not hold up replication, which shares these threads.
        tokio::task::yield_now().await;
    }
    if let Some(pending) = last {
        acknowledged(pending, COMMIT_WAIT_MAX).await?;
    }
    let log = describe_one(&partition)?;
    let start = terms.source_start.min(Offset(log.last_stable_offset));
    if start.0 <= log.log_start_offset {
        return Ok(log);
    }
    admit_copier(partition.mirror().as_deref(), terms.epoch).map_err(AppendError::from)?;
    let wanted = vec![(start, Ok(Arc::clone(&partition)))];
    if let [Err(error)] = &delete_records(&broker.log_dir, wanted, DELETION_WAIT_MAX).await[..] {
        tracing::debug!(partition = %partition.name(), %error, "cannot follow the source's log start yet");
    }
    describe_one(&partition)
}

fn find(broker: &Broker, id: Option<&proto::LogId>) -> Result<Arc<Partition>, Refusal> {
    let invalid = |why: String| Refusal(Error::invalid_request(why).not_applied(), None);
    let id = id.ok_or_else(|| invalid("log must be set".to_owned()))?;
    let topic = topic_id_from_text(&id.topic_id).map_err(|error| invalid(error.to_string()))?;
    let found = broker.partition(&TopicRef::Id(topic), PartitionIndex(id.partition));
    Ok(found.map_err(FetchError::from)?)
}

fn describe_one(partition: &Partition) -> Result<proto::Log, Refusal> {
    // The epoch is read first. A caller who finds the one of a demotion then knows that no client can have written after these offsets.
    let epoch = partition.mirror().map_or(0, |mirror| mirror.epoch);
    let view = partition.view(LeaderEpoch::NONE).map_err(FetchError::from)?;
    if !view.is_current() {
        return Err(FetchError::from(NotCurrent).into());
    }
    Ok(proto::Log {
        log_start_offset: view.start.0,
        last_stable_offset: view.offsets.last_stable().0,
        high_watermark: view.offsets.high_watermark().0,
        log_end_offset: view.offsets.log_end().0,
        epoch,
        ..proto::Log::default()
    })
}

fn encode(result: Result<proto::Log, Refusal>) -> proto::Log {
    result.unwrap_or_else(|Refusal(error, cause)| proto::Log {
        error: Some(error.to_detail()),
        halt_cause: cause.map_or(0, cause_to_proto),
        ..proto::Log::default()
    })
}

impl Refusal {
    /// An operator must delete an unreadable batch at the source, and so must be told where it is.
    fn of_batch(error: AppendError, log_end: Offset) -> Self {
        let AppendError::Batch(cause) = &error else { return error.into() };
        let message = format!("at offset {log_end}: {cause}");
        let refused = Error::new(ProduceError::from(error).code(), message);
        Self(refused.outcome_unknown(), Some(HaltCause::Unreadable))
    }
}

impl From<FetchError> for Refusal {
    fn from(error: FetchError) -> Self {
        Self(Error::new(error.code(), error.to_string()), None)
    }
}

impl From<ProduceError> for Refusal {
    fn from(error: ProduceError) -> Self {
        // Earlier batches of the call may have been appended.
        Self(Error::new(error.code(), error.to_string()).outcome_unknown(), None)
    }
}

impl From<AppendError> for Refusal {
    fn from(error: AppendError) -> Self {
        let cause = match &error {
            AppendError::Mirror(MirrorAppendError::Log(error)) => match error {
                MirrorError::End { .. } => None,
                MirrorError::Overlap { .. } => Some(HaltCause::Diverged),
                MirrorError::Gap { .. } => Some(HaltCause::Unreadable),
                MirrorError::MarkerLost { .. } => Some(HaltCause::Stale),
            },
            _ => None,
        };
        Self(Self::from(ProduceError::from(error)).0, cause)
    }
}
