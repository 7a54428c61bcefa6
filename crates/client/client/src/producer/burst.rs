//! Many records in a row, written into open batches that are borrowed from the producer.

use std::marker::PhantomData;
use std::sync::Arc;

use thalweg_client_core::producer::Loan;
use thalweg_types::{PartitionIndex, Timestamp, TopicName};

use super::admit::Obstacle;
use super::delivery::Ticket;
use super::encode::Prepared;
use super::{Delivery, Scope, Shared};
use crate::cluster::wall_clock;
use crate::{Error, Outgoing};

/// Records that share one reading of the clock.
const RECORDS_PER_CLOCK: u32 = 256;

/// A run of records from one thread. It takes the producer's lock only when a batch opens or fills, and reads the clock once in 256
/// records.
///
/// Its open batches, and later batches of their partitions, are not sent until it is dropped. So keep it short, and drop it before you
/// wait for anything. It is not `Send`, which prevents that mistake in spawned tasks.
#[derive(derive_more::Debug)]
#[debug("Burst")]
pub struct Burst<'a> {
    shared: &'a Shared,
    scope: Scope,
    topics: Vec<Borrowed>,
    now: Timestamp,
    records_until_clock: u32,
    not_send: PhantomData<*const ()>,
}

/// The open batches of one topic.
struct Borrowed {
    name: TopicName,
    /// By partition.
    batches: Vec<Option<Box<Batch>>>,
    sticky: Option<PartitionIndex>,
}

struct Batch {
    loan: Loan,
    ticket: Arc<Ticket>,
}

impl<'a> Burst<'a> {
    pub(super) fn new(shared: &'a Shared, scope: Scope) -> Self {
        let (topics, now) = (Vec::new(), Timestamp::NONE);
        Self { shared, scope, topics, now, records_until_clock: 0, not_send: PhantomData }
    }

    /// As [`Producer::try_send`](crate::Producer::try_send).
    ///
    /// # Errors
    /// The same. If the memory is full, drop the burst and go on with `send`, which waits.
    #[inline]
    pub fn send<K: 'static, V: 'static>(
        &mut self,
        record: Outgoing<'_, K, V>,
    ) -> Result<Delivery, Error> {
        if self.records_until_clock == 0 {
            (self.now, self.records_until_clock) = (wall_clock(), RECORDS_PER_CLOCK);
        }
        self.records_until_clock -= 1;
        let (shared, now) = (self.shared, self.now);
        shared.encode(
            &record,
            || now,
            |record| self.place(record).map_err(|obstacle| shared.explain(obstacle, record.topic)),
        )
    }

    fn place(&mut self, record: &Prepared<'_>) -> Result<Delivery, Obstacle> {
        let Some(topic) = self.topics.iter_mut().find(|topic| topic.name == *record.topic) else {
            return self.place_under_lock(record, None);
        };
        let chosen = self.shared.choose(record, topic.batches.len());
        let slot = chosen.or(topic.sticky).and_then(|partition| topic.slot(partition));
        if let Some(Some(batch)) = slot
            && let Some(position) = batch.loan.push(&record.entry)
        {
            return Ok(Delivery::new(&batch.ticket, position, record.entry.timestamp));
        }
        let full = slot.and_then(Option::take).map(|batch| batch.loan);
        self.place_under_lock(&Prepared { partition: chosen, ..*record }, full)
    }

    /// Places the record as `try_send` does, and borrows the batch that it went to.
    #[cold]
    fn place_under_lock(
        &mut self,
        record: &Prepared<'_>,
        full: Option<Loan>,
    ) -> Result<Delivery, Obstacle> {
        let mut state = self.shared.state.lock();
        full.into_iter().for_each(|loan| state.accumulator.give_back(loan));
        let delivery = self.shared.place(&mut state, record, self.scope)?;
        let accumulator = &mut state.accumulator;
        let key = accumulator.topic(record.topic.as_str()).expect("a record was just placed there");
        let known = self.topics.iter().position(|topic| topic.name == *record.topic);
        let position = known.unwrap_or_else(|| {
            let batches = (0..accumulator.partition_count(key)).map(|_| None).collect();
            self.topics.push(Borrowed { name: record.topic.clone(), batches, sticky: None });
            self.topics.len() - 1
        });
        let (topic, partition) = (&mut self.topics[position], delivery.partition().partition);
        topic.sticky = accumulator.sticky_partition(key);
        if let Some(slot) = topic.slot(partition) {
            let loan = accumulator.lend(key, partition);
            let batch =
                loan.map(|loan| Box::new(Batch { loan, ticket: Arc::clone(delivery.ticket()) }));
            if let Some(earlier) = std::mem::replace(slot, batch) {
                accumulator.give_back(earlier.loan);
            }
        }
        Ok(delivery)
    }
}

impl Borrowed {
    #[inline]
    fn slot(&mut self, partition: PartitionIndex) -> Option<&mut Option<Box<Batch>>> {
        self.batches.get_mut(usize::try_from(partition.0).ok()?)
    }
}

impl Drop for Burst<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        for batch in self.topics.drain(..).flat_map(|topic| topic.batches).flatten() {
            state.accumulator.give_back(batch.loan);
        }
        drop(state);
        self.shared.work.notify_one();
    }
}
