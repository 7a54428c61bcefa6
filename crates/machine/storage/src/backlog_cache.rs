//! Caches the most recently written batches in memory that the kernel may take back (ADR 43).
//!
//! The segment writer copies what it has written into *regions*, and offers each full one to the kernel. The oldest region goes when the
//! cache is at its bound, and the kernel takes any of them when memory is short. A reader that finds its batches gone reads the disk.
//!
//! ```text
//!   regions, oldest first   [ a a a b b ] [ b c c c a ] [ a a b . . ]      letters: the extents of three segments
//! ```
//!
//! These batches were verified when they arrived, and have been in memory since (D2). A segment's bytes never change, so nothing is ever
//! invalidated.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use thalweg_env::discardable::{self, Discardable, REGION_BYTES, Region, held_bytes};
use thalweg_types::Offset;

use crate::chunk::{FileRange, FileSlice, Wanted};
use crate::segment::Segment;
use crate::tail::TailBatch;

/// An extent ends with the batch that brings it to this size. A reader holds and walks whole extents.
const EXTENT_BYTES: usize = 128 << 10;

/// The index is not discardable. With this many extents in a region, it takes about a fortieth of the cache's size.
const EXTENTS_MAX: usize = 1024;

/// Smaller parts are copied together, so that a reader of a slow partition gets a full response.
const LENT_BYTES_MIN: usize = 256 << 10;

/// A segment's id, and the offset after an extent.
type Key = (u64, Offset);

#[derive(Debug)]
pub(crate) struct BacklogCache {
    regions_max: usize,
    /// While readers hold more than this, they get copies. A small response can hold a whole region.
    held_bytes_max: usize,
    /// Taken before `contents`. Readers never wait for it.
    filling: Mutex<Option<Filling>>,
    contents: Mutex<Contents>,
}

#[derive(Debug)]
struct Filling {
    region: Region,
    bytes: usize,
    extents: Vec<NewExtent>,
}

#[derive(Debug)]
struct NewExtent {
    segment: Weak<Segment>,
    key: Key,
    base_offset: Offset,
    place: Range<usize>,
}

#[derive(Debug, Default)]
struct Contents {
    extents: BTreeMap<Key, Extent>,
    /// Oldest first.
    regions: VecDeque<Filled>,
}

/// Consecutive whole batches of one segment.
#[derive(Debug, Clone)]
struct Extent {
    base_offset: Offset,
    region: Arc<Discardable>,
    place: Range<usize>,
}

#[derive(Debug)]
struct Filled {
    region: Arc<Discardable>,
    extents: Vec<(Key, Weak<Segment>)>,
}

// ---- Filling ----

impl BacklogCache {
    pub(crate) fn new(bytes_max: usize, held_bytes_max: usize) -> Self {
        let (filling, contents) = Default::default();
        let regions_max = if discardable::IS_SUPPORTED { bytes_max / REGION_BYTES } else { 0 };
        Self { regions_max, held_bytes_max, filling, contents }
    }

    /// `segment` has these batches now. Readers find them once their region is offered.
    pub(crate) fn keep(&self, segment: &Arc<Segment>, batches: &[TailBatch]) {
        if self.regions_max == 0 {
            return;
        }
        let mut filling = self.filling.lock();
        for batch in batches.iter().filter(|it| it.bytes.len() <= REGION_BYTES) {
            if let Some(full) = filling.take_if(|it| !it.has_room(batch.bytes.len())) {
                self.offer(full);
            }
            if filling.is_none() {
                let region = self.evict_oldest().or_else(Region::new);
                *filling = region.map(|region| Filling { region, bytes: 0, extents: Vec::new() });
            }
            let Some(filling) = &mut *filling else { return };
            filling.push(segment, batch);
        }
    }

    /// Offers a region that is not full, if it has at least so many bytes. More may be long in coming.
    pub(crate) fn offer_partial(&self, bytes_min: usize) {
        if let Some(partial) = self.filling.lock().take_if(|it| it.bytes >= bytes_min) {
            self.offer(partial);
        }
    }

    fn offer(&self, Filling { region, bytes, extents }: Filling) {
        let Some(region) = region.offer(bytes).map(Arc::new) else { return };
        let mut contents = self.contents.lock();
        let insert = |NewExtent { segment, key, base_offset, place }| {
            contents
                .extents
                .insert(key, Extent { base_offset, region: Arc::clone(&region), place });
            (key, segment)
        };
        let extents = extents.into_iter().map(insert).collect();
        contents.regions.push_back(Filled { region, extents });
    }

    /// Makes room for a region, and returns memory for it if some can be used again.
    fn evict_oldest(&self) -> Option<Region> {
        let mut contents = self.contents.lock();
        let is_full = contents.regions.len() >= self.regions_max;
        let oldest = contents.regions.pop_front_if(|_| is_full)?;
        contents.unlist(&oldest);
        drop(contents);
        Arc::into_inner(oldest.region)?.into_region()
    }

