//! Produce.

use thalweg_kafka::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceResponse,
};
use thalweg_kafka::messages::{ProduceRequest, ProduceResponse};
use thalweg_kafka::{KafkaString, Reply};
use thalweg_log_core::AppendError;
use thalweg_record::{ProduceLimits, check_produced};
use thalweg_txn_core::Producer;
use thalweg_types::{Acks, ErrorCode, PartitionIndex, TopicPartition, TransactionProtocol};

use super::Asked;
use crate::state::{Appended, Refused, State, TopicKey};

/// First version whose transactional batches add their partition themselves (KIP-890).
const SECOND_PROTOCOL_SINCE: i16 = 12;

impl Asked<'_> {
    pub(super) fn produce(self, state: &mut State, request: ProduceRequest) -> Reply {
        let acks = Acks::from_wire(request.acks);
        let id = request.transactional_id.as_ref();
        let responses = request.topic_data.iter().map(|topic| {
            let key = TopicKey::of(&topic.name, topic.topic_id);
            let partitions = topic.partition_data.iter();
            let stored = partitions.map(|data| {
                let result = match acks {
                    Some(_) => self.store(state, key, data, id),
                    None => Err((ErrorCode::InvalidRequiredAcks, String::new())),
                };
                partition_response(state, key, data.index, result)
            });
            TopicProduceResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses: stored.collect(),
            }
        });
        let responses: Vec<_> = responses.collect();
        if acks == Some(Acks::None) {
            // Without a response, closing the connection is the only way to report an error.
            let mut partitions = responses.iter().flat_map(|topic| &topic.partition_responses);
            return if partitions.any(|it| it.error_code != 0) {
                Reply::Close
            } else {
                Reply::None
            };
        }
        ProduceResponse { responses, ..Default::default() }.into()
    }

    fn store(
        self,
        state: &mut State,
        topic: TopicKey<'_>,
        data: &PartitionProduceData,
        transactional_id: Option<&KafkaString>,
    ) -> Result<Appended, Refused> {
        let bare = |code| (code, String::new());
        let (at, now) = ((topic, data.index), state.clock.wall());
        let log = self.led(state, at, -1).map_err(bare)?;
        let batch = data.records.as_deref().unwrap_or_default();
        let batch_bytes_max = log.rules().config().max_message_bytes as usize;
        let produced = check_produced(batch, &ProduceLimits { batch_bytes_max })
            .map_err(|error| (error.code(), error.to_string()))?;
        let protocol = match self.context.api_version {
            ..SECOND_PROTOCOL_SINCE => TransactionProtocol::V1,
            _ => TransactionProtocol::V2,
        };
        let unverified = transactional_id.map(|_| (protocol, false));
        let appended = match (log.append(batch, &produced, unverified, now), transactional_id) {
            (Err(AppendError::Unverified { producer_id, epoch }), Some(id)) => {
                let topic = state.topics.get(topic).map_err(bare)?.name.clone();
                let partition = TopicPartition { topic, partition: PartitionIndex(data.index) };
                let producer = Producer { id: producer_id, epoch };
                let verified = state.verify(id.as_str().into(), producer, partition, protocol);
                verified.map_err(|code| bare(for_producers(code)))?;
                self.led(state, at, -1).map_err(bare)?.append(
                    batch,
                    &produced,
                    Some((protocol, true)),
                    now,
                )
            }
            (appended, _) => appended,
        };
        appended.map_err(|error| (error.code(), error.to_string()))
    }
}

/// No version of Produce has PRODUCER_FENCED.
fn for_producers(code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::ProducerFenced { ErrorCode::InvalidProducerEpoch } else { code }
}

fn partition_response(
    state: &mut State,
    topic: TopicKey<'_>,
    index: i32,
    result: Result<Appended, Refused>,
) -> PartitionProduceResponse {
    let log = state.topics.log(topic, index);
    let log_start_offset = log.map_or(-1, |log| log.rules().offsets().log_start().0);
    let response = PartitionProduceResponse { index, log_start_offset, ..Default::default() };
    match result {
        Ok(appended) => PartitionProduceResponse {
            base_offset: appended.base_offset.0,
            log_append_time_ms: appended.log_append_time.0,
            ..response
        },
        Err((code, message)) => PartitionProduceResponse {
            error_code: code.code(),
            error_message: (!message.is_empty()).then(|| message.into()),
            base_offset: -1,
            ..response
        },
    }
}
