//! Rounds of compaction on a simulated log, in the steps of `storage/src/clean/round.rs`. All decisions are those of `log-core`.
//!
//! A swap is atomic here; the tests of `storage` cover crashes within one (K6).

use thalweg_log_core::SegmentFacts;
use thalweg_log_core::compaction::{self, Fate, MapLimits, Mapping, Occasion, Round, State, Terms};
use thalweg_record::{BatchError, BatchHeader};
use thalweg_types::{Offset, Timestamp};

use super::{Log, producers_at};
use crate::disk::Batch;
use crate::keys;
use crate::rng::Rng;

/// A round in progress. A crash, a truncation or a restart of the log discards it.
#[derive(Debug)]
pub(super) enum Cleaning {
    Mapped {
        mapping: Mapping,
        log_start: Offset,
    },
    /// A group is ready to be swapped in.
    Filtered {
        round: Round,
        batches: Vec<Batch>,
    },
}

/// What one step did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cleaned {
    Nothing,
    Mapped { end: Offset, is_full: bool },
    Swapped,
}

impl Log {
    /// Begins a round if one is due, or takes the next step of the current one.
    pub(crate) fn step_clean(&mut self, occasion: &Occasion, rng: &mut Rng) -> Cleaned {
        match self.cleaning.take().map(|cleaning| *cleaning) {
            None => self.map(occasion, rng).unwrap_or(Cleaned::Nothing),
            Some(Cleaning::Mapped { mapping, log_start }) => {
                let producers =
                    producers_at(&self.disk, mapping.batch_end(), occasion.now.latest());
                let terms = Terms { now: occasion.now, log_start, producers: &producers };
                let round = mapping.into_round(&self.core, terms);
                self.filter_group(round, Offset::ZERO, occasion);
                Cleaned::Nothing
            }
            Some(Cleaning::Filtered { round, batches }) => {
                let Some(end) = self.swap(&batches, occasion.now.latest()) else {
                    return Cleaned::Nothing;
                };
                self.change_compaction(|state| *state = round.state_after(*state, end));
                self.filter_group(round, end, occasion);
                Cleaned::Swapped
            }
        }
    }

    pub(crate) fn is_cleaning(&self) -> bool {
        self.cleaning.is_some()
    }

    /// The change is durable at once.
    pub(crate) fn change_compaction(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.disk.compaction);
        self.core.set_compaction(self.disk.compaction);
    }

    fn map(&mut self, occasion: &Occasion, rng: &mut Rng) -> Option<Cleaned> {
        if compaction::needs_roll(&self.core, occasion)
            && self.core.roll_active(occasion.now.latest())
        {
            self.note_segments();
        }
        let dirty = compaction::plan(&self.core, occasion).ok()?.dirty;
        if !self.disk.checkpoint(dirty.end) {
            return None;
        }
        // The smallest map is full after about ten keys.
        let bytes_max = if rng.chance(300) { 0 } else { 1 << 20 };
        let limits = MapLimits { bytes_max, ..MapLimits::default() };
        let mut mapping = Mapping::new(dirty.start, limits, rng.bits_128());
        for batch in self.disk.batches_in(dirty.clone()) {
            if !batch.is_intact() {
                return None;
            }
            let added = keys::encode(batch).and_then(|bytes| mapping.add(&bytes, false));
            if !added.expect("the batch is well-formed") {
                break;
            }
        }
        let (end, log_start) = (mapping.end(), self.log_start());
        self.cleaning = Some(Box::new(Cleaning::Mapped { mapping, log_start }));
        Some(Cleaned::Mapped { end, is_full: end < dirty.end })
    }

    /// Prepares the group that begins at `from`. Ends the round if there is none, or if it is damaged.
    fn filter_group(&mut self, mut round: Round, from: Offset, occasion: &Occasion) {
        let mut group = self.core.segments().to_vec();
        group.pop();
        group.retain(|it| it.next_offset > from && it.base_offset < round.end());
        group.truncate(compaction::next_group(&group, self.core.config(), u64::MAX));
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return self.change_compaction(|state| *state = round.state_after(*state, round.end()));
        };
        if !self.disk.checkpoint(last.next_offset) {
            return;
        }
        round.allow_erasure(occasion.erase_below);
        let mut batches: Vec<Batch> = Vec::new();
        for batch in self.disk.batches_in(first.base_offset..last.next_offset) {
            if !batch.is_intact() {
                return;
            }
            let mut batch = filter(&mut round, batch).expect("the batch is well-formed");
            if let Some(hole) = batches.last().and_then(|last| last.header.joined(&batch.header)) {
                batches.pop();
                batch = Batch::empty(hole);
            }
            batches.push(batch);
        }
        self.cleaning = Some(Box::new(Cleaning::Filtered { round, batches }));
    }

    /// Returns the end of the new segment, or `None` if retention has deleted one of its sources.
    fn swap(&mut self, batches: &[Batch], now: Timestamp) -> Option<Offset> {
        let mut facts = SegmentFacts::empty_at(batches.first()?.base(), now);
        self.core.segment_holding(facts.base_offset)?;
        for batch in batches {
            facts.push(&batch.header, self.core.config(), now);
        }
        self.core.replace_segments(&[facts]);
        self.disk.replace(facts.base_offset..facts.next_offset, batches);
        self.note_segments();
        Some(facts.next_offset)
    }
}

fn filter(round: &mut Round, batch: &Batch) -> Result<Batch, BatchError> {
    let bytes = keys::encode(batch)?;
    match round.filter(&BatchHeader::parse(&bytes)?, &bytes, false)? {
        Fate::Unchanged => Ok(*batch),
        Fate::Emptied(header) => Ok(Batch::empty(header)),
        Fate::Rewritten(bytes) => keys::decode(batch, &bytes),
    }
}
