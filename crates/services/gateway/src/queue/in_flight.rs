//! The records that are in flight on one stream. They decide how many more records the worker may get, and which locks the gateway renews
//! for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{AckType, ShareMemberId};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::token::Token;
use super::{RECORDS_MAX, acknowledge};
use crate::convert;
use crate::groups::share::config;
use crate::pace::Pace;
use crate::shared::Shared;

const PACED_UNACKNOWLEDGED_DEFAULT: u32 = 1_000;
/// With the default lock, this is as long as a Kafka consumer may take between two polls.
const LOCKS_PER_WORK_TIME: u32 = 10;
const WORK_TIME_MS_MAX: u32 = 86_400_000;
/// A lock is renewed this many times within its duration, which leaves time for a slow answer or a change of leader.
const RENEWALS_PER_LOCK: u32 = 3;
/// The longest pause between two checks for locks to renew. It applies to long locks too, because the group's config can change.
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(1);

pub(super) struct InFlight {
    unacknowledged_max: u32,
    pace: Option<Pace>,
    /// How many more records the stream's `limit` allows.
    left: u64,
    /// If this is `None`, the limit is a multiple of the group's lock duration.
    work_time_max: Option<Duration>,
    by_token: HashMap<String, InFlightRecord>,
    deliveries: u64,
    /// Wakes the renewals, which rest while nothing is in flight.
    delivered: Arc<Notify>,
}

struct InFlightRecord {
    /// The record's position among the stream's deliveries.
    number: u64,
    /// The latest time at which the worker may have started on the record. Its work time is counted from here.
    begun_by: Instant,
    lock_end: Instant,
}

/// Renews the locks of the records that the worker may still be working on. It never returns.
pub(super) async fn renew_locks(shared: &Shared, group: &GroupId, in_flight: &Mutex<InFlight>) {
    let delivered = Arc::clone(&in_flight.lock().delivered);
    loop {
        if in_flight.lock().by_token.is_empty() {
            delivered.notified().await;
        }
        let config = config(shared, group.as_str());
        let lock = Duration::from_millis(config.lock_ms);
        let due = if config.may_renew { in_flight.lock().renew(lock) } else { Vec::new() };
        let renewals = due.iter().map(|token| token.acknowledgement(AckType::Renew)).collect();
        // One silent leader must not hold up the next renewals at the others.
        if !due.is_empty()
            && let Ok(results) =
                timeout(lock / RENEWALS_PER_LOCK, acknowledge(shared, group, renewals)).await
        {
            let mut in_flight = in_flight.lock();
            for (token, result) in due.iter().zip(results) {
                if result.is_err_and(|it| it.code == ErrorCode::InvalidRecordState) {
                    in_flight.by_token.remove(&token.to_string());
                }
            }
        }
        sleep((lock / RENEWALS_PER_LOCK / 4).min(LOOK_PAUSE_MAX)).await;
    }
}

impl InFlight {
    pub(super) fn new(start: &proto::ReceiveStart) -> Result<Self, Error> {
        let unacknowledged_max =
            match convert::at_most("max_unsettled", start.max_unsettled, RECORDS_MAX)? {
                0 if start.paced => PACED_UNACKNOWLEDGED_DEFAULT,
                count => count.max(1),
            };
        let work_ms =
            convert::at_most("work_time_max_ms", start.work_time_max_ms, WORK_TIME_MS_MAX)?;
        Ok(Self {
            unacknowledged_max,
            pace: start.paced.then(Pace::default),
            left: if start.limit == 0 { u64::MAX } else { start.limit },
            work_time_max: (work_ms > 0).then(|| Duration::from_millis(work_ms.into())),
            by_token: HashMap::new(),
            deliveries: 0,
            delivered: Arc::default(),
        })
    }

    pub(super) fn add(&mut self, response: &proto::ReceiveResponse) {
        let now = Instant::now();
        let lock_end = now + Duration::from_millis(response.lock_ms.into());
        self.left = self.left.saturating_sub(response.deliveries.len() as u64);
        for delivery in &response.deliveries {
            self.deliveries += 1;
            let record = InFlightRecord { number: self.deliveries, begun_by: now, lock_end };
            self.by_token.insert(delivery.token.clone(), record);
        }
        if !response.deliveries.is_empty() {
            self.delivered.notify_one();
        }
    }

    pub(super) fn acknowledge(&mut self, acknowledgements: &[proto::Settlement], lock: Duration) {
        let (now, before, mut first) = (Instant::now(), self.by_token.len(), u64::MAX);
        for acknowledgement in acknowledgements {
            match acknowledgement.verdict() {
                proto::Verdict::Unspecified => {}
                proto::Verdict::Renew => {
                    if let Some(record) = self.by_token.get_mut(&acknowledgement.token) {
                        (record.begun_by, record.lock_end) = (now, now + lock);
                    }
                }
                _ => {
                    let removed = self.by_token.remove(&acknowledgement.token);
                    first = removed.map_or(first, |record| first.min(record.number));
                }
            }
        }
        // Later deliveries may have been waiting behind an acknowledged one, so their work time starts again.
        let later = self.by_token.values_mut().filter(|record| record.number > first);
        later.for_each(|record| record.begun_by = now);
        if let Some(pace) = &mut self.pace {
            pace.finish(before - self.by_token.len());
        }
    }

    /// How many more records the worker may get.
    pub(super) fn credit(&mut self) -> u32 {
        let now = Instant::now();
        self.by_token.retain(|_, record| record.lock_end > now);
        let held_max = self.pace.as_ref().map_or(usize::MAX, Pace::held_max);
        let free =
            held_max.min(self.unacknowledged_max as usize).saturating_sub(self.by_token.len());
        (free as u64).min(self.left) as u32
    }

    /// Returns `None` if no record is in flight.
    pub(super) fn first_lock_end(&self) -> Option<Instant> {
        self.by_token.values().map(|record| record.lock_end).min()
    }

    pub(super) fn acquisitions(&self) -> BTreeSet<(TopicIdPartition, ShareMemberId)> {
        let tokens = self.by_token.keys().filter_map(|token| token.parse::<Token>().ok());
        tokens.map(|token| (token.at, token.member_id)).collect()
    }

    /// Returns the locks that are due for renewal, and treats them as renewed. If a lock expires after all, its next renewal is refused,
    /// and the record is forgotten then.
    fn renew(&mut self, lock: Duration) -> Vec<Token> {
        let (now, work_time_max) =
            (Instant::now(), self.work_time_max.unwrap_or(lock * LOCKS_PER_WORK_TIME));
        let due = self.by_token.iter_mut().filter(|(_, record)| {
            record.lock_end < record.begun_by + work_time_max
                && record.lock_end <= now + lock - lock / RENEWALS_PER_LOCK
        });
        let renewed = due.filter_map(|(token, record)| {
            record.lock_end = now + lock;
            token.parse().ok()
        });
        renewed.collect()
    }
}
