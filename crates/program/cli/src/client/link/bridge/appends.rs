//! Sends the client's batches through one `ProduceStream` for each of its connections.
//!
//! After an error that is worth a retry, the stream and the connection both close. The client then sends every open batch again, in
//! order, and the leader recognises those that it has.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_kafka::Reply;
use thalweg_kafka::messages::produce::{PartitionProduceResponse, TopicProduceResponse};
use thalweg_kafka::messages::{InitProducerIdResponse, ProduceRequest, ProduceResponse};
use thalweg_proto::producer::v1 as proto;
use thalweg_record::BatchHeader;
use thalweg_rpc::Error;
use thalweg_types::{Acks, ErrorCode, Outcome};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::Bridge;
use crate::client::Failure;

/// Sequence numbers start again at 0 after this many records.
const SEQUENCES: i64 = 1 << 31;

/// How batches are appended. The client always waits for a response, which gRPC gives at every level of `acks`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Writing {
    pub(crate) acks: Acks,
    /// The offset that the first record must get.
    pub(crate) expected_offset: Option<i64>,
}

pub(super) struct Appends {
    writing: Writing,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest connection, and the channel to its stream. The client limits the batches in flight.
    lane: Option<(u64, mpsc::UnboundedSender<Job>)>,
    /// The records before the batch that was seen last.
    records_before: i64,
    /// Why the last stream broke, until a batch is acknowledged again.
    trouble: Option<Failure>,
    retries: u64,
    /// The first final error of each partition.
    refusals: HashMap<i32, Error>,
}

/// A batch, and the channel for its offset. `None` means that the batch was refused.
type Job = (proto::ProduceRequest, oneshot::Sender<Option<i64>>);

impl Appends {
    pub(super) fn new(writing: Option<Writing>) -> Self {
        let writing = writing.unwrap_or(Writing { acks: Acks::All, expected_offset: None });
        Self { writing, state: Mutex::default() }
    }
}

impl Bridge {
    fn written_topic(&self) -> thalweg_types::TopicName {
        self.topics.lock().keys().next().cloned().expect("a command that writes has one topic")
    }

    /// Streams that broke and were followed by another.
    pub(crate) fn retries(&self) -> u64 {
        self.appends.state.lock().retries
    }

    /// Why batches are not being acknowledged, in the gateway's words.
    pub(crate) fn take_trouble(&self) -> Option<Failure> {
        self.appends.state.lock().trouble.take()
    }

    /// Why the gateway refused a batch of this partition.
    pub(crate) fn take_refusal(&self, partition: i32) -> Option<Error> {
        self.appends.state.lock().refusals.remove(&partition)
    }

    pub(super) async fn init_producer(&self) -> Result<InitProducerIdResponse, Failure> {
        let mut client = self.server.producer();
        let response = client.init_producer(proto::InitProducerRequest::default()).await;
        let proto::InitProducerResponse { producer_id, producer_epoch, .. } =
            response.map_err(|status| self.server.failed(status))?.into_inner();
        let producer_epoch = i16::try_from(producer_epoch).map_err(|_| {
            Failure::Protocol(format!("producer epoch {producer_epoch} is out of range"))
        })?;
        Ok(InitProducerIdResponse { producer_id, producer_epoch, ..Default::default() })
    }

    pub(super) async fn produce(
        self: &Arc<Self>,
        connection: u64,
        request: ProduceRequest,
    ) -> Reply {
        let batches = request.topic_data.into_iter().flat_map(|topic| topic.partition_data);
        // All are queued before the first wait, so they stay ahead of the connection's next request.
        let queued = batches.map(|it| {
            (it.index, self.queue(connection, it.index, it.records.unwrap_or_default().freeze()))
        });
        let queued: Vec<_> = queued.collect();
        let mut partition_responses = Vec::with_capacity(queued.len());
        for (index, appended) in queued {
            let Ok(base_offset) = appended.await else { return Reply::Close };
            // Any final code will do: the command reports the gateway's own error.
            let code =
                if base_offset.is_some() { ErrorCode::None } else { ErrorCode::InvalidRecord };
            let (error_code, base_offset) = (code.code(), base_offset.unwrap_or(-1));
            partition_responses.push(PartitionProduceResponse {
                index,
                error_code,
                base_offset,
                ..Default::default()
            });
        }
        let topic = TopicProduceResponse {
            name: (&self.written_topic()).into(),
            partition_responses,
            ..Default::default()
        };
        ProduceResponse { responses: vec![topic], ..Default::default() }.into()
    }

    /// The receiver fails if the connection's stream has broken.
    fn queue(
        self: &Arc<Self>,
        connection: u64,
        partition: i32,
        batch: Bytes,
    ) -> oneshot::Receiver<Option<i64>> {
        let Writing { acks, expected_offset } = self.appends.writing;
        let mut state = self.appends.state.lock();
        if state.lane.as_ref().is_none_or(|(newest, _)| *newest < connection) {
            let (jobs, queued) = mpsc::unbounded_channel();
            tokio::spawn(Arc::clone(self).carry(queued));
            state.lane = Some((connection, jobs));
        }
        if let Ok(header) = BatchHeader::parse(&batch) {
            state.records_before = unwrapped(header.base_sequence.0, state.records_before);
        }
        let acks = match acks {
            Acks::None => proto::Acks::None,
            Acks::Leader => proto::Acks::Leader,
            Acks::All => proto::Acks::All,
        };
        let request = proto::ProduceRequest {
            topic: self.written_topic().to_string(),
            partition: Some(partition),
            acks: acks.into(),
            payload: Some(proto::produce_request::Payload::Batch(batch)),
            expected_offset: expected_offset
                .map(|first| first.saturating_add(state.records_before)),
            ..Default::default()
        };
        let (reply, appended) = oneshot::channel();
        if let Some((_, jobs)) = state.lane.as_ref().filter(|(newest, _)| *newest == connection) {
            let _ = jobs.send((request, reply));
        }
        appended
    }

