//! Dead letters (KIP-1191). A record is stored as dying, then its letter is committed, and only then is it finished (Q4).
//!
//! A letter that cannot be written is tried again for ever, and its record holds one of the window's locks meanwhile. A new leader goes on
//! with the dying records, so a letter can appear twice.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_record::{BatchBuilder, BatchError, Batches, DecompressLimits, RecordHeader, records};
use thalweg_share_core::{DeadLetters, Dying, ShareConfig};
use thalweg_types::{CompressionType, ErrorCode, GroupId, Offset, Timestamp};

use super::Shared;
use super::live::Live;
use crate::call::Refusal;

/// Each is a batch of its own, so that one which is too large holds up no other.
const LETTERS_IN_FLIGHT_MAX: usize = 32;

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
            send(shared, (group, live), dying, letters, config).await.map(|()| true)
        });
        let mut is_any_sent = false;
        for (dying, sent) in dying.iter().zip(join_all(sends).await) {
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

async fn send(
    shared: &Shared,
    (group, live): (&GroupId, &Live),
    dying: &Dying,
    letters: &DeadLetters,
    config: &ShareConfig,
) -> Result<(), Refusal> {
    let view = live.view(shared, config)?;
    let original = match letters.has_copies && dying.offset >= view.start {
        true => shared.host.read(live.at, dying.offset, 1, Default::default()).await?.batches,
        false => Vec::new(),
    };
    let origin = [
        ("__dlq.errors.topic", view.topic.to_string()),
        ("__dlq.errors.partition", live.at.partition.to_string()),
        ("__dlq.errors.offset", dying.offset.to_string()),
        ("__dlq.errors.group", group.to_string()),
        ("__dlq.errors.delivery.count", dying.deliveries.to_string()),
        ("__dlq.errors.message", dying.cause.to_string()),
    ];
    let origin = origin
        .each_ref()
        .map(|(name, value)| RecordHeader { key: name.as_bytes(), value: Some(value.as_bytes()) });
    let batch = letter(&original, dying.offset, &origin, shared.host.now().wall);
    let batch = batch.map_err(|error| {
        Refusal::new(
            error.code(),
            format!("cannot copy the record at offset {}: {error}", dying.offset),
        )
    })?;
    shared.host.append_letter(&letters.topic, live.at.partition, batch).await
}

/// With a copy of the record at `offset`, if `original` has it.
fn letter(
    original: &[Bytes],
    offset: Offset,
    origin: &[RecordHeader<'_>],
    now: Timestamp,
) -> Result<BytesMut, BatchError> {
    let batch = original.iter().flat_map(|slice| Batches::new(slice)).next().transpose()?;
    let decoded =
        batch.map(|(_, batch)| records(batch, &DecompressLimits::default())).transpose()?;
    let record = decoded.iter().flatten().flatten().find(|record| record.offset == offset);
    let own = record
        .iter()
        .flat_map(|record| record.headers.clone())
        .filter(|own| origin.iter().all(|it| it.key != own.key));
    let headers: Vec<_> = own.chain(origin.iter().copied()).collect();
    let (key, value) = record.as_ref().map_or((None, None), |record| (record.key, record.value));
    let mut letter = BatchBuilder::new(CompressionType::None);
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
