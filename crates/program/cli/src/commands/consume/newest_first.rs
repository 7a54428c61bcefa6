//! `--newest-first`: the gateway reads the partitions backwards, and merges them by timestamp.
//!
//! A page that ran out of time or quota, or in which a partition failed, may lack records that are newer than its own. So a record is held
//! back until no partition can have a newer one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use futures_util::TryStreamExt as _;
use thalweg_proto::consumer::v1 as proto;

use super::arguments::Consume;
use super::pages::Pages;
use super::plan::Late;
use super::printer::Printer;
use super::reading::Ranges;
use super::search::{self, Undecided, next_page};
use crate::client::link::Link;
use crate::client::{Failure, Server};

/// The partitions, by topic and index.
struct Merge(BTreeMap<(String, i32), Lane>);

struct Lane {
    /// Found, and not yet printed.
    held: VecDeque<proto::FoundRecord>,
    unsearched: Option<proto::SearchRange>,
    /// No unsearched record needs to be printed before a record with this timestamp.
    ceiling_ms: i64,
}

pub(super) async fn run(
    server: &Server,
    link: &Link,
    arguments: &Consume,
    mut plan: Ranges,
    late: Late<'_>,
) -> Result<(), Failure> {
    // The newest record may be in a partition that has no leader yet. If it gets none, the others are printed before the command fails.
    let all_led = late
        .try_for_each(|mut ranges| {
            plan.append(&mut ranges);
            std::future::ready(Ok(()))
        })
        .await;
    let order = proto::SearchOrder::NewestFirst.into();
    let whole = proto::SearchRequest { order, ..search::request(arguments) };
    let mut merge = Merge::of(search::on_the_wire(plan));
    let mut printer = Printer::begin(arguments, Some(server))?;
    let (mut pages, mut undecided) = (Pages::new(server, link), Undecided::default());
    while !printer.has_enough()
        && let Some(request) = merge.next_request(&whole)
    {
        let page = pages.next(&request).await?;
        undecided.count(&page);
        merge.take(page);
        printer.print_found(&merge.ready())?;
        // Without this look at the next timestamp, a match would wait until every other partition has one too, or is searched to its start.
        if merge.holds_records()
            && !printer.has_enough()
            && let Some(request) = merge.next_request(&whole)
        {
            let newest = proto::SearchRequest { filter: None, max_records: 1, ..request };
            merge.lower_ceilings(&next_page(server, &newest).await?);
            printer.print_found(&merge.ready())?;
        }
    }
    undecided.tell_total();
    all_led
}

impl Merge {
    fn of(ranges: impl Iterator<Item = proto::SearchRange>) -> Self {
        let lane = |range: proto::SearchRange| {
            let name = (range.topic.clone(), range.partition);
            (name, Lane { held: VecDeque::new(), unsearched: Some(range), ceiling_ms: i64::MAX })
        };
        Self(ranges.map(lane).collect())
    }

    fn holds_records(&self) -> bool {
        self.0.values().any(|lane| !lane.held.is_empty())
    }

    /// Asks for the starved lanes. They get only their share of a page, which bounds the memory of the held records.
    fn next_request(&self, whole: &proto::SearchRequest) -> Option<proto::SearchRequest> {
        let starved = self.0.values().filter(|lane| lane.is_starved());
        let ranges: Vec<_> = starved.filter_map(|lane| lane.unsearched.clone()).collect();
        let unfinished = self.0.values().filter(|lane| lane.unsearched.is_some()).count();
        let share = (whole.max_bytes as usize * ranges.len()).checked_div(unfinished)?;
        let max_bytes = share.max(1) as u32;
        (!ranges.is_empty()).then(|| proto::SearchRequest { ranges, max_bytes, ..whole.clone() })
    }

    /// If a response for the starved lanes is in order, what remains of them comes after its last record.
    fn lower_ceilings(&mut self, page: &proto::SearchResponse) {
        let is_in_order = !page.out_of_budget && page.remaining.iter().all(|it| it.error.is_none());
        let Some(oldest) = page.records.iter().map(timestamp_ms).min().filter(|_| is_in_order)
        else {
            return;
        };
        for lane in self.0.values_mut().filter(|lane| lane.is_starved()) {
            lane.ceiling_ms = lane.ceiling_ms.min(oldest);
        }
    }

    /// Takes the response to [`Self::next_request`].
    fn take(&mut self, page: proto::SearchResponse) {
        self.lower_ceilings(&page);
        self.0.values_mut().filter(|it| it.is_starved()).for_each(|it| it.unsearched = None);
        for range in page.remaining {
            if let Some(lane) = self.0.get_mut(&(range.topic.clone(), range.partition)) {
                lane.unsearched = Some(range);
            }
        }
        for found in page.records {
            if let Some(lane) = self.0.get_mut(&(found.topic.clone(), found.partition)) {
                lane.ceiling_ms = lane.ceiling_ms.min(timestamp_ms(&found));
                lane.held.push_back(found);
            }
        }
    }

    /// Removes the held records that nothing unsearched can precede, newest first.
    fn ready(&mut self) -> Vec<proto::FoundRecord> {
        let mut lanes: Vec<_> = self.0.values_mut().collect();
        let mut turns: BinaryHeap<_> =
            lanes.iter().enumerate().filter_map(|(index, lane)| lane.turn(index)).collect();
        let mut ready = Vec::new();
        while let Some((_, true, Reverse(index))) = turns.pop() {
            ready.extend(lanes[index].held.pop_front());
            turns.extend(lanes[index].turn(index));
        }
        ready
    }
}

impl Lane {
    fn is_starved(&self) -> bool {
        self.held.is_empty() && self.unsearched.is_some()
    }

    /// The timestamp that its next record has at most, and whether that record is held. The lane with the highest turn is next.
    fn turn(&self, index: usize) -> Option<(i64, bool, Reverse<usize>)> {
        match self.held.front() {
            Some(found) => Some((timestamp_ms(found), true, Reverse(index))),
            None => self.is_starved().then_some((self.ceiling_ms, false, Reverse(index))),
        }
    }
}

fn timestamp_ms(found: &proto::FoundRecord) -> i64 {
    found.record.as_ref().map_or(i64::MIN, |record| record.timestamp_ms)
}
