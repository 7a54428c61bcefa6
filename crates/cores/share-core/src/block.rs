//! The stored form of a share-partition. One block lists the unfinished records among 1,024 consecutive offsets.
//!
//! ```text
//! block  i16 version 0, runs, tags                      lengths are compact (KIP-482)
//! run    i16 first, i16 count, i8 deliveries, i8 state, the state's field, i64 hashes of the keys or none, tags
//!
//! state  0 available       i64 due time, or -1
//!        1 acquired        i64 hash of the member id    only with order by key
//!        2 dead-lettering  cause
//! ```
//!
//! Both hashes are FNV-1a. If the hashes of two keys collide, their records wait for each other, which is harmless.

use std::hash::Hasher as _;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_client_core::codec::{DecodeError, Reader, Writer};
use thalweg_types::Timestamp;

/// Block `n` covers this many offsets, starting at `n * BLOCK_OFFSETS`.
pub const BLOCK_OFFSETS: i64 = 1_024;

const VERSION: i16 = 0;

/// Identifies the member that has acquired a record. For a Kafka client it is the hash of the member id. A gateway chooses a new number for
/// each fetch of a gRPC worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareMemberId(pub u64);

/// The runs of one block, in the order of their offsets. A block without runs is not stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Block(Vec<Run>);

/// Consecutive records with the same state and delivery count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The position of the first record, counted from the block's first offset.
    pub first: u16,
    pub count: u16,
    pub deliveries: u8,
    pub state: StoredState,
    /// The hash of each record's key. It is empty if the records are not ordered by key.
    pub keys: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredState {
    Available { due: Option<Timestamp> },
    Acquired(ShareMemberId),
    DeadLettering { cause: Arc<str> },
}

pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(bytes);
    hasher.finish()
}

impl ShareMemberId {
    pub fn hash_of(id: &str) -> Self {
        Self(hash(id.as_bytes()))
    }
}

impl Block {
    pub fn runs(&self) -> &[Run] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn record_count(&self) -> i64 {
        self.0.iter().map(|run| i64::from(run.count)).sum()
    }

    /// A copy with only the records that are waiting for their dead letter.
    #[must_use]
    pub fn dead_lettering(&self) -> Self {
        let dead_lettering =
            self.0.iter().filter(|run| matches!(run.state, StoredState::DeadLettering { .. }));
        Self(dead_lettering.cloned().collect())
    }

    /// Adds a record after all others.
    pub(crate) fn push(
        &mut self,
        position: u16,
        deliveries: u8,
        state: StoredState,
        key: Option<u64>,
    ) {
        match self.0.last_mut() {
            Some(run)
                if (run.first + run.count, run.deliveries, &run.state, run.keys.is_empty())
                    == (position, deliveries, &state, key.is_none()) =>
            {
                run.count += 1;
                run.keys.extend(key);
            }
            _ => self.0.push(Run {
                first: position,
                count: 1,
                deliveries,
                state,
                keys: key.into_iter().collect(),
            }),
        }
    }

    /// Drops the records at and after this position. Returns whether there were any.
    pub fn truncate(&mut self, position: i64) -> bool {
        let (before, end) = (self.record_count(), position.clamp(0, BLOCK_OFFSETS) as u16);
        self.0.retain(|run| run.first < end);
        if let Some(run) = self.0.last_mut() {
            run.count = run.count.min(end - run.first);
            run.keys.truncate(run.count.into());
        }
        self.record_count() < before
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::flexible(VERSION);
        writer.list(&self.0, |writer, run| {
            writer.i16(run.first.cast_signed());
            writer.i16(run.count.cast_signed());
            writer.i8(run.deliveries.cast_signed());
            match &run.state {
                StoredState::Available { due } => {
                    writer.i8(0);
                    writer.i64(due.unwrap_or(Timestamp::NONE).0);
                }
                StoredState::Acquired(member_id) => {
                    writer.i8(1);
                    writer.i64(member_id.0.cast_signed());
                }
                StoredState::DeadLettering { cause } => {
                    writer.i8(2);
                    writer.text(cause);
                }
            }
            writer.list(&run.keys, |writer, key| writer.i64(key.cast_signed()));
            writer.no_tagged();
        });
        writer.no_tagged();
        writer.finish()
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.i16()? != VERSION {
            return Err(DecodeError::Invalid("a share-partition's block has an unknown version"));
        }
        reader.set_flexible(true);
        let mut end = 0;
        let runs = reader.list(9, |reader| {
            let run = decode_run(reader)?;
            let (first, count) = (i64::from(run.first), i64::from(run.count));
            let has_valid_keys = run.keys.is_empty() || run.keys.len() == usize::from(run.count);
            if first < end || count == 0 || first + count > BLOCK_OFFSETS || !has_valid_keys {
                return Err(DecodeError::Invalid(
                    "the runs of a share-partition's block do not fit together",
                ));
            }
            end = first + count;
            Ok(run)
        })?;
        reader.no_tagged()?;
        reader.end()?;
        Ok(Self(runs))
    }
}

fn decode_run(reader: &mut Reader) -> Result<Run, DecodeError> {
    let (first, count) = (reader.i16()?.cast_unsigned(), reader.i16()?.cast_unsigned());
    let deliveries = reader.i8()?.cast_unsigned();
    let state = match reader.i8()? {
        0 => StoredState::Available {
            due: Some(Timestamp(reader.i64()?)).filter(|due| *due != Timestamp::NONE),
        },
        1 => StoredState::Acquired(ShareMemberId(reader.i64()?.cast_unsigned())),
        2 => StoredState::DeadLettering { cause: reader.text()? },
        _ => return Err(DecodeError::Invalid("a share-partition's record has an unknown state")),
    };
    let keys = reader.list(8, |reader| Ok(reader.i64()?.cast_unsigned()))?;
    reader.no_tagged()?;
    Ok(Run { first, count, deliveries, state, keys })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample() -> Block {
        let mut block = Block::default();
        block.push(1, 0, StoredState::Available { due: None }, None);
        block.push(2, 0, StoredState::Available { due: None }, None);
        block.push(3, 2, StoredState::Acquired(ShareMemberId(7)), Some(hash(b"a")));
        block.push(1_023, 5, StoredState::DeadLettering { cause: "no".into() }, None);
        block
    }

    #[test]
    fn the_stored_form_stays_as_it_is() {
        let hex: String = sample().encode().iter().map(|byte| format!("{byte:02x}")).collect();
        let runs = [
            "000100020000ffffffffffffffff0100",
            "000300010201000000000000000702af63dc4c8601ec8c00",
            "03ff00010502036e6f0100",
        ];
        assert_eq!(hex, format!("000004{}00", runs.concat()));
        assert_eq!(Block::decode(&sample().encode()), Ok(sample()));
    }

    proptest! {
        #[test]
        fn a_damaged_block_is_refused_or_stays_within_its_offsets(position in 0..55_usize, byte: u8, end in -1..1_100_i64) {
            let mut bytes = sample().encode().to_vec();
            bytes[position] = byte;
            if let Ok(mut block) = Block::decode(&bytes.into()) {
                block.truncate(end);
                let is_within = |run: &Run| i64::from(run.first + run.count) <= end.min(BLOCK_OFFSETS);
                prop_assert!(block.runs().iter().all(is_within));
                prop_assert_eq!(Block::decode(&block.encode()), Ok(block));
            }
        }
    }
}
