//! The pages of a search, checked for changes of the logs. `Search` goes by name and offset, and silently skips what is gone.
//!
//! A filter hides the epochs of the records that it passes over. So a page counts only if its partitions had the same leader epochs before
//! and after it. Then a position is always in the log of a known epoch.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use thalweg_client::Gap;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::{LeaderEpoch, Offset};

use super::search::next_page;
use crate::client::link::{Bridge, Link};
use crate::client::{Failure, Server};

/// By topic and index. None is empty.
type Ranges = BTreeMap<(String, i32), Range<i64>>;

pub(super) struct Pages<'a> {
    server: &'a Server,
    link: &'a Link,
    epochs: HashMap<(String, i32), LeaderEpoch>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(server: &'a Server, link: &'a Link) -> Self {
        Self { server, link, epochs: HashMap::new() }
    }

    /// Reports deleted records, and fails after any other change. The future may be dropped while it waits.
    pub(super) async fn next(
        &mut self,
        request: &proto::SearchRequest,
    ) -> Result<proto::SearchResponse, Failure> {
        let Some(bridge) = &self.link.bridge else { return next_page(self.server, request).await };
        let mut new = ranges(&request.ranges);
        new.retain(|name, _| !self.epochs.contains_key(name));
        self.update_epochs(bridge, &new, request.order()).await?;
        loop {
            let page = next_page(self.server, request).await?;
            bridge.check_topics(request.ranges.iter().map(|range| range.topic.as_str())).await?;
            let (mut moved, remaining) = (ranges(&request.ranges), ranges(&page.remaining));
            moved.retain(|name, asked| remaining.get(name) != Some(asked));
            if self.update_epochs(bridge, &moved, request.order()).await? {
                tell_deleted(bridge, &moved, &remaining, page.searched_offsets).await?;
                return Ok(page);
            }
        }
    }

    /// Returns whether all are as they were. Fails if a new leader lacks records below the place where a range goes on.
    async fn update_epochs(
        &mut self,
        bridge: &Bridge,
        ranges: &Ranges,
        order: proto::SearchOrder,
    ) -> Result<bool, Failure> {
        let mut are_same = true;
        for ((name, range), epoch) in ranges.iter().zip(bridge.last_epochs(ranges.keys()).await?) {
            let known = self.epochs.get(name).copied();
            are_same &= epoch.is_some() && epoch == known;
            let Some(epoch) = epoch else { continue };
            if let Some(known) = known.filter(|known| ![epoch, LeaderEpoch::NONE].contains(known)) {
                let is_backward = order == proto::SearchOrder::NewestFirst;
                let position = Offset(if is_backward { range.end } else { range.start });
                bridge.check_epoch(name, known, position).await?;
            }
            self.epochs.insert(name.clone(), epoch);
        }
        Ok(are_same)
    }
}

/// Deleted offsets leave the ranges without counting as searched.
async fn tell_deleted(
    bridge: &Bridge,
    moved: &Ranges,
    remaining: &Ranges,
    searched_offsets: u64,
) -> Result<(), Failure> {
    let size = |range: &Range<i64>| i128::from(range.end - range.start);
    let taken = moved.iter().map(|(name, asked)| size(asked) - remaining.get(name).map_or(0, size));
    if taken.sum::<i128>() == searched_offsets.into() {
        return Ok(());
    }
    for (name, asked) in moved {
        let (position, passed) =
            (Offset(asked.start), remaining.get(name).map_or(asked.end, |it| it.start));
        let start = bridge.log_start(name).await?.map(|start| start.min(Offset(passed)));
        if let Some(start) = start.filter(|start| position < *start) {
            super::tell_gap(&format!("{}-{}", name.0, name.1), Gap::Deleted { position, start });
        }
    }
    Ok(())
}

fn ranges(ranges: &[proto::SearchRange]) -> Ranges {
    let entry = |it: &proto::SearchRange| {
        ((it.topic.clone(), it.partition), it.start_offset..it.end_offset.unwrap_or(i64::MAX))
    };
    ranges.iter().map(entry).filter(|(_, range)| !range.is_empty()).collect()
}
