//! Records that keep coming while a test does something else: over gRPC, the same number into every partition of a topic.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use thalweg_proto::producer::v1 as proto;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_rpc::{Error, channel};
use thalweg_types::Outcome;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::load::block_on;

/// Between two rounds, in which every partition gets its records.
const PACE: Duration = Duration::from_millis(100);

/// Records that a partition gets in a round.
const RECORDS: i64 = 5;

/// Longest wait for an answer on a busy machine.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

/// Writes until it is stopped or dropped.
#[derive(Debug)]
pub struct SteadyLoad {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stopped: AtomicBool,
    /// Records acknowledged in each partition.
    end: AtomicI64,
}

impl SteadyLoad {
    /// Writes to a topic that nobody else writes to.
    pub fn start(grpc: SocketAddr, topic: &str, partition_count: i32) -> Self {
        let shared = Arc::new(Shared::default());
        let (mine, topic) = (Arc::clone(&shared), topic.to_owned());
        let thread = thread::spawn(move || block_on(produce(&mine, grpc, &topic, partition_count)));
        Self { shared, thread: Some(thread) }
    }

    /// The offset before which every partition has acknowledged records, at this moment.
    ///
    /// # Panics
    /// When a call failed: without faults, none does.
    pub fn end(&self) -> i64 {
        let ended = self.thread.as_ref().is_none_or(JoinHandle::is_finished);
        assert!(!ended, "nothing is written any more, see the message above");
        self.shared.end.load(Ordering::Acquire)
    }

    /// Where all partitions end for good.
    ///
    /// # Panics
    /// When a call failed.
    pub fn stop(mut self) -> i64 {
        self.shared.stopped.store(true, Ordering::Release);
        let thread = self.thread.take().expect("it is stopped once");
        thread.join().expect("every call was answered");
        self.shared.end.load(Ordering::Acquire)
    }
}

impl Drop for SteadyLoad {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Release);
    }
}

async fn produce(shared: &Shared, grpc: SocketAddr, topic: &str, partition_count: i32) {
    let channel = channel(&grpc.to_string()).expect("an address of a listener");
    let mut client = ProducerClient::new(channel);
    let mut end = 0;
    while !shared.stopped.load(Ordering::Acquire) {
        for partition in 0..partition_count {
            let sent = send(&mut client, topic, partition, end);
            let at = timeout(ANSWER_TIME_MAX, sent).await.expect("an answer in time");
            assert_eq!(at, end, "somebody else writes to {topic} {partition}");
        }
        end += RECORDS;
        shared.end.store(end, Ordering::Release);
        sleep(PACE).await;
    }
}

/// Sends until it is acknowledged, again only what was surely not applied; the offset of the first record.
async fn send(
    client: &mut ProducerClient<Channel>,
    topic: &str,
    partition: i32,
    first: i64,
) -> i64 {
    loop {
        let error = match client.produce(request(topic, partition, first)).await {
            Ok(answer) => {
                let told = answer.into_inner().partitions.pop();
                let told = told.expect("one partition was asked for");
                match told.error {
                    None => return told.base_offset,
                    Some(error) => Error::from_detail(error),
                }
            }
            Err(status) => Error::from(status),
        };
        let again = error.retriable && error.outcome == Outcome::NotApplied;
        assert!(again, "{topic} {partition}: {error}");
        sleep(PACE).await;
    }
}

/// Values say where they are.
fn request(topic: &str, partition: i32, first: i64) -> proto::ProduceRequest {
    let record = |offset| proto::Record {
        value: Some(format!("{partition} {offset}").into_bytes().into()),
        ..Default::default()
    };
    let records = (first..first + RECORDS).map(record).collect();
    proto::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        payload: Some(Payload::Records(proto::Records { records })),
        ..Default::default()
    }
}
