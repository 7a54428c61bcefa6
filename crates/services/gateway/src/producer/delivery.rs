//! Sends the batches of a request to the brokers, and combines their results into one response.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use thalweg_proto::producer::v1 as proto;
use thalweg_record::{BatchHeader, Batches};
use thalweg_routes::{ProduceCall, Produced, Receipt};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{
    Acks, CompressionType, ErrorCode, Offset, Outcome, PartitionIndex, ProducerId,
};
use tokio::time::Instant;

use super::batches::{Part, compressed};
use super::by_key;
use super::order::Order;
use super::plan::Plan;
use super::sharing::Sharing;
use super::{failure, repeats, topics, transaction_errors, transactions};
use crate::shared::Shared;

/// Pause before a partition that is just being set up is tried again.
const NEW_TOPIC_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Brokers read a timeout of 0 as their default.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);

/// Where the batches of one plan go, all the same way.
struct Delivery<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    /// With the topic's limit on a batch. `None` if the plan's batches stay its own.
    sharer: Option<(Sharer<'a>, usize)>,
    order: &'a Order,
    acks: Acks,
    timeout: Duration,
    /// Its batches have sequences, or a request id.
    is_idempotent: bool,
    pending_compression: CompressionType,
    topic_is_new: bool,
    expected_offset: Option<Offset>,
    partition_count: Option<u32>,
}

/// A batch, and what became of it.
pub(super) type Delivered = (Part, Result<Produced, Error>);

/// A caller that lets its records wait for a shared batch.
#[derive(Clone, Copy)]
pub(super) struct Sharer<'a> {
    pub(super) sharing: &'a Arc<Sharing>,
    /// Is set if some records wait. A later request could pass them.
    pub(super) has_waited: &'a AtomicBool,
}

/// Hands the first batch of every partition over at the first poll, unless it waits to be shared. Resolves when all have been answered.
pub(super) async fn deliver(
    shared: &Shared,
    plan: Plan,
    context: &CallContext,
    sharer: Option<Sharer<'_>>,
    receipt: Option<&Receipt>,
) -> Result<proto::ProduceResponse, Error> {
    let Plan { order, mut parts, topic_is_new, turn, is_shareable, found, partition_count, .. } =
        plan;
    let has_id = order.request_id.is_some();
    let delivery = Delivery {
        sharer: sharer
            .filter(|_| is_shareable)
            .map(|sharer| (sharer, topics::likely_batch_limit(shared, &order.topic))),
        is_idempotent: order.producer.is_some() || turn.is_some() || has_id,
        pending_compression: plan.pending_compression,
        topic_is_new,
        partition_count,
        ..Delivery::new(shared, context, &order)?
    };
    for part in parts.iter().filter(|_| order.expected_offset != Some(ProduceCall::LOOK_UP)) {
        shared.metrics.produced_records.inc_by(part.record_count.into());
        shared.metrics.produced_bytes.inc_by(part.batch.len() as u64);
    }
    let mut results: Vec<Delivered> = if let [only] = &mut parts[..] {
        let result = delivery.deliver_part(only, delivery.timeout).await;
        parts.into_iter().zip([result]).collect()
    } else {
        let partitions = parts.chunk_by_mut(|one, next| one.partition == next.partition);
        let partitions: Vec<_> = partitions.map(|parts| delivery.deliver_in_order(parts)).collect();
        let results = join_all(partitions).await.into_iter().flatten();
        parts.into_iter().zip(results).collect()
    };
    if !found.is_empty() {
        results.splice(..0, found);
        results.sort_by_key(|(part, _)| part.partition);
    }
    let failure = failure::of(&results, delivery.acks, delivery.is_idempotent);
    let partitions = results.into_iter().map(|(part, result)| answered(part, result)).collect();
    if let Some(error) = failure {
        if let Some(receipt) = receipt {
            receipt.batches.get_or_init(|| partitions);
        }
        return Err(if has_id { failure::with_id(error) } else { error });
    }
    Ok(proto::ProduceResponse {
        topic: order.topic.as_str().to_owned(),
        partitions,
        producer_token: turn.map(|it| it.token().to_bytes()).unwrap_or_default(),
    })
}

