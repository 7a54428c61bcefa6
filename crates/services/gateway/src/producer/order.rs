//! A validated produce request: its options as domain types, and its records or batch.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::producer::v1 as proto;
use thalweg_record::BatchHeader;
use thalweg_routes::Transaction;
use thalweg_rpc::Error;
use thalweg_types::{
    Acks, CompressionType, ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TopicName, TransactionProtocol,
};

use super::request::{ProduceRequest, RECORDS_MAX, Records};
use super::token::Token;
use crate::convert::{self, ensure};
use crate::transactions::transactional_id;
use proto::produce_request::Payload;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const TIMEOUT_MS_MAX: u32 = 300_000;
const REQUEST_ID_BYTES_MAX: usize = 256;

/// What a request asks for besides its records.
pub(super) struct Order {
    pub(super) topic: TopicName,
    /// `None`: by key.
    pub(super) partition: Option<PartitionIndex>,
    pub(super) acks: Acks,
    pub(super) timeout: Duration,
    pub(super) compression: CompressionType,
    pub(super) create_topic: bool,
    pub(super) producer: Option<(ProducerId, ProducerEpoch, Sequence)>,
    /// The producer's token, and the number of this request.
    pub(super) numbered: Option<(Token, u64)>,
    pub(super) request_id: Option<String>,
    pub(super) transaction: Option<Transaction>,
    pub(super) expected_offset: Option<Offset>,
    pub(super) expected_key_offset: Option<Offset>,
}

/// The data to write.
pub(super) enum Load {
    Records(Records),
    Batch { partition: PartitionIndex, batch: Bytes },
}

pub(super) fn check(request: ProduceRequest) -> Result<(Order, Load), Error> {
    let ProduceRequest { options: request, records, .. } = request;
    let partition = request.partition.map(convert::partition).transpose()?;
    convert::at_most("timeout_ms", request.timeout_ms, TIMEOUT_MS_MAX)?;
    let request_id = check_request_id(&request)?;
    let numbered = check_numbered(&request)?;
    let transactional_id = match &numbered {
        Some((token, _)) => token.transactional_id.as_str(),
        None => request.producer.as_ref().map_or("", |given| &given.transactional_id),
    };
    let order = Order {
        topic: convert::topic_name(&request.topic)?,
        partition,
        acks: convert::acks(request.acks)?,
        timeout: match request.timeout_ms {
            0 => TIMEOUT_DEFAULT,
            ms => Duration::from_millis(ms.into()),
        },
        compression: convert::compression(request.compression)?,
        create_topic: request.create_topic,
        producer: request.producer.as_ref().map(check_producer).transpose()?,
        transaction: check_transaction(transactional_id)?,
        expected_offset: request.expected_offset.map(Offset),
        expected_key_offset: request.expected_key_offset.map(Offset),
        numbered,
        request_id,
    };
    if let Some(offset) = request.expected_offset {
        not_negative("expected_offset", offset)?;
        let message = "partition is required with expected_offset: offsets are per partition";
        ensure(order.partition.is_some(), message)?;
    }
    let is_repeatable = order.numbered.is_some() || order.request_id.is_some();
    if (order.transaction.is_some() || is_repeatable) && order.acks != Acks::All {
        // A commit, a token or an id could otherwise cover records that the next leader lacks (X8).
        let message = "acks must be ACKS_ALL with request_id, transactional_id or producer_token";
        return Err(Error::new(ErrorCode::InvalidRequiredAcks, message));
    }
    if order.topic.is_internal() {
        return Err(internal_topic(&order.topic));
    }
    let load = match request.payload {
        None => return Err(Error::invalid_request("records or batch is required")),
        Some(Payload::Records(_)) => check_records(&order, records)?,
        Some(Payload::Batch(batch)) => check_batch(&order, batch)?,
    };
    order.expected_key_offset.map(|it| check_key_condition(&order, &load, it)).transpose()?;
    Ok((order, load))
}

fn check_key_condition(order: &Order, load: &Load, expected: Offset) -> Result<(), Error> {
    ensure(expected >= Offset::NONE, "expected_key_offset must be an offset, or -1 for none")?;
    let is_alone =
        order.expected_offset.is_none() && order.producer.is_none() && order.numbered.is_none();
    let message =
        "expected_offset, producer and producer_token must not be set with expected_key_offset";
    ensure(is_alone, message)?;
    // After an election, another record could get the offset of one that was acknowledged early.
    ensure(order.acks == Acks::All, "acks must be ACKS_ALL with expected_key_offset")?;
    let is_one = matches!(load, Load::Records(records) if records.count == 1);
    ensure(is_one, "expected_key_offset requires exactly one record in records")
}

