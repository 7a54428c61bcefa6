//! The transactions that hold back the last stable offset: the open ones, and those whose marker is not committed (X6).

use std::collections::{BTreeMap, VecDeque};

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Offset, ProducerId};

/// Uncommitted markers that are told apart. Further ones count as part of the last, which can only delay readers.
pub(super) const ENDED_MAX: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Unstable {
    /// By first offset.
    pub(super) open: BTreeMap<Offset, ProducerId>,
    /// Both offsets ascend: a transaction is left out if another one begins earlier and ends later.
    pub(super) ended: VecDeque<Ended>,
    /// The end of the last marker that has left `ended`.
    pub(super) committed_to: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) first_offset: Offset,
    pub(super) marker_offset: Offset,
}

impl Unstable {
    pub(super) fn end(&mut self, mut first_offset: Offset, marker_offset: Offset) {
        self.open.remove(&first_offset);
        while self.ended.pop_back_if(|last| last.first_offset >= first_offset).is_some() {}
        if self.ended.len() == ENDED_MAX
            && let Some(last) = self.ended.pop_back()
        {
            first_offset = last.first_offset;
        }
        self.ended.push_back(Ended { first_offset, marker_offset });
    }

    /// Forgets the transactions whose markers are committed.
    pub(super) fn commit(&mut self, high_watermark: Offset) {
        while let Some(first) = self.ended.pop_front_if(|it| it.marker_offset < high_watermark) {
            self.committed_to = Offset(first.marker_offset.0 + 1);
        }
    }

    pub(super) fn first_open(&self) -> Option<Offset> {
        self.open.first_key_value().map(|(first_offset, _)| *first_offset)
    }

    pub(super) fn first_offset(&self) -> Option<Offset> {
        let open = self.first_open().filter(|_| !mutant!(Mutant::M22));
        open.into_iter().chain(self.ended.front().map(|first| first.first_offset)).min()
    }
}