    /// Frees the regions whose segments are all gone.
    pub(crate) fn expire(&self) {
        self.remove(|it| it.extents.iter().all(|(_, segment)| segment.strong_count() == 0));
    }

    fn remove(&self, is_gone: impl Fn(&Filled) -> bool) {
        let mut contents = self.contents.lock();
        if !contents.regions.iter().any(&is_gone) {
            return;
        }
        let (gone, kept): (VecDeque<_>, _) = contents.regions.drain(..).partition(is_gone);
        contents.regions = kept;
        gone.iter().for_each(|it| contents.unlist(it));
        // Freeing the memory takes system calls.
        drop(contents);
    }

    /// At most this much is in memory. The kernel does not tell what it has taken.
    pub(crate) fn bytes(&self) -> usize {
        self.contents.lock().regions.len() * REGION_BYTES
    }

    #[cfg(test)]
    pub(crate) fn discard(&self) {
        self.contents.lock().regions.iter().for_each(|it| it.region.discard());
    }
}

impl Filling {
    fn has_room(&self, bytes: usize) -> bool {
        self.bytes + bytes <= REGION_BYTES && self.extents.len() < EXTENTS_MAX
    }

    fn push(&mut self, segment: &Arc<Segment>, batch: &TailBatch) {
        let place = self.bytes..self.bytes + batch.bytes.len();
        self.region[place.clone()].copy_from_slice(&batch.bytes);
        self.bytes = place.end;
        let (key, base_offset) = ((segment.id, batch.next_offset), batch.base_offset);
        match self.extents.last_mut() {
            Some(last) if last.key == (key.0, base_offset) && last.place.len() < EXTENT_BYTES => {
                (last.key, last.place.end) = (key, place.end);
            }
            _ => {
                let segment = Arc::downgrade(segment);
                self.extents.push(NewExtent { segment, key, base_offset, place });
            }
        }
    }
}

impl Contents {
    fn unlist(&mut self, filled: &Filled) {
        for (key, _) in &filled.extents {
            self.extents.remove(key);
        }
    }

    /// The extent with `from`, and those behind it in the same region, as far as `bytes` from anywhere in the first one reach.
    fn stretch(&self, segment: u64, from: Offset, bytes: usize) -> Option<Extent> {
        let keys = (segment, Offset(from.0 + 1))..=(segment, Offset(i64::MAX));
        let mut extents = self.extents.range(keys);
        let ((_, end), first) = extents.next().filter(|(_, it)| it.base_offset <= from)?;
        let (mut stretch, mut end) = (first.clone(), *end);
        for ((_, next_end), next) in extents {
            let follows = next.base_offset == end
                && Arc::ptr_eq(&next.region, &first.region)
                && next.place.start == stretch.place.end;
            if !follows || stretch.place.end - first.place.end >= bytes {
                break;
            }
            (stretch.place.end, end) = (next.place.end, *next_end);
        }
        Some(stretch)
    }
}

// ---- Reading ----

impl BacklogCache {
    /// Whether the first batch of `range` was here when somebody last looked.
    pub(crate) fn has(&self, range: &FileRange) -> bool {
        self.contents.lock().stretch(range.segment.id, range.from, 0).is_some()
    }

    /// The batches of `range`, if the first one is here. Does not wait for the disk.
    pub(crate) fn find(&self, range: &FileRange) -> Option<FileSlice> {
        let first = self.part(range.segment.id, range.wanted())?;
        let is_small = first.bytes.len() < LENT_BYTES_MIN;
        if !is_small && held_bytes() <= self.held_bytes_max {
            return Some(first);
        }
        let (mut copy, mut next_offset) = (BytesMut::from(&first.bytes[..]), first.next_offset);
        drop(first);
        while is_small && !copy.is_empty() && copy.len() < range.bytes_max {
            let bytes_max = range.bytes_max - copy.len();
            let rest = Wanted { offsets: next_offset..range.end, bytes_max, at_least_one: false };
            let is_worth_copying = |it: &FileSlice| (1..LENT_BYTES_MIN).contains(&it.bytes.len());
            let Some(next) = self.part(range.segment.id, rest).filter(is_worth_copying) else {
                break;
            };
            copy.extend_from_slice(&next.bytes);
            next_offset = next.next_offset;
        }
        Some(FileSlice { bytes: crate::tail::into_kept(copy), next_offset })
    }

    fn part(&self, segment: u64, wanted: Wanted) -> Option<FileSlice> {
        let Extent { region, place, .. } =
            self.contents.lock().stretch(segment, wanted.offsets.start, wanted.bytes_max)?;
        let Some(held) = region.hold(place) else {
            self.remove(|it| Arc::ptr_eq(&it.region, &region));
            return None;
        };
        Some(wanted.part_of(&Bytes::from_owner(held)))
    }
}
