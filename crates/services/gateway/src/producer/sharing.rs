//! Lets concurrent writes to one partition share a batch (ADR 50).
//!
//! ```text
//!  write ─► are two or more writes under way, to any partitions?
//!             no ──► its caller sends it at once
//!             yes ─► it waits until its partition has fewer, or a full batch ─► the calls that are ready run ─► a task sends all that wait
//!                      stored: each gets its offsets     unknown: so for all     refused: each caller sends its own batch
//! ```
//!
//! Where a round trip is long, the waiting writes also leave every few milliseconds.
//!
//! A write that has waited may be passed by any other. So its caller must not have a later write that depends on the order.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use thalweg_panics::Panicked;
use thalweg_record::BatchBuilder;
use thalweg_routes::{BrokerPort, ProduceCall, Produced};
use thalweg_rpc::Error;
use thalweg_types::{Acks, CompressionType, ErrorCode, Offset, Outcome, PartitionIndex, TopicName};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::batches::compressed;

/// With so many writes under way, further ones wait. Two callers alone would gain nothing by waiting for each other.
const UNDER_WAY_MAX: usize = 2;

/// The size of a shared batch, unless its topic allows less. Beyond it, what a batch costs besides its bytes no longer matters.
const BATCH_BYTES_MAX: usize = 128 * 1024;

/// The same before it is compressed, which happens on the thread of the calls.
const COMPRESSED_BATCH_BYTES_MAX: usize = 64 * 1024;

/// A write is shared only if so many of its size fit into a batch. A larger one is not worth another copy.
const WRITES_PER_BATCH_MIN: usize = 4;

/// The most that a record grows in a shared batch, where its offset and timestamp are further from the first record's.
const RECORD_GROWTH_BYTES_MAX: usize = 12;

/// A batch has one timeout, which is the latest of its writes. So only writes whose deadlines are this close share one.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_millis(250);

/// The time between the batches of a distant partition. One that answers within twice this time
/// gets a batch for each round trip, which costs its brokers less.
const DISTANT_PAUSE: Duration = Duration::from_millis(8);

/// The part of [`BrokerPort`] that sharing needs.
pub(super) trait Port: Send + Sync + 'static {
    fn append(&self, call: ProduceCall) -> BoxFuture<'_, Result<Produced, Error>>;
}

impl Port for Arc<dyn BrokerPort> {
    fn append(&self, call: ProduceCall) -> BoxFuture<'_, Result<Produced, Error>> {
        self.produce(call)
    }
}

pub(super) struct Sharing {
    port: Box<dyn Port>,
    queues: Mutex<Queues>,
    next_id: AtomicU64,
}

type Key = (TopicName, PartitionIndex, Acks, CompressionType);

#[derive(Default)]
struct Queues {
    /// Has only the partitions with writes under way or waiting.
    by_key: HashMap<Key, Queue>,
    /// The sum over all partitions.
    under_way: usize,
}

#[derive(Default)]
struct Queue {
    under_way: usize,
    /// A task is about to send the waiting writes.
    is_due: bool,
    waiting: Vec<Write>,
    waiting_bytes: usize,
    /// The shortest of the recent round trips, and the end of the last. Load lengthens only some.
    trip: Option<(Duration, Instant)>,
    /// A task will send the waiting writes after [`DISTANT_PAUSE`].
    is_timed: bool,
}

/// One caller's records for one partition.
struct Write {
    id: u64,
    batch: BytesMut,
    record_count: u32,
    deadline: Instant,
    verdict: oneshot::Sender<Verdict>,
}

enum Verdict {
    Settled(Result<Produced, Error>),
    /// The shared batch was refused, perhaps because of another caller's record. This returns the caller's own batch.
    Refused(BytesMut, Error),
}

/// Counts writes as under way until it is dropped, and then sends those that have waited for them.
struct UnderWay {
    sharing: Arc<Sharing>,
    key: Key,
    count: usize,
    began: Instant,
}

/// A caller's wait for its verdict. Dropping it withdraws the write, if that was not sent yet.
struct Waiting<'a> {
    sharing: &'a Sharing,
    key: &'a Key,
    /// `None` once the write has surely left the queue.
    id: Option<u64>,
}

enum Admitted {
    Now(BytesMut),
    Later(u64, oneshot::Receiver<Verdict>),
}

impl Sharing {
    pub(super) fn new(port: impl Port) -> Arc<Self> {
        Arc::new(Self {
            port: Box::new(port),
            queues: Mutex::default(),
            next_id: AtomicU64::new(0),
        })
    }

