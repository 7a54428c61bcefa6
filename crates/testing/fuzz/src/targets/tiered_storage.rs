//! The objects that list a remote log's records. An input is an object without its checksum, which a change would hardly ever get right.

use bytes::Bytes;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::footer::{Aborted, Block, Footer};
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::manifest::Manifest;
use thalweg_tiered_storage_core::page::Page;
use thalweg_tiered_storage_core::retention::{Ages, Expiry, Retention};
use thalweg_types::{
    AbortedRange, ClusterId, LeaderEpoch, ObjectId, ObjectName, Offset, PartitionIndex, ProducerId,
    Timestamp, TopicId, TopicIdPartition, Uuid,
};

use super::numbered;
use crate::{Seeds, peak};

/// A list doubles while it is read, and is then written again.
const FACTOR: usize = 16;
const CRC_BYTES: usize = 4;

const ADDRESS: Address = Address {
    id: TopicIdPartition {
        topic_id: TopicId(Uuid::from_bytes([1; 16])),
        partition: PartitionIndex(3),
    },
    object: ObjectId {
        cluster: ClusterId(Uuid::from_bytes([2; 16])),
        name: ObjectName { epoch: LeaderEpoch(4), number: 5, random: 6 },
    },
};

/// What is read is written again and read the same, and can be searched and expired.
pub(super) fn object(input: &[u8]) {
    let sealed = [input, &crc_fast::crc32_iscsi(input).to_be_bytes()].concat();
    peak::times(FACTOR, input, || {
        if let Ok(footer) = Footer::decode(ADDRESS.id, &entry(0), &sealed) {
            assert!(!footer.blocks_from(Offset(9)).is_empty());
            assert_eq!(Footer::decode(ADDRESS.id, &entry(0), &footer.encode(ADDRESS)), Ok(footer));
        }
        if let Ok(page) = Page::decode(ADDRESS, &sealed) {
            assert!(
                Entry::of_page(ADDRESS.object, 1, &page.entries)
                    .is_none_or(|line| { page.entries_of(&line) == Ok(&page.entries[..]) })
            );
            assert_eq!(page.encode(ADDRESS), sealed);
        }
        if let Ok(mut manifest) = Manifest::decode(ADDRESS, &sealed) {
            assert_eq!(
                Manifest::decode(ADDRESS, &manifest.encode(ADDRESS)).as_ref(),
                Ok(&manifest)
            );
            let _ = manifest.producers();
            let retention = Retention { ms: Some(1_000), bytes: Some(300) };
            let (start, bytes) = (manifest.start(), manifest.bytes());
            let mut expiry = Expiry {
                retention,
                ages: Ages::assumed(Timestamp(1_010)),
                kept_from: manifest.end,
                start,
                bytes,
            };
            manifest.expire(&mut expiry);
            assert!((start..=manifest.end).contains(&expiry.start));
        }
    });
}

fn entry(number: i64) -> Entry {
    Entry {
        object: ADDRESS.object,
        start: Offset(number * 10),
        end: Offset(number * 10 + 10),
        bytes: 200,
        index_bytes: 100,
        max_timestamp: Timestamp(number * 7),
        appended_at: Timestamp(number * 8),
    }
}

pub(super) fn object_seeds() -> Seeds {
    let block = |start, position| Block {
        start: Offset(start),
        end: Offset(start + 5),
        position,
        bytes: 100,
        max_timestamp: Timestamp(start),
        crc: 9,
    };
    let aborted = AbortedRange {
        producer_id: ProducerId(7),
        first_offset: Offset(2),
        last_offset: Offset(12),
    };
    let footer =
        Footer { blocks: vec![block(0, 0), block(5, 100)], aborted: Aborted::new(vec![aborted]) };
    let mut manifest =
        Manifest { end: Offset(40), entries: (0..4).map(entry).collect(), ..Manifest::EMPTY };
    let unpaged = manifest.encode(ADDRESS);
    let page = manifest.turn_page(ADDRESS, 2);
    let unsealed = |object: Bytes| object[..object.len() - CRC_BYTES].to_vec();
    numbered([footer.encode(ADDRESS), unpaged, page, manifest.encode(ADDRESS)].map(unsealed))
}
