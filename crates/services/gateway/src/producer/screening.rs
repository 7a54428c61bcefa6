//! Finds out whether the topic refuses some batch of a request, before another one is stored.
//!
//! Only a leader knows all rules, and whether it has the batch already. Asking it costs a round trip, so the gateway first looks for a
//! reason to doubt. Only then does it have all batches [looked up](super::delivery::look_up), which checks them and stores nothing.

use std::sync::Arc;

use thalweg_metadata_core::TopicConfig;
use thalweg_rpc::{CallContext, Error};
use thalweg_schema::framing::{self, Framed};
use thalweg_types::{CompressionType, Timestamp, TimestampType};

use super::batches::{self, Part};
use super::order::{Load, Order};
use super::request::Records;
use super::{delivery, failure, topics};
use crate::shared::Shared;

/// What a request's records show before they are packed.
pub(super) struct Screening {
    config: Arc<TopicConfig>,
    is_in_doubt: bool,
}

impl Screening {
    /// `None` if the request is all or nothing anyway.
    pub(super) fn begin(shared: &Shared, order: &Order, load: &Load) -> Option<Self> {
        let Load::Records(records) = load else { return None };
        let is_one_batch = records.count == 1
            || order.partition.is_some() && batches::is_small(shared, order, records);
        if is_one_batch || order.transaction.is_some() {
            return None;
        }
        let config = shared
            .feed
            .with_image(|image| shared.topic_configs.get(image, order.topic.as_str()))?;
        let is_in_doubt = may_break_a_rule(&config, order, records, shared.clock.now())
            || schemas_differ(&config, records);
        Some(Self { config, is_in_doubt })
    }

    /// Fails with the leaders' refusals. `partition_count` is that of a request with an id, and `compression` is what the batches still lack.
    pub(super) async fn finish(
        self,
        shared: &Shared,
        context: &CallContext,
        (order, partition_count): (&Order, Option<u32>),
        (parts, compression): (&[Part], CompressionType),
    ) -> Result<(), Error> {
        let largest = parts.iter().map(|part| part.batch.len()).max().unwrap_or(0);
        let may_be_too_large = largest as u64 > self.config.max_message_bytes;
        if parts.len() < 2 || !(self.is_in_doubt || may_be_too_large) {
            return Ok(());
        }
        // Boxed, so that the future of every other request stays small.
        Box::pin(async {
            let limit = topics::batch_limit_below(shared, &order.topic, largest);
            if !self.is_in_doubt && limit.await == Ok(None) {
                return Ok(());
            }
            let mut parts = parts.to_vec();
            for part in &mut parts {
                part.batch = batches::compressed(std::mem::take(&mut part.batch), compression)?;
            }
            let found = delivery::look_up(shared, context, order, partition_count, parts);
            failure::before_sending(&found.await?).map_or(Ok(()), Err)
        })
        .await
    }
}

fn may_break_a_rule(
    config: &TopicConfig,
    order: &Order,
    records: &Records,
    now: Timestamp,
) -> bool {
    let is_untimely = |ms| {
        config.timestamp_type == TimestampType::CreateTime
            && (now.ms_since(Timestamp(ms)) > config.timestamp_before_max_ms
                || Timestamp(ms).ms_since(now) > config.timestamp_after_max_ms)
    };
    // A batch that fits as it is sent may be too large with the topic's codec.
    let is_recompressed = config.compression_type.is_some_and(|codec| codec != order.compression);
    let bytes = || records.entries.iter().map(|it| it.wire_bytes() as u64).sum::<u64>();
    (is_recompressed && bytes() > config.max_message_bytes / 2)
        || records.entries.iter().any(|record| {
            (config.cleanup_compact && record.key.is_none())
                || record.timestamp_ms.is_some_and(is_untimely)
                || record.payload_bytes as u64 > config.max_decompressed_message_bytes
        })
}

/// Records that name the same schemas pass the topic's check together, or fail it together.
fn schemas_differ(config: &TopicConfig, records: &Records) -> bool {
    let mut headers = Vec::new();
    let mut differ_in = |part: framing::Part| {
        let mut ids = records.entries.iter().map(|record| {
            records.headers(record, &mut headers);
            let bytes = records.field([record.key, record.value][part as usize])?;
            let headers = headers.iter().map(|header| (header.key, header.value));
            Some(Framed::of(part, bytes, headers).map(|framed| framed.id))
        });
        let first = ids.next();
        ids.any(|id| Some(id) != first)
    };
    let parts = [framing::Part::Key, framing::Part::Value];
    parts.into_iter().any(|part| config.checks_schemas[part as usize] && differ_in(part))
}
