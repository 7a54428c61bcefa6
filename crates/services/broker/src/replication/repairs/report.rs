//! The state of each damaged range, for operators.
//!
//! A repair can end between two polls of `thalweg topic scrub`, so resolved ranges are remembered until the broker stops.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use thalweg_proto::admin::v1::{self as proto, DamageState};
use thalweg_storage::DamagedRange;
use thalweg_types::{Offset, TopicIdPartition};

use super::{RepairError, Repairs};
use crate::partition::Partition;

/// Most resolved ranges kept for each replica. The server's log has the older ones.
const RESOLVED_MAX: usize = 1_000;

/// The ranges that logs no longer report.
#[derive(Debug, Default)]
pub(super) struct RepairHistory {
    /// The ranges of the segment that is being rewritten. The log stops reporting them a moment before they are resolved.
    repairing: Option<(TopicIdPartition, Vec<DamagedRange>)>,
    /// The newest first.
    resolved: BTreeMap<TopicIdPartition, VecDeque<proto::DamagedRange>>,
}

/// Why one range was not repaired.
#[derive(Debug, Clone)]
pub(super) struct Obstacle {
    pub(super) offsets: Range<Offset>,
    state: DamageState,
    reason: String,
}

impl Repairs {
    /// Current damage by offset, then resolved damage.
    pub(crate) fn report(&self, partition: &Partition) -> Vec<proto::DamagedRange> {
        let (id, ranges) = (partition.id(), partition.log().damaged_ranges());
        let log_start = partition.log().offsets().log_start();
        let repairing = |range: &DamagedRange| {
            entry(visible(range, log_start), DamageState::Repairing, &range.reason)
        };
        let case = self.cases.lock().get(&id).cloned().unwrap_or_default();
        let current = ranges.iter().map(|range| match case.obstacle(range) {
            Some(obstacle) => proto::DamagedRange {
                state: obstacle.state.into(),
                repair_error: obstacle.reason.clone(),
                ..repairing(range)
            },
            None => repairing(range),
        });
        let mut report: Vec<_> = current.collect();
        let history = self.history.lock();
        if let Some((_, swapped)) = history.repairing.as_ref().filter(|(of, _)| *of == id) {
            report.extend(swapped.iter().filter(|range| !ranges.contains(range)).map(repairing));
        }
        report.sort_by_key(|range| range.start_offset);
        report.extend(history.resolved.get(&id).into_iter().flatten().cloned());
        report
    }

    /// Tells lost ranges from those that only wait, after the repair of their segment failed with `error`.
    pub(super) async fn obstacles(
        &self,
        partition: &Partition,
        ranges: &[DamagedRange],
        error: &RepairError,
    ) -> Vec<Obstacle> {
        let mut obstacles = Vec::with_capacity(ranges.len());
        for range in ranges {
            let (state, reason) = match error {
                RepairError::Unavailable { offset, .. } => {
                    self.diagnose(partition, range, *offset, error).await
                }
                _ => (DamageState::Blocked, error.to_string()),
            };
            obstacles.push(Obstacle { offsets: range.offsets.clone(), state, reason });
        }
        obstacles
    }

    /// `error` says that no replica supplied `missing`, an offset in the same segment as `range`.
    async fn diagnose(
        &self,
        partition: &Partition,
        range: &DamagedRange,
        missing: Offset,
        error: &RepairError,
    ) -> (DamageState, String) {
        let (id, image) = (partition.id(), self.feed.image());
        let others = self.other_replicas(&image, id);
        let start = range.offsets.start.max(partition.log().offsets().log_start());
        if let Some(node) = others.iter().find(|node| !image.is_live(**node)) {
            (DamageState::Blocked, format!("broker {node} may have the records, but is offline"))
        } else if others.is_empty() && start < range.offsets.end {
            (DamageState::Lost, "the partition has no other replica".to_owned())
        } else if range.offsets.contains(&missing) {
            (DamageState::Lost, error.to_string())
        } else if start < range.offsets.end
            && let Err(error @ RepairError::Unavailable { .. }) = self.obtain(id, start, None).await
        {
            (DamageState::Lost, error.to_string())
        } else {
            (DamageState::Blocked, format!("offset {missing} in the same segment is lost"))
        }
    }

    pub(super) fn note_repairing(&self, partition: &Partition, ranges: &[DamagedRange]) {
        self.history.lock().repairing = Some((partition.id(), ranges.to_vec()));
    }

    pub(super) fn note_idle(&self) {
        let mut history = self.history.lock();
        history.repairing = None;
        history.resolved.retain(|id, _| self.hosted.get(*id).is_some());
    }

    /// The segment with `ranges` is whole again, without the `dropped` offsets.
    pub(super) fn note_rewritten(
        &self,
        partition: &Partition,
        ranges: &[DamagedRange],
        dropped: &[Range<Offset>],
    ) {
        let (log_start, mut entries) = (partition.log().offsets().log_start(), Vec::new());
        for range in ranges {
            let Range { mut start, end } = visible(range, log_start);
            let mut push = |offsets: Range<Offset>, state| {
                if !offsets.is_empty() || range.offsets.is_empty() {
                    entries.push(entry(offsets, state, &range.reason));
                }
            };
            for gone in dropped.iter().filter(|gone| range.offsets.contains(&gone.start)) {
                push(start..gone.start, DamageState::Repaired);
                push(gone.clone(), DamageState::Dropped);
                start = gone.end;
            }
            push(start..end, DamageState::Repaired);
        }
        self.history.lock().resolve(partition.id(), entries);
    }

    /// The whole replica is about to be discarded.
    pub(super) fn note_replaced(&self, partition: &Partition) {
        let ranges = partition.log().damaged_ranges().into_iter();
        let entries = ranges.map(|it| entry(it.offsets, DamageState::ReplicaReplaced, &it.reason));
        self.history.lock().resolve(partition.id(), entries.collect());
    }
}

impl RepairHistory {
    fn resolve(&mut self, id: TopicIdPartition, entries: Vec<proto::DamagedRange>) {
        self.repairing = None;
        let resolved = self.resolved.entry(id).or_default();
        for entry in entries {
            let resolution = resolved.front().map_or(0, |newest| newest.resolution) + 1;
            resolved.push_front(proto::DamagedRange { resolution, ..entry });
        }
        resolved.truncate(RESOLVED_MAX);
    }
}

/// The range without the offsets below the log start, unless all of them are below it.
fn visible(range: &DamagedRange, log_start: Offset) -> Range<Offset> {
    let start = if range.offsets.contains(&log_start) { log_start } else { range.offsets.start };
    start..range.offsets.end
}

fn entry(offsets: Range<Offset>, state: DamageState, cause: &str) -> proto::DamagedRange {
    proto::DamagedRange {
        start_offset: offsets.start.0,
        end_offset: offsets.end.0,
        state: state.into(),
        cause: cause.to_owned(),
        ..Default::default()
    }
}
