//! Checks the request of a search, and fills in its defaults.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_filter::Filter;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{IsolationLevel, TopicPartition};

use super::lane::Lane;
use super::page::{Order, Page, Terms};
use crate::consumer::{fetch, reading};
use crate::registry::Registry;
use crate::shared::Shared;
use crate::{convert, registry};

const RECORDS_DEFAULT: u32 = 100;
const RECORDS_MAX: u32 = 100_000;
const TIME_MS_DEFAULT: u32 = 1000;
const TIME_MS_MAX: u32 = 10_000;

/// How a search reads.
pub(super) struct Options {
    pub(super) time_max: Duration,
    pub(super) wait_max: Duration,
    pub(super) isolation: IsolationLevel,
    pub(super) rack: String,
    pub(super) has_filter: bool,
}

pub(super) fn check(
    shared: &Shared,
    registry: &Arc<Registry>,
    mut request: proto::SearchRequest,
    context: &CallContext,
) -> Result<(Options, Page), Error> {
    let order = match proto::SearchOrder::try_from(request.order) {
        Ok(proto::SearchOrder::Unspecified) => Order::AsRead,
        Ok(proto::SearchOrder::OldestFirst) => Order::OldestFirst,
        Ok(proto::SearchOrder::NewestFirst) => Order::NewestFirst,
        Err(_) => {
            return Err(Error::invalid_request(format!(
                "invalid value {} for order",
                request.order
            )));
        }
    };
    let or_default = |field, given, default, max| match given {
        0 => Ok(default),
        _ => convert::at_most(field, given, max),
    };
    let time_ms = or_default("max_time_ms", request.max_time_ms, TIME_MS_DEFAULT, TIME_MS_MAX)?;
    let wait_ms = convert::at_most("max_wait_ms", request.max_wait_ms, fetch::WAIT_MS_MAX)?;
    let filter = request.filter.unwrap_or_default();
    let options = Options {
        time_max: Duration::from_millis(time_ms.into()),
        wait_max: Duration::from_millis(wait_ms.into()),
        isolation: convert::isolation_level(request.isolation_level)?,
        rack: convert::rack(request.rack)?,
        has_filter: filter != proto::RecordFilter::default(),
    };
    let records_max = or_default("max_records", request.max_records, RECORDS_DEFAULT, RECORDS_MAX)?;
    let bytes_max = fetch::bytes_or("max_bytes", request.max_bytes, fetch::ANSWER_BYTES_DEFAULT)?;
    let terms = Terms {
        filter: Filter::new(filter.key.as_deref(), &filter.contains, &filter.expression)
            .map_err(|invalid| Error::invalid_request(invalid.to_string()))?
            .or_decoded_key(filter.or_decoded_key),
        decoders: registry::decoders(registry, context),
        decodes: request.decode,
        order,
        records_max: records_max as usize,
        bytes_max: bytes_max as usize,
    };
    if request.ranges.is_empty() && !request.topic.is_empty() {
        let topic = convert::topic_name(&request.topic)?;
        reading::check(shared.rights(context)?, &topic)?;
        let whole = |partition| proto::SearchRange {
            topic: request.topic.clone(),
            partition,
            ..Default::default()
        };
        request.ranges = (0..).take(shared.partition_count(&topic)? as usize).map(whole).collect();
    }
    let lanes = lanes(request.ranges, &terms)?;
    Ok((options, Page::new(terms, lanes)))
}

fn lanes(ranges: Vec<proto::SearchRange>, terms: &Terms) -> Result<Vec<Lane>, Error> {
    convert::some_but_at_most("ranges", ranges.len(), fetch::PARTITIONS_MAX)?;
    let mut seen = HashSet::with_capacity(ranges.len());
    let lane = |range: proto::SearchRange| {
        let (topic, partition) =
            (convert::topic_name(&range.topic)?, convert::partition(range.partition)?);
        let name = TopicPartition { topic, partition };
        if range.start_offset < 0 || range.end_offset.is_some_and(|end| end < 0) {
            return Err(Error::invalid_request(format!("an offset of {name} is negative")));
        }
        if !seen.insert(name.clone()) {
            return Err(Error::invalid_request(format!("{name} is listed twice")));
        }
        Ok(Lane::new(name, range.start_offset, range.end_offset, terms))
    };
    ranges.into_iter().map(lane).collect()
}
