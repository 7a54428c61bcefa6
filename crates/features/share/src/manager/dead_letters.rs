//! Writes dead letters (KIP-1191). A record is first stored as waiting for its dead letter, then the dead letter is committed, and only
//! then is the record finished (Q4).
//!
//! A dead letter that cannot be written is retried for ever, and its record counts against the lock limit in the meantime. A new leader
//! resumes the pending dead letters, so a dead letter can appear twice.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_panics::contained;
use thalweg_record::{BatchBuilder, BatchError, Batches, DecompressLimits, RecordHeader, records};
use thalweg_share_core::{DeadLetters, PendingDeadLetter, ShareConfig, ShareError};
use thalweg_types::{CompressionType, ErrorCode, GroupId, Offset, Timestamp, TopicIdPartition};
use tokio::time::{sleep, timeout};

use super::loaded::{LoadedPartition, starts};
use super::{IfMissing, ManagerInner};

/// Each dead letter is written as a batch of its own, so that one that is too large does not hold up the others.
const DEAD_LETTERS_IN_FLIGHT_MAX: usize = 32;

/// If a write takes longer than this, operators see it as a failure, although the write goes on.
const SLOW_WRITE_TIME: Duration = Duration::from_secs(10);
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn resume(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    partitions: &BTreeSet<TopicIdPartition>,
) -> Result<(), ShareError> {
    let starts = starts(manager, group).await?;
    let (config, mut result) = (&manager.host.config(group), Ok(()));
    for (at, start) in starts {
        if partitions.contains(&at) {
            result = result.and(match manager.host.view(at, config.isolation) {
                Ok(view) if start < view.end => load(manager, group, at).await,
                other => other.map(drop),
            });
        }
    }
    result
}

/// Reloads a fenced share-partition that had pending dead letters. If a reset of the group fenced it, those dead letters must still be
/// written.
pub(super) fn reload_after_reset(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    fenced: &LoadedPartition,
) {
    if fenced.state.lock().share_partition.counts().dead_lettering > 0 {
        let (manager, group, at) = (Arc::clone(manager), group.clone(), fenced.at);
        tokio::spawn(async move {
            while load(&manager, &group, at).await.is_err_and(|it| it.is_transient()) {
                sleep(RELOAD_PAUSE).await;
            }
        });
    }
}

/// Loads the share-partition if it exists. The group's store task then starts writing its dead letters.
async fn load(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    at: TopicIdPartition,
) -> Result<(), ShareError> {
    let config = manager.host.config(group);
    match Box::pin(manager.open(group, at, &config, IfMissing::Fail)).await {
        Err(missing) if missing.code == ErrorCode::GroupIdNotFound => Ok(()),
        opened => opened.map(drop),
    }
}

/// Starts a task that writes the pending dead letters, unless one is already running or nothing is pending.
pub(super) fn begin(manager: &Arc<ManagerInner>, group: &GroupId, loaded: &Arc<LoadedPartition>) {
    let mut state = loaded.state.lock();
    if state.share_partition.counts().dead_lettering == 0
        || std::mem::replace(&mut state.is_writing_dead_letters, true)
    {
        return;
    }
    let (manager, group, loaded) = (Arc::clone(manager), group.clone(), Arc::clone(loaded));
    tokio::spawn(async move {
        let failure = match contained(Box::pin(write_all(&manager, &group, &loaded))).await {
            Ok(written) => written.err().map(|error| error.message).unwrap_or_default(),
            Err(panicked) => panicked.to_string(),
        };
        let mut state = loaded.state.lock();
        if !failure.is_empty() && state.dead_letter_failure.is_empty() && !loaded.is_unloaded() {
            tracing::warn!(%group, error = failure, "cannot write a dead letter; its record waits");
        }
        (state.is_writing_dead_letters, state.dead_letter_failure) = (false, failure);
    });
}

