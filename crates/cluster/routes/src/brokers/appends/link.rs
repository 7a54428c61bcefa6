//! One stream of appends to one broker: its queue, and its requests in flight.

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

use bytes::Bytes;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_types::{Acks, LogIndex, NodeId, Offset};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::lanes::{LaneId, Ticket, Verdict};
use crate::target::Target;
use crate::transactions::Transaction;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LinkId(pub(super) u64);

/// A broker, and which of the links to it. Each has a task of its own at both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Way {
    pub(super) node: NodeId,
    pub(super) stripe: u32,
}

/// A batch's place in the queue. It counts only while its lane is in the same round.
#[derive(Debug, Clone, Copy)]
pub(super) struct Queued {
    pub(super) lane: LaneId,
    pub(super) position: u64,
    pub(super) round: u64,
}

/// What a link sends next.
#[derive(Debug)]
pub(super) enum Taken {
    Batch {
        target: Target,
        bytes: Bytes,
        acks: Acks,
        deadline: Instant,
        expected_offset: Option<Offset>,
        transaction: Option<Transaction>,
        partition_count: Option<u32>,
        round: u64,
    },
    /// A request that belongs to no lane.
    Once(proto::AppendRequest),
    /// Nothing at present; the waker is kept.
    Nothing,
    /// The link will never send anything again.
    Finished,
}

/// Where the answer to a sent request goes.
#[derive(Debug)]
pub(super) enum Sent {
    Lane(Ticket),
    Once(oneshot::Sender<Verdict>),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) endpoint: String,
    /// The metadata in which its endpoint was last looked up. A look-up for each batch would allocate.
    pub(super) confirmed_at: Option<LogIndex>,
    node: NodeId,
    queue: VecDeque<Queued>,
    /// Requests that belong to no lane. They are sent on this link, even if it is retired, or not at all. Their callers bound them: a
    /// coordinator has a limited number of appends in flight for each partition.
    once: VecDeque<(proto::AppendRequest, oneshot::Sender<Verdict>)>,
    /// Without an answer, by number.
    sent: BTreeMap<u64, Sent>,
    sent_count: u64,
    /// The last request went while another had no response.
    was_crowded: bool,
    is_retired: bool,
    waker: Option<Waker>,
    task: AbortHandle,
}

impl Link {
    pub(super) fn new(node: NodeId, endpoint: String, task: AbortHandle) -> Self {
        Self {
            endpoint,
            confirmed_at: None,
            node,
            queue: VecDeque::new(),
            once: VecDeque::new(),
            sent: BTreeMap::new(),
            sent_count: 0,
            was_crowded: false,
            is_retired: false,
            waker: None,
            task,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        !self.is_retired
    }

    /// Whether it has a batch to send while others have no response, or had none last time. More batches are then likely to follow at once.
    pub(super) fn is_busy(&self) -> bool {
        !self.queue.is_empty() && (self.was_crowded || !self.sent.is_empty())
    }

    /// Whether it will neither send anything nor get a response that somebody waits for.
    pub(super) fn is_done(&self) -> bool {
        self.is_retired && self.once.is_empty() && self.sent.is_empty()
    }

    pub(super) fn queue(&mut self, queued: Queued) {
        self.queue.push_back(queued);
    }

    pub(super) fn queue_once(
        &mut self,
        request: proto::AppendRequest,
        verdict: oneshot::Sender<Verdict>,
    ) {
        self.once.push_back((request, verdict));
    }

    /// Takes the next request that belongs to no lane, and counts it as sent.
    pub(super) fn next_once(&mut self) -> Option<proto::AppendRequest> {
        let (request, verdict) = self.once.pop_front()?;
        self.send(Sent::Once(verdict));
        Some(request)
    }

    /// The waker of the task that waits for the queue to fill.
    pub(super) fn wake(&mut self) -> Option<Waker> {
        self.waker.take()
    }

    pub(super) fn retire(&mut self) -> Option<Waker> {
        tracing::debug!(
            node = %self.node, endpoint = self.endpoint,
            "stopped using an append stream to a broker"
        );
        self.is_retired = true;
        self.waker.take()
    }

    /// The next batch of a lane. If there is none yet, `waker` is kept.
    pub(super) fn next(&mut self, waker: &Waker) -> Option<Queued> {
        let next = self.queue.pop_front();
        if next.is_none() && self.is_open() {
            self.waker = Some(waker.clone());
        }
        next
    }

    /// Counts a batch as sent; returns its number.
    pub(super) fn send(&mut self, sent: Sent) -> u64 {
        let number = self.sent_count;
        self.sent_count += 1;
        self.was_crowded = !self.sent.is_empty();
        self.sent.insert(number, sent);
        number
    }

    pub(super) fn answered(&mut self, number: u64) -> Option<Sent> {
        self.sent.remove(&number)
    }

    /// Stops waiting for the response to this request.
    pub(super) fn forget(&mut self, number: u64) {
        self.sent.remove(&number);
    }

    /// The unanswered batches of lanes, in the order they were sent. The receivers of other requests are closed.
    pub(super) fn take_sent(&mut self) -> Vec<Ticket> {
        let ticket = |sent| match sent {
            Sent::Lane(ticket) => Some(ticket),
            Sent::Once(_) => None,
        };
        std::mem::take(&mut self.sent).into_values().filter_map(ticket).collect()
    }

    pub(super) fn take_queue(&mut self) -> VecDeque<Queued> {
        std::mem::take(&mut self.queue)
    }

    pub(super) fn abort(&self) {
        self.task.abort();
    }
}