/// Those of `parts` that their partitions have stored already, or refuse. Nothing is written.
pub(super) async fn look_up(
    shared: &Shared,
    context: &CallContext,
    order: &Order,
    partition_count: Option<u32>,
    mut parts: Vec<Part>,
) -> Result<Vec<Delivered>, Error> {
    let delivery = Delivery {
        acks: Acks::All,
        expected_offset: Some(ProduceCall::LOOK_UP),
        partition_count,
        ..Delivery::new(shared, context, order)?
    };
    let results = parts.iter_mut().map(|part| delivery.deliver_part(part, delivery.timeout));
    let results = join_all(results).await;
    let is_absent = |error: &Error| error.code == ErrorCode::InvalidUpdateVersion;
    let all = parts.into_iter().zip(results);
    Ok(all.filter(|(_, result)| !result.as_ref().is_err_and(is_absent)).collect())
}

impl<'a> Delivery<'a> {
    /// For batches that go by themselves.
    fn new(shared: &'a Shared, context: &'a CallContext, order: &'a Order) -> Result<Self, Error> {
        let timeout = order.timeout.min(context.deadline.remaining());
        if timeout.is_zero() {
            return Err(Error::expired_before_start());
        }
        Ok(Self {
            shared,
            context,
            sharer: None,
            order,
            acks: order.acks,
            timeout,
            is_idempotent: false,
            pending_compression: CompressionType::None,
            topic_is_new: false,
            expected_offset: order.expected_offset,
            partition_count: None,
        })
    }

    /// Sends one partition's batches. Each waits for the previous one, so the stored batches are always a prefix of them.
    async fn deliver_in_order(&self, parts: &mut [Part]) -> Vec<Result<Produced, Error>> {
        let (count, mut results) = (parts.len(), Vec::new());
        let give_up_at = Instant::now() + self.timeout;
        let mut timeout = self.timeout;
        for (place, part) in parts.iter_mut().enumerate() {
            match self.deliver_part(part, timeout).await {
                // An earlier attempt may have stored more batches than the leader remembers. A later batch will tell.
                Err(error) if self.is_out_of_order(&error) && place + 1 < count => {}
                // It was stored, so the later batches may follow it.
                Err(error) if repeats::is_gone(&error) => results.push(Err(error)),
                // The leader did not know the producer, and another one has written the partition's first batch meanwhile (R16).
                Ok(produced) if results.len() < place && !produced.duplicate => {
                    results.resize(count, Err(stored_after_gap()));
                    break;
                }
                Ok(produced) => {
                    // Sequences have no gaps (P2), so those that were passed over are stored too.
                    let passed =
                        Produced { base_offset: Offset::NONE, duplicate: true, ..produced };
                    results.resize(place, Ok(passed));
                    results.push(Ok(produced));
                }
                Err(error) => {
                    let other = Error { record_errors: Box::default(), ..error.clone() };
                    let is_in_doubt = results.len() < place;
                    results.resize(place, Err(other.clone().outcome_unknown()));
                    results.push(Err(if is_in_doubt { error.outcome_unknown() } else { error }));
                    // An earlier attempt may have come further.
                    let later = if self.is_idempotent { other } else { other.not_applied() };
                    results.resize(count, Err(later));
                    break;
                }
            }
            timeout = give_up_at.saturating_duration_since(Instant::now()).max(TIMEOUT_MIN);
        }
        results
    }

    fn is_out_of_order(&self, error: &Error) -> bool {
        self.is_idempotent && error.code == ErrorCode::OutOfOrderSequenceNumber
    }

