//! One Search: steers a [`Reader`] through ranges of partitions, until a page of matches is full, the ranges end, or the budget is spent.
//!
//! The gateway keeps nothing between calls: the response says what is left. So a client stops a search by not asking again.

mod page;
mod range;
mod request;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::Account;
use thalweg_metadata_core::access::QuotaKind::ConsumerBytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::Position;
use thalweg_rpc::unsent::Outlet;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::Offset;
use tokio::time::Instant;

use super::reader::{Appetite, Cause, Event, Reader, Start, Track};
use crate::registry::Registry;
use crate::room::ResponseRoom;
use crate::shared::Shared;
use page::Page;
use request::Options;

/// Bytes of one fetch, from all partitions together.
const ROUND_BYTES_MAX: usize = 4 << 20;

struct Search<'a> {
    shared: &'a Shared,
    outlet: Outlet,
    account: Account,
    reader: Reader,
    page: Page,
}

pub(super) async fn search(
    shared: &Arc<Shared>,
    registry: &Arc<Registry>,
    request: proto::SearchRequest,
    context: &CallContext,
    room: ResponseRoom,
) -> Result<proto::SearchResponse, Error> {
    let (Options { time_max, wait_max, terms }, page) =
        request::check(shared, registry, request, context)?;
    let (outlet, mut reader) =
        (room.outlet.clone(), Reader::new(shared, &context.caller, room, terms));
    reader.add(page.ranges.iter().map(|(name, range)| {
        (name.clone(), Track::new(None, Start::At(Position::at(Offset(range.left.start))), 0))
    }))?;
    let account = shared.authorizer.meters().account(&context.caller, context.client_id.as_str());
    let mut search = Search { shared, outlet, account, reader, page };
    // The other half is for the round that is under way, and for the response.
    let patience = context.deadline.remaining() / 2;
    let out_of_budget = search.run(time_max.min(patience), wait_max.min(patience)).await?;
    Ok(proto::SearchResponse { out_of_budget, ..search.page.into_response() })
}

impl Search<'_> {
    /// Returns whether the budget has ended it.
    async fn run(&mut self, time_max: Duration, mut wait: Duration) -> Result<bool, Error> {
        let (mut until, mut held) = (Instant::now() + time_max, self.outlet.lease(0));
        loop {
            while self.reader.is_looking() {
                self.step(0).await?;
            }
            let (isolation, round_bytes) = (self.reader.terms.isolation, self.round_bytes());
            for (range, track) in self.page.ranges.values_mut().zip(self.reader.tracks().values()) {
                range
                    .take_bounds(track.log.log_start_offset.0..track.log.readable_end(isolation).0);
            }
            self.page.limit(|bytes_max| self.outlet.size(bytes_max));
            // Every call makes some progress, however little time it has.
            let has_progress = self.page.searched_offsets() > 0;
            // A search must not wait for memory while it holds some.
            if self.reader.is_short() {
                if self.page.has_found() {
                    return Ok(true);
                }
                self.page.ranges.values_mut().for_each(range::Range::narrow);
            }
            held.resize(self.page.held_bytes());
            let is_in_debt =
                !self.reader.has_records() && !self.account.owed(ConsumerBytes).is_zero();
            let mut waited = Duration::ZERO;
            if !self.page.choose(round_bytes) {
                if wait.is_zero()
                    || has_progress
                    || self.page.has_failed()
                    || !self.page.choose_ends()
                {
                    return Ok(false);
                }
                waited = std::mem::take(&mut wait);
            } else if has_progress && (Instant::now() >= until || is_in_debt) {
                return Ok(true);
            }
            (self.reader.terms.min_bytes, self.reader.terms.max_wait) =
                (usize::from(!waited.is_zero()), waited);
            self.reader.terms.max_bytes = round_bytes;
            self.reader.steer(|name| self.page.ranges[name].aim());
            let began = Instant::now();
            while !self.step(round_bytes).await? {}
            until += began.elapsed().min(waited);
        }
    }

    /// Takes the reader's next event. Returns whether that is more than a sign of life.
    async fn step(&mut self, bytes: usize) -> Result<bool, Error> {
        match self.reader.next(Appetite::of(bytes)).await? {
            Event::Records => {
                let cut = self.reader.cut(usize::MAX, |_| self.page.piece_records_max()).await?;
                for piece in cut.into_iter().flat_map(|cut| cut.pieces) {
                    self.account.charge(ConsumerBytes, piece.scanned.bytes);
                    self.account.charge_time(piece.scanned.time);
                    self.shared.metrics.searched_bytes.inc_by(piece.scanned.bytes as u64);
                    self.page.take(piece)?;
                }
            }
            Event::Gap(name, gap) => match gap.cause {
                Cause::BeyondEnd(end) => {
                    self.page.ranges[&name].end_at(end.0, gap.error(&name, ""))
                }
                _ => {
                    self.page.ranges[&name].clamp(
                        if gap.cause == Cause::Deleted { gap.resume.offset.0 } else { 0 },
                        i64::MAX,
                    );
                    self.reader.go_on(&name, gap.resume);
                }
            },
            Event::Failed(name, error) => self.page.ranges[&name].fail(error),
            Event::Idle => {}
            Event::Placed(_) | Event::Seen => return Ok(false),
        }
        Ok(true)
    }

    /// At most a second of the client's quota, and less while memory is short.
    fn round_bytes(&self) -> usize {
        let rate = self.account.rate(ConsumerBytes).map_or(usize::MAX, |rate| rate as usize);
        self.outlet.size(rate.clamp(1, ROUND_BYTES_MAX))
    }
}
