//! The task that writes a node's events to `__audit`, one batch at a time, so that its chain is stored in order.
//!
//! The first event creates the topic. A standalone node without authentication and ACLs has no events, and so no topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use thalweg_controller_client::{ControllerClient, NewTopic};
use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_record::BatchBuilder;
use thalweg_routes::{BrokerPort, ProduceCall};
use thalweg_rpc::Error;
use thalweg_types::{Acks, CompressionType, ErrorCode, NodeId, PartitionIndex, TopicName};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::history;
use crate::record::Chain;
use crate::recorder::Recorder;

/// Well below the default limit of a topic's batches.
const BATCH_BYTES: usize = 256 * 1024;

/// Between batches, so that a steady stream of events costs few flushes.
const PAUSE: Duration = Duration::from_millis(50);

const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a process that stops waits for its last events to be written.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

/// A running writer. Dropping it lets it write what is left, without waiting.
#[derive(Debug)]
pub struct Writer {
    close: oneshot::Sender<()>,
    task: JoinHandle<()>,
    recorder: Recorder,
    history: JoinSet<()>,
}

/// What a writer needs of its node.
pub struct WriterParts {
    /// Such as `broker-2`.
    pub node: String,
    /// Random.
    pub chain_id: u64,
    pub feed: Feed,
    pub controller: ControllerClient,
    pub brokers: Arc<dyn BrokerPort>,
}

impl Writer {
    /// Must be called within a tokio runtime.
    pub fn start(recorder: Recorder, parts: WriterParts) -> Self {
        let chain = Chain::new(parts.node.clone(), parts.chain_id);
        let parts = Arc::new(parts);
        Self::with(recorder, chain, move |batch| write(Arc::clone(&parts), batch))
    }

    fn with<F: Future<Output = Result<(), Error>> + Send>(
        recorder: Recorder,
        mut chain: Chain,
        mut write: impl FnMut(BytesMut) -> F + Send + 'static,
    ) -> Self {
        let (close, mut closed) = oneshot::channel();
        let kept = recorder.clone();
        let task = tokio::spawn(essential("the writer of the audit log", async move {
            let mut is_open = true;
            while is_open {
                tokio::select! {
                    () = recorder.changed() => {}
                    _ = &mut closed => {
                        is_open = false;
                        recorder.end_window();
                    }
                }
                while let Some(batch) = next_batch(&recorder, &mut chain) {
                    deliver(&batch, &mut write).await;
                    sleep(PAUSE).await;
                }
            }
        }));
        Self { close, task, recorder: kept, history: JoinSet::new() }
    }

    /// Makes the node `me` one of those that keep the cluster's history. While there is no quorum, `outage` gives the brokers that do not respond.
    #[must_use]
    pub fn with_history(
        mut self,
        me: NodeId,
        feed: &Feed,
        outage: impl Fn() -> Option<BTreeSet<NodeId>> + Send + 'static,
    ) -> Self {
        let keeping = history::keep(me, feed.clone(), self.recorder.clone(), outage);
        self.history.spawn(essential("the task that keeps the cluster's history", keeping));
        self
    }

    /// Writes what is left, for a limited time.
    pub async fn close(self) {
        let Self { close, mut task, history, .. } = self;
        drop((history, close));
        if timeout(CLOSE_TIME_MAX, &mut task).await.is_err() {
            task.abort();
            tracing::warn!("the last audit events were not written in time and are lost");
        }
    }
}

fn next_batch(recorder: &Recorder, chain: &mut Chain) -> Option<BytesMut> {
    let mut batch = BatchBuilder::new(CompressionType::None);
    while batch.size_estimate() < BATCH_BYTES
        && let Some(counted) = recorder.pop()
    {
        let value = chain.append(counted);
        batch.push(recorder.now(), None, Some(&value), &[]).expect("a small batch has room");
    }
    batch.finish().ok()
}