    /// Carries one connection's batches until a stream breaks under one of them.
    async fn carry(self: Arc<Self>, mut jobs: mpsc::UnboundedReceiver<Job>) {
        while let Some(first) = jobs.recv().await {
            // The waiting callers are released only after the failure is recorded.
            let mut waiting = VecDeque::new();
            match self.stream(first, &mut jobs, &mut waiting).await {
                Err(failure @ Failure::Refused { .. }) if !self.is_worth_retrying(&failure) => {
                    return self.fail(failure).await;
                }
                Err(failure) if !waiting.is_empty() => return self.note_trouble(failure),
                // A stream that ended while it was idle is opened again for the next batch.
                _ => {}
            }
        }
    }

    async fn stream(
        &self,
        first: Job,
        jobs: &mut mpsc::UnboundedReceiver<Job>,
        waiting: &mut VecDeque<(i32, oneshot::Sender<Option<i64>>)>,
    ) -> Result<(), Failure> {
        let (requests, sent) = mpsc::unbounded_channel();
        let send = |(request, reply): Job, waiting: &mut VecDeque<_>| {
            waiting.push_back((request.partition(), reply));
            // A stream that takes no more requests says why in its responses.
            let _ = requests.send(request);
        };
        send(first, waiting);
        let mut client = self.server.producer();
        let opened = client.produce_stream(UnboundedReceiverStream::new(sent)).await;
        let mut responses = opened.map_err(|status| self.server.failed(status))?.into_inner();
        loop {
            tokio::select! {
                response = responses.message() => match response.map_err(|status| self.server.failed(status))? {
                    Some(response) => self.settle(response, waiting)?,
                    None => return Err(Failure::Incomplete("the server ended the stream".to_owned())),
                },
                job = jobs.recv() => match job {
                    Some(job) => send(job, waiting),
                    None => return Ok(()),
                },
            }
        }
    }

    /// Responses come in the order of the requests.
    fn settle(
        &self,
        response: proto::ProduceStreamResponse,
        waiting: &mut VecDeque<(i32, oneshot::Sender<Option<i64>>)>,
    ) -> Result<(), Failure> {
        let Some(&(partition, _)) = waiting.front() else {
            return Err(Failure::Protocol("more responses than requests".to_owned()));
        };
        let mut state = self.appends.state.lock();
        let base_offset = match base_offset(response) {
            Ok(base_offset) => {
                state.trouble = None;
                Some(base_offset)
            }
            Err(error) if may_pass(&error) => {
                return Err(Failure::Refused { what: format!("partition {partition}"), error });
            }
            Err(error) => {
                state.refusals.entry(partition).or_insert(error);
                None
            }
        };
        if let Some((_, reply)) = waiting.pop_front() {
            // Its connection may have closed.
            let _ = reply.send(base_offset);
        }
        Ok(())
    }

    fn note_trouble(&self, failure: Failure) {
        let mut state = self.appends.state.lock();
        if self.appends.writing.acks != Acks::None {
            state.retries += 1;
            if state.trouble.is_none() {
                eprintln!("thalweg: {failure}; retrying");
            }
        }
        state.trouble = Some(failure);
    }

    fn is_worth_retrying(&self, failure: &Failure) -> bool {
        matches!(failure, Failure::Refused { error, .. } if may_pass(error) || self.server.has_renewed(error.code))
    }
}

fn may_pass(error: &Error) -> bool {
    error.retriable || error.outcome == Outcome::Unknown
}

fn base_offset(response: proto::ProduceStreamResponse) -> Result<i64, Error> {
    use proto::produce_stream_response::Result as Answer;
    let partition = match response.result {
        Some(Answer::Produced(produced)) => produced.partitions.into_iter().next(),
        Some(Answer::Error(detail)) => return Err(Error::from_detail(detail)),
        None => None,
    };
    let missing = || Error::invalid_request("the response has no result").outcome_unknown();
    Ok(partition.ok_or_else(missing)?.base_offset)
}

/// The number of records before a batch with this sequence number: the candidate that is nearest to `near`.
fn unwrapped(sequence: i32, near: i64) -> i64 {
    near + (i64::from(sequence) - near + SEQUENCES / 2).rem_euclid(SEQUENCES) - SEQUENCES / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_counted_on_when_sequences_wrap_and_batches_repeat() {
        assert_eq!(unwrapped(40, 0), 40);
        assert_eq!(unwrapped(10, 40), 10);
        assert_eq!(unwrapped(5, SEQUENCES - 3), SEQUENCES + 5);
        assert_eq!(unwrapped(i32::MAX - 2, SEQUENCES + 5), SEQUENCES - 3);
    }
}
