//! Dead letters (KIP-1191). A record is stored as dying, then its letter is committed, and only then is it finished (Q4).
//!
//! A letter that cannot be written is tried again for ever, and its record holds one of the window's locks meanwhile. A new leader goes on
//! with the dying records, so a letter can appear twice.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_kafka::Response;
use thalweg_kafka::messages::DescribeShareGroupOffsetsRequest;
use thalweg_kafka::messages::describe_share_group_offsets::AskedGroup;
use thalweg_record::{BatchBuilder, BatchError, Batches, DecompressLimits, RecordHeader, records};
use thalweg_share_core::{DeadLetters, Dying, Refusal, ShareConfig};
use thalweg_types::{
    CompressionType, ErrorCode, GroupId, Offset, PartitionIndex, Timestamp, TopicId,
    TopicIdPartition,
};
use tokio::time::{sleep, timeout};

use super::live::{Live, check};
use super::{IfMissing, Shared};

/// Each is a batch of its own, so that one which is too large holds up no other.
const LETTERS_IN_FLIGHT_MAX: usize = 32;

/// After this time, operators are told that letters are waiting for their topic's leader.
const PATIENCE: Duration = Duration::from_secs(10);
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn resume(
    shared: &Arc<Shared>,
    group: &GroupId,
    partitions: &BTreeSet<TopicIdPartition>,
) -> Result<(), Refusal> {
    let groups = vec![AskedGroup { group_id: group.shared().into(), topics: None }];
    let answer = shared.host.ask(group, DescribeShareGroupOffsetsRequest { groups }.into()).await?;
    let Response::DescribeShareGroupOffsets(answer) = answer else {
        return Err(ErrorCode::UnknownServerError.into());
    };
    answer.groups.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref()))?;
    let (config, mut result) = (&shared.host.config(group), Ok(()));
    for topic in answer.groups.iter().flat_map(|group| &group.topics) {
        for position in &topic.partitions {
            let partition = PartitionIndex(position.partition_index);
            let at = TopicIdPartition { topic_id: TopicId(topic.topic_id), partition };
            if partitions.contains(&at) {
                result = result.and(match shared.host.view(at, config.isolation) {
                    Ok(view) if position.start_offset < view.end.0 => load(shared, group, at).await,
                    other => other.map(drop),
                });
            }
        }
    }
    result
}

/// Loads the successor of a fenced window that had dying records. If a reset has fenced it, they are still there.
pub(super) fn outlast_reset(shared: &Arc<Shared>, group: &GroupId, lost: &Live) {
    if lost.state.lock().window.figures().dying > 0 {
        let (shared, group, at) = (Arc::clone(shared), group.clone(), lost.at);
        tokio::spawn(async move {
            while load(&shared, &group, at).await.is_err_and(|it| it.is_passing()) {
                sleep(RELOAD_PAUSE).await;
            }
        });
    }
}

/// The window's keeper then begins its letters.
async fn load(shared: &Arc<Shared>, group: &GroupId, at: TopicIdPartition) -> Result<(), Refusal> {
    let config = shared.host.config(group);
    match Box::pin(shared.open(group, at, &config, IfMissing::Fail)).await {
        Err(missing) if missing.code == ErrorCode::GroupIdNotFound => Ok(()),
        opened => opened.map(drop),
    }
}

/// Starts a round, unless one is under way or no record is dying.
pub(super) fn begin(shared: &Arc<Shared>, group: &GroupId, live: &Arc<Live>) {
    let mut state = live.state.lock();
    if state.window.figures().dying == 0 || std::mem::replace(&mut state.is_writing_letters, true) {
        return;
    }
    let (shared, group, live) = (Arc::clone(shared), group.clone(), Arc::clone(live));
    tokio::spawn(async move {
        let failure = round(&shared, &group, &live)
            .await
            .err()
            .map(|refusal| refusal.message)
            .unwrap_or_default();
        let mut state = live.state.lock();
        if !failure.is_empty() && state.letter_failure.is_empty() && !live.is_lost() {
            tracing::warn!(%group, error = failure, "cannot write a dead letter; its record waits");
        }
        (state.is_writing_letters, state.letter_failure) = (false, failure);
    });
}

