//! Everything that comes before the first byte is handed to a broker. An error here means that this attempt has stored nothing.

use thalweg_rpc::{CallContext, Error};
use thalweg_types::access::Operation::Write;
use thalweg_types::{CompressionType, ErrorCode};

use super::batches::{self, Part, Route};
use super::delivery::Delivered;
use super::order::{self, Load, Order};
use super::request::ProduceRequest;
use super::screening::Screening;
use super::token::{Ahead, TokenTurn};
use super::{failure, request_ids, topics};
use crate::shared::{Shared, unknown_topic};

/// A request turned into batches.
pub(super) struct Plan {
    pub(super) order: Order,
    /// By partition, and then in the order of their records.
    pub(super) parts: Vec<Part>,
    /// The topic was created for this request: its brokers may not know it yet.
    pub(super) topic_is_new: bool,
    pub(super) turn: Option<TokenTurn>,
    /// No later request of the stream may be handed over before this one is answered.
    pub(super) goes_alone: bool,
    /// Its records may go into the same batches as those of other requests.
    pub(super) is_shareable: bool,
    /// The compression that its batches still lack. Those that are shared are compressed together.
    pub(super) pending_compression: CompressionType,
    /// With a request id: the batches that were found in former partitions, and the number of partitions that the leaders must agree with.
    pub(super) found: Vec<Delivered>,
    pub(super) partition_count: Option<u32>,
}

pub(super) async fn plan(
    shared: &Shared,
    request: ProduceRequest,
    context: &CallContext,
    ahead: Ahead<'_>,
) -> Result<Plan, Error> {
    let is_own = request.is_own;
    let (mut order, load) = order::check(request).map_err(Error::not_applied)?;
    let rights = shared.rights(context)?;
    if let Some(transaction) = order.transaction.as_ref().filter(|_| !is_own) {
        rights.check(Write.on_transactional_id(transaction.id.as_str()))?;
    }
    rights.check(Write.on_topic(order.topic.as_str()))?;
    let (partition_count, topic_is_new) =
        topics::partition_count(shared, &order, context).await.map_err(Error::not_applied)?;
    let turn = order.numbered.take().map(|(token, number)| {
        let image = shared.feed.image();
        let topic = image.topic(order.topic.as_str()).ok_or_else(|| unknown_topic(&order.topic))?;
        TokenTurn::begin(token, number, ahead, topic)
    });
    let mut turn = turn.transpose()?;
    let is_plain = order.producer.is_none()
        && order.expected_offset.is_none()
        && order.expected_key_offset.is_none()
        && order.request_id.is_none()
        && turn.is_none()
        && matches!(&load, Load::Records(records) if order.compression == CompressionType::None
            || batches::is_small(shared, &order, records));
    let mut pending_compression = CompressionType::None;
    if is_plain {
        std::mem::swap(&mut order.compression, &mut pending_compression);
    }
    let screening = Screening::begin(shared, &order, &load);
    let (parts, found, partition_count) = match (&order.request_id, load) {
        (Some(id), Load::Records(records)) => {
            // Boxed, so that the future of every other request stays small.
            let routed = Box::pin(request_ids::route(shared, context, (&order, id), records));
            let routed = routed.await.map_err(failure::with_id)?;
            (routed.parts, routed.found, Some(routed.partition_count))
        }
        (_, load) => {
            let route = turn.as_ref().map_or(Route::Plain, Route::Token);
            let parts = batches::build(shared, &order, load, partition_count, route).await;
            (parts.map_err(Error::not_applied)?, Vec::new(), None)
        }
    };
    if let Some(screening) = screening {
        let screened = screening
            .finish(shared, context, (&order, partition_count), (&parts, pending_compression))
            .await;
        screened
            .map_err(|it| if order.request_id.is_some() { failure::with_id(it) } else { it })?;
    }
    let is_split = parts.array_windows().any(|[one, next]| one.partition == next.partition);
    let mut goes_alone = is_split;
    if let Some(turn) = &mut turn {
        if is_split && !turn.is_oldest {
            return Err(split_too_early());
        }
        for part in &parts {
            // A leader accepts any first sequence from an unknown producer, so a later batch could take the place of a first one that
            // failed. Transactions are safe from this, because they must begin at sequence 0.
            let is_first = turn.count(part.partition, part.record_count);
            goes_alone |= is_first && order.transaction.is_none();
        }
    }
    let is_shareable = is_plain && !is_split;
    Ok(Plan {
        order,
        parts,
        topic_is_new,
        turn,
        goes_alone,
        is_shareable,
        pending_compression,
        found,
        partition_count,
    })
}

/// A split request could push earlier requests' batches out of the leader's deduplication state, and their retries would then fail.
fn split_too_early() -> Error {
    let message = "this request must be split, so it can be sent only when all earlier ones are \
                   answered; repeat it with the newest producer_token";
    let error = Error::new(ErrorCode::OutOfOrderSequenceNumber, message).not_applied();
    Error { retriable: true, ..error }
}
