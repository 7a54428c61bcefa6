//! The producer token: all that a gateway needs to give a producer's next request its partitions and sequences (ADR 29).
//!
//! The batches of a request are a function of the token, its number and its records. So every gateway builds the same ones for a repeated
//! request, and the leaders recognise them (R16).

use bytes::{BufMut as _, Bytes};
use crc_fast::{CrcAlgorithm, checksum};
use prost::Message;
use thalweg_metadata_core::{Image, Topic};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Sequence};

use crate::convert;

/// Most requests that may be unanswered. A leader recognises duplicates of only this many batches.
pub(super) const UNANSWERED_MAX: u64 = 5;

/// A token's first byte. A later release can tell its own tokens by it.
const FORMAT: u8 = 1;

/// Far more than a cluster has. It only bounds what a made-up token can allocate.
const PARTITIONS_MAX: u32 = 1 << 20;
const TOKEN_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Token {
    #[prost(int64, tag = "1")]
    producer_id: i64,
    #[prost(int32, tag = "2")]
    producer_epoch: i32,
    /// Empty without transactions.
    #[prost(string, tag = "3")]
    pub(crate) transactional_id: String,
    /// The requests up to this number are stored.
    #[prost(uint64, tag = "4")]
    last_number: u64,
    #[prost(message, repeated, tag = "5")]
    topics: Vec<TopicState>,
}

#[derive(Clone, PartialEq, Message)]
struct TopicState {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    /// Keys are spread over so many partitions, even if the topic has more by now.
    #[prost(uint32, tag = "3")]
    partition_count: u32,
    /// The next sequence of each partition. Those beyond the list are at 0.
    #[prost(uint32, repeated, tag = "4")]
    sequences: Vec<u32>,
    #[prost(message, optional, tag = "5")]
    growth: Option<Growth>,
}

/// Partitions that were added, and the first request that uses them.
#[derive(Clone, Copy, PartialEq, Message)]
struct Growth {
    #[prost(uint32, tag = "1")]
    partition_count: u32,
    #[prost(uint64, tag = "2")]
    from_number: u64,
}

/// One request of a producer with a token.
pub(super) struct TokenTurn {
    /// Of this request, once its batches are [counted](Self::count).
    token: Token,
    topic_index: usize,
    /// The client has the answers to all earlier requests.
    pub(super) is_oldest: bool,
}

// ---- Token ----

impl Token {
    pub(super) fn new<'a>(
        (id, epoch): (ProducerId, ProducerEpoch),
        transactional_id: String,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> Self {
        let topics = topics.into_iter().map(TopicState::new).collect();
        let (producer_id, producer_epoch) = (id.0, epoch.0.into());
        Self { producer_id, producer_epoch, transactional_id, last_number: 0, topics }
    }

    /// `None` for a field that is not set.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<Self>, Error> {
        if bytes.is_empty() {
            return Ok(None);
        }
        // Part of a token would still decode, with sequences that make new records look like repetitions.
        let intact = bytes.split_last_chunk().filter(|(content, sum)| {
            content.len() <= TOKEN_BYTES_MAX && checksum_of(content) == **sum
        });
        let token = match intact {
            Some(([FORMAT, message @ ..], _)) => Self::decode(message).ok(),
            _ => None,
        };
        let token = token.filter(Self::is_possible).ok_or_else(|| {
            Error::invalid_request("producer_token is not as a gateway has returned it")
        })?;
        Ok(Some(token))
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut bytes = vec![FORMAT];
        bytes.extend(self.encode_to_vec());
        bytes.put_slice(&checksum_of(&bytes));
        bytes.into()
    }

    pub(crate) fn producer(&self) -> (ProducerId, ProducerEpoch) {
        let epoch = i16::try_from(self.producer_epoch).unwrap_or(i16::MAX);
        (ProducerId(self.producer_id), ProducerEpoch(epoch))
    }

    /// For the next transaction. No request is open in between, so it takes the topics as they are now.
    pub(crate) fn renewed(self, producer: (ProducerId, ProducerEpoch), image: &Image) -> Self {
        let renew = |state: TopicState| match image.topic(&state.name) {
            Some(topic) => TopicState::new(topic),
            None => TopicState { sequences: Vec::new(), growth: None, ..state },
        };
        let topics = self.topics.into_iter().map(renew).collect();
        Self { topics, ..Self::new(producer, self.transactional_id, []) }
    }

    fn is_possible(&self) -> bool {
        let is_count = |count| (1..=PARTITIONS_MAX).contains(&count);
        let is_possible = |topic: &TopicState| {
            is_count(topic.partition_count)
                && topic.growth.is_none_or(|growth| is_count(growth.partition_count))
                && topic.sequences.iter().all(|sequence| i32::try_from(*sequence).is_ok())
        };
        convert::producer(self.producer_id, self.producer_epoch).is_ok()
            && self.last_number < u64::MAX / 2
            && self.topics.iter().all(is_possible)
    }

    /// The state before request `number`. `ahead` is the state after the last request that this stream has begun.
    fn before(self, number: u64, ahead: Ahead<'_>) -> Result<Self, Error> {
        let next = self.last_number + 1;
        let refuse = |advice: &str, retriable| {
            let message = format!(
                "request_number is {number}, but producer_token is for request {next}: {advice}"
            );
            let error = Error::new(ErrorCode::OutOfOrderSequenceNumber, message);
            Err(Error { retriable, ..error.not_applied() })
        };
        match ahead {
            _ if number == next => Ok(self),
            _ if number < next => refuse("count on from there", false),
            // Repeating it unchanged can never help: no gateway knows the sequences of the requests in between.
            Ahead::Nothing => {
                refuse("send the token of the last response, also in a repeated request", false)
            }
            Ahead::Stream(_) if number - next >= UNANSWERED_MAX => refuse(
                "at most five requests may lack an answer; repeat with the newest token",
                true,
            ),
            Ahead::Stream(Some(ahead))
                if ahead.producer() == self.producer() && ahead.last_number + 1 == number =>
            {
                Ok(ahead.clone())
            }
            Ahead::Stream(_) => {
                refuse("repeat from the first that failed, with the newest token", true)
            }
        }
    }
}

