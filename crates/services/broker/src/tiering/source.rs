//! A local log as the source of uploads. It is read by offsets, so no segment has to end, and the replicas' segments may differ.

use std::sync::Arc;

use thalweg_record::{Batches, start_hole_at};
use thalweg_storage::{Log, ReadError};
use thalweg_tiered_storage::{Local, Source, SourceRead};
use thalweg_types::{LeaderEpoch, Offset};

use crate::blocking::blocking;
use crate::partition::Partition;

pub(super) struct LogSource(pub(super) Arc<Log>);

/// What the replica can supply for a broken object.
pub(crate) fn local(partition: &Partition) -> Option<Local> {
    let source = Arc::new(LogSource(Arc::clone(partition.log())));
    Some(Local { source, offsets: partition.offsets_for_repair()? })
}

/// The stable part of a log that may have diverged from the remote log, and the log's last epoch.
pub(super) fn leftover(log: &Arc<Log>) -> Option<(Local, LeaderEpoch)> {
    let (offsets, last) = log.inspect(|log| (log.offsets(), log.epochs().latest()));
    let source = Arc::new(LogSource(Arc::clone(log)));
    Some((Local { source, offsets: offsets.log_start()..offsets.last_stable() }, last?.epoch))
}

#[async_trait::async_trait]
impl Source for LogSource {
    async fn read(
        &self,
        from: Offset,
        end: Offset,
        bytes_max: usize,
    ) -> Result<SourceRead, String> {
        let log = Arc::clone(&self.0);
        blocking(move || read(&log, from, end, bytes_max)).await.map_err(|error| error.to_string())
    }
}

fn read(log: &Log, from: Offset, end: Offset, bytes_max: usize) -> Result<SourceRead, ReadError> {
    let mut batches = log.read(from, end, bytes_max, true)?.load()?;
    // If the topic was compacted once, the previous leader's holes may have ended elsewhere.
    if let Some(first) = batches.first_mut() {
        start_hole_at(first, from);
    }
    let aborted = log.aborted_ranges(&batches)?;
    let last = batches.last().and_then(|bytes| Batches::new(bytes).flatten().last());
    let last = last.map_or(from, |(header, _)| header.last_offset());
    let appended_at = log.inspect(|log| {
        log.segment_holding(last).unwrap_or_else(|| log.active_segment()).appended_at
    });
    Ok(SourceRead { batches, aborted, appended_at })
}