/// Tries once to write each pending dead letter. Returns the last failure.
async fn write_all(
    manager: &ManagerInner,
    group: &GroupId,
    loaded: &LoadedPartition,
) -> Result<(), ShareError> {
    let (mut from, mut result) = (Offset::ZERO, Ok(()));
    loop {
        let config = &manager.host.config(group);
        let records =
            loaded.state.lock().share_partition.dead_lettering(from, DEAD_LETTERS_IN_FLIGHT_MAX);
        let Some(last) = records.last() else { return result };
        from = Offset(last.offset.0 + 1);
        // Store the state first, so that no later leader can deliver a record that already has a dead letter.
        loaded.stored(loaded.store()).await?;
        let sends = records.iter().map(|record| async move {
            let Some(dead_letters) = &config.dead_letters else { return Ok(false) };
            send(manager, (group, loaded), record, dead_letters, config).await
        });
        let mut sends = pin!(join_all(sends));
        let sent = match timeout(SLOW_WRITE_TIME, &mut sends).await {
            Ok(sent) => sent,
            // Keep waiting instead of retrying, because a retry would queue a second copy behind the first.
            Err(_) => {
                loaded.state.lock().dead_letter_failure =
                    "the dead-letter topic's leader does not answer".into();
                sends.await
            }
        };
        let mut is_any_sent = false;
        for (record, sent) in records.iter().zip(sent) {
            match sent.or_else(|error| if mutant!(Mutant::M66) { Ok(true) } else { Err(error) }) {
                Ok(has_dead_letter) => {
                    loaded.with(manager, config, |state, _| {
                        state.share_partition.finish_dead_lettering(record.offset, has_dead_letter)
                    });
                    is_any_sent = true;
                }
                Err(error) => result = Err(error),
            }
        }
        if is_any_sent {
            loaded.store();
        } else if result.as_ref().is_err_and(|error| !is_specific_to_record(error)) {
            return result;
        }
    }
}

/// Returns whether a dead letter was written. A record of the dead-letter topic itself gets none, because that could loop for ever.
async fn send(
    manager: &ManagerInner,
    (group, loaded): (&GroupId, &LoadedPartition),
    record: &PendingDeadLetter,
    dead_letters: &DeadLetters,
    config: &ShareConfig,
) -> Result<bool, ShareError> {
    let view = loaded.view(manager, config)?;
    if view.topic == dead_letters.topic {
        return Ok(false);
    }
    let append = async |original: Vec<Bytes>, cause: String| {
        let origin = [
            ("__dlq.errors.topic", view.topic.to_string()),
            ("__dlq.errors.partition", loaded.at.partition.to_string()),
            ("__dlq.errors.offset", record.offset.to_string()),
            ("__dlq.errors.group", group.to_string()),
            ("__dlq.errors.delivery.count", record.deliveries.to_string()),
            ("__dlq.errors.message", cause),
        ];
        let origin = origin.each_ref().map(|(name, value)| RecordHeader {
            key: name.as_bytes(),
            value: Some(value.as_bytes()),
        });
        let batch = dead_letter(&original, record.offset, &origin, manager.host.now().wall);
        let batch = batch.map_err(|error| {
            ShareError::new(
                error.code(),
                format!("cannot copy the record at offset {}: {error}", record.offset),
            )
        })?;
        manager
            .host
            .append_dead_letter(&dead_letters.topic, loaded.at.partition, batch)
            .await
            .map(|()| true)
    };
    if !dead_letters.has_copies || record.offset < view.start {
        return append(Vec::new(), record.cause.to_string()).await;
    }
    let original =
        manager.host.read(loaded.at, record.offset, 1, Default::default()).await?.batches;
    match append(original, record.cause.to_string()).await {
        // Without the copy, the headers still say where the record is.
        Err(error) if error.code == ErrorCode::MessageTooLarge => {
            append(Vec::new(), format!("{}; the record is too large to copy", record.cause)).await
        }
        sent => sent,
    }
}

/// Builds a dead letter, with a copy of the record at `offset` if `original` contains it. The batch is compressed like the original, so
/// that it fits under the same size limit.
fn dead_letter(
    original: &[Bytes],
    offset: Offset,
    origin: &[RecordHeader<'_>],
    now: Timestamp,
) -> Result<BytesMut, BatchError> {
    let batch = original.iter().flat_map(|slice| Batches::new(slice)).next().transpose()?;
    let compression = batch.as_ref().and_then(|(header, _)| header.attributes.compression());
    let decoded =
        batch.map(|(_, batch)| records(batch, &DecompressLimits::default())).transpose()?;
    let record = decoded.iter().flatten().flatten().find(|record| record.offset == offset);
    let own = record
        .iter()
        .flat_map(|record| record.headers.clone())
        .filter(|own| origin.iter().all(|it| it.key != own.key));
    let headers: Vec<_> = own.chain(origin.iter().copied()).collect();
    let (key, value) = record.as_ref().map_or((None, None), |record| (record.key, record.value));
    let mut dead_letter = BatchBuilder::new(compression.unwrap_or(CompressionType::None));
    dead_letter.push(now, key, value, &headers)?;
    dead_letter.finish()
}

/// Whether the error concerns only one record, so that other dead letters may still succeed.
fn is_specific_to_record(error: &ShareError) -> bool {
    matches!(
        error.code,
        ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord | ErrorCode::CorruptMessage
    )
}
