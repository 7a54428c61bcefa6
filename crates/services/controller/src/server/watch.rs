//! One watcher's metadata stream: first the entries that it lacks, or a snapshot, then every entry as it is committed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use prost::Message as _;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::MESSAGE_BYTES_MAX;
use thalweg_metadata_feed::codec::{position_to_proto, record_to_proto};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::watch_metadata_response::Event;
use thalweg_proto::internal::metadata::v1 as metadata;
use thalweg_raft::PROPOSAL_BYTES_MAX;
use thalweg_rpc::Error as RpcError;
use thalweg_types::{ErrorCode, LogIndex};
use tokio::sync::{mpsc, watch};
use tonic::Status;

use crate::history::{Behind, CommittedEntry};
use crate::machine::AppliedState;

/// Most messages queued for a slow watcher. Further entries wait in the history.
const MESSAGES_WAITING_MAX: usize = 4;

/// Most records in one piece of a snapshot: some tens of kilobytes, unless they have long values.
const PIECE_RECORDS_MAX: usize = 1000;

/// A message with this many bytes of records is full.
const MESSAGE_BYTES_FULL: usize = 1024 * 1024;

const _: () = assert!(
    MESSAGE_BYTES_FULL + PROPOSAL_BYTES_MAX < MESSAGE_BYTES_MAX,
    "watchers read a message that was not full before its last fact"
);

/// Most entries in one message. It holds fewer if they have many or large records.
const MESSAGE_ENTRIES_MAX: usize = 256;

type Message = Result<proto::WatchMetadataResponse, Status>;

/// The response stream. tonic drops it when the call ends, which stops its task.
pub struct WatchStream(mpsc::Receiver<Message>);

impl Stream for WatchStream {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        self.0.poll_recv(cx)
    }
}

