//! Appends at the leaders: batches go to lanes, lanes to links, and a planner task reroutes lanes when leaders change.

mod budget;
mod carrying;
mod lanes;
mod link;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_panics::{Critical, critical, essential};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_record::BatchHeader;
use thalweg_rpc::{Error, REQUEST_BYTES_MAX};
use thalweg_types::{ErrorCode, NodeId, ProducerId, TopicId, TopicPartition};
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::RoutedOptions;
use super::nodes::Nodes;
use crate::calls::{ProduceCall, Produced};
use crate::errors;
use crate::target::Target;
use lanes::{LaneId, Lanes, Leader, NewBatch, Plan, Ticket, Verdict};
use link::{LinkId, Way};

/// Longest batch, with its transactional id, that a broker reads: its request also has a topic's name and some numbers. One that is longer would end the stream, and
/// with it everybody's batches under way.
const BATCH_BYTES_MAX: usize = REQUEST_BYTES_MAX - 1024;

/// Extra wait, beyond the producer's timeout, for a batch in flight. The broker counts the same timeout from the batch's arrival.
const ANSWER_GRACE: Duration = Duration::from_millis(500);

/// The appends of one node.
#[derive(Debug)]
pub(super) struct Appends {
    shared: Arc<Shared>,
    planner: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    feed: Feed,
    nodes: Arc<Nodes>,
    links_per_broker: u32,
    lanes: Mutex<Lanes>,
    /// Wakes the planner.
    plan: Notify,
}

/// Takes a batch back when its producer stops waiting.
struct Waiting<'a> {
    shared: &'a Shared,
    ticket: Ticket,
}

impl Appends {
    pub(super) fn start(feed: Feed, nodes: Arc<Nodes>, options: &RoutedOptions) -> Self {
        let lanes = Lanes::new(options.append_bytes_max, options.drain_time_max);
        let shared = Arc::new(Shared {
            feed,
            nodes,
            links_per_broker: options.links_per_broker.max(1),
            lanes: Mutex::new(lanes),
            plan: Notify::new(),
        });
        let planner =
            tokio::spawn(essential("the task that routes appends", planner(Arc::clone(&shared))));
        Self { shared, planner }
    }

    /// Hands the batch over before it waits.
    pub(super) async fn produce(
        &self,
        topic_id: Option<TopicId>,
        call: ProduceCall,
    ) -> Result<Produced, Error> {
        let shared = &*self.shared;
        let ProduceCall {
            topic,
            partition,
            batch,
            acks,
            timeout,
            expected_offset,
            transaction,
            partition_count,
        } = call;
        check_size(batch.len() + transaction.as_ref().map_or(0, |it| it.id.as_str().len()))?;
        let target = Target { at: TopicPartition { topic, partition }, topic_id };
        let deadline = Instant::now() + timeout;
        let batch = NewBatch {
            is_idempotent: is_idempotent(&batch),
            bytes: batch.freeze(),
            acks,
            deadline,
            expected_offset,
            transaction,
            partition_count,
        };
        let image = shared.feed.image();
        let leader = leader(&image, &target)?;
        let (ticket, mut verdict) = self.shared.with(|lanes| {
            let (ticket, verdict) = lanes.add(&target, batch, leader)?;
            self.shared.advance(lanes, ticket.lane, &image);
            Ok::<_, Error>((ticket, verdict))
        })?;
        let waiting = Waiting { shared, ticket };
        if let Ok(verdict) = timeout_at(deadline, &mut verdict).await {
            // The batch has left its lane, so there is nothing to take back.
            std::mem::forget(waiting);
            return verdict.unwrap_or_else(|_| Err(closed()));
        }
        if let Some(error) = waiting.give_up(false) {
            return Err(error);
        }
        match timeout_at(deadline + ANSWER_GRACE, verdict).await {
            Ok(verdict) => verdict.unwrap_or_else(|_| Err(closed())),
            Err(_) => Err(Error::timed_out(timeout).outcome_unknown()),
        }
    }

    pub(super) fn has_room(&self, node: NodeId, bytes: usize) -> bool {
        self.shared.lanes.lock().budget().has_room(node, bytes)
    }

    /// Queues a request on the stream to `node`, behind those queued before. It joins no lane, so it is never held back or resent. If the
    /// stream ends first, the receiver is closed without an answer.
    pub(super) fn send_once(
        &self,
        image: &Image,
        node: NodeId,
        request: proto::AppendRequest,
    ) -> Result<oneshot::Receiver<Verdict>, Error> {
        self.shared.with(|lanes| {
            let link = self.shared.link(lanes, Way { node, stripe: 0 }, image)?;
            Ok(lanes.send_once(link, request))
        })
    }
}

impl Drop for Appends {
    fn drop(&mut self) {
        self.planner.abort();
        self.shared.with(Lanes::close);
    }
}

impl Shared {
    /// Runs `work` under the lock, then sends verdicts and wakes tasks outside it.
    fn with<T>(&self, work: impl FnOnce(&mut Lanes) -> T) -> T {
        let (result, effects) = {
            let mut lanes = self.lanes.lock();
            let _critical = Critical::enter("a change to the queues of appends");
            let result = work(&mut lanes);
            (result, lanes.take_effects())
        };
        if effects.needs_plan {
            self.plan.notify_one();
        }
        effects.perform();
        result
    }

