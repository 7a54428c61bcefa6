//! The quorum's state machine: applies committed records to the image, the key-value store and the watchers' history.
//!
//! The store holds one record for each entity, which describes its current state. One more key holds the log position of that state:
//!
//! ```text
//!  0                   index u64, controller epoch i64, both big-endian
//!  1 .. 8 ...          encoded record (the metadata core's `Key`)
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use parking_lot::Mutex;
use thalweg_metadata_core::{Image, Key, Position, Record, SupportedFeatures};
use thalweg_metadata_feed::{Feed, Publisher, decode_record, encode_record};
use thalweg_panics::give_up;
use thalweg_raft::{CorruptState, KvChange, StateMachine};
use thalweg_types::{ControllerEpoch, LogIndex};

use crate::history::History;
use crate::upgrade::Upgrade;

const POSITION_KEY: &[u8] = &[0];
const POSITION_BYTES: usize = 16;

/// The applied state, as the rest of the service reads it.
#[derive(Debug, Clone)]
pub(crate) struct AppliedState {
    pub(crate) feed: Feed,
    pub(crate) history: Arc<Mutex<History>>,
    /// The feature versions at which this controller can apply records.
    pub(crate) features: SupportedFeatures,
    pub(crate) upgrade: Arc<Upgrade>,
}

/// Owned by the quorum.
pub(crate) struct MetadataMachine {
    publisher: Publisher,
    features: SupportedFeatures,
    history: Arc<Mutex<History>>,
}

impl MetadataMachine {
    pub(crate) fn new(features: SupportedFeatures) -> (Self, AppliedState) {
        let (feed, publisher) = Feed::manual(Image::default());
        let history = Arc::new(Mutex::new(History::default()));
        (
            Self { publisher, features: features.clone(), history: Arc::clone(&history) },
            AppliedState { feed, history, features, upgrade: Arc::default() },
        )
    }
}

impl StateMachine for MetadataMachine {
    fn load(&mut self, entries: Vec<(Bytes, Bytes)>) -> Result<(), CorruptState> {
        let mut position = Position::START;
        let mut records = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            if key == POSITION_KEY {
                position = read_position(value)?;
                continue;
            }
            let record = decode_record(value)
                .map_err(|error| CorruptState(format!("value of key {key:02x?}: {error}")))?;
            if key != record.key().to_bytes() {
                return Err(CorruptState(format!(
                    "key {key:02x?} does not match the metadata record stored under it"
                )));
            }
            records.push(record);
        }
        self.history.lock().restart(position.index);
        self.publisher.replace(Image::restore(position, &records));
        Ok(())
    }

    /// Ends the node on a record that this build cannot decode, or on a feature version that it does not support, before anything of the
    /// entry is stored or published. It must not continue with a misread state.
    fn apply(&mut self, at: thalweg_raft::Position, facts: &[Bytes]) -> Vec<KvChange> {
        let position = Position {
            index: at.index,
            controller_epoch: ControllerEpoch(i64::try_from(at.epoch.0).unwrap_or(i64::MAX)),
        };
        let index = at.index;
        let records: Vec<Record> = facts
            .iter()
            .map(|fact| {
                decode_record(fact.clone()).unwrap_or_else(|error| {
                    give_up(format_args!(
                        "the metadata log at index {index} needs a newer release: {error}"
                    ))
                })
            })
            .collect();
        let (image, keys) = after(&self.publisher.image(), position, &records);
        if let Err(error) = image.check_readable(&self.features) {
            give_up(format_args!(
                "the metadata log at index {index} needs another release: {error}"
            ));
        }
        // Update the history first: a watcher woken by the new image reads it.
        let mut history = self.history.lock();
        history.push(position, records.clone(), facts.iter().map(Bytes::len).sum());
        self.publisher.apply(position, records);
        drop(history);
        kv_changes(&self.publisher.image(), &keys)
    }
}

/// The image after the records, and the keys that they change. A record may refer to an entity that an earlier one created.
fn after(before: &Image, position: Position, records: &[Record]) -> (Image, BTreeSet<Key>) {
    let mut image = before.clone();
    let mut keys = BTreeSet::new();
    for record in records {
        keys.extend(image.keys_changed_by(record));
        image.apply(position, record);
    }
    (image, keys)
}

fn kv_changes(image: &Image, keys: &BTreeSet<Key>) -> Vec<KvChange> {
    let position = KvChange::Put {
        key: Bytes::from_static(POSITION_KEY),
        value: write_position(image.position()),
    };
    let entities = keys.iter().map(|key| {
        let stored_key = Bytes::from(key.to_bytes());
        match image.record_at(key) {
            Some(record) => KvChange::Put { key: stored_key, value: encode_record(&record) },
            None => KvChange::Delete { key: stored_key },
        }
    });
    std::iter::once(position).chain(entities).collect()
}

fn write_position(position: Position) -> Bytes {
    let mut value = BytesMut::with_capacity(POSITION_BYTES);
    value.put_u64(position.index.0);
    value.put_i64(position.controller_epoch.0);
    value.freeze()
}

fn read_position(mut value: Bytes) -> Result<Position, CorruptState> {
    if value.len() != POSITION_BYTES {
        return Err(CorruptState(format!(
            "the stored log position has an invalid length: {} bytes",
            value.len()
        )));
    }
    let index = LogIndex(value.get_u64());
    Ok(Position { index, controller_epoch: ControllerEpoch(value.get_i64()) })
}

#[cfg(test)]
mod tests;
