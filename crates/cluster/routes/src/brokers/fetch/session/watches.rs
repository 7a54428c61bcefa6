//! The watches of a session: one long poll at the end of a partition, which all readers there share.
//!
//! While a watch is open, its offsets are the partition's, so a fetch at the end asks nothing. Its answer brings the first new records.
//! A watch is renewed only if a reader still waits when the answer comes, so a partition that nobody reads is sent at most once more.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::fetch::{Bounds, Wanted};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{LeaderEpoch, Offset, TopicPartition};

use super::State;
use crate::brokers::fetch::inbox::{Event, Inbox, Waiters};
use crate::brokers::fetch::route::Placement;
use crate::errors;
use crate::fetched::Fetched;
use crate::wire::fetch::{Assembly, WATCHES_MAX, encode_request};

/// The records in a watch's answer, unless the first batch is larger. No reader's budget covers them.
const BYTES_MAX: usize = 64 << 10;

/// The broker answers after this time in any case. That ends unused watches, and updates the log start offset.
const TIME_MAX: Duration = Duration::from_secs(30);

/// Everything that the broker's answer depends on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::brokers::fetch) struct Watched {
    pub(in crate::brokers::fetch) placement: Placement,
    pub(in crate::brokers::fetch) at: TopicPartition,
    pub(in crate::brokers::fetch) reader_epoch: LeaderEpoch,
    pub(in crate::brokers::fetch) is_follower: bool,
}

#[derive(Debug)]
pub(super) struct Watch {
    number: u64,
    /// Without records.
    offsets: Fetched,
    waiters: Waiters,
    assembly: Assembly,
}

impl State {
    pub(super) fn join_watch(
        &mut self,
        watched: Watched,
        offset: Offset,
        known: Option<&Fetched>,
        (inbox, index): (&Arc<Inbox>, usize),
    ) -> Result<Option<Fetched>, Error> {
        if let Some(watch) = self.watches.get_mut(&watched) {
            let end = watch.offsets.readable_end(watched.placement.log.isolation());
            // Only the broker can tell whether an offset beyond the end is valid.
            if offset < end || (offset > end && known.is_none()) {
                return Ok(None);
            }
            watch.waiters.add(inbox, index);
            return Ok(Some(watch.offsets.clone()));
        }
        let Some(known) = known.filter(|_| self.closed.is_none()) else { return Ok(None) };
        // The link may already have looked at newer metadata, and would then never end this watch.
        if !watched.placement.is_current(&self.feed.image(), &watched.at) {
            return Ok(None);
        }
        if self.watches.len() >= WATCHES_MAX {
            return Err(errors::unavailable(format!(
                "readers already wait for {WATCHES_MAX} partitions of this broker"
            )));
        }
        let mut waiters = Waiters::default();
        waiters.add(inbox, index);
        self.begin_watch(watched, known.offsets(), waiters);
        Ok(Some(known.offsets()))
    }

    pub(super) fn join_unchanged_watch(
        &mut self,
        watched: &Watched,
        offsets: &Fetched,
        (inbox, index): (&Arc<Inbox>, usize),
    ) -> bool {
        let watch = self.watches.get_mut(watched).filter(|watch| watch.offsets == *offsets);
        watch.map(|watch| watch.waiters.add(inbox, index)).is_some()
    }

    fn begin_watch(&mut self, watched: Watched, offsets: Fetched, waiters: Waiters) {
        let (number, isolation) = (self.next_number(), watched.placement.log.isolation());
        let (offset, reader_epoch) = (offsets.readable_end(isolation), watched.reader_epoch);
        let wanted = Wanted { offset, max_bytes: BYTES_MAX, reader_epoch };
        let bounds = Bounds { min_bytes: 1, max_bytes: BYTES_MAX, max_wait: TIME_MAX, isolation };
        let target = watched.placement.target(&watched.at);
        let request = Some(encode_request([(&target, wanted)], bounds, watched.is_follower));
        let high_watermark = offsets.high_watermark.0;
        self.unsent_watches.insert(number, proto::StreamWatch { number, request, high_watermark });
        self.watched.insert(number, watched.clone());
        let assembly = Assembly::new(1, BYTES_MAX);
        self.watches.insert(watched, Watch { number, offsets, waiters, assembly });
    }

    pub(super) fn answer_watch(&mut self, answer: proto::StreamAnswer) {
        let number = answer.number;
        let watch = self.watched.get(&number).and_then(|watched| self.watches.get_mut(watched));
        let Some(answer) = watch.and_then(|it| it.assembly.add(answer)?.pop()) else { return };
        let removed = self.watched.remove(&number).and_then(|it| self.watches.remove_entry(&it));
        let Some((watched, Watch { offsets, mut waiters, .. })) = removed else { return };
        let log = watched.placement.log;
        let from = offsets.readable_end(log.isolation());
        match answer {
            Ok(fetched) if !waiters.prune() => self.kept.put((log, from), fetched),
            Ok(fetched) if fetched == offsets => self.begin_watch(watched, offsets, waiters),
            answer => {
                // These readers will ask for the new end next.
                if let Ok(fetched) = &answer
                    && fetched.end_offset() == Some(fetched.readable_end(log.isolation()))
                {
                    self.begin_watch(watched, fetched.offsets(), Waiters::default());
                }
                if let Ok(fetched) = &answer
                    && waiters.needs_kept()
                {
                    self.kept.put((log, from), fetched.clone());
                }
                waiters.wake(|| Event::Answered(from, answer.clone()));
            }
        }
    }

    pub(super) fn end_outdated_watches(&mut self) {
        let image = self.feed.image();
        self.watches.retain(|watched, watch| {
            if watched.placement.is_current(&image, &watched.at) {
                return true;
            }
            self.watched.remove(&watch.number);
            if self.unsent_watches.remove(&watch.number).is_none() {
                self.cancelled.push(watch.number);
            }
            std::mem::take(&mut watch.waiters).wake(|| Event::AskAgain);
            false
        });
    }

    /// The readers then read, and so learn of any error.
    pub(super) fn end_watches(&mut self) {
        self.watched.clear();
        self.unsent_watches.clear();
        for watch in std::mem::take(&mut self.watches).into_values() {
            watch.waiters.wake(|| Event::AskAgain);
        }
    }
}
