//! Keeps the producers and request ids of all replicas within `broker.producer_state_bytes_max`.
//!
//! A request id is never forgotten before its expiry. When memory is short, a leader refuses new ones instead. A partition may take another
//! id while it holds less than is still free: with 100 MiB, one busy partition stops at 50 and three at 25 each, so a quiet one finds room.
//!
//! Overdue ids do not count for that. They may fill half of what is free, which leaves room for the writes until the next count, and for
//! snapshots. Beyond that the partitions that have most of them forget their oldest, so a busy topic does not cost a quiet one its ids.
//!
//! A producer cannot be refused safely, because its next batch could then overtake its first (R16). So producers may fill half of the budget,
//! and beyond that those are forgotten that have been silent for longest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_env::Clock;
use thalweg_log_core::{Grace, PRODUCER_BYTES, REQUEST_ID_BYTES};

use crate::blocking::blocking;
use crate::error::RequestIdError;
use crate::hosting::Hosted;
use crate::metrics::Metrics;

/// Time between two counts while there are request ids, and while there are none.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// The silences after which producers are forgotten, until the others fit. The last is well beyond the two minutes for which Kafka's
/// producers retry by default.
const SILENCES_MS: [i64; 4] = [6 * 3_600_000, 3_600_000, 15 * 60_000, 5 * 60_000];

#[derive(Debug)]
pub(crate) struct ProducerBudget {
    bytes_max: u64,
    grace_ms: i64,
    /// Without overdue ids. As last counted, plus the ids that this broker has admitted since.
    used_bytes: AtomicU64,
}

/// Of all replicas.
#[derive(Default)]
struct Counts {
    producers: u64,
    request_ids: u64,
    /// For lack of memory, in this count.
    producers_forgotten: u64,
    request_ids_forgotten: u64,
}

impl ProducerBudget {
    pub(crate) fn new(bytes_max: u64, grace_ms: i64) -> Arc<Self> {
        Arc::new(Self { bytes_max, grace_ms, used_bytes: AtomicU64::new(0) })
    }