pub(super) fn internal_topic(topic: &TopicName) -> Error {
    let message = format!("cannot produce to internal topic {topic}");
    Error::new(ErrorCode::TopicAuthorizationFailed, message)
}

fn check_request_id(request: &proto::ProduceRequest) -> Result<Option<String>, Error> {
    if request.request_id.is_empty() {
        return Ok(None);
    }
    convert::at_most("the length of request_id", request.request_id.len(), REQUEST_ID_BYTES_MAX)?;
    let other = if !request.producer_token.is_empty() || request.request_number > 0 {
        "producer_token or request_number"
    } else if request.producer.is_some() {
        "producer"
    } else if matches!(request.payload, Some(Payload::Batch(_))) {
        "batch"
    } else {
        return Ok(Some(request.request_id.clone()));
    };
    Err(Error::invalid_request(format!("request_id must not be set with {other}")))
}

fn check_numbered(request: &proto::ProduceRequest) -> Result<Option<(Token, u64)>, Error> {
    let problem = match (Token::parse(&request.producer_token)?, request.request_number) {
        (None, 0) => return Ok(None),
        (None, _) => "producer_token is required with request_number; InitProducer returns one",
        (Some(_), 0) => {
            "request_number is required with producer_token: count from 1, and send each request \
             with the newest token"
        }
        (Some(_), _) if request.producer.is_some() || request.expected_offset.is_some() => {
            "producer and expected_offset must not be set with producer_token"
        }
        (Some(_), _) if matches!(request.payload, Some(Payload::Batch(_))) => {
            "producer_token must not be set with batch, which has its own sequence numbers"
        }
        (Some(token), number) => return Ok(Some((token, number))),
    };
    Err(Error::invalid_request(problem))
}

fn check_records(order: &Order, records: Records) -> Result<Load, Error> {
    convert::some_but_at_most("records", records.count, RECORDS_MAX)?;
    let message = "partition is required with producer: sequence numbers are per partition; to write by \
                   key, name the topic in InitProducer and send its producer_token instead";
    ensure(order.producer.is_none() || order.partition.is_some(), message)?;
    Ok(Load::Records(records))
}

fn check_batch(order: &Order, batch: Bytes) -> Result<Load, Error> {
    let Some(partition) = order.partition else {
        return Err(Error::invalid_request("partition is required with batch"));
    };
    ensure(order.compression == CompressionType::None, "compression must not be set with batch")?;
    if let Some(given) = order.producer {
        let message = "producer must not be set with batch, except to give a transactional_id";
        ensure(order.transaction.is_some(), message)?;
        // A header that cannot be read is refused with the rest of the batch.
        if let Ok(header) = BatchHeader::parse(&batch) {
            check_transactional_batch(&header, given)?;
        }
    }
    Ok(Load::Batch { partition, batch })
}

fn check_transactional_batch(
    header: &BatchHeader,
    given: (ProducerId, ProducerEpoch, Sequence),
) -> Result<(), Error> {
    // The log would take it as a plain batch, and no abort would hide it.
    let message = "transactional_id is set, but the batch lacks the transactional flag";
    ensure(header.attributes.is_transactional(), message)?;
    let (id, epoch, sequence) = (header.producer_id, header.producer_epoch, header.base_sequence);
    if given != (id, epoch, sequence) && given != (ProducerId(0), ProducerEpoch(0), Sequence(0)) {
        return Err(Error::invalid_request(format!(
            "producer differs from the batch, which has producer id {id}, epoch {epoch} and base \
             sequence {sequence}"
        )));
    }
    Ok(())
}

fn check_producer(
    given: &proto::ProducerSequence,
) -> Result<(ProducerId, ProducerEpoch, Sequence), Error> {
    let (id, epoch) = convert::producer(given.producer_id, given.producer_epoch)?;
    not_negative("base_sequence", given.base_sequence.into())?;
    Ok((id, epoch, Sequence(given.base_sequence)))
}

fn check_transaction(id: &str) -> Result<Option<Transaction>, Error> {
    let id = (!id.is_empty()).then(|| transactional_id(id)).transpose()?;
    Ok(id.map(|id| Transaction { id: id.into(), protocol: TransactionProtocol::V2 }))
}

fn not_negative(field: &str, value: i64) -> Result<(), Error> {
    ensure(value >= 0, format_args!("{field} must not be negative: {value}"))
}
