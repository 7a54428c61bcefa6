//! One Search: reads ranges of partitions until a page of matches is full, the ranges end, or the budget is spent.
//!
//! ```text
//!   ┌─► find the bounds that are unknown ─► fetch for the lanes that are due ─► scan, on a blocking thread ─┐
//!   └───────────────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The gateway keeps nothing between calls: the response says what is left. So a client stops a search by not asking again.

mod lane;
mod page;
mod request;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use prost::Message;
use thalweg_access::Account;
use thalweg_metadata_core::access::QuotaKind::ConsumerBytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::{Bounds, FetchCall, OffsetQuery};
use thalweg_rpc::unsent::{Lease, Outlet};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, IsolationLevel};
use tokio::time::{Instant, timeout_at};

use super::offsets::QUERIES_IN_FLIGHT_MAX;
use super::{fetch, reading};
use crate::registry::Registry;
use crate::shared::Shared;
use lane::Lane;
use page::Page;
use request::Options;

/// Bytes of one fetch, from all partitions together.
const ROUND_BYTES_MAX: usize = 4 << 20;

/// A search gives up its thread after this time, so that a costly filter delays others only briefly.
const SLICE_TIME: Duration = Duration::from_millis(50);

/// A leader that is silent for longer fails its ranges.
const BOUNDS_TIME_MAX: Duration = Duration::from_secs(2);

struct Search<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    outlet: &'a Outlet,
    options: Options,
    account: Account,
    read_bytes: usize,
}

pub(super) async fn search(
    shared: &Shared,
    registry: &Arc<Registry>,
    request: proto::SearchRequest,
    context: &CallContext,
    outlet: &Outlet,
) -> Result<proto::SearchResponse, Error> {
    let mut granted: Option<Lease> = None;
    loop {
        let (options, page) = request::check(shared, registry, request.clone(), context)?;
        if request.decode || request.filter.is_some() {
            registry.prepare_to_decode().await;
        }
        let meters = shared.authorizer.meters();
        let account = meters.account(&context.caller, context.client_id.as_str());
        let search = Search { shared, context, outlet, options, account, read_bytes: 0 };
        let response = search.run(page).await?;
        // A page shrinks with the free memory, but its first match cannot. As for a fetch, that one waits in line and is read again.
        let bytes = response.records.first().map_or(0, Message::encoded_len);
        let is_granted = granted.take().is_some_and(|lease| lease.bytes() >= bytes);
        if is_granted || outlet.try_lease(bytes, bytes).is_some() {
            return Ok(response);
        }
        drop(response);
        granted = Some(outlet.wait_for_lease(bytes, bytes).await);
    }
}

