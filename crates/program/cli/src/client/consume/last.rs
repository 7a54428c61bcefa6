//! Finds the last records of a partition, for `--from -10`.
//!
//! Offsets do not count records: transaction markers, aborted records and compaction leave gaps. So the search reads backwards from the
//! end, in growing windows, until it has seen enough records.

use std::ops::Range;

use thalweg_types::Offset;

use super::reading::{Ranges, Reading, Source};
use crate::client::Failure;

/// The offsets of one window are held in memory.
const WINDOW_OFFSETS_MAX: i64 = 100_000;

/// The offset of the first of the last `count` records in `log`, or its start if it has fewer.
pub(super) async fn start_of_last(
    source: Source<'_>,
    partition: i32,
    log: Range<Offset>,
    count: i64,
) -> Result<Offset, Failure> {
    let (mut end, mut missing, mut window) = (log.end.0, count, count.min(WINDOW_OFFSETS_MAX));
    while missing > 0 {
        if end - log.start.0 <= missing {
            return Ok(log.start);
        }
        let start = (end - window).max(log.start.0);
        for offset in record_offsets(source, partition, start..end).await?.into_iter().rev() {
            missing -= 1;
            if missing == 0 {
                return Ok(Offset(offset));
            }
        }
        (end, window) = (start, (window * 4).min(WINDOW_OFFSETS_MAX));
    }
    Ok(log.end)
}

/// The offsets in `window` at which a reader gets a record.
async fn record_offsets(
    source: Source<'_>,
    partition: i32,
    window: Range<i64>,
) -> Result<Vec<i64>, Failure> {
    let range = Offset(window.start)..Offset(window.end);
    let mut reading = Reading::open(source, Ranges::from([(partition, range)])).await?;
    let mut offsets = Vec::new();
    while let Some(records) = reading.next().await? {
        offsets.extend(records.iter().map(|record| record.offset.0));
    }
    Ok(offsets)
}