/// Tries every dying record once. Returns the last failure.
async fn round(shared: &Shared, group: &GroupId, live: &Live) -> Result<(), Refusal> {
    let (mut from, mut result) = (Offset::ZERO, Ok(()));
    loop {
        let config = &shared.host.config(group);
        let dying = live.state.lock().window.dying(from, LETTERS_IN_FLIGHT_MAX);
        let Some(last) = dying.last() else { return result };
        from = Offset(last.offset.0 + 1);
        // No later leader may grant a record that has a letter.
        live.stored(live.store()).await?;
        let sends = dying.iter().map(|dying| async move {
            let Some(letters) = &config.dead_letters else { return Ok(false) };
            send(shared, (group, live), dying, letters, config).await
        });
        let mut sends = pin!(join_all(sends));
        let sent = match timeout(PATIENCE, &mut sends).await {
            Ok(sent) => sent,
            // Another try would put a second copy behind the first.
            Err(_) => {
                live.state.lock().letter_failure = "their topic's leader does not answer".into();
                sends.await
            }
        };
        let mut is_any_sent = false;
        for (dying, sent) in dying.iter().zip(sent) {
            match sent.or_else(|refusal| if mutant!(Mutant::M66) { Ok(true) } else { Err(refusal) })
            {
                Ok(has_letter) => {
                    live.with(shared, config, |state, _| {
                        state.window.bury(dying.offset, has_letter)
                    });
                    is_any_sent = true;
                }
                Err(refusal) => result = Err(refusal),
            }
        }
        if is_any_sent {
            live.store();
        } else if result.as_ref().is_err_and(|refusal| !is_about_one(refusal)) {
            return result;
        }
    }
}

/// Returns whether the record has got a letter. One from the dead-letter topic gets none, or its letters would never end.
async fn send(
    shared: &Shared,
    (group, live): (&GroupId, &Live),
    dying: &Dying,
    letters: &DeadLetters,
    config: &ShareConfig,
) -> Result<bool, Refusal> {
    let view = live.view(shared, config)?;
    if view.topic == letters.topic {
        return Ok(false);
    }
    let append = async |original: Vec<Bytes>, cause: String| {
        let origin = [
            ("__dlq.errors.topic", view.topic.to_string()),
            ("__dlq.errors.partition", live.at.partition.to_string()),
            ("__dlq.errors.offset", dying.offset.to_string()),
            ("__dlq.errors.group", group.to_string()),
            ("__dlq.errors.delivery.count", dying.deliveries.to_string()),
            ("__dlq.errors.message", cause),
        ];
        let origin = origin.each_ref().map(|(name, value)| RecordHeader {
            key: name.as_bytes(),
            value: Some(value.as_bytes()),
        });
        let batch = letter(&original, dying.offset, &origin, shared.host.now().wall);
        let batch = batch.map_err(|error| {
            Refusal::new(
                error.code(),
                format!("cannot copy the record at offset {}: {error}", dying.offset),
            )
        })?;
        shared.host.append_letter(&letters.topic, live.at.partition, batch).await.map(|()| true)
    };
    if !letters.has_copies || dying.offset < view.start {
        return append(Vec::new(), dying.cause.to_string()).await;
    }
    let original = shared.host.read(live.at, dying.offset, 1, Default::default()).await?.batches;
    match append(original, dying.cause.to_string()).await {
        // The letter still leads to the record.
        Err(refusal) if refusal.code == ErrorCode::MessageTooLarge => {
            append(Vec::new(), format!("{}; the record is too large to copy", dying.cause)).await
        }
        sent => sent,
    }
}

/// With a copy of the record at `offset`, if `original` has it. It is compressed like the record, so that it fits where that did.
fn letter(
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
    let mut letter = BatchBuilder::new(compression.unwrap_or(CompressionType::None));
    letter.push(now, key, value, &headers)?;
    letter.finish()
}

/// Whether other letters may fare better.
fn is_about_one(refusal: &Refusal) -> bool {
    matches!(
        refusal.code,
        ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord | ErrorCode::CorruptMessage
    )
}