    async fn deliver_part(&self, part: &mut Part, timeout: Duration) -> Result<Produced, Error> {
        let batch = std::mem::take(&mut part.batch);
        let producer = self.order.transaction.as_ref().and_then(|transaction| {
            let (header, _) = Batches::new(&batch).next()?.ok()?;
            Some((transaction.id.as_str(), (header.producer_id, header.producer_epoch)))
        });
        // The leader gets the only handle to the batch, and writes into it.
        let has_producer =
            BatchHeader::parse(&batch).is_ok_and(|it| it.producer_id != ProducerId::NONE);
        let sent = has_producer.then(|| Bytes::copy_from_slice(&batch));
        let compression = self.pending_compression;
        let expected_key_offset =
            self.order.expected_key_offset.filter(|_| self.expected_offset.is_none());
        let mut result = if let Some(expected) = expected_key_offset {
            let call = self.call(part.partition, batch, timeout);
            Box::pin(by_key::write(self.shared, self.context, self.order, call, expected)).await
        } else if self.topic_is_new {
            let batch = compressed(batch, compression)?;
            Box::pin(self.deliver_to_new_partition(part.partition, batch, timeout)).await
        } else if let Some((Sharer { sharing, has_waited }, bytes_max)) = self.sharer {
            let call = self.call(part.partition, batch, timeout);
            sharing.produce(call, (part.record_count, compression), bytes_max, has_waited).await
        } else {
            let batch = compressed(batch, compression)?;
            self.shared.broker.produce(self.call(part.partition, batch, timeout)).await
        };
        if let (&Ok(produced @ Produced { duplicate: true, .. }), Some(sent)) = (&result, sent) {
            let at = (&self.order.topic, part.partition);
            result = Box::pin(repeats::confirm(self.shared, at, produced, sent)).await;
        }
        let result = result.map_err(|error| with_request_indexes(error, &part.record_indexes));
        match (result, producer) {
            (Err(error), Some((id, producer))) => {
                let is_fenced = transactions::is_fenced(self.shared, id, producer, self.context);
                Err(transaction_errors::of_write(error, Box::pin(is_fenced)).await)
            }
            (result, _) => result,
        }
    }

    /// The partition was created a moment ago: its leader may still be getting ready.
    async fn deliver_to_new_partition(
        &self,
        partition: PartitionIndex,
        batch: BytesMut,
        timeout: Duration,
    ) -> Result<Produced, Error> {
        let give_up_at = Instant::now() + timeout;
        loop {
            let result =
                self.shared.broker.produce(self.call(partition, batch.clone(), timeout)).await;
            match result {
                Err(error) if is_getting_ready(&error) && Instant::now() < give_up_at => {
                    tokio::time::sleep(NEW_TOPIC_RETRY_PAUSE).await;
                }
                settled => return settled,
            }
        }
    }

    fn call(&self, partition: PartitionIndex, batch: BytesMut, timeout: Duration) -> ProduceCall {
        ProduceCall {
            topic: self.order.topic.clone(),
            partition,
            batch,
            acks: self.acks,
            timeout,
            expected_offset: self.expected_offset,
            transaction: self.order.transaction.clone(),
            partition_count: self.partition_count,
        }
    }
}

fn stored_after_gap() -> Error {
    let message = "the partition did not know this producer, and may have stored only some of the \
                   records; call InitProducer";
    Error::new(ErrorCode::OutOfOrderSequenceNumber, message).outcome_unknown()
}

fn is_getting_ready(error: &Error) -> bool {
    error.outcome == Outcome::NotApplied
        && matches!(
            error.code,
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::NotLeaderOrFollower
        )
}

/// A broker counts the records of its batch. `indexes` has their places in the request, unless that went to one partition.
fn with_request_indexes(mut error: Error, indexes: &[u32]) -> Error {
    let first =
        |error: &Error| error.record_errors.first().map(|it| format!("(record {})", it.index));
    let said = first(&error);
    for record in &mut error.record_errors {
        let place = usize::try_from(record.index).ok().and_then(|index| indexes.get(index));
        record.index = place.map_or(record.index, |place| place.cast_signed());
    }
    if let Some((said, meant)) = said.zip(first(&error)) {
        error.message = error.message.replace(&said, &meant);
    }
    error
}

fn answered(part: Part, result: Result<Produced, Error>) -> proto::ProducedPartition {
    let answer = proto::ProducedPartition {
        partition: part.partition.0,
        base_offset: Offset::NONE.0,
        record_count: part.record_count,
        record_indexes: part.record_indexes,
        log_start_offset: Offset::NONE.0,
        ..Default::default()
    };
    match result {
        Ok(produced) => proto::ProducedPartition {
            base_offset: produced.base_offset.0,
            log_append_time_ms: produced.log_append_time.map(|time| time.0),
            log_start_offset: produced.log_start_offset.0,
            duplicate: produced.duplicate,
            ..answer
        },
        Err(error) => proto::ProducedPartition { error: Some(error.to_detail()), ..answer },
    }
}
