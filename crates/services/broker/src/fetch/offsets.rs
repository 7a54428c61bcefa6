//! Offset look-ups: the ends of a log and of its archive, and records by time.

use std::sync::Arc;

use thalweg_routes::{ListedOffset, OffsetQuery};
use thalweg_types::{Archive, IsolationLevel, LeaderEpoch, Offset, Timestamp};

use super::{archives_of, readable_end};
use crate::blocking::blocking;
use crate::error::{FetchError, NotCurrent};
use crate::partition::Partition;

/// Looks up one offset; `None` when no record matches. A look-up by timestamp may read segments, on a blocking thread, and the archive.
///
/// # Errors
///
/// The errors of a fetch, except for out of range. Also [`NotCurrent`], while a new leader does not know the high watermark.
pub async fn list_offset(
    partition: &Arc<Partition>,
    query: OffsetQuery,
    isolation: IsolationLevel,
    reader_epoch: LeaderEpoch,
) -> Result<Option<ListedOffset>, FetchError> {
    let view = partition.view(reader_epoch)?;
    if !view.is_current && query != OffsetQuery::Earliest {
        return Err(NotCurrent.into());
    }
    let (end, local_start) = (readable_end(&view, isolation), view.offsets.log_start());
    // A client checks its position against the epoch, so an archived offset must not get a later one than it has.
    let unknown = |offset| if offset < local_start { LeaderEpoch::NONE } else { view.epoch };
    let at = |offset: Offset| ListedOffset {
        offset,
        timestamp: Timestamp::NONE,
        leader_epoch: partition.log().epoch_at(offset).unwrap_or_else(|| unknown(offset)),
    };
    let archive = partition.archive();
    let time = match query {
        OffsetQuery::Earliest => return Ok(Some(at(view.start))),
        OffsetQuery::EarliestLocal => return Ok(Some(at(view.start.max(local_start)))),
        OffsetQuery::Latest => return Ok(Some(at(end))),
        OffsetQuery::LatestArchived => {
            let last = |it: Archive| ListedOffset {
                leader_epoch: it.end_epoch,
                ..at(Offset(it.end.0 - 1))
            };
            return Ok(archive.filter(Archive::has_records).map(last));
        }
        OffsetQuery::EarliestUnarchived => return Ok(archive.map(|it| at(it.end.max(view.start)))),
        OffsetQuery::MaxTimestamp => None,
        OffsetQuery::Timestamp(time) => Some(time),
    };
    // The log still has records that clients no longer see.
    if local_start < view.start {
        return Err(NotCurrent.into());
    }
    let found = match archive {
        Some(_) => Box::pin(search_both(partition, time)).await?,
        None => search_log(partition, time).await?,
    };
    Ok(found.filter(|found| found.offset < end))
}

/// The first record at or after `time`; without one, the first with the largest timestamp.
async fn search_log(
    partition: &Partition,
    time: Option<Timestamp>,
) -> Result<Option<ListedOffset>, FetchError> {
    let log = Arc::clone(partition.log());
    let search =
        move || time.map_or_else(|| log.max_timestamp(), |it| log.offset_for_timestamp(it));
    Ok(blocking(search).await?.map(|found| ListedOffset {
        offset: found.offset,
        timestamp: found.timestamp,
        leader_epoch: found.leader_epoch,
    }))
}

/// The log goes first: what leaves it meanwhile is in the archive by then.
async fn search_both(
    partition: &Partition,
    time: Option<Timestamp>,
) -> Result<Option<ListedOffset>, FetchError> {
    let local = search_log(partition, time).await?;
    let local_start = partition.log().offsets().log_start();
    let Some(archive) = partition.archive().filter(|it| it.has_records() && it.start < local_start)
    else {
        return Ok(local);
    };
    let (archives, id) = (archives_of(partition)?, partition.id());
    let archived = match time {
        Some(time) => archives.offset_for_timestamp(id, &archive, time).await,
        None => archives.max_timestamp(id, &archive).await,
    };
    let archived = archived.map_err(|error| FetchError::Archive(error.to_string()))?.map(|found| {
        ListedOffset {
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: found.leader_epoch,
        }
    });
    let rank =
        |it: &ListedOffset| (time.is_none().then_some(std::cmp::Reverse(it.timestamp)), it.offset);
    Ok(archived.into_iter().chain(local).min_by_key(rank))
}