    /// Sends what a lane can send now. Returns when to try again if nothing happens earlier.
    fn advance(self: &Arc<Self>, lanes: &mut Lanes, id: LaneId, image: &Image) -> Option<Instant> {
        let leader = match leader(image, lanes.target(id)?) {
            Ok(leader) => leader,
            Err(unknown) => {
                lanes.end(id, &unknown);
                return None;
            }
        };
        let now = Instant::now();
        // A broker leads every n-th partition, so the remainder of an index could always be the same.
        let scattered = lanes.target(id)?.at.partition.0.unsigned_abs().wrapping_mul(0x9e37_79b9);
        let stripe = (scattered >> 16) % self.links_per_broker;
        match lanes.plan(id, leader, now) {
            Plan::Wait(until) => until,
            Plan::Send(leader) => {
                match self.link(lanes, Way { node: leader.node, stripe }, image) {
                    Ok(link) => {
                        lanes.dispatch(id, link, leader);
                        None
                    }
                    Err(error) => {
                        lanes.cannot_send(id, leader, error, now);
                        None
                    }
                }
            }
        }
    }

    /// The link to a node, made if there is none.
    fn link(self: &Arc<Self>, lanes: &mut Lanes, way: Way, image: &Image) -> Result<LinkId, Error> {
        let (node, index) = (way.node, image.position().index);
        if let Some(link) = lanes.confirmed_link(way, index) {
            return Ok(link);
        }
        let (endpoint, client) = self.nodes.appends(image, node)?;
        if let Some(link) = lanes.link_to(way, &endpoint) {
            lanes.confirm_link(link, index);
            return Ok(link);
        }
        let address = self.nodes.append_dialer(image, node).map(|it| (it, endpoint.clone()));
        let start = |id| -> AbortHandle {
            let running = carrying::run(Arc::clone(self), id, address, client);
            self.nodes.runtime.spawn(critical("an append stream", running)).abort_handle()
        };
        Ok(lanes.open_link(way, endpoint, start))
    }

    /// Retires links to addresses that the metadata does not name any more.
    fn retire_links(&self, lanes: &mut Lanes, image: &Image) {
        for (node, endpoint, link) in lanes.open_links() {
            let is_wanted = self.nodes.appends(image, node).is_ok_and(|(now, _)| now == endpoint);
            if !is_wanted {
                lanes.retire(link);
            }
        }
    }
}

/// Advances the lanes that cannot send at once. It runs when the metadata changes, a lane stalls or drains, or a pause ends.
async fn planner(shared: Arc<Shared>) {
    let mut changed = shared.feed.changed();
    let mut is_new = true;
    loop {
        let look = |lanes: &mut Lanes| {
            // Under the lock: an image from before it may lack the partition of a lane that was added meanwhile.
            let image = shared.feed.image();
            if is_new {
                shared.retire_links(lanes, &image);
                shared.nodes.follow(&image);
            }
            let ids = if is_new { lanes.all() } else { lanes.stalled() };
            ids.into_iter().filter_map(|id| shared.advance(lanes, id, &image)).min()
        };
        let next = shared.with(look);
        is_new = false;
        tokio::select! {
            change = changed.changed() => match change {
                Ok(()) => is_new = true,
                // The feed has ended, but lanes must still be retried.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            },
            () = shared.plan.notified() => {}
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
        }
    }
}

/// Fails if the partition does not exist.
fn leader(image: &Image, target: &Target) -> Result<Leader, Error> {
    target.check_topic(image)?;
    let Target { at, .. } = target;
    let partition = image
        .partition(at.topic.as_str(), at.partition)
        .ok_or_else(|| errors::unknown_partition(at))?;
    let node = partition.leader.unwrap_or(NodeId::NONE);
    Ok(Leader { node, epoch: partition.leader_epoch })
}

fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= BATCH_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the batch is too large: {bytes} bytes, the limit is {BATCH_BYTES_MAX}");
    Err(Error::new(ErrorCode::MessageTooLarge, message).not_applied())
}

fn is_idempotent(batch: &[u8]) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| header.producer_id != ProducerId::NONE)
}

fn closed() -> Error {
    Error::new(ErrorCode::BrokerNotAvailable, "this gateway is shutting down").outcome_unknown()
}

impl Waiting<'_> {
    fn give_up(&self, is_final: bool) -> Option<Error> {
        self.shared.with(|lanes| lanes.give_up(self.ticket, is_final))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // The producer no longer waits for the verdict.
        let _ = self.give_up(true);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;

    use super::*;

    #[test]
    fn the_longest_batch_fits_a_request_with_the_longest_of_everything_else() {
        assert!(check_size(BATCH_BYTES_MAX).is_ok());
        assert_eq!(check_size(BATCH_BYTES_MAX + 1).unwrap_err().code, ErrorCode::MessageTooLarge);
        let condition = proto::append_request::Condition::ExpectedOffset(i64::MAX);
        let request = proto::AppendRequest {
            topic: "t".repeat(249),
            partition: i32::MAX,
            batch: Bytes::from(vec![0; BATCH_BYTES_MAX]),
            acks: proto::AppendAcks::None.into(),
            timeout_ms: u32::MAX,
            round: u64::MAX,
            condition: Some(condition),
            topic_id: Bytes::from_static(&[1; 16]),
            transaction: Some(proto::Transaction { transactional_id: String::new(), protocol: 2 }),
            partition_count: Some(u32::MAX),
        };
        assert!(request.encoded_len() <= REQUEST_BYTES_MAX);
    }
}
