//! Follows the controller's metadata stream, and reopens it whenever it ends.

use std::time::Duration;

use thalweg_metadata_core::{Image, Position, Record};
use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use thalweg_proto::internal::controller::v1::watch_metadata_response::Event;
use thalweg_proto::internal::controller::v1::{Entry, SnapshotPiece, WatchMetadataRequest};
use thalweg_rpc::{Error as RpcError, LeaderChannel};
use thalweg_types::LogIndex;
use tonic::Status;

use super::{FeedOptions, Publisher};
use crate::codec::{
    DecodeError, position_from_proto, position_to_proto, record_from_proto, seen_to_proto,
};

/// Largest message of the stream that is read: one entry of the log, at most 8 MiB, and its framing.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long a stream may be silent while committed entries are outstanding. The connection would take 15 seconds to notice a failure.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Why a stream ended. The next stream resumes at the image's position.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("the controller closed the stream")]
    Closed,
    #[error("the controller does not send what is committed")]
    Silent,
    #[error("{0}")]
    Failed(RpcError),
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
    #[error(
        "gap in the stream: entry {index} follows {previous}, but the last applied entry is \
         {applied}"
    )]
    Gap { index: LogIndex, previous: LogIndex, applied: LogIndex },
    #[error("the stream's position {stream:?} is behind the applied position {applied:?}")]
    Stale { stream: Position, applied: Position },
    #[error("an event or position is missing")]
    Incomplete,
}

/// Runs until it is aborted.
pub(super) async fn run(channel: LeaderChannel, options: FeedOptions, publisher: Publisher) {
    let client = ControllerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut wait = options.retry_first;
    loop {
        let before = publisher.image().position();
        let ended = follow(client.clone(), &publisher).await;
        let progressed = publisher.image().position() != before;
        if progressed {
            wait = options.retry_first;
        }
        publisher.trouble.send_replace(Some(ended.to_string()));
        tracing::debug!(%ended, wait_ms = wait.as_millis(), "the metadata stream ended");
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(options.retry_max);
    }
}

async fn follow(mut client: ControllerClient<LeaderChannel>, publisher: &Publisher) -> Ended {
    match follow_stream(&mut client, publisher).await {
        Ok(()) => Ended::Closed,
        Err(ended) => ended,
    }
}

async fn follow_stream(
    client: &mut ControllerClient<LeaderChannel>,
    publisher: &Publisher,
) -> Result<(), Ended> {
    let (applied, seen) = (publisher.image().position(), publisher.image().seen());
    let request = WatchMetadataRequest {
        applied: Some(position_to_proto(applied)),
        seen: Some(seen_to_proto(seen)),
    };
    let failed = |status: Status| Ended::Failed(RpcError::from(status));
    let mut stream = client.watch_metadata(request).await.map_err(failed)?.into_inner();
    publisher.trouble.send_replace(None);
    let mut snapshot = Vec::new();
    let mut may_be_large =
        publisher.shared.expected.borrow().0 > applied.index.0 || applied == Position::START;
    loop {
        // A stream that has to catch up may begin with a large snapshot, on a slow link.
        let is_flowing = !may_be_large && snapshot.is_empty();
        let response = tokio::select! {
            biased;
            response = stream.message() => response.map_err(failed)?,
            () = overdue(publisher), if is_flowing => return Err(Ended::Silent),
        };
        let Some(response) = response else { return Ok(()) };
        may_be_large = false;
        match response.event.ok_or(Ended::Incomplete)? {
            Event::Snapshot(piece) => take_piece(publisher, &mut snapshot, piece)?,
            Event::Entries(entries) => {
                for entry in entries.entries {
                    take_entry(publisher, entry)?;
                }
            }
        }
    }
}

async fn overdue(publisher: &Publisher) {
    let applied = publisher.image().position().index;
    // The publisher holds the sender, so this cannot fail.
    let _ = publisher.shared.expected.subscribe().wait_for(|expected| *expected > applied).await;
    tokio::time::sleep(SILENCE_MAX).await;
}

