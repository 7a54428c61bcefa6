//! Checks the request of a search, and fills in its defaults.

use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::TopicPartition;

use super::page::{Order, Page, Terms};
use super::range::Range;
use crate::consumer::fetch;
use crate::consumer::reader::{self, Matcher, Survey};
use crate::convert;
use crate::decode::Form;
use crate::decode::Purpose;
use crate::registry::Registry;
use crate::shared::Shared;

const RECORDS_DEFAULT: u32 = 100;
const RECORDS_MAX: u32 = 100_000;
const TIME_MS_DEFAULT: u32 = 1000;
const TIME_MS_MAX: u32 = 10_000;

/// How a search reads.
pub(super) struct Options {
    pub(super) time_max: Duration,
    pub(super) wait_max: Duration,
    pub(super) terms: reader::Terms,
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
    let isolation = convert::isolation_level(request.isolation_level)?;
    let options = Options {
        time_max: Duration::from_millis(time_ms.into()),
        wait_max: Duration::from_millis(wait_ms.into()),
        terms: reader::Terms {
            matcher: Matcher::of(
                request.filter,
                if request.decode { Purpose::Showing } else { Purpose::Reading },
                registry,
                context,
            )?,
            leader_wait_max: Duration::ZERO,
            is_stream: false,
            survey: Survey::AndFollow,
            ..reader::Terms::new(Form::Records, isolation, convert::rack(request.rack)?, 0)
        },
    };
    let records_max = or_default("max_records", request.max_records, RECORDS_DEFAULT, RECORDS_MAX)?;
    let bytes_max = fetch::bytes_or("max_bytes", request.max_bytes, fetch::ANSWER_BYTES_DEFAULT)?;
    let terms = Terms { order, records_max: records_max as usize, bytes_max: bytes_max as usize };
    if request.ranges.is_empty() && !request.topic.is_empty() {
        let topic = convert::topic_name(&request.topic)?;
        reader::check_right(shared.rights(context)?, &topic)?;
        let whole = |partition| proto::SearchRange {
            topic: request.topic.clone(),
            partition,
            ..Default::default()
        };
        request.ranges = (0..).take(shared.partition_count(&topic)? as usize).map(whole).collect();
    }
    let ranges = ranges(request.ranges, &terms)?;
    Ok((options, Page::new(terms, ranges)))
}

fn ranges(
    given: Vec<proto::SearchRange>,
    terms: &Terms,
) -> Result<IndexMap<TopicPartition, Range>, Error> {
    convert::some_but_at_most("ranges", given.len(), fetch::PARTITIONS_MAX)?;
    let mut ranges = IndexMap::with_capacity(given.len());
    for one in given {
        let (topic, partition) =
            (convert::topic_name(&one.topic)?, convert::partition(one.partition)?);
        let name = TopicPartition { topic, partition };
        if one.start_offset < 0 || one.end_offset.is_some_and(|end| end < 0) {
            return Err(Error::invalid_request(format!("an offset of {name} is negative")));
        }
        if ranges
            .insert(name.clone(), Range::new(one.start_offset, one.end_offset, terms))
            .is_some()
        {
            return Err(Error::invalid_request(format!("{name} is listed twice")));
        }
    }
    ranges.retain(|_, range| !range.left.is_empty());
    Ok(ranges)
}