impl Search<'_> {
    async fn run(mut self, mut page: Page) -> Result<proto::SearchResponse, Error> {
        // The other half is for the round that is under way, and for the response.
        let patience = self.context.deadline.remaining() / 2;
        let mut wait = self.options.wait_max.min(patience);
        let mut until = Instant::now() + self.options.time_max.min(patience);
        let mut lease = self.outlet.lease(0);
        let out_of_budget = loop {
            page.limit(|bytes_max| self.outlet.size(bytes_max));
            self.find_bounds(&mut page).await?;
            let (is_ready, due) = (page.has_ready(), page.due(self.round_bytes()));
            // Every call makes some progress, however little time it has.
            let has_progress = page.searched_offsets() > 0;
            if !is_ready && due.is_empty() {
                let waiting = page.at_end();
                if wait.is_zero() || has_progress || waiting.is_empty() || page.has_failed() {
                    break false;
                }
                let began = Instant::now();
                lease.resize(page.found_bytes());
                self.fetch(&mut page, waiting, std::mem::take(&mut wait)).await?;
                until += began.elapsed();
            } else if has_progress && (Instant::now() >= until || !is_ready && self.is_in_debt()) {
                break true;
            } else if is_ready {
                page = self.scan(page).await?;
            } else {
                lease.resize(page.found_bytes() + self.round_bytes());
                self.fetch(&mut page, due, Duration::ZERO).await?;
            }
        };
        let read_bytes = self.read_bytes as u64;
        Ok(proto::SearchResponse { out_of_budget, read_bytes, ..page.into_response() })
    }

    /// At most a second of the client's quota, and less while memory is short.
    fn round_bytes(&self) -> usize {
        let rate = self.account.rate(ConsumerBytes).map_or(usize::MAX, |rate| rate as usize);
        self.outlet.size(rate.clamp(1, ROUND_BYTES_MAX))
    }

    fn is_in_debt(&self) -> bool {
        !self.account.owed(ConsumerBytes).is_zero()
    }

    async fn find_bounds(&self, page: &mut Page) -> Result<(), Error> {
        let rights = self.shared.rights(self.context)?;
        let lanes = page.lanes.iter_mut().filter(|lane| lane.needs_bounds());
        let finding = lanes.map(|lane| async move {
            let bounds = match reading::check(rights, &lane.name.topic) {
                Ok(()) => bounds(self.shared, lane, self.options.isolation).await,
                Err(refusal) => Err(refusal),
            };
            lane.take_bounds(bounds);
        });
        let finding: Vec<_> = finding.collect();
        stream::iter(finding).buffer_unordered(QUERIES_IN_FLIGHT_MAX).count().await;
        Ok(())
    }

    async fn fetch(
        &mut self,
        page: &mut Page,
        due: Vec<usize>,
        wait: Duration,
    ) -> Result<(), Error> {
        let Options { isolation, ref rack, .. } = self.options;
        let (min_bytes, max_bytes) = (usize::from(!wait.is_zero()), self.round_bytes());
        let call = FetchCall {
            partitions: due.iter().map(|index| page.lanes[*index].next_fetch()).collect(),
            bounds: Bounds { min_bytes, max_bytes, max_wait: wait, isolation },
            rack: rack.clone(),
        };
        let fetched = reading::read(self.shared, &self.context.caller, call).await?;
        let bytes = fetched.iter().map(fetch::size_bytes).sum();
        self.read_bytes += bytes;
        self.account.charge(ConsumerBytes, bytes);
        self.shared.metrics.searched_bytes.inc_by(bytes as u64);
        for (index, fetched) in due.into_iter().zip(fetched) {
            page.take(index, fetched.result, isolation);
        }
        Ok(())
    }

    async fn scan(&self, mut page: Page) -> Result<Page, Error> {
        let permit = if self.options.has_filter {
            Some(self.shared.search_threads.take(&self.context.caller).await)
        } else {
            None
        };
        let scanning = tokio::task::spawn_blocking(move || {
            let (began, _permit) = (std::time::Instant::now(), permit);
            page.scan(began + SLICE_TIME);
            (page, began.elapsed())
        });
        let (page, time) = scanning.await.map_err(|_| ErrorCode::UnknownServerError)?;
        self.account.charge_time(time);
        Ok(page)
    }
}

/// The first readable offset, and the one after the last.
async fn bounds(
    shared: &Shared,
    lane: &Lane,
    isolation: IsolationLevel,
) -> Result<[i64; 2], Error> {
    let (name, until) = (&lane.name, Instant::now() + BOUNDS_TIME_MAX);
    let silent =
        || Error::new(ErrorCode::LeaderNotAvailable, format!("no leader of {name} responds"));
    let list = async |query| {
        let listing =
            shared.broker.list_offset(name.topic.clone(), name.partition, query, isolation);
        let listed = timeout_at(until, listing).await.map_err(|_| silent())??;
        Ok::<_, Error>(listed.ok_or(ErrorCode::OffsetNotAvailable)?.offset.0)
    };
    Ok([list(OffsetQuery::Earliest).await?, list(OffsetQuery::Latest).await?])
}
