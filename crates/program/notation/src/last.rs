//! Finds the last records of a partition, for the position `-10`.
//!
//! Offsets do not count records: transaction markers, aborted records and compaction leave gaps. So the search reads backwards from the
//! end, in growing windows, until it has seen enough records.

use std::ops::Range;

use thalweg_types::Offset;

/// The offsets of one window are held in memory.
const WINDOW_OFFSETS_MAX: i64 = 100_000;

/// The offset of the first of the last `count` records in `log`, or its start if it has fewer. `record_offsets` gives the offsets in a window at
/// which a reader gets a record.
pub async fn start_of_last<E, F: Future<Output = Result<Vec<i64>, E>>>(
    log: Range<Offset>,
    count: i64,
    record_offsets: impl Fn(Range<i64>) -> F,
) -> Result<Offset, E> {
    let (mut end, mut missing, mut window) = (log.end.0, count, count.min(WINDOW_OFFSETS_MAX));
    while missing > 0 {
        if end - log.start.0 <= missing {
            return Ok(log.start);
        }
        let start = (end - window).max(log.start.0);
        for offset in record_offsets(start..end).await?.into_iter().rev() {
            missing -= 1;
            if missing == 0 {
                return Ok(Offset(offset));
            }
        }
        (end, window) = (start, (window * 4).min(WINDOW_OFFSETS_MAX));
    }
    Ok(log.end)
}
