//! Keeps the producers and request ids of all replicas within `broker.producer_state_bytes_max`.
//!
//! A request id is never forgotten early. When memory is short, a leader refuses new ones instead. A partition may take another id while it
//! holds less than is still free: with 100 MiB, one busy partition stops at 50 and three at 25 each, so a quiet one always finds room.
//!
//! A producer cannot be refused safely, because its next batch could then overtake its first (R16). So producers may fill half of the budget,
//! and beyond that those are forgotten that have been silent for longest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_env::Clock;
use thalweg_log_core::{PRODUCER_BYTES, REQUEST_ID_BYTES};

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
    /// As last counted, plus the ids that this broker has admitted since.
    used_bytes: AtomicU64,
}

/// Of all replicas.
#[derive(Default)]
struct Counts {
    producers: u64,
    request_ids: u64,
}

impl ProducerBudget {
    pub(crate) fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(Self { bytes_max, used_bytes: AtomicU64::new(0) })
    }

    /// Books a new id for a partition that has `own_count` already.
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
            let (counts, forgotten) = blocking(move || budget.count(&hosted, &*clock)).await;
            metrics.producers.set(counts.producers.cast_signed());
            metrics.request_ids.set(counts.request_ids.cast_signed());
            metrics.producers_forgotten.inc_by(forgotten);
            interval = if counts.request_ids > 0 { BUSY_INTERVAL } else { IDLE_INTERVAL };
        }
    }

    /// Also returns how many producers it has forgotten for lack of memory.
    fn count(&self, hosted: &Hosted, clock: &dyn Clock) -> (Counts, u64) {
        let (partitions, now) = (hosted.all(), clock.agreed());
        let expire = |silence_ms| {
            let mut counts = Counts::default();
            for log in partitions.iter().map(|partition| partition.log()) {
                log.expire_producers(silence_ms, now);
                log.inspect(|core| {
                    counts.producers += core.producers().len() as u64;
                    counts.request_ids += core.producers().requests().len() as u64;
                });
            }
            counts
        };
        let (mut counts, half) = (expire(None), self.bytes_max / 2);
        let before = counts.producers;
        for silence_ms in SILENCES_MS {
            if counts.producers * PRODUCER_BYTES > half {
                counts = expire(Some(silence_ms));
            }
        }
        let used_bytes =
            (counts.producers * PRODUCER_BYTES).min(half) + counts.request_ids * REQUEST_ID_BYTES;
        self.used_bytes.store(used_bytes, Ordering::Relaxed);
        let forgotten = before.saturating_sub(counts.producers);
        (counts, forgotten)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_env::{SimClock, SystemClock};
    use thalweg_record::BatchBuilder;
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
            let (counts, forgotten) = budget.count(&fixture.events.hosted, &clock);
            (counts.producers, forgotten)
        };
        let [short, enough] = [19, 20].map(|count| ProducerBudget::new(count * PRODUCER_BYTES));
        clock.advance_ms(4 * 60_000);
        assert_eq!(count(&short), (10, 0));
        assert_eq!(short.admit_request(0), Ok(()), "producers leave half to request ids");
        clock.advance_ms(10 * 60_000);
        assert_eq!(count(&enough), (10, 0));
        assert_eq!(count(&short), (0, 10));
    }
}
