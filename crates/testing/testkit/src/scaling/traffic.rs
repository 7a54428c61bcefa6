//! Writes large batches over gRPC, with a task for each partition.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_dice::Dice;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{CreateTopicsRequest, NewTopic};
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{ProduceRequest, Record, Records};
use thalweg_rpc::Error;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tonic::transport::Channel;

use crate::history::Place;
use crate::incompressible;
use crate::load::{block_on, channel, tail};

/// Each partition of a skewed load gets one batch in this time.
pub(super) const PACE: Duration = Duration::from_secs(2);

/// As in `thalweg cluster test`, a write has failed if it is not acknowledged in time.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

const BACKLOG_BATCH_BYTES: u64 = 500_000;
const FLOOD_BATCH_BYTES: u64 = 16_000;

/// Writes until it is stopped or dropped.
#[derive(Debug)]
pub struct Traffic {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stopped: AtomicBool,
    acknowledged_bytes: AtomicU64,
    failures: Mutex<Vec<String>>,
}

struct Writer {
    place: Place,
    batch: Bytes,
    /// When it writes within each [`PACE`]; it then also reads the batch. `None`: it only writes, without a pause.
    phase: Option<Duration>,
    retries: Retries,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Retries {
    None,
    /// On a saturated link, a leader cannot get its last writes to its successor in the time that a handover may take.
    AfterRetriableErrors,
}

impl Traffic {
    /// Creates four topics with random names: a busy one, a less busy one, a large one without traffic, and an empty one with the
    /// most partitions. The partitions of a topic differ by a factor of up to three.
    ///
    /// # Panics
    /// When a topic cannot be created or filled.
    pub fn skewed(grpc: SocketAddr, seed: u64, bytes_per_second: u64) -> Self {
        let mut dice = Dice::new(seed);
        let [busy, calm, large, _empty] = [24, 7, 10, 30].map(|count| {
            let name: String = (0..8).map(|_| char::from(b'a' + dice.below(26) as u8)).collect();
            create(grpc, &name, count)
        });
        block_on(async {
            let channel = channel(grpc);
            let batch = filling(BACKLOG_BATCH_BYTES);
            for place in &large {
                for _ in 0..=dice.below(3) {
                    let written = write(&channel, place, &batch, Retries::None).await;
                    written.expect("the large topic is filled");
                }
            }
        });
        let scaled = busy.into_iter().map(|it| (it, 3)).chain(calm.into_iter().map(|it| (it, 1)));
        let weights: Vec<_> =
            scaled.map(|(place, scale)| (place, scale * (10 + dice.below(21)))).collect();
        let total: u64 = weights.iter().map(|(_, weight)| weight).sum();
        let writers = weights.into_iter().map(|(place, weight)| Writer {
            place,
            batch: filling(bytes_per_second * PACE.as_secs() * weight / total),
            phase: Some(dice.milliseconds_below(PACE.as_secs() * 1000)),
            retries: Retries::None,
        });
        Self::start(grpc, writers.collect())
    }

    /// Creates a topic, and writes to it as fast as the cluster acknowledges.
    ///
    /// # Panics
    /// When the topic cannot be created.
    pub fn flood(grpc: SocketAddr, topic: &str, partition_count: u32) -> Self {
        let writer = |place| Writer {
            place,
            batch: filling(FLOOD_BATCH_BYTES),
            phase: None,
            retries: Retries::AfterRetriableErrors,
        };
        Self::start(grpc, create(grpc, topic, partition_count).into_iter().map(writer).collect())
    }

    fn start(grpc: SocketAddr, writers: Vec<Writer>) -> Self {
        let shared = Arc::new(Shared::default());
        let theirs = Arc::clone(&shared);
        let work = async move {
            let channel = channel(grpc);
            let tasks = writers.into_iter().map(|it| it.run(channel.clone(), Arc::clone(&theirs)));
            tasks.collect::<JoinSet<()>>().join_all().await;
        };
        Self { shared, thread: Some(thread::spawn(|| block_on(work))) }
    }

    /// Waits for `time`, and returns the bytes a second that were acknowledged meanwhile.
    pub fn rate_over(&self, time: Duration) -> f64 {
        let acknowledged = || self.shared.acknowledged_bytes.load(Ordering::Relaxed);
        let (before, begun) = (acknowledged(), Instant::now());
        thread::sleep(time);
        (acknowledged() - before) as f64 / begun.elapsed().as_secs_f64()
    }

    /// # Panics
    /// When a write has failed.
    pub fn stop(mut self) {
        self.shared.stopped.store(true, Ordering::Release);
        self.thread.take().expect("it is stopped once").join().expect("no writer panics");
        let failures = self.shared.failures.lock();
        assert!(failures.is_empty(), "writes have failed:\n{}", failures.join("\n"));
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Release);
    }
}

impl Writer {
    async fn run(self, channel: Channel, shared: Arc<Shared>) {
        let Self { place, batch, phase, retries } = self;
        let mut consumer = ConsumerClient::new(channel.clone());
        sleep(phase.unwrap_or_default()).await;
        let mut ticks = interval(PACE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks.tick().await;
        while !shared.stopped.load(Ordering::Acquire) {
            match write(&channel, &place, &batch, retries).await {
                Ok(offset) => {
                    shared.acknowledged_bytes.fetch_add(batch.len() as u64, Ordering::Relaxed);
                    if phase.is_none() {
                        continue;
                    }
                    tail::fetch(&mut consumer, &place, offset, 0).await;
                }
                Err(error) => shared.failures.lock().push(format!("{place}: {error}")),
            }
            ticks.tick().await;
        }
    }
}

fn filling(count: u64) -> Bytes {
    incompressible(count, count as usize).into()
}

fn create(grpc: SocketAddr, name: &str, partition_count: u32) -> Vec<Place> {
    let topic = NewTopic {
        name: name.to_owned(),
        partition_count,
        replication_factor: 3,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], validate_only: false };
    let created = block_on(async { AdminClient::new(channel(grpc)).create_topics(request).await });
    assert_eq!(created.expect("the gateway answers").into_inner().topics[0].error, None);
    let place = |partition| Place { topic: name.to_owned(), partition };
    (0..partition_count.cast_signed()).map(place).collect()
}

/// Returns the offset.
async fn write(
    channel: &Channel,
    place: &Place,
    batch: &Bytes,
    retries: Retries,
) -> Result<i64, String> {
    let records = vec![Record { value: Some(batch.clone()), ..Default::default() }];
    let request = ProduceRequest {
        topic: place.topic.clone(),
        partition: Some(place.partition),
        payload: Some(Payload::Records(Records { records })),
        ..Default::default()
    };
    let mut producer = ProducerClient::new(channel.clone());
    let attempts = async {
        loop {
            let answer = producer.produce(request.clone()).await;
            let error = match answer.map(|it| it.into_inner().partitions.remove(0)) {
                Ok(written) => match written.error {
                    None => return Ok(written.base_offset),
                    Some(error) => Error::from_detail(error),
                },
                Err(status) => Error::from(status),
            };
            if retries == Retries::None || !error.retriable {
                return Err(error.to_string());
            }
            eprintln!("a write to {place} is repeated: {error}");
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(WRITE_TIME_MAX, attempts).await.map_err(|_| "not acknowledged in time")?
}