fn take_piece(
    publisher: &Publisher,
    snapshot: &mut Vec<Record>,
    piece: SnapshotPiece,
) -> Result<(), Ended> {
    for record in piece.records {
        snapshot.push(record_from_proto(record)?);
    }
    if piece.last {
        let records = std::mem::take(snapshot);
        let stream = position_from_proto(&piece.position.ok_or(Ended::Incomplete)?);
        let applied = publisher.image().position();
        if stream.index < applied.index || stream.controller_epoch < applied.controller_epoch {
            return Err(Ended::Stale { stream, applied });
        }
        publisher.replace(Image::restore(stream, &records));
    }
    Ok(())
}

fn take_entry(publisher: &Publisher, entry: Entry) -> Result<(), Ended> {
    let stream = position_from_proto(&entry.position.ok_or(Ended::Incomplete)?);
    let applied = publisher.image().position();
    if stream.controller_epoch < applied.controller_epoch || stream.index <= applied.index {
        return Err(Ended::Stale { stream, applied });
    }
    let previous = LogIndex(entry.previous_index);
    if previous != applied.index {
        return Err(Ended::Gap { index: stream.index, previous, applied: applied.index });
    }
    let records =
        entry.records.into_iter().map(record_from_proto).collect::<Result<Vec<_>, _>>()?;
    publisher.apply(stream, records);
    Ok(())
}

#[cfg(test)]
mod tests {
    use thalweg_proto::internal::metadata::v1 as metadata;

    use super::super::Feed;
    use super::*;

    fn at(index: u64, controller_epoch: i64) -> Option<metadata::Position> {
        Some(metadata::Position { index, controller_epoch })
    }

    fn entry(index: u64, previous_index: u64, controller_epoch: i64) -> Entry {
        Entry { position: at(index, controller_epoch), previous_index, records: Vec::new() }
    }

    #[test]
    fn only_the_entry_that_follows_is_taken_and_none_of_an_older_controller() {
        let (feed, publisher) = Feed::manual(Image::default());
        take_entry(&publisher, entry(3, 0, 2)).unwrap();
        for (wrong, why) in [
            (entry(3, 0, 2), "again"),
            (entry(7, 5, 2), "a gap"),
            (entry(4, 3, 1), "an older controller"),
            (Entry { position: None, ..entry(4, 3, 2) }, "nowhere"),
        ] {
            assert!(take_entry(&publisher, wrong).is_err(), "{why}");
        }
        take_entry(&publisher, entry(9, 3, 2)).unwrap();
        assert_eq!(feed.image().position().index, LogIndex(9));
    }

    #[test]
    fn a_snapshot_counts_once_it_is_whole_and_only_if_it_is_not_older() {
        let (feed, publisher) = Feed::manual(Image::default());
        let fact = metadata::record::Fact::ProducerIdsAllocated(metadata::ProducerIdsAllocated {
            next_producer_id: 1000,
        });
        let records = vec![metadata::Record { fact: Some(fact) }];
        let piece = SnapshotPiece { position: at(5, 2), records, last: false };
        let mut snapshot = Vec::new();
        take_piece(&publisher, &mut snapshot, piece.clone()).unwrap();
        assert_eq!(feed.image().position(), Position::START);
        let last = SnapshotPiece { records: Vec::new(), last: true, ..piece.clone() };
        take_piece(&publisher, &mut snapshot, last).unwrap();
        assert_eq!(feed.image().next_producer_id().0, 1000);

        for position in [at(4, 2), at(6, 1), None] {
            let older = SnapshotPiece { position, records: Vec::new(), last: true };
            assert!(take_piece(&publisher, &mut Vec::new(), older).is_err());
        }
        assert_eq!(feed.image().position().index, LogIndex(5));
    }
}