    /// Like [`BrokerPort::produce`], for an uncompressed batch that this gateway has built, without a producer id or a condition. It is sent
    /// with `compression`. The first poll either hands the batch over or sets `has_waited`.
    pub(super) async fn produce(
        self: &Arc<Self>,
        call: ProduceCall,
        (record_count, compression): (u32, CompressionType),
        topic_bytes_max: usize,
        has_waited: &AtomicBool,
    ) -> Result<Produced, Error> {
        let is_compressed = compression != CompressionType::None;
        let bytes_max = if is_compressed { COMPRESSED_BATCH_BYTES_MAX } else { BATCH_BYTES_MAX };
        let bytes_max = bytes_max.min(topic_bytes_max);
        let key = (call.topic, call.partition, call.acks, compression);
        if shared_bytes(&call.batch, record_count) > bytes_max / WRITES_PER_BATCH_MIN {
            return self.append(&key, call.batch, call.timeout).await;
        }
        let deadline = Instant::now() + call.timeout;
        let (id, mut verdict) =
            match self.admit(&key, call.batch, record_count, deadline, bytes_max) {
                Admitted::Now(batch) => {
                    let under_way = UnderWay {
                        sharing: Arc::clone(self),
                        key,
                        count: 1,
                        began: Instant::now(),
                    };
                    return self.append(&under_way.key, batch, call.timeout).await;
                }
                Admitted::Later(id, verdict) => (id, verdict),
            };
        has_waited.store(true, Ordering::Relaxed);
        let mut waiting = Waiting { sharing: self, key: &key, id: Some(id) };
        let verdict = match timeout_at(deadline, &mut verdict).await {
            Ok(verdict) => verdict,
            Err(_) if waiting.withdraw() => return Err(unsent()),
            // Its batch is about to time out too, and then says what is known of the outcome.
            Err(_) => verdict.await,
        };
        waiting.id = None;
        match verdict.map_err(|_| Panicked)? {
            Verdict::Settled(result) => result,
            Verdict::Refused(batch, error) => match time_until(deadline) {
                Duration::ZERO if error.retriable => Err(error),
                Duration::ZERO => Err(unsent()),
                timeout => self.append(&key, batch, timeout).await,
            },
        }
    }

    /// Counts a write as under way, or puts it into its queue.
    fn admit(
        self: &Arc<Self>,
        key: &Key,
        batch: BytesMut,
        record_count: u32,
        deadline: Instant,
        bytes_max: usize,
    ) -> Admitted {
        let mut queues = self.queues.lock();
        let Queues { by_key, under_way } = &mut *queues;
        let queue = by_key.entry(key.clone()).or_default();
        if *under_way < UNDER_WAY_MAX && !queue.is_due {
            *under_way += 1;
            queue.under_way += 1;
            return Admitted::Now(batch);
        }
        let bytes = shared_bytes(&batch, record_count);
        let is_full = queue.waiting_bytes + bytes > bytes_max;
        let full = if is_full { queue.take(under_way) } else { Vec::new() };
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (verdict, receiver) = oneshot::channel();
        queue.waiting.push(Write { id, batch, record_count, deadline, verdict });
        queue.waiting_bytes += bytes;
        self.settle(queues, key);
        self.send(key, full);
        Admitted::Later(id, receiver)
    }

    /// After any change of a queue: has its writes sent if they need not wait any more, and removes it if it has none.
    fn settle(self: &Arc<Self>, mut queues: MutexGuard<'_, Queues>, key: &Key) {
        let Some(queue) = queues.by_key.get_mut(key).filter(|queue| !queue.is_due) else { return };
        if queue.waiting.is_empty() && queue.under_way == 0 {
            queues.by_key.remove(key);
        } else if !queue.waiting.is_empty() && queue.under_way < UNDER_WAY_MAX {
            queue.is_due = true;
            drop(queues);
            spawn(Arc::clone(self).send_due(key.clone()));
        } else if !queue.waiting.is_empty() && !queue.is_timed && queue.is_distant() {
            queue.is_timed = true;
            drop(queues);
            spawn(Arc::clone(self).send_timed(key.clone()));
        }
    }

    async fn send_due(self: Arc<Self>, key: Key) {
        // Calls arrive in bursts. The rest of this one joins the batch, and the batches of all its partitions leave together.
        tokio::task::yield_now().await;
        self.send_waiting(&key, |queue| queue.is_due = false);
    }

    async fn send_timed(self: Arc<Self>, key: Key) {
        tokio::time::sleep(DISTANT_PAUSE).await;
        self.send_waiting(&key, |queue| queue.is_timed = false);
    }

    fn send_waiting(self: &Arc<Self>, key: &Key, reset: impl FnOnce(&mut Queue)) {
        let mut queues = self.queues.lock();
        let Queues { by_key, under_way } = &mut *queues;
        let Some(queue) = by_key.get_mut(key) else { return };
        reset(queue);
        let due = queue.take(under_way);
        self.settle(queues, key);
        self.send(key, due);
    }

    /// Sends writes that were taken from their queue. Each batch has a task of its own, because any of its callers may go away.
    fn send(self: &Arc<Self>, key: &Key, mut writes: Vec<Write>) {
        writes.sort_by_key(|write| write.deadline);
        while let Some(first) = writes.first() {
            let latest = first.deadline + DEADLINE_SPREAD_MAX;
            let later = writes.split_off(writes.partition_point(|write| write.deadline <= latest));
            let under_way = UnderWay {
                sharing: Arc::clone(self),
                key: key.clone(),
                count: writes.len(),
                began: Instant::now(),
            };
            spawn(under_way.carry(writes));
            writes = later;
        }
    }

