//! Offset look-ups: the ends of a log and of its remote log, the ends of leader epochs, and records by time.

use std::sync::Arc;

use thalweg_log_core::EpochEnd;
use thalweg_routes::{ListedOffset, OffsetQuery};
use thalweg_types::{IsolationLevel, LeaderEpoch, Offset, RemoteLog, Timestamp};

use super::{readable_end, tiered_storage_of};
use crate::blocking::blocking;
use crate::error::{FetchError, NotCurrent};
use crate::partition::{Partition, View};

/// Looks up one offset; `None` when no record matches. A look-up by timestamp may read segments, on a blocking thread, and the remote log.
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
    list_offset_in(partition, partition.view(reader_epoch)?, query, isolation).await
}

/// A follower's view gives the offsets as far as that follower knows them to be committed.
pub(crate) async fn list_offset_in(
    partition: &Partition,
    view: View,
    query: OffsetQuery,
    isolation: IsolationLevel,
) -> Result<Option<ListedOffset>, FetchError> {
    if view.is_leaders && !view.is_current() && query != OffsetQuery::Earliest {
        return Err(NotCurrent.into());
    }
    let (end, local_start) = (readable_end(&view, isolation), view.offsets.log_start());
    // A client checks its position against the epoch, so a remote offset must not get a later one than it has.
    let unknown = |offset| if offset < local_start { LeaderEpoch::NONE } else { view.epoch };
    let at = |offset: Offset| ListedOffset {
        offset,
        timestamp: Timestamp::NONE,
        leader_epoch: partition.log().epoch_at(offset).unwrap_or_else(|| unknown(offset)),
    };
    let remote_log = partition.remote_log();
    let time = match query {
        OffsetQuery::Earliest => return Ok(Some(at(view.start))),
        OffsetQuery::EarliestLocal => return Ok(Some(at(view.start.max(local_start)))),
        OffsetQuery::Latest => return Ok(Some(at(end))),
        OffsetQuery::LatestTiered => {
            let last = |it: RemoteLog| ListedOffset {
                leader_epoch: it.end_epoch,
                ..at(Offset(it.end.0 - 1))
            };
            return Ok(remote_log.filter(RemoteLog::has_records).map(last));
        }
        OffsetQuery::EarliestPendingUpload => {
            return Ok(remote_log.map(|it| at(it.end.max(view.start))));
        }
        OffsetQuery::MaxTimestamp => None,
        OffsetQuery::Timestamp(time) => Some(time),
    };
    // The log still has records that clients no longer see.
    if local_start < view.start {
        return Err(NotCurrent.into());
    }
    let found = match remote_log {
        Some(_) => Box::pin(search_both(partition, time)).await?,
        None => search_log(partition, time).await?,
    };
    Ok(found.filter(|found| found.offset < end))
}

/// Like [`Partition::epoch_end`], but an epoch from before the local log is looked for in the remote log.
///
/// The local log can only say that such an epoch ends at its start or earlier. So a reader would not notice that its last records were
/// replaced, once the new ones have left the disk.
pub(crate) async fn search_epoch_end(
    partition: &Partition,
    epoch: LeaderEpoch,
    reader_epoch: LeaderEpoch,
) -> Result<Option<EpochEnd>, FetchError> {
    let Some(local) = partition.epoch_end(epoch, reader_epoch)? else { return Ok(None) };
    let oldest = partition.log().inspect(|log| log.epochs().entries().first().copied());
    let has_left =
        |it: &RemoteLog| it.has_records() && oldest.is_some_and(|oldest| oldest.epoch > epoch);
    let Some(remote_log) = partition.remote_log().filter(has_left) else { return Ok(Some(local)) };
    let remote = tiered_storage_of(partition)?.epoch_end(partition.id(), &remote_log, epoch).await;
    remote.map(Some).map_err(|error| FetchError::RemoteLog(error.to_string()))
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

/// The log goes first: what leaves it meanwhile is in the remote log by then.
pub(crate) async fn search_both(
    partition: &Partition,
    time: Option<Timestamp>,
) -> Result<Option<ListedOffset>, FetchError> {
    let local = search_log(partition, time).await?;
    let local_start = partition.log().offsets().log_start();
    let Some(remote_log) =
        partition.remote_log().filter(|it| it.has_records() && it.start < local_start)
    else {
        return Ok(local);
    };
    let (tiered_storage, id) = (tiered_storage_of(partition)?, partition.id());
    let remote = match time {
        Some(time) => tiered_storage.offset_for_timestamp(id, &remote_log, time).await,
        None => tiered_storage.max_timestamp(id, &remote_log).await,
    };
    let remote = remote.map_err(|error| FetchError::RemoteLog(error.to_string()))?.map(|found| {
        ListedOffset {
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: found.leader_epoch,
        }
    });
    let rank =
        |it: &ListedOffset| (time.is_none().then_some(std::cmp::Reverse(it.timestamp)), it.offset);
    Ok(remote.into_iter().chain(local).min_by_key(rank))
}