    /// Books a new id for a partition that has `own_count` already, besides overdue ones.
    pub(crate) fn admit_request(&self, own_count: usize) -> Result<(), RequestIdError> {
        let free_bytes = self.bytes_max.saturating_sub(self.used_bytes.load(Ordering::Relaxed));
        if own_count as u64 * REQUEST_ID_BYTES >= free_bytes {
            return Err(RequestIdError::NoMemory { own_count, bytes_max: self.bytes_max });
        }
        self.used_bytes.fetch_add(REQUEST_ID_BYTES, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) async fn keep(
        self: Arc<Self>,
        hosted: Arc<Hosted>,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) {
        let mut interval = BUSY_INTERVAL;
        loop {
            tokio::time::sleep(interval).await;
            let (budget, hosted, clock) =
                (Arc::clone(&self), Arc::clone(&hosted), Arc::clone(&clock));
            let counts = blocking(move || budget.count(&hosted, &*clock)).await;
            metrics.producers.set(counts.producers.cast_signed());
            metrics.request_ids.set(counts.request_ids.cast_signed());
            metrics.producers_forgotten.inc_by(counts.producers_forgotten);
            metrics.request_ids_forgotten.inc_by(counts.request_ids_forgotten);
            interval = if counts.request_ids > 0 { BUSY_INTERVAL } else { IDLE_INTERVAL };
        }
    }

    /// Forgets what is too old or too much.
    fn count(&self, hosted: &Hosted, clock: &dyn Clock) -> Counts {
        let (partitions, now) = (hosted.all(), clock.agreed());
        let logs = || partitions.iter().map(|partition| partition.log());
        let grace = Grace { ms: self.grace_ms, ..Grace::MAX };
        let (mut counts, mut overdue) = (Counts::default(), Vec::new());
        for log in logs() {
            log.expire_requests(now, grace);
            log.inspect(|core| {
                counts.producers += core.producers().len() as u64;
                counts.request_ids += core.producers().requests().len() as u64;
                overdue.push(core.producers().requests().overdue_count() as u64);
            });
        }
        let (before, half) = (counts.producers, self.bytes_max / 2);
        for silence_ms in SILENCES_MS {
            if counts.producers * PRODUCER_BYTES > half {
                logs().for_each(|log| log.expire_producers(silence_ms, now));
                counts.producers =
                    logs().map(|log| log.inspect(|core| core.producers().len() as u64)).sum();
            }
        }
        counts.producers_forgotten = before.saturating_sub(counts.producers);
        let used_bytes = (counts.producers * PRODUCER_BYTES).min(half)
            + (counts.request_ids - overdue.iter().sum::<u64>()) * REQUEST_ID_BYTES;
        self.used_bytes.store(used_bytes, Ordering::Relaxed);
        let room = self.bytes_max.saturating_sub(used_bytes) / 2 / REQUEST_ID_BYTES;
        if let Some(share) = fair_share(&mut overdue, room) {
            let grace = Grace { count_max: share as usize, ..grace };
            logs().for_each(|log| log.expire_requests(now, grace));
            counts.request_ids_forgotten = overdue.iter().map(|it| it.saturating_sub(share)).sum();
            counts.request_ids -= counts.request_ids_forgotten;
        }
        counts
    }
}

/// The most that each may keep, so that all fit into `room`. `None` if they fit as they are.
fn fair_share(counts: &mut [u64], mut room: u64) -> Option<u64> {
    counts.sort_unstable();
    for (place, count) in counts.iter().enumerate() {
        let share = room / (counts.len() - place) as u64;
        if *count > share {
            return Some(share);
        }
        room -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use thalweg_env::{SimClock, SystemClock};
    use thalweg_record::{BatchBuilder, REQUEST_ID_GRACE_MS_MAX, RequestId};
    use thalweg_types::{Acks, CompressionType, ProducerEpoch, ProducerId, Sequence};

    use super::*;
    use crate::append::check;
    use crate::fixture::{Fixture, RULES};

    #[test]
    fn producers_beyond_their_half_are_forgotten_early_but_not_within_five_minutes() {
        let (fixture, clock) = (Fixture::stepped(), SimClock::new(SystemClock::new().now()));
        let partition = fixture.leading();
        for id in 0..10 {
            let builder = BatchBuilder::new(CompressionType::None);
            let mut builder = builder.producer(ProducerId(id), ProducerEpoch(0), Sequence::ZERO);
            builder.push(clock.now(), None, None, &[]).unwrap();
            let checked = check(RULES, builder.finish().unwrap()).unwrap();
            partition.append(checked.batch, &checked.produced, Acks::Leader, None, None).unwrap();
        }
        let count = |budget: &ProducerBudget| {
            let counts = budget.count(&fixture.events.hosted, &clock);
            (counts.producers, counts.producers_forgotten)
        };
        let [short, enough] = [19, 20].map(|count| ProducerBudget::new(count * PRODUCER_BYTES, 0));
        clock.advance_ms(4 * 60_000);
        assert_eq!(count(&short), (10, 0));
        assert_eq!(short.admit_request(0), Ok(()), "producers leave half to request ids");
        clock.advance_ms(10 * 60_000);
        assert_eq!(count(&enough), (10, 0));
        assert_eq!(count(&short), (0, 10));
    }

    #[test]
    fn overdue_ids_stay_for_a_day_unless_memory_is_short() {
        let (fixture, clock) = (Fixture::stepped(), SimClock::new(SystemClock::new().now()));
        let partition = fixture.leading();
        let id = |hash| RequestId::new(hash, clock.now().saturating_add_ms(5 * 60_000));
        for hash in 0..20 {
            let (id, epoch, sequence) = id(hash).to_producer();
            let mut builder =
                BatchBuilder::new(CompressionType::None).producer(id, epoch, sequence);
            builder.push(clock.now(), None, None, &[]).unwrap();
            let checked = check(RULES, builder.finish().unwrap()).unwrap();
            partition.append(checked.batch, &checked.produced, Acks::Leader, None, None).unwrap();
        }
        let count = |budget: &ProducerBudget| {
            let counts = budget.count(&fixture.events.hosted, &clock);
            (counts.request_ids, counts.request_ids_forgotten)
        };
        let [short, enough] = [16, 40]
            .map(|count| ProducerBudget::new(count * REQUEST_ID_BYTES, REQUEST_ID_GRACE_MS_MAX));
        clock.advance_ms(4 * 60_000);
        assert_eq!(count(&short), (20, 0));
        assert!(short.admit_request(0).is_err());
        clock.advance_ms(23 * 3_600_000);
        assert_eq!(count(&enough), (20, 0));
        assert_eq!(count(&short), (8, 12));
        assert_eq!(short.admit_request(0), Ok(()), "overdue ids keep no new one out");
        let is_known =
            |hash| partition.log().inspect(|it| it.producers().requests().get(id(hash)).is_some());
        assert_eq!([11, 12].map(is_known), [false, true]);
        clock.advance_ms(2 * 3_600_000);
        assert_eq!(count(&enough), (0, 0));
    }

    #[test]
    fn the_busiest_partitions_give_way_first() {
        assert_eq!(fair_share(&mut [900, 10, 300], 1_210), None);
        assert_eq!(fair_share(&mut [900, 10, 300], 1_000), Some(690));
        assert_eq!(fair_share(&mut [900, 10, 300], 110), Some(50));
        assert_eq!(fair_share(&mut [900, 10, 300], 0), Some(0));
    }
}
