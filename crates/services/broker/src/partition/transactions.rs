//! A leader's part in transactions: batches that need a guard, the lines they wait in, and markers.
//!
//! Guards, lines and the log change under one lock. So a marker either comes before a verified batch and voids its guard, or comes after it
//! and ends its transaction (X2).

use thalweg_log_core::{Guard, ProducerState};
use thalweg_routes::{PartitionProducers, ProducerFilter, ProducerStatus, Transaction};
use thalweg_types::{Acks, LeaderEpoch, Marker, Outcome, ProducerEpoch, ProducerId, Timestamp};
use tokio::sync::oneshot;

use super::lines::{LineBudget, ProducerLine, Ticket, TransactionalBatch};
use super::settle::Entered;
use super::waiters::AckPosition;
use super::{Checked, Partition, PartitionInner, Pending};
use crate::error::{AppendError, TransactionError};
use crate::trace::Stage;

/// The immediate result of offering a transactional batch.
#[derive(Debug)]
pub(crate) enum Offered {
    Appended(Pending),
    /// It waits in its producer's line. With a `question` it has opened the line, and the caller must start the line's task.
    Lined {
        result: oneshot::Receiver<Result<Pending, AppendError>>,
        question: Option<VerificationRequest>,
    },
}

/// A verification request for the coordinator of a batch's transaction.
#[derive(Debug)]
pub(crate) struct VerificationRequest {
    pub(crate) transaction: Transaction,
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    /// A successful verification counts only while this guard holds.
    pub(crate) guard: Guard,
}

/// The result of trying the first batch of a line.
#[derive(Debug)]
pub(crate) enum LineStep {
    /// It stays in the line until the coordinator has answered.
    Ask(VerificationRequest),
    /// It has left the line, and perhaps others with it.
    Left(Vec<(Ticket, Result<Pending, AppendError>)>),
}

/// How many records the open transactions of a partition hold back, and since when.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unstable {
    pub(crate) open_count: usize,
    /// When this replica appended the first batch of the oldest.
    pub(crate) oldest_opened_at: Option<Timestamp>,
    /// Committed records that a `read_committed` reader cannot see yet.
    pub(crate) lag_records: i64,
}

/// Whether a batch may be appended now.
enum Admitted {
    Yes { epoch: LeaderEpoch, is_verified: bool },
    Ask(VerificationRequest),
}

impl Partition {
    /// Appends a transactional batch as the leader, or puts it in its producer's line.
    pub(crate) fn offer(
        &self,
        batch: TransactionalBatch,
        budget: &LineBudget,
    ) -> Result<Offered, AppendError> {
        self.enter(|entered| {
            let producer = batch.checked.header().producer_id;
            let question = match entered.inner.lines.get_mut(producer) {
                Some(_) => None,
                None => match self.admit_transactional(&mut entered.inner, &batch, None)? {
                    Admitted::Yes { epoch, is_verified } => {
                        return entered.append(batch, epoch, is_verified).map(Offered::Appended);
                    }
                    Admitted::Ask(question) => Some(question),
                },
            };
            Ok(Offered::Lined { result: entered.inner.lines.join(batch, budget)?, question })
        })
    }

    /// Whether a batch waits in the producer's line. If none does, the line ends.
    pub(crate) fn keep_line(&self, producer: ProducerId) -> bool {
        let lines = &mut self.inner.lock().lines;
        let is_empty = lines.get_mut(producer).is_none_or(|line| line.is_empty());
        if is_empty {
            lines.remove(producer);
        }
        !is_empty
    }

    /// Tries the first batch of the producer's line. `verified` is the guard of the last successful verification, and `room` is the result
    /// of admission.
    pub(crate) fn advance_line(
        &self,
        producer: ProducerId,
        verified: Option<Guard>,
        room: Result<(), AppendError>,
    ) -> LineStep {
        self.enter(|entered| {
            let Some(mut line) = entered.inner.lines.remove(producer) else {
                return LineStep::Left(Vec::new());
            };
            let step = self.advance(entered, &mut line, verified, room);
            entered.inner.lines.put_back(producer, line);
            step
        })
    }

    fn advance(
        &self,
        entered: &mut Entered<'_>,
        line: &mut ProducerLine,
        verified: Option<Guard>,
        room: Result<(), AppendError>,
    ) -> LineStep {
        let Some((batch, ticket)) = line.take_first() else { return LineStep::Left(Vec::new()) };
        let producer_epoch = batch.checked.header().producer_epoch;
        let admitted =
            room.and_then(|()| self.admit_transactional(&mut entered.inner, &batch, verified));
        let result = match admitted {
            Ok(Admitted::Ask(question)) => {
                line.put_first(batch, ticket);
                return LineStep::Ask(question);
            }
            Ok(Admitted::Yes { epoch, is_verified }) => entered.append(batch, epoch, is_verified),
            Err(error) => Err(error),
        };
        // The producer will resend this batch. Refuse the later ones too: the cause may soon be gone, and they would overtake it.
        let behind = result.as_ref().err().and_then(refusal_of_later_batches);
        let mut results = vec![(ticket, result)];
        if let Some(error) = behind {
            let later = line.take_all(|it| it.checked.header().producer_epoch == producer_epoch);
            results.extend(later.into_iter().map(|ticket| (ticket, Err(error.clone().into()))));
        }
        LineStep::Left(results)
    }