/// Streams everything after `from`, until the watcher leaves, `stop` is set or this controller loses contact with its quorum.
pub(super) fn start(
    state: AppliedState,
    from: LogIndex,
    mut in_touch: watch::Receiver<bool>,
    mut stop: watch::Receiver<bool>,
) -> WatchStream {
    let (sender, receiver) = mpsc::channel(MESSAGES_WAITING_MAX);
    tokio::spawn(async move {
        let ended = tokio::select! {
            () = stopped(&mut stop) => return,
            () = contact_lost(&mut in_touch) => Err(Some(no_quorum_contact().into())),
            ended = follow(&state, from, &sender) => ended,
        };
        if let Err(Some(status)) = ended {
            let _ = sender.send(Err(status)).await;
        }
    });
    WatchStream(receiver)
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Resolves when contact with the quorum is lost. Never resolves if the sender is dropped, because the controller is then stopping.
async fn contact_lost(in_touch: &mut watch::Receiver<bool>) {
    if in_touch.wait_for(|in_touch| !*in_touch).await.is_err() {
        std::future::pending().await
    }
}

/// `Err(None)`: the watcher left.
async fn follow(
    state: &AppliedState,
    from: LogIndex,
    sender: &mpsc::Sender<Message>,
) -> Result<(), Option<Status>> {
    let mut changed = state.feed.changed();
    let mut sent = from;
    loop {
        let behind = state.history.lock().since(sent);
        match behind {
            Behind::By(entries) => {
                sent = send_entries(&entries, sender).await?.unwrap_or(sent);
            }
            Behind::TooFar => sent = send_snapshot(&state.feed.image(), sender).await?,
            Behind::Ahead => return Err(Some(ahead(sent).into())),
        }
        let seen = sent;
        let newer = changed.wait_for(|applied| *applied > seen);
        tokio::select! {
            newer = newer => newer.map_err(|_| None).map(|_| ())?,
            () = sender.closed() => return Err(None),
        }
    }
}

/// The error for a watcher of a controller whose metadata may be stale.
pub(super) fn no_quorum_contact() -> RpcError {
    RpcError::new(ErrorCode::NotController, "this controller has lost contact with the quorum")
        .not_applied()
}

pub(super) fn ahead(sent: LogIndex) -> RpcError {
    let message = format!("this controller has not applied log index {sent} yet");
    RpcError::new(ErrorCode::NotController, message).not_applied()
}

async fn send_snapshot(
    image: &Arc<Image>,
    sender: &mpsc::Sender<Message>,
) -> Result<LogIndex, Option<Status>> {
    let position = Some(position_to_proto(image.position()));
    let records = image.to_records();
    let mut rest = records.iter().map(record_to_proto);
    loop {
        // An empty image is one empty piece.
        let records = next_piece(&mut rest);
        let last = rest.len() == 0;
        send(sender, Event::Snapshot(proto::SnapshotPiece { position, records, last })).await?;
        if last {
            return Ok(image.position().index);
        }
    }
}

fn next_piece(rest: &mut impl Iterator<Item = metadata::Record>) -> Vec<metadata::Record> {
    let mut piece = Vec::new();
    let mut size_bytes = 0;
    while piece.len() < PIECE_RECORDS_MAX && size_bytes < MESSAGE_BYTES_FULL {
        let Some(record) = rest.next() else { break };
        size_bytes += record.encoded_len();
        piece.push(record);
    }
    piece
}

/// Returns the index of the last entry, if there is one.
async fn send_entries(
    entries: &[Arc<CommittedEntry>],
    sender: &mpsc::Sender<Message>,
) -> Result<Option<LogIndex>, Option<Status>> {
    let mut rest = entries;
    while !rest.is_empty() {
        let (now, later) = rest.split_at(message_entry_count(rest));
        let entries = now.iter().map(|entry| proto::Entry {
            position: Some(position_to_proto(entry.position)),
            previous_index: entry.previous.0,
            records: entry.records.iter().map(record_to_proto).collect(),
        });
        send(sender, Event::Entries(proto::Entries { entries: entries.collect() })).await?;
        rest = later;
    }
    Ok(entries.last().map(|entry| entry.position.index))
}

/// How many entries fit into the next message. One always fits, because the quorum limits the size of an entry.
fn message_entry_count(entries: &[Arc<CommittedEntry>]) -> usize {
    let (mut record_count, mut size_bytes) = (0, 0);
    let fitting = entries.iter().take(MESSAGE_ENTRIES_MAX).take_while(|entry| {
        record_count += entry.records.len();
        size_bytes += entry.size_bytes;
        record_count <= PIECE_RECORDS_MAX && size_bytes <= MESSAGE_BYTES_FULL
    });
    fitting.count().max(1)
}

async fn send(sender: &mpsc::Sender<Message>, event: Event) -> Result<(), Option<Status>> {
    let message = proto::WatchMetadataResponse { event: Some(event) };
    sender.send(Ok(message)).await.map_err(|_| None)
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::{ConfigResource, Position, Record};
    use thalweg_metadata_feed::encode_record;
    use thalweg_types::ControllerEpoch;

    use super::*;

    /// The longest value that a config can have.
    fn config(number: usize) -> Record {
        Record::ConfigSet {
            resource: ConfigResource::Group(format!("group {number:03}").as_str().into()),
            name: "consumer.session.timeout.ms".to_owned(),
            value: "1".repeat(256 << 10),
        }
    }

    fn at(index: u64) -> Position {
        Position { index: LogIndex(index), controller_epoch: ControllerEpoch(1) }
    }

    /// The events that were sent. Checks that no message is too large for a watcher.
    fn sent(mut receiver: mpsc::Receiver<Message>) -> Vec<Event> {
        let mut events = Vec::new();
        while let Ok(message) = receiver.try_recv() {
            let message = message.unwrap();
            assert!(message.encoded_len() <= MESSAGE_BYTES_MAX, "{}", message.encoded_len());
            events.extend(message.event);
        }
        events
    }

    #[tokio::test]
    async fn a_snapshot_with_long_values_has_pieces_that_watchers_read() {
        let records: Vec<_> = (0..80).map(config).collect();
        let image = Arc::new(Image::restore(at(7), &records));
        let (sender, receiver) = mpsc::channel(100);

        assert_eq!(send_snapshot(&image, &sender).await.unwrap(), LogIndex(7));

        let pieces = sent(receiver).into_iter().map(|event| match event {
            Event::Snapshot(piece) => (piece.records.len(), piece.last),
            Event::Entries(entries) => panic!("{} entries", entries.entries.len()),
        });
        let (counts, last): (Vec<_>, Vec<_>) = pieces.unzip();
        assert_eq!(counts.iter().sum::<usize>(), image.to_records().len());
        assert_eq!(last.iter().position(|last| *last), Some(last.len() - 1));
    }

    #[tokio::test]
    async fn entries_with_long_values_come_in_messages_that_watchers_read() {
        let entry = |index: u64| {
            let records: Vec<_> = (0..30).map(config).collect();
            let size_bytes = records.iter().map(|record| encode_record(record).len()).sum();
            let previous = LogIndex(index - 1);
            Arc::new(CommittedEntry { position: at(index), previous, records, size_bytes })
        };
        let entries: Vec<_> = (1..=3).map(entry).collect();
        let (sender, receiver) = mpsc::channel(100);

        assert_eq!(send_entries(&entries, &sender).await.unwrap(), Some(LogIndex(3)));

        let indexes = sent(receiver).into_iter().flat_map(|event| match event {
            Event::Entries(entries) => entries.entries,
            Event::Snapshot(_) => panic!("a snapshot"),
        });
        let indexes: Vec<_> = indexes.map(|entry| entry.position.unwrap().index).collect();
        assert_eq!(indexes, [1, 2, 3]);
    }
}
