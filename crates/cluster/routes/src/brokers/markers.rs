//! Sends transaction markers to the leaders: one `WriteMarkers` stream to each broker, shared by all partitions.
//!
//! Markers that wait together leave in one message. The broker answers each when it is committed, so a partition that cannot commit delays
//! no other. A stream that ends fails its unanswered markers, and the next marker opens a new one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::Poll;

use futures_util::stream;
use parking_lot::Mutex;
use thalweg_metadata_core::Image;
use thalweg_panics::critical;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Marker, NodeId, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::nodes::{Client, Nodes};
use super::reads::{Reads, exists};
use crate::errors;
use crate::transactions::MarkerAuthor;
use crate::wire::transactions::{MARKERS_AT_ONCE_MAX, decode_marker_result, encode_marker};

/// Markers that one broker has not taken yet. Only a broker that does not read lets so many gather.
const UNSENT_MAX: usize = 65_536;

type Verdict = Result<(), Error>;

/// The marker streams of one node. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct Markers {
    links: Mutex<HashMap<NodeId, Link>>,
}

/// One stream to one broker.
#[derive(Debug)]
struct Link {
    endpoint: String,
    unsent: mpsc::Sender<proto::MarkerWrite>,
    awaited: Arc<Mutex<Awaited>>,
    task: AbortHandle,
}

/// The markers of a stream whose answers somebody waits for.
#[derive(Debug, Default)]
struct Awaited {
    by_number: BTreeMap<u64, oneshot::Sender<Verdict>>,
    next_number: u64,
    has_ended: bool,
}

/// A marker that was queued. Dropping it withdraws the marker if it has not left yet.
struct Queued {
    awaited: Arc<Mutex<Awaited>>,
    number: u64,
    verdict: oneshot::Receiver<Verdict>,
}

impl Markers {
    /// See [`crate::BrokerPort::write_marker`].
    pub(super) async fn write(
        &self,
        reads: &Reads,
        at: &TopicPartition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Verdict {
        let send = |image: &Image, node| {
            let write = encode_marker(at, marker, author);
            Ok(self.queue(&reads.nodes, image, node, write)?.verdict())
        };
        // The broker may not have heard of the author's assignment yet.
        let is_retried = |error: &Error| {
            errors::is_read_elsewhere(error) || error.code == ErrorCode::UnknownLeaderEpoch
        };
        match reads.until_led((at, reads.leader_wait_max), is_retried, send).await {
            // The caller gives the marker up for this code (X4), so a broker with stale metadata must not cause it.
            Err(error)
                if error.code == ErrorCode::UnknownTopicOrPartition
                    && exists(&reads.feed.image(), at) =>
            {
                Err(Error { outcome: error.outcome, ..errors::leaderless(at) })
            }
            verdict => verdict.map_err(errors::for_clients),
        }
    }

    fn queue(
        &self,
        nodes: &Nodes,
        image: &Image,
        node: NodeId,
        write: proto::MarkerWrite,
    ) -> Result<Queued, Error> {
        let (endpoint, client) = nodes.appends(image, node)?;
        let mut links = self.links.lock();
        links.retain(|id, link| {
            if *id == node {
                link.endpoint == endpoint && !link.awaited.lock().has_ended
            } else {
                image.node(*id).is_some()
            }
        });
        let link = links.entry(node).or_insert_with(|| Link::open(nodes, endpoint, client));
        let queued = link.await_next();
        match link.unsent.try_send(proto::MarkerWrite { number: queued.number, ..write }) {
            Ok(()) => Ok(queued),
            Err(_) => Err(errors::unavailable(format!("broker {node} is not taking markers"))),
        }
    }
}

impl Link {
    fn open(nodes: &Nodes, endpoint: String, client: Client) -> Self {
        let (unsent, queue) = mpsc::channel(UNSENT_MAX);
        let awaited = Arc::default();
        let task = nodes
            .runtime
            .spawn(critical(
                "a stream of transaction markers",
                run(client, queue, Arc::clone(&awaited)),
            ))
            .abort_handle();
        Self { endpoint, unsent, awaited, task }
    }

    /// Takes the next number, and waits for its answer.
    fn await_next(&self) -> Queued {
        let (sender, verdict) = oneshot::channel();
        let mut awaited = self.awaited.lock();
        let number = awaited.next_number;
        awaited.next_number += 1;
        if !awaited.has_ended {
            awaited.by_number.insert(number, sender);
        }
        Queued { awaited: Arc::clone(&self.awaited), number, verdict }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
        self.awaited.lock().end();
    }
}

impl Awaited {
    fn end(&mut self) {
        self.has_ended = true;
        self.by_number.clear();
    }
}

impl Queued {
    async fn verdict(mut self) -> Verdict {
        (&mut self.verdict).await.unwrap_or_else(|_| {
            let message = "the marker stream to the partition leader has ended";
            Err(Error::new(ErrorCode::NetworkException, message))
        })
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.awaited.lock().by_number.remove(&self.number);
    }
}

/// Keeps the stream until it ends, for whatever reason.
async fn run(
    mut client: Client,
    mut queue: mpsc::Receiver<proto::MarkerWrite>,
    awaited: Arc<Mutex<Awaited>>,
) {
    let wanted = Arc::clone(&awaited);
    let requests = stream::poll_fn(move |context| {
        let mut markers = Vec::new();
        while markers.is_empty() {
            match queue.poll_recv_many(context, &mut markers, MARKERS_AT_ONCE_MAX) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(0) => return Poll::Ready(None),
                Poll::Ready(_) => {}
            }
            // In protocol 1, a marker that comes late could end the producer's next transaction.
            let wanted = wanted.lock();
            markers.retain(|write| wanted.by_number.contains_key(&write.number));
        }
        Poll::Ready(Some(proto::WriteMarkersRequest { markers }))
    });
    let kept = async {
        let mut answers = client.write_markers(requests).await?.into_inner();
        while let Some(answer) = answers.message().await? {
            for result in answer.results {
                let sender = awaited.lock().by_number.remove(&result.number);
                if let Some(sender) = sender {
                    // The caller may have stopped waiting.
                    let _ = sender.send(decode_marker_result(result));
                }
            }
        }
        Ok::<(), Error>(())
    };
    if let Err(error) = kept.await {
        tracing::debug!(%error, "marker stream to a broker ended");
    }
    awaited.lock().end();
}
