//! The records that a stream's worker holds: how many more it may get, and which locks the gateway renews for it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{Ack, AckKind, Holder, Leaders as _, Settlement, ShareCall};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout};

use super::RECORDS_MAX;
use super::token::Token;
use crate::convert;
use crate::groups::share::config;
use crate::pace::Pace;
use crate::shared::Shared;

const PACED_UNSETTLED_DEFAULT: u32 = 1_000;
/// With the default lock, this is as long as a Kafka consumer may take between two polls.
const LOCKS_PER_WORK_TIME: u32 = 10;
const WORK_TIME_MS_MAX: u32 = 86_400_000;
/// A lock is renewed so often within its time, which leaves room for a slow answer or a new leader.
const RENEWALS_PER_LOCK: u32 = 3;
/// Between two looks for locks to renew, however long they are: the group's config can change.
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Holds {
    unsettled_max: u32,
    pace: Option<Pace>,
    /// Of the stream's limit.
    left: u64,
    /// `None`: it follows the group's lock time.
    work_time_max: Option<Duration>,
    by_token: HashMap<String, Hold>,
    deliveries: u64,
}

struct Hold {
    /// Its place among the stream's deliveries.
    number: u64,
    /// The worker may have begun it as late as this.
    begun_by: Instant,
    lock_end: Instant,
}

/// Renews the locks of the records that the worker may still be at. It never returns.
pub(super) async fn keep_locks(shared: &Shared, group: &GroupId, holds: &Mutex<Holds>) {
    loop {
        let config = config(shared, group.as_str());
        let lock = Duration::from_millis(config.lock_ms);
        let due = if config.may_renew { holds.lock().renew(lock) } else { Vec::new() };
        let renewal = |&Token { at, offset, holder }: &Token| {
            let acks = vec![Ack { first: offset, last: offset, kind: AckKind::Renew }];
            Settlement { at, holder, acks, parting: None }
        };
        let settlements = due.iter().map(renewal).collect();
        let call = ShareCall { group: group.clone(), settlements, take: None };
        // One silent leader must not hold up the next renewals at the others.
        if !due.is_empty()
            && let Ok(answer) =
                timeout(lock / RENEWALS_PER_LOCK, shared.broker.routed().share(call)).await
        {
            let mut holds = holds.lock();
            for (token, result) in due.iter().zip(answer.settled) {
                if result.is_err_and(|it| it.code == ErrorCode::InvalidRecordState) {
                    holds.by_token.remove(&token.to_string());
                }
            }
        }
        sleep((lock / RENEWALS_PER_LOCK / 4).min(LOOK_PAUSE_MAX)).await;
    }
}

impl Holds {
    pub(super) fn new(start: &proto::ReceiveStart) -> Result<Self, Error> {
        let unsettled_max =
            match convert::at_most("max_unsettled", start.max_unsettled, RECORDS_MAX)? {
                0 if start.paced => PACED_UNSETTLED_DEFAULT,
                count => count.max(1),
            };
        let work_ms =
            convert::at_most("work_time_max_ms", start.work_time_max_ms, WORK_TIME_MS_MAX)?;
        Ok(Self {
            unsettled_max,
            pace: start.paced.then(Pace::default),
            left: if start.limit == 0 { u64::MAX } else { start.limit },
            work_time_max: (work_ms > 0).then(|| Duration::from_millis(work_ms.into())),
            by_token: HashMap::new(),
            deliveries: 0,
        })
    }

    pub(super) fn add(&mut self, response: &proto::ReceiveResponse) {
        let now = Instant::now();
        let lock_end = now + Duration::from_millis(response.lock_ms.into());
        self.left = self.left.saturating_sub(response.deliveries.len() as u64);
        for delivery in &response.deliveries {
            self.deliveries += 1;
            let hold = Hold { number: self.deliveries, begun_by: now, lock_end };
            self.by_token.insert(delivery.token.clone(), hold);
        }
    }

    pub(super) fn settle(&mut self, settlements: &[proto::Settlement], lock: Duration) {
        let (now, before, mut first) = (Instant::now(), self.by_token.len(), u64::MAX);
        for settlement in settlements {
            match settlement.verdict() {
                proto::Verdict::Unspecified => {}
                proto::Verdict::Renew => {
                    if let Some(hold) = self.by_token.get_mut(&settlement.token) {
                        (hold.begun_by, hold.lock_end) = (now, now + lock);
                    }
                }
                _ => {
                    let settled = self.by_token.remove(&settlement.token);
                    first = settled.map_or(first, |hold| first.min(hold.number));
                }
            }
        }
        // The later ones may have waited for it.
        let later = self.by_token.values_mut().filter(|hold| hold.number > first);
        later.for_each(|hold| hold.begun_by = now);
        if let Some(pace) = &mut self.pace {
            pace.finish(before - self.by_token.len());
        }
    }

    /// How many more records the worker may get.
    pub(super) fn room(&mut self) -> u32 {
        let now = Instant::now();
        self.by_token.retain(|_, hold| hold.lock_end > now);
        let held_max = self.pace.as_ref().map_or(usize::MAX, Pace::held_max);
        let free = held_max.min(self.unsettled_max as usize).saturating_sub(self.by_token.len());
        (free as u64).min(self.left) as u32
    }

    /// `None` if the worker holds nothing.
    pub(super) fn first_lock_end(&self) -> Option<Instant> {
        self.by_token.values().map(|hold| hold.lock_end).min()
    }

    pub(super) fn grants(&self) -> BTreeSet<(TopicIdPartition, Holder)> {
        let tokens = self.by_token.keys().filter_map(|token| token.parse::<Token>().ok());
        tokens.map(|token| (token.at, token.holder)).collect()
    }

    /// The locks that are due. They count as renewed, because one that is not is refused the next time.
    fn renew(&mut self, lock: Duration) -> Vec<Token> {
        let (now, work_time_max) =
            (Instant::now(), self.work_time_max.unwrap_or(lock * LOCKS_PER_WORK_TIME));
        let due = self.by_token.iter_mut().filter(|(_, hold)| {
            hold.lock_end < hold.begun_by + work_time_max
                && hold.lock_end <= now + lock - lock / RENEWALS_PER_LOCK
        });
        let renewed = due.filter_map(|(token, hold)| {
            hold.lock_end = now + lock;
            token.parse().ok()
        });
        renewed.collect()
    }
}
