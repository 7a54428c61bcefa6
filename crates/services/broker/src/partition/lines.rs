//! Transactional batches that wait for their coordinator: one line for each producer of a partition, and the memory of all lines.
//!
//! A line exists exactly as long as its task (`crate::transactions::verification`): the batch that opens a line starts the task, and the
//! task ends when it finds the line empty.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use thalweg_routes::Transaction;
use thalweg_types::ProducerId;
use tokio::sync::oneshot;

use super::{Checked, Condition, Pending};
use crate::error::{AppendError, TransactionError};

/// Limit for all lines of a broker. It is half of what a gateway buffers for one broker, which leaves the other half for other batches.
const BROKER_BYTES_MAX: usize = 64 << 20;

/// Limit for one line, so that one producer cannot use up the broker's budget. The first batch is accepted whatever its size.
const LINE_BYTES_MAX: usize = 16 << 20;

/// A smaller batch is charged this much, which limits the number of waiting batches and of verification requests.
const BATCH_BYTES_MIN: usize = 4_096;

/// A checked batch of a transaction.
#[derive(Debug)]
pub(crate) struct TransactionalBatch {
    pub(crate) checked: Checked,
    pub(crate) condition: Option<Condition>,
    pub(crate) transaction: Transaction,
}

/// The lines of one partition.
#[derive(Debug, Default)]
pub(super) struct Lines(BTreeMap<ProducerId, ProducerLine>);

#[derive(Debug, Default)]
pub(super) struct ProducerLine {
    batches: VecDeque<(TransactionalBatch, Ticket)>,
    bytes: usize,
}

/// The channel for a waiting batch's result, and the batch's share of the budget.
#[derive(Debug)]
pub(crate) struct Ticket {
    result: oneshot::Sender<Result<Pending, AppendError>>,
    share: BudgetShare,
}

/// A part of the budget, returned when it is dropped.
#[derive(Debug)]
struct BudgetShare {
    budget: LineBudget,
    batch_bytes: usize,
}

/// Memory of all lines of a broker. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct LineBudget(Arc<BudgetUsage>);

#[derive(Debug, Default)]
struct BudgetUsage {
    bytes: AtomicUsize,
    batches: AtomicUsize,
}

impl Lines {
    pub(super) fn get_mut(&mut self, producer: ProducerId) -> Option<&mut ProducerLine> {
        self.0.get_mut(&producer)
    }

    /// Puts a batch behind its producer's others. If the receiver is closed without a result, the batch was not appended.
    pub(super) fn join(
        &mut self,
        batch: TransactionalBatch,
        budget: &LineBudget,
    ) -> Result<oneshot::Receiver<Result<Pending, AppendError>>, TransactionError> {
        let (producer, bytes) = (batch.checked.header().producer_id, batch.checked.batch.len());
        let line_bytes = self.0.get(&producer).map_or(0, |line| line.bytes);
        if line_bytes > 0 && line_bytes + charge(bytes) > LINE_BYTES_MAX {
            let of = "for each producer and partition";
            return Err(TransactionError::Crowded { bytes_max: LINE_BYTES_MAX, of });
        }
        let share = budget.take(bytes)?;
        let (result, receiver) = oneshot::channel();
        let line = self.0.entry(producer).or_default();
        line.bytes += charge(bytes);
        line.batches.push_back((batch, Ticket { result, share }));
        Ok(receiver)
    }

    pub(super) fn remove(&mut self, producer: ProducerId) -> Option<ProducerLine> {
        self.0.remove(&producer)
    }

    /// Undoes [`Self::remove`].
    pub(super) fn put_back(&mut self, producer: ProducerId, line: ProducerLine) {
        self.0.insert(producer, line);
    }
}

impl ProducerLine {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn put_first(&mut self, batch: TransactionalBatch, ticket: Ticket) {
        self.bytes += charge(ticket.batch_bytes());
        self.batches.push_front((batch, ticket));
    }

    pub(super) fn take_first(&mut self) -> Option<(TransactionalBatch, Ticket)> {
        let (batch, ticket) = self.batches.pop_front()?;
        self.bytes -= charge(ticket.batch_bytes());
        Some((batch, ticket))
    }

    /// Removes every batch that `is_refused`, wherever it is in the line.
    pub(super) fn take_all(
        &mut self,
        is_refused: impl Fn(&TransactionalBatch) -> bool,
    ) -> Vec<Ticket> {
        let batches = std::mem::take(&mut self.batches).into_iter();
        let (refused, kept): (VecDeque<_>, _) = batches.partition(|(batch, _)| is_refused(batch));
        self.batches = kept;
        self.bytes = self.batches.iter().map(|(_, ticket)| charge(ticket.batch_bytes())).sum();
        refused.into_iter().map(|(_, ticket)| ticket).collect()
    }
}

impl Ticket {
    pub(crate) fn batch_bytes(&self) -> usize {
        self.share.batch_bytes
    }

    /// Call without holding the partition's lock.
    pub(crate) fn answer(self, result: Result<Pending, AppendError>) {
        drop(self.share);
        // The producer may have stopped waiting.
        let _ = self.result.send(result);
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.budget.0.bytes.fetch_sub(charge(self.batch_bytes), Ordering::Relaxed);
        self.budget.0.batches.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LineBudget {
    /// Batches that wait now.
    pub(crate) fn batch_count(&self) -> usize {
        self.0.batches.load(Ordering::Relaxed)
    }

    fn take(&self, bytes: usize) -> Result<BudgetShare, TransactionError> {
        let more = |used: usize| Some(used + charge(bytes)).filter(|sum| *sum <= BROKER_BYTES_MAX);
        self.0.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, more).map_err(|_| {
            TransactionError::Crowded { bytes_max: BROKER_BYTES_MAX, of: "for each broker" }
        })?;
        self.0.batches.fetch_add(1, Ordering::Relaxed);
        Ok(BudgetShare { budget: self.clone(), batch_bytes: bytes })
    }
}

fn charge(batch_bytes: usize) -> usize {
    batch_bytes.max(BATCH_BYTES_MIN)
}
