//! Rewrites that keep every record: small objects are merged, and those in another cluster's folder are copied into this one's.
//!
//! A slow partition gets a small object for each backup. Sixteen of a similar size become one, so a record is rewritten only a few times.

use bytes::BytesMut;
use thalweg_record::{BatchError, DecompressLimits, records};
use thalweg_types::{ClusterId, Offset};

use crate::compaction::{KeptBatches, Loaded, damaged};
use crate::entry::Entry;
use crate::footer::Aborted;
use crate::format::Address;
use crate::retention::Retention;
use crate::upload::{Object, ObjectWriter, Sizes, UploadError};

/// While more objects may follow, small ones are merged only once there are this many.
const GROUP_OBJECTS_MIN: usize = 16;
/// The most objects in one merge. Reading each of them costs a request.
const GROUP_OBJECTS_MAX: usize = 256;
/// An object is small if this many of its size fit into a full object, which means below 1 MiB.
const SMALL_PER_FULL: usize = 32;
/// Objects expire whole, so a merged object may cover at most an eighth of the retention limit.
const PARTS_OF_RETENTION: u8 = 8;
/// The size of an entry in a page.
const ENTRY_BYTES: u32 = 80;

/// Which objects of a remote log are rewritten.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// This cluster, if it was restored from another.
    pub restored: Option<ClusterId>,
    /// `None` turns merging off.
    pub merging: Option<Merging>,
}

#[derive(Debug, Clone, Copy)]
pub struct Merging {
    pub retention: Retention,
    /// `segment.ms`.
    pub span_ms_max: i64,
}

impl Terms {
    pub fn is_foreign(&self, cluster: ClusterId) -> bool {
        self.restored.is_some_and(|own| own != cluster)
    }

    /// Whether the page behind this line may list objects to rewrite, and so is worth reading.
    pub fn may_concern(&self, line: &Entry, sizes: Sizes) -> bool {
        let mean_bytes = line.bytes / u64::from((line.index_bytes / ENTRY_BYTES).max(1));
        self.restored.is_some() || (self.merging.is_some() && is_small(mean_bytes, sizes))
    }

    /// The first group of objects that should be rewritten as one. `is_closed` says that no object will be added to `entries`.
    pub fn next_group<'a>(
        &self,
        entries: &'a [Entry],
        is_closed: bool,
        sizes: Sizes,
    ) -> Option<&'a [Entry]> {
        (0..entries.len()).map(|at| &entries[at..]).find_map(|rest| {
            let group = &rest[..self.merging.map_or(0, |it| it.count(rest, sizes)).max(1)];
            let bytes = || group.iter().map(|entry| entry.bytes);
            let can_grow = group.len() == rest.len() && !is_closed;
            // Without this check, the last merged object would be rewritten again whenever a few small ones follow it.
            let is_even = || bytes().max().unwrap_or(0) <= bytes().sum::<u64>() / 4;
            let is_due = if can_grow {
                group.len() >= GROUP_OBJECTS_MIN && is_even()
            } else {
                group.len() > 1
            };
            (is_due || group.iter().any(|it| self.is_foreign(it.object.cluster))).then_some(group)
        })
    }
}

impl Merging {
    /// How many of the first entries may be merged.
    fn count(&self, entries: &[Entry], sizes: Sizes) -> usize {
        let Retention { ms, bytes } = self.retention;
        let span_ms = ms.map_or(i64::MAX, |ms| ms / i64::from(PARTS_OF_RETENTION));
        // Fixed periods keep an object that is merged again and again from growing beyond the span.
        let period = |entry: &Entry| {
            let time = if ms.is_some() { entry.newest_timestamp() } else { entry.appended_at };
            time.0 / span_ms.min(self.span_ms_max).max(1)
        };
        let bytes_max = bytes.map_or(u64::MAX, |bytes| bytes / u64::from(PARTS_OF_RETENTION));
        let (first, mut sum) = (entries.first().map(period), 0);
        let fits = |entry: &&Entry| {
            sum += entry.bytes;
            is_small(entry.bytes, sizes)
                && sum <= bytes_max.min(sizes.object_bytes as u64)
                && Some(period(entry)) == first
        };
        entries.iter().take(GROUP_OBJECTS_MAX).take_while(fits).count()
    }
}

fn is_small(bytes: u64, sizes: Sizes) -> bool {
    bytes < (sizes.object_bytes / SMALL_PER_FULL) as u64
}

/// One object with the group's records from `start` on. The offsets below become a hole, so that deleted records are not written again.
///
/// Only the first object is used if a common footer would change the outcome of a transaction, which can happen after an unclean leader
/// election. Returns `None` if the result would equal that object and be in the same folder.
pub fn join(
    mut group: &[Loaded],
    start: Offset,
    sizes: Sizes,
    address: Address,
) -> Result<Option<Object>, UploadError> {
    let aborted_of = |it: &Loaded| Vec::from_iter(it.batches().filter_map(|b| it.aborted.of(&b.0)));
    let all = Aborted::new(group.iter().flat_map(aborted_of).collect());
    let mut batches = group.iter().flat_map(Loaded::batches);
    if batches.any(|(header, _, is_aborted)| all.of(&header).is_some() != is_aborted) {
        group = &group[..1];
    }
    let Some((first, last)) = group.first().zip(group.last()) else { return Ok(None) };
    let sizes = Sizes { object_bytes: usize::MAX, ..sizes };
    let mut writer = ObjectWriter::new(sizes, first.entry.start, first.entry.start, last.entry.end);
    let mut is_changed = group.len() > 1 || first.entry.object.cluster != address.object.cluster;
    for loaded in group {
        let (mut cut, mut cut_bytes) = (KeptBatches::default(), 0);
        for (header, batch, _) in loaded.batches().take_while(|it| it.0.base_offset < start) {
            cut_bytes += batch.len();
            let rest = if header.is_empty() || header.next_offset() <= start {
                None
            } else {
                records_from(batch, start).map_err(damaged(&header))?
            };
            is_changed |= rest.as_ref().map_or_else(|| !header.is_empty(), |rest| rest != batch);
            match rest {
                Some(rest) => cut.push(&rest),
                None => cut.push_hole(header.to_hole()),
            }
        }
        cut.close_hole();
        let parts = vec![cut.take(), loaded.batches.slice(cut_bytes..)];
        writer.push(parts, aborted_of(loaded), loaded.entry.appended_at)?;
    }
    Ok(writer.finish(address).filter(|_| is_changed))
}

/// The batch without its records below `start`. `None` if no record is left.
fn records_from(batch: &[u8], start: Offset) -> Result<Option<BytesMut>, BatchError> {
    let limits = DecompressLimits { ratio_max: usize::MAX, ..DecompressLimits::default() };
    let all = records(batch, &limits)?;
    let mut offsets =
        all.iter().map(|it| Ok(it?.offset)).collect::<Result<Vec<_>, BatchError>>()?;
    let count = offsets.len();
    offsets.retain(|offset| *offset >= start);
    match offsets.len() {
        0 => Ok(None),
        left if left == count => Ok(Some(batch.into())),
        _ => all.filtered(&offsets, None).map(Some),
    }
}