    fn append(
        &self,
        key: &Key,
        batch: BytesMut,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Produced, Error>> {
        let (topic, partition, acks, compression) = key.clone();
        let batch = match compressed(batch, compression) {
            Ok(batch) => batch,
            Err(error) => return Box::pin(std::future::ready(Err(error))),
        };
        let (expected_offset, transaction) = (None, None);
        self.port.append(ProduceCall {
            topic,
            partition,
            batch,
            acks,
            timeout,
            expected_offset,
            transaction,
            partition_count: None,
        })
    }
}

impl Queue {
    /// A broker that has stopped answering is not distant: writes that wait can still be withdrawn.
    fn is_distant(&self) -> bool {
        self.trip
            .is_some_and(|(trip, ended)| trip >= 2 * DISTANT_PAUSE && ended.elapsed() < 2 * trip)
    }

    /// The writes count as under way from now on.
    fn take(&mut self, all_under_way: &mut usize) -> Vec<Write> {
        *all_under_way += self.waiting.len();
        self.under_way += self.waiting.len();
        self.waiting_bytes = 0;
        std::mem::take(&mut self.waiting)
    }
}

impl UnderWay {
    /// Appends `writes`, which are sorted by deadline, as one batch. Gives each its verdict.
    async fn carry(self, mut writes: Vec<Write>) {
        let timeout = writes.last().map_or(Duration::ZERO, |last| time_until(last.deadline));
        let mut result = match merge(&mut writes) {
            Some(batch) if !timeout.is_zero() => tokio::select! {
                biased;
                result = self.sharing.append(&self.key, batch, timeout) => result,
                () = all_gone(&mut writes) => return,
            },
            _ => Err(unsent()),
        };
        let (is_shared, mut earlier) = (writes.len() > 1, 0);
        if is_shared && let Err(error) = &mut result {
            // They may name the records of other callers.
            error.record_errors = Box::default();
        }
        for write in writes {
            let verdict = match &result {
                Ok(produced) => Verdict::Settled(Ok(after(earlier, *produced))),
                Err(error) if is_shared && error.outcome == Outcome::NotApplied => {
                    Verdict::Refused(write.batch, error.clone())
                }
                Err(error) => Verdict::Settled(Err(error.clone())),
            };
            earlier += i64::from(write.record_count);
            // The caller may have gone away.
            let _ = write.verdict.send(verdict);
        }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let mut queues = self.sharing.queues.lock();
        queues.under_way -= self.count;
        let Some(queue) = queues.by_key.get_mut(&self.key) else { return };
        queue.under_way -= self.count;
        let now = Instant::now();
        let earlier = queue.trip.map_or(Duration::MAX, |(trip, _)| trip + trip / 64);
        queue.trip = Some((earlier.min(now - self.began), now));
        self.sharing.settle(queues, &self.key);
    }
}

impl Waiting<'_> {
    /// Returns whether the write was still in its queue.
    fn withdraw(&mut self) -> bool {
        let Some(id) = self.id.take() else { return false };
        let mut queues = self.sharing.queues.lock();
        let Some(queue) = queues.by_key.get_mut(self.key) else { return false };
        let Ok(place) = queue.waiting.binary_search_by_key(&id, |write| write.id) else {
            return false;
        };
        let write = queue.waiting.remove(place);
        queue.waiting_bytes -= shared_bytes(&write.batch, write.record_count);
        true
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    // Without a runtime, the callers are being dropped too.
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(work);
    }
}

fn merge(writes: &mut [Write]) -> Option<BytesMut> {
    if let [only] = writes {
        // A refusal is final for it, so its caller needs no copy.
        return Some(std::mem::take(&mut only.batch));
    }
    let bytes = writes.iter().map(|write| shared_bytes(&write.batch, write.record_count)).sum();
    let mut builder =
        BatchBuilder::in_buffer(CompressionType::None, BytesMut::with_capacity(bytes));
    writes.iter().try_for_each(|write| builder.push_batch(&write.batch)).ok()?;
    builder.finish().ok()
}

/// The most that a write takes of a shared batch.
fn shared_bytes(batch: &[u8], record_count: u32) -> usize {
    batch.len() + record_count as usize * RECORD_GROWTH_BYTES_MAX
}

/// The result for the records that follow `earlier` others in a batch.
fn after(earlier: i64, produced: Produced) -> Produced {
    match produced.base_offset {
        Offset::NONE => produced,
        Offset(first) => Produced { base_offset: Offset(first + earlier), ..produced },
    }
}

async fn all_gone(writes: &mut [Write]) {
    for write in writes {
        write.verdict.closed().await;
    }
}

fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

fn unsent() -> Error {
    let message = "timed out while earlier batches of the partition had no response";
    Error::new(ErrorCode::RequestTimedOut, message).not_applied()
}

#[cfg(test)]
mod tests;
