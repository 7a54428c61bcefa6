//! What writes beside a test: producers of real libraries, and batches whose producer id and bounds the test chooses.

use std::io::{Read as _, Write as _};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use thalweg_kafka::Message;
use thalweg_kafka::messages::ProduceRequest;
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_record::BatchBuilder;
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{Client, RecordLine, Running};
use thalweg_types::Timestamp;

use super::inspector::Log;
use super::now_ms;

/// The last version that names topics.
pub(crate) const PRODUCE: i16 = 12;

const PAUSE: Duration = Duration::from_millis(50);

/// Then the producer is replaced. So the logs have many producer ids, and franz-go's program ends within its minute.
const RECORDS_PER_LIFE: usize = 400;

/// A thread that works until it is stopped or dropped.
pub(crate) struct Background<T> {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<T>>,
}

impl<T: Send + 'static> Background<T> {
    /// `work` gets a function that says whether to go on.
    pub(crate) fn start(work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_stopped);
        let thread = thread::spawn(move || work(&|| !flag.load(Ordering::Relaxed)));
        Self { is_stopped, thread: Some(thread) }
    }

    pub(crate) fn stop(mut self) -> T {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().expect("the work in the background has succeeded")
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        // Its processes must not outlive the test, which is failing already.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// Produces `record(0)`, `record(1)` and so on, with the present time. Each must be acknowledged. The result has them at their offsets.
pub(crate) fn write(
    client: Client,
    bootstrap: &str,
    (topic, partition): (&str, i32),
    codec: &str,
    record: impl Fn(usize) -> RecordLine + Send + 'static,
) -> Background<Log> {
    let mut command = client.command(bootstrap, "produce", &[topic, &partition.to_string(), codec]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    Background::start(move |goes_on| {
        let mut log = Log::new();
        while goes_on() {
            let (Running(process), first) = (&mut Running::start(&mut command), log.len());
            let mut input = process.stdin.take().unwrap();
            while goes_on() && log.len() < first + RECORDS_PER_LIFE {
                let record = RecordLine { timestamp_ms: now_ms(), ..record(log.len()) };
                input.write_all(record.to_line().as_bytes()).expect("the producer runs");
                log.push((-1, record));
                thread::sleep(PAUSE);
            }
            drop(input);
            let mut acks = String::new();
            process.stdout.take().unwrap().read_to_string(&mut acks).unwrap();
            assert!(process.wait().unwrap().success(), "{command:?} has failed");
            for ack in acks.lines() {
                let (index, offset) = ack.strip_prefix("ack ").unwrap().split_once(' ').unwrap();
                log[first + index.parse::<usize>().unwrap()].0 = offset.parse().unwrap();
            }
        }
        log
    })
}

pub(crate) fn text_record(key: Option<String>, value: Option<String>) -> RecordLine {
    let [key, value] = [key, value].map(|text| text.map(String::into_bytes));
    RecordLine { timestamp_ms: now_ms(), key, value, headers: Vec::new() }
}

/// A request with the same batch of `count` records for each of the first `partition_count` partitions.
pub(crate) fn produce_request(
    topic: &str,
    partition_count: i32,
    mut batch: BatchBuilder,
    count: usize,
) -> ProduceRequest {
    for number in 0..count {
        batch.push(Timestamp(now_ms()), None, Some(number.to_string().as_bytes()), &[]).unwrap();
    }
    let batch = batch.finish().unwrap();
    let partition = |index| PartitionProduceData { index, records: Some(batch.clone()) };
    let partition_data = (0..partition_count).map(partition).collect();
    let topic = TopicProduceData { name: topic.into(), partition_data, ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

/// The answers of one node to requests on one connection, or `None` if it is down.
pub(crate) fn call<Q: Message, A: Message>(
    address: &str,
    version: i16,
    requests: impl IntoIterator<Item = Q>,
) -> Option<Vec<A>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut connection = Connection::open(address, "mirror-test").await.ok()?;
        let mut answers = Vec::new();
        for request in requests {
            answers.push(connection.call(version, request).await.ok()?);
        }
        Some(answers)
    })
}