/// The gateway's knowledge of the requests that the client has no response to yet.
#[derive(Clone, Copy)]
pub(super) enum Ahead<'a> {
    /// The request is unary, or does not follow the one before it on its stream.
    Nothing,
    /// The state after the request before it, unless that has failed.
    Stream(Option<&'a Token>),
}

impl TopicState {
    fn new(topic: &Topic) -> Self {
        Self {
            name: topic.name.to_string(),
            id: topic.id.0.as_bytes().to_vec(),
            partition_count: count_of(topic),
            sequences: Vec::new(),
            growth: None,
        }
    }
}

fn count_of(topic: &Topic) -> u32 {
    u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX).max(1)
}

fn checksum_of(content: &[u8]) -> [u8; 4] {
    (checksum(CrcAlgorithm::Crc32Iscsi, content) as u32).to_be_bytes()
}

// ---- Turn ----

impl TokenTurn {
    pub(super) fn begin(
        sent: Token,
        number: u64,
        ahead: Ahead<'_>,
        topic: &Topic,
    ) -> Result<Self, Error> {
        let is_oldest = number == sent.last_number + 1;
        let mut token = Token { last_number: number, ..sent.before(number, ahead)? };
        let name = topic.name.as_str();
        let mut states = token.topics.iter_mut().enumerate();
        let Some((topic_index, state)) = states.find(|(_, state)| state.name == name) else {
            let message = format!("topic {name} was not among the topics of InitProducer");
            return Err(Error::invalid_request(message));
        };
        if state.id != topic.id.0.as_bytes() {
            let message = format!("topic {name} was deleted and created again; call InitProducer");
            let error = Error::new(ErrorCode::UnknownTopicId, message).not_applied();
            return Err(Error { retriable: false, ..error });
        }
        if let Some(growth) = state.growth.take_if(|growth| number >= growth.from_number) {
            state.partition_count = growth.partition_count;
        }
        if state.growth.is_none() && count_of(topic) > state.partition_count {
            // Another attempt at this request may not have seen the new partitions, so they are used only from a later request on. No
            // client can send that request before it has the token that announces the change, so all attempts at it agree.
            let from_number = number + UNANSWERED_MAX;
            state.growth = Some(Growth { partition_count: count_of(topic), from_number });
        }
        Ok(Self { token, topic_index, is_oldest })
    }

    pub(super) fn token(&self) -> &Token {
        &self.token
    }

    pub(super) fn partition_count(&self) -> u32 {
        self.topic().partition_count
    }

    /// For records without a key. It changes with every request and every transaction, and differs between producers.
    pub(super) fn keyless(&self) -> PartitionIndex {
        let Token { producer_id, producer_epoch, last_number, .. } = self.token;
        let turn = (producer_id.cast_unsigned() ^ producer_epoch.unsigned_abs() as u64)
            .wrapping_add(last_number);
        PartitionIndex(i32::try_from(turn % u64::from(self.partition_count())).unwrap_or(0))
    }

    /// The next sequence of each partition, from 0 on.
    pub(super) fn sequences(&self) -> Vec<Sequence> {
        self.topic().sequences.iter().map(|sequence| Sequence(sequence.cast_signed())).collect()
    }

    /// Notes a batch of this request. Returns whether it is the producer's first in that partition.
    pub(super) fn count(&mut self, partition: PartitionIndex, record_count: u32) -> bool {
        let sequences = &mut self.token.topics[self.topic_index].sequences;
        let index = partition.0.unsigned_abs() as usize;
        sequences.resize(sequences.len().max(index + 1), 0);
        let first = Sequence(sequences[index].cast_signed());
        sequences[index] = first.advanced_by(record_count.cast_signed()).0.cast_unsigned();
        first == Sequence::ZERO
    }

    fn topic(&self) -> &TopicState {
        &self.token.topics[self.topic_index]
    }
}

#[cfg(test)]
mod tests;
