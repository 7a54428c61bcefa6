//! Rewrites the transaction markers that were lost with damaged batches.
//!
//! Without its marker, a transaction stays open on every replica that copies the log, or takes the outcome of its producer's next one. The
//! index of aborts still tells how it ended, and where if it was aborted. The place of a commit is unknown, so a committed transaction that is
//! open before the damage gets a marker in it. If its own marker comes later, that one commits the rest.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::BytesMut;
use thalweg_record::{BatchHeader, ControlRecord, control_batch, stamp};
use thalweg_types::{LeaderEpoch, Marker, Offset, TransactionProtocol, TransactionResult};

use crate::log::Log;
use crate::replay::Replay;
use crate::segment::{Patience, Segment};

/// Follows the transactions of a segment that is being repaired. Does nothing if it has none, or if the damage has also taken what tells of
/// them.
#[derive(Debug)]
pub(super) struct Markers(Option<Replay>);

impl Markers {
    pub(super) fn at_start_of(log: &Log, segment: &Segment) -> Self {
        Self(segment.is_sealed().then(|| log.replay_before(segment.base_offset).ok()).flatten())
    }

    /// Notes the next batch of the new segment.
    pub(super) fn pass(&mut self, header: &BatchHeader, batch: &[u8]) {
        if let Some(replay) = &mut self.0 {
            replay.apply(header, ControlRecord::parse(header, batch).ok().flatten());
        }
    }

    /// The markers to put into `lost`, which follows the last batch, in order.
    pub(super) fn lost_in(&self, log: &Log, lost: Range<Offset>) -> Vec<(BatchHeader, BytesMut)> {
        let Some(Replay { states, .. }) = &self.0 else { return Vec::new() };
        // Before the aborts are looked up: a transaction that has ended by now has its entry.
        let (live, epochs) = log.inspect(|core| (core.producers().clone(), core.epochs().clone()));
        let around = Offset(lost.start.0 - 1)..lost.end;
        let Ok(aborted) = log.aborted_in(&around, Patience::Wait) else { return Vec::new() };
        let (mut ends, mut committed) = (BTreeMap::new(), Vec::new());
        for (id, _) in states.open_transactions() {
            let still_open = live.get(id).and_then(|state| state.open);
            match aborted.holding(id, lost.start).map(|range| range.last_offset) {
                Some(offset) if offset < lost.end => {
                    _ = ends.insert(offset, (id, TransactionResult::Abort))
                }
                None if still_open.is_none_or(|it| it.first_offset >= lost.start) => {
                    committed.push(id)
                }
                Some(_) | None => {}
            }
        }
        // If there are too few offsets, those whose own marker is not known to come later go first.
        committed.sort_by_key(|id| live.get(*id).is_some_and(|it| it.last_offset() >= lost.end));
        let free = (lost.start.0..lost.end.0).map(Offset).filter(|it| !ends.contains_key(it));
        let commits: Vec<_> =
            free.zip(committed).map(|(at, id)| (at, (id, TransactionResult::Commit))).collect();
        ends.extend(commits);
        let build = |(offset, (producer_id, result))| {
            let state = states.get(producer_id)?;
            let marker = Marker {
                producer_id,
                producer_epoch: state.epoch,
                coordinator_epoch: state.coordinator_epoch(),
                result,
                protocol: TransactionProtocol::V1,
            };
            let mut batch = control_batch(&marker, state.last_timestamp());
            stamp(&mut batch, offset, epochs.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
            Some((BatchHeader::parse(&batch).ok()?, batch))
        };
        ends.into_iter().filter_map(build).collect()
    }
}
