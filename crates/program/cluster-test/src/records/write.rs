//! Idempotent writes with `acks=all`, by either protocol.

use bytes::Bytes;
use thalweg_checker::history::Place;
use thalweg_client::{Delivery, Producer, ProducerBuilder};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{
    InitProducerRequest, ProduceRequest, ProducerSequence, Record, Records,
};

use super::{Protocol, topic};
use crate::report::millis;
use crate::run::Run;
use crate::step::{CONTROLLER, Fault, Problem};

/// Writes to one partition. A clone may write to another.
#[derive(Clone)]
pub(crate) enum Writer {
    /// `None` after a failed write, whose sequence numbers may be used or not. The next write then gets a new producer id.
    Grpc(Option<ProducerSequence>),
    Kafka(Producer),
}

impl Writer {
    pub(crate) async fn open(run: &Run<'_>, protocol: Protocol) -> Result<Self, Problem> {
        match protocol {
            Protocol::Grpc => Ok(Self::Grpc(Some(init_producer(run).await?))),
            Protocol::Kafka => {
                let build = async { kafka_producer(run)?.build().await };
                Ok(Self::Kafka(run.steps.once(CONTROLLER, "get a producer id", build).await?))
            }
        }
    }

    /// Returns the offset of each value. After a failure, any of them may be stored.
    pub(crate) async fn write(
        &mut self,
        run: &Run<'_>,
        service: &str,
        place: &Place,
        values: &[Bytes],
    ) -> Result<Vec<i64>, Problem> {
        match self {
            Self::Grpc(next) => {
                let mut sequence = match next.take() {
                    Some(sequence) => sequence,
                    None => init_producer(run).await?,
                };
                let attempt = async || produce(run, place, Some(sequence.clone()), values).await;
                let offsets = run.steps.retried(service, "write by gRPC", attempt).await?;
                sequence.base_sequence += values.len() as i32;
                *next = Some(sequence);
                Ok(offsets)
            }
            Self::Kafka(producer) => {
                let send = async {
                    let (topic, mut deliveries) = (topic(&place.topic)?, Vec::new());
                    for value in values {
                        let record = topic.keyless(value).partition(place.partition);
                        deliveries.push(producer.send(record).await?);
                    }
                    offsets_of(deliveries).await
                };
                run.steps.once(service, "write by Kafka", send).await
            }
        }
    }
}

/// A producer that retries for as long as a step may take.
pub(crate) fn kafka_producer(run: &Run<'_>) -> Result<ProducerBuilder, thalweg_client::Error> {
    let time_ms = millis(run.steps.time_max).to_string();
    let producer = run.kafka.producer().set("allow.auto.create.topics", "false")?;
    producer.set("delivery.timeout.ms", &time_ms)?.set("max.block.ms", &time_ms)
}

pub(crate) async fn offsets_of(deliveries: Vec<Delivery>) -> Result<Vec<i64>, Fault> {
    let mut offsets = Vec::new();
    for delivery in deliveries {
        let offset = delivery.await?.offset;
        offsets.push(offset.ok_or_else(|| Fault::wrong("the acknowledgement has no offset"))?.0);
    }
    Ok(offsets)
}

/// One gRPC request.
pub(crate) async fn produce(
    run: &Run<'_>,
    place: &Place,
    producer: Option<ProducerSequence>,
    values: &[Bytes],
) -> Result<Vec<i64>, Fault> {
    send(run, ProduceRequest { producer, ..request(run, place, values) }, values.len()).await
}

pub(crate) fn request(run: &Run<'_>, place: &Place, values: &[Bytes]) -> ProduceRequest {
    let record = |value: &Bytes| Record { value: Some(value.clone()), ..Record::default() };
    ProduceRequest {
        topic: place.topic.clone(),
        partition: Some(place.partition),
        timeout_ms: run.steps.request_time_ms(),
        payload: Some(Payload::Records(Records { records: values.iter().map(record).collect() })),
        ..ProduceRequest::default()
    }
}

/// Returns the offset of each record.
pub(crate) async fn send(
    run: &Run<'_>,
    request: ProduceRequest,
    record_count: usize,
) -> Result<Vec<i64>, Fault> {
    let mut offsets = Vec::new();
    for batch in run.gateway.producer().produce(request).await?.into_inner().partitions {
        offsets.extend((batch.base_offset..).take(batch.record_count as usize));
    }
    if offsets.len() == record_count && offsets.iter().all(|offset| *offset >= 0) {
        Ok(offsets)
    } else {
        Err(Fault::wrong("the acknowledgement lacks offsets"))
    }
}

async fn init_producer(run: &Run<'_>) -> Result<ProducerSequence, Problem> {
    let init = async || {
        let request = InitProducerRequest::default();
        Ok(run.gateway.producer().init_producer(request).await?.into_inner())
    };
    let given = run.steps.retried(CONTROLLER, "get a producer id", init).await?;
    Ok(ProducerSequence {
        producer_id: given.producer_id,
        producer_epoch: given.producer_epoch,
        ..ProducerSequence::default()
    })
}
