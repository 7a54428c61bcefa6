//! One Produce request, and what its response means for each batch.

use bytes::{Bytes, BytesMut};
use thalweg_client_core::producer::{Answer, Flight, Stored};
use thalweg_kafka_codec::messages::produce::PartitionProduceResponse;
use thalweg_kafka_codec::messages::{ProduceRequest, ProduceResponse};
use thalweg_kafka_codec::{EncodeError, KafkaString, Writer};
use thalweg_types::{
    Acks, ErrorCode, LeaderEpoch, NodeId, Offset, Outcome, Timestamp, TopicPartition,
    TransactionProtocol,
};

use super::{Shared, error, invalid};
use crate::cluster::{Cluster, Connection, wire_millis};
use crate::{Error, ErrorKind};

/// Later versions name topics by id. A name also finds a topic that was created again.
const VERSION_MAX: i16 = 12;

/// From the next version, a request adds its partitions to the transaction by itself (KIP-890).
const TRANSACTIONS_V1_VERSION_MAX: i16 = 11;

/// `None` with `acks=0`.
pub(super) type Reply = Result<Option<ProduceResponse>, Error>;

/// Writes requests. The generated message wants to own its batches, but these must stay for a retry.
pub(super) struct Requests {
    transactional_id: Option<KafkaString>,
    acks: Acks,
    timeout_ms: i32,
    /// For compression.
    scratch: BytesMut,
    batches: Vec<Bytes>,
}

impl Requests {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            transactional_id: shared.settings.transactional_id.as_deref().map(KafkaString::from),
            acks: shared.settings.acks,
            timeout_ms: wire_millis(shared.cluster.settings().request_timeout),
            scratch: BytesMut::new(),
            batches: Vec::new(),
        }
    }

    /// Seals the batches and queues the request.
    pub(super) fn send(
        &mut self,
        connection: &Connection,
        protocol: Option<TransactionProtocol>,
        flights: &mut [Flight],
    ) -> Result<impl Future<Output = Reply> + Send + use<>, Error> {
        let version = connection.version::<ProduceRequest>()?.min(match protocol {
            Some(TransactionProtocol::V1) => TRANSACTIONS_V1_VERSION_MAX,
            _ => VERSION_MAX,
        });
        flights.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
        let sealed = flights.iter_mut().try_for_each(|flight| {
            flight.bytes(&mut self.scratch).map(|batch| self.batches.push(batch))
        });
        let reply = sealed.map(|()| {
            let is_answered = self.acks != Acks::None;
            let body = &mut |to: &mut Writer| self.write(to, version, flights);
            connection.call_written::<ProduceRequest>(version, is_answered, body)
        });
        self.batches.clear();
        reply.map_err(|cause| error(ErrorKind::Codec, "cannot compress a batch").caused_by(cause))
    }

    fn write(&self, to: &mut Writer, version: i16, flights: &[Flight]) -> Result<(), EncodeError> {
        let flexible = version >= ProduceRequest::FLEXIBLE_FROM;
        let count = |to: &mut Writer, count: usize| {
            if flexible { to.unsigned_varint(count as u32 + 1) } else { to.u32(count as u32) }
        };
        let end = |to: &mut Writer| {
            if flexible {
                to.no_tagged_fields();
            }
        };
        to.nullable_string(self.transactional_id.clone(), flexible, true)?;
        to.i16(self.acks.to_wire());
        to.i32(self.timeout_ms);
        let topics = flights.chunk_by(|a, b| a.partition.topic == b.partition.topic);
        count(to, topics.clone().count());
        let mut batches = self.batches.iter();
        for topic in topics {
            to.string((&topic[0].partition.topic).into(), flexible)?;
            count(to, topic.len());
            for (flight, batch) in topic.iter().zip(&mut batches) {
                to.i32(flight.partition.partition.0);
                to.shared_records(vec![batch.clone()], flexible)?;
                end(to);
            }
            end(to);
        }
        end(to);
        Ok(())
    }
}

/// Prepares a reply for [`answer`].
pub(super) fn sort(reply: &mut Reply) {
    if let Ok(Some(response)) = reply {
        response.responses.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        for topic in &mut response.responses {
            topic.partition_responses.sort_unstable_by_key(|partition| partition.index);
        }
    }
}

/// What a sorted reply says about one partition. If the metadata turns out to be old, it is corrected or refreshed.
pub(super) fn answer(
    cluster: &Cluster,
    reply: &Reply,
    partition: &TopicPartition,
) -> Answer<Error> {
    let response = match reply {
        Ok(None) => return Answer::Appended(Stored::default()),
        Ok(Some(response)) => find(response, partition),
        Err(error) => {
            cluster.refresh_soon();
            return failure(error.clone());
        }
    };
    let Some(response) = response else {
        let error = error(ErrorKind::Protocol, "the response omits the partition");
        return Answer::Retry(error, Outcome::Unknown);
    };
    let Err(mut error) = invalid::check(response) else {
        return Answer::Appended(Stored {
            base_offset: Some(Offset(response.base_offset)).filter(|it| it.0 >= 0),
            append_time: Some(Timestamp(response.log_append_time_ms)).filter(|it| it.0 >= 0),
        });
    };
    match error.code {
        Some(ErrorCode::DuplicateSequenceNumber) => Answer::Appended(Stored::default()),
        Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) => {
            Answer::OutOfSequence(error)
        }
        Some(ErrorCode::InvalidProducerEpoch) => {
            error.kind = ErrorKind::Fenced;
            Answer::OutOfSequence(error)
        }
        Some(
            ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::KafkaStorageError,
        ) => {
            let (leader, epoch) =
                (response.current_leader.leader_id, response.current_leader.leader_epoch);
            if !cluster.learn_leader(partition, NodeId(leader), LeaderEpoch(epoch)) {
                cluster.refresh_soon();
            }
            // Apache Kafka also says this when it loses the partition after the append.
            Answer::Retry(error, Outcome::Unknown)
        }
        _ => {
            if error.retriable {
                cluster.refresh_soon();
            }
            failure(error)
        }
    }
}

fn failure(error: Error) -> Answer<Error> {
    let outcome = error.outcome;
    if error.retriable { Answer::Retry(error, outcome) } else { Answer::Refused(error, outcome) }
}

fn find<'a>(
    response: &'a ProduceResponse,
    TopicPartition { topic, partition }: &TopicPartition,
) -> Option<&'a PartitionProduceResponse> {
    let topics = &response.responses;
    let topic = topics.binary_search_by(|it| it.name.as_str().cmp(topic.as_str())).ok()?;
    let partitions = &topics[topic].partition_responses;
    partitions.get(partitions.binary_search_by_key(&partition.0, |it| it.index).ok()?)
}