    /// Takes the batches of the question's transaction out of their line.
    pub(crate) fn take_batches_of(&self, question: &VerificationRequest) -> Vec<Ticket> {
        let is_asked_about = |batch: &TransactionalBatch| {
            batch.checked.header().producer_epoch == question.producer_epoch
                && batch.transaction == question.transaction
        };
        let lines = &mut self.inner.lock().lines;
        lines.get_mut(question.producer_id).map_or_else(Vec::new, |it| it.take_all(is_asked_about))
    }

    /// Ends the producer's line without appending its batches.
    pub(crate) fn drop_line(&self, producer: ProducerId) {
        let line = self.inner.lock().lines.remove(producer);
        // This wakes the producers, so it happens outside the lock.
        drop(line);
    }

    /// Appends a marker as the leader, unless the log has it (X5). Either way the returned [`Pending`] waits for its commit (X4).
    pub(crate) fn append_marker(&self, marker: Marker) -> Result<Pending, AppendError> {
        self.enter(|entered| {
            entered.inner.guards.ended(&marker);
            let epoch = entered.inner.replica.admit_append(Acks::All)?;
            entered.inner.begin_epoch(&self.log)?;
            if let Some(pending) = self.pass_over_marker(&mut entered.inner, &marker)? {
                return Ok(pending);
            }
            let appended = self.log.append_marker(&marker, epoch)?;
            entered.handle_local();
            entered.settle();
            Ok(self.pending(&mut entered.inner, appended, Some(AckPosition::HighWatermark), None))
        })
    }

    /// The producers that this replica knows, in no particular order.
    pub(crate) fn producers(&self, filter: ProducerFilter) -> PartitionProducers {
        self.log.inspect(|core| {
            let states = core.producers();
            let producers = match filter {
                ProducerFilter::All => states.iter().map(status).collect(),
                ProducerFilter::Open => states
                    .open_transactions()
                    .filter_map(|(id, _)| Some(status((id, states.get(id)?))))
                    .collect(),
            };
            let offsets = core.offsets();
            let (high_watermark, last_stable_offset) =
                (offsets.high_watermark(), offsets.last_stable());
            PartitionProducers { high_watermark, last_stable_offset, producers }
        })
    }

    /// `None` unless this broker leads.
    pub(crate) fn unstable(&self) -> Option<Unstable> {
        self.is_leader().then(|| {
            self.log.inspect(|core| {
                let (offsets, open) = (core.offsets(), || core.producers().open_transactions());
                Unstable {
                    open_count: open().count(),
                    oldest_opened_at: open().next().map(|(_, open)| open.opened_at),
                    lag_records: offsets.high_watermark().records_since(offsets.last_stable()),
                }
            })
        })
    }

    /// Changes nothing but the guards.
    fn admit_transactional(
        &self,
        inner: &mut PartitionInner,
        batch: &TransactionalBatch,
        verified: Option<Guard>,
    ) -> Result<Admitted, AppendError> {
        let TransactionalBatch { checked, condition, transaction } = batch;
        let header = checked.header();
        let epoch = inner.replica.admit_append(Acks::All)?;
        inner.begin_epoch(&self.log)?;
        self.admit_client(inner, header, epoch)?;
        if let Some(condition) = condition {
            self.admit(inner, condition, epoch, header)?;
        }
        let is_verified = verified.is_some_and(|guard| inner.guards.holds(guard, header, epoch));
        if is_verified
            || !self.log.needs_verification(&checked.produced, epoch, transaction.protocol)?
        {
            return Ok(Admitted::Yes { epoch, is_verified });
        }
        let guard = inner.guards.note(header, epoch).map_err(TransactionError::from)?;
        self.admit_sequence(header)?;
        Ok(Admitted::Ask(VerificationRequest {
            transaction: transaction.clone(),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            guard,
        }))
    }
}

impl Entered<'_> {
    fn append(
        &mut self,
        batch: TransactionalBatch,
        epoch: LeaderEpoch,
        is_verified: bool,
    ) -> Result<Pending, AppendError> {
        let Checked { batch: bytes, produced, timeline, .. } = batch.checked;
        let (partition, protocol) = (self.partition, batch.transaction.protocol);
        let appended =
            partition.log.append_in_transaction(bytes, &produced, epoch, protocol, is_verified)?;
        if is_verified {
            self.inner.guards.opened(&produced.header);
        }
        self.handle_local();
        self.settle();
        let timeline = timeline.inspect(|timeline| timeline.reach(Stage::Appended));
        Ok(partition.pending(&mut self.inner, appended, Some(AckPosition::HighWatermark), timeline))
    }
}

/// `None` if the refusal says nothing about the batches behind, or if they would not be sent again.
fn refusal_of_later_batches(error: &AppendError) -> Option<TransactionError> {
    let code = error.code();
    let is_sent_again = code.is_retriable() && code.outcome() == Outcome::NotApplied;
    is_sent_again.then(|| TransactionError::Behind { code, reason: error.to_string().into() })
}

fn status((id, state): (ProducerId, &ProducerState)) -> ProducerStatus {
    ProducerStatus {
        id,
        epoch: state.epoch,
        last_sequence: state.last_sequence(),
        last_timestamp: state.last_timestamp(),
        coordinator_epoch: state.coordinator_epoch(),
        transaction_start: state.open.map(|open| open.first_offset),
    }
}