/// Resends the same bytes until they are acknowledged. A gap in the chain would look like tampering, but a duplicate does not.
async fn deliver<F: Future<Output = Result<(), Error>>>(
    batch: &BytesMut,
    write: &mut impl FnMut(BytesMut) -> F,
) {
    let mut failure_count = 0_u32;
    while let Err(error) = write(batch.clone()).await {
        failure_count = failure_count.saturating_add(1);
        // The first failures are usual while the topic is created or its leader changes.
        if failure_count >= 4 && failure_count.is_power_of_two() {
            tracing::warn!(%error, failure_count, "cannot write the audit log; retrying");
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn write(parts: Arc<WriterParts>, batch: BytesMut) -> Result<(), Error> {
    let call = ProduceCall {
        topic: TopicName::new(AUDIT_TOPIC).expect("the name is valid"),
        partition: PartitionIndex(0),
        batch,
        acks: Acks::All,
        timeout: WRITE_TIME_MAX,
        expected_offset: None,
        transaction: None,
        partition_count: None,
    };
    if parts.feed.image().topic(AUDIT_TOPIC).is_none() {
        let created = timeout(WRITE_TIME_MAX, create_topic(&parts)).await;
        created.map_err(|_| Error::timed_out(WRITE_TIME_MAX))??;
    }
    parts.brokers.produce(call).await.map(drop)
}

async fn create_topic(parts: &WriterParts) -> Result<(), Error> {
    let topics = vec![NewTopic::with_defaults(AUDIT_TOPIC)];
    let answer = parts.controller.create_topics(topics, false).await?;
    // If the feed has ended, the write fails.
    let _ = parts.feed.wait_for(answer.index).await;
    match answer.items.into_iter().next() {
        Some(Err(error)) if error.code != ErrorCode::TopicAlreadyExists => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use parking_lot::Mutex;
    use thalweg_env::SimClock;
    use thalweg_record::{DecompressLimits, records};
    use thalweg_types::{Caller, Offset};

    use super::*;
    use crate::event::{Event, Kind};
    use crate::{Entry, Verifier};

    /// Stores every batch, and loses the first `failures` answers.
    fn start(mut failures: usize) -> (Recorder, Writer, Arc<Mutex<Vec<Vec<u8>>>>) {
        let recorder = Recorder::new(Arc::new(SimClock::default()));
        let log = Arc::new(Mutex::new(Vec::new()));
        let stored = Arc::clone(&log);
        let writer = Writer::with(recorder.clone(), Chain::new("a".into(), 1), move |batch| {
            let records = records(&batch, &DecompressLimits::default()).unwrap();
            stored.lock().extend(records.iter().map(|one| one.unwrap().value.unwrap().to_vec()));
            let is_lost = failures > 0;
            failures = failures.saturating_sub(1);
            ready(if is_lost { Err(Error::timed_out(WRITE_TIME_MAX)) } else { Ok(()) })
        });
        (recorder, writer, log)
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_ends_in_an_intact_chain_that_counts_what_was_lost() {
        let (recorder, writer, log) = start(3);
        for number in 0..5_000 {
            recorder.record_change(&Caller::local(), "test", &format!("{number:1000}"));
        }
        sleep(Duration::from_secs(60)).await;
        writer.close().await;

        let mut verifier = Verifier::new(Offset(0));
        log.lock().iter().for_each(|value| verifier.take(Offset(0), value));
        let report = verifier.finish();
        let chain = &report.chains[0];
        assert_eq!(report.faults, []);
        assert!(chain.lost_count > 0 && report.record_count > chain.last_sequence + 1);
        assert_eq!(chain.last_sequence + chain.lost_count, 5_000);
    }

    #[tokio::test(start_paused = true)]
    async fn closing_writes_the_repeats_of_the_open_window() {
        let (recorder, writer, log) = start(0);
        (0..5).for_each(|_| recorder.record(Event::new(Kind::Login)));
        let counts =
            || log.lock().iter().map(|it| Entry::decode(it).unwrap().count).collect::<Vec<_>>();
        sleep(PAUSE).await;
        assert_eq!(counts(), [1]);
        writer.close().await;
        assert_eq!(counts(), [1, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn closing_does_not_wait_for_a_topic_that_is_down() {
        let (recorder, writer, _log) = start(usize::MAX);
        recorder.record(Event::new(Kind::Login));
        assert!(timeout(2 * CLOSE_TIME_MAX, writer.close()).await.is_ok());
    }
}
