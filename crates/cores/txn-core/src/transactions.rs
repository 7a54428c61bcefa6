//! All transactional ids of one partition: the inputs, and which rule gets each call.

mod add;
mod deadlines;
mod describe;
mod end;
mod init;
mod markers;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use thalweg_types::{CoordinatorEpoch, Moment, Timestamp, TransactionalId};

use crate::config::{ID_BYTES_MAX, TransactionConfig};
use crate::effects::{Effects, Event, Now, Order, Token};
use crate::record::Record;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::response::Response;
use crate::stock::Stock;
use crate::table::{Entry, Table};
use crate::transaction::{Producer, State, Transaction};
use crate::waiting::{Waiter, Waiting};

/// The transactional ids of one partition of `__transaction_state`, under one coordinator epoch.
///
/// Two cores are equal if they will act alike: the comparison leaves out the [`Totals`] and assumes the same config.
#[derive(Debug, Clone)]
pub struct Transactions {
    config: Arc<TransactionConfig>,
    coordinator_epoch: CoordinatorEpoch,
    table: Table,
    waiting: Waiting,
    stock: Stock,
    totals: Totals,
    last_evicted: Vec<(TransactionalId, State)>,
}

/// Counts for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    pub ids: usize,
    pub ongoing: usize,
    /// Transactions that are decided and wait for markers.
    pub ending: usize,
    /// Markers that are not committed yet.
    pub markers: usize,
    pub waiting_calls: usize,
    /// Of the oldest transaction that is ongoing or ending.
    pub oldest_started_at: Option<Timestamp>,
    pub totals: Totals,
}

/// Counters since the core was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    pub commits: u64,
    /// For any reason.
    pub aborts: u64,
    /// Aborts because of a timeout.
    pub timeouts: u64,
    pub failed_markers: u64,
    pub expired_ids: u64,
    /// Idle ids that had to make room for new ones.
    pub replaced_ids: u64,
}

/// The time of one input, and the effects collected while it is handled.
struct Step {
    now: Now,
    effects: Effects,
    evicted: Vec<(TransactionalId, State)>,
}

impl Transactions {
    /// `coordinator_epoch` is that of this assignment. Markers carry it.
    pub fn new(config: TransactionConfig, coordinator_epoch: CoordinatorEpoch) -> Self {
        Self {
            config: Arc::new(config),
            coordinator_epoch,
            table: Table::default(),
            waiting: Waiting::default(),
            stock: Stock::default(),
            totals: Totals::default(),
            last_evicted: Vec::new(),
        }
    }

    // ---- Inputs ----

    /// Takes in a stored record, in the order of the log. Only the last record of an id matters.
    pub fn replay(&mut self, record: Record) {
        match record.transaction {
            Some(transaction) => self.table.put(record.id, Entry::new(transaction, None)),
            None => drop(self.table.remove(&record.id)),
        }
    }

    /// The replay is over. Sets all deadlines, and orders the markers of every decided transaction again.
    pub fn start(&mut self, now: Now) -> Effects {
        let mut step = Step::new(now);
        let ids: Vec<TransactionalId> = self.table.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            let Some(Entry { transaction, .. }) = self.table.remove(&id) else { continue };
            let due = self.due_of(&id, &transaction, now);
            self.table.put(id.clone(), Entry::new(transaction, due));
            self.order_markers(&mut step, &id);
        }
        self.finish(step)
    }

    /// Decides a call. Its answer is among these effects or, if it has to wait, among later ones.
    pub fn handle(&mut self, token: Token, request: Request, now: Now) -> Effects {
        let mut step = Step::new(now);
        let until = now.moment.saturating_add_ms(self.config.wait_ms_max);
        self.serve(&mut step, token, request, until);
        self.finish(step)
    }

    /// Takes the result of an order.
    pub fn handle_event(&mut self, event: Event, now: Now) -> Effects {
        let mut step = Step::new(now);
        match event {
            Event::Marker(order, outcome) => self.settle_marker(&mut step, &order, outcome),
            Event::ProducerIds { first, count } => {
                self.stock.receive(first, count);
                for id in self.waiting.ids() {
                    self.wake(&mut step, &id);
                }
            }
            Event::NoProducerIds => self.stock.pause_until(self.retry_at(now)),
        }
        self.finish(step)
    }

    /// To be called when [`next_deadline`](Self::next_deadline) has come; at another time it does no harm.
    pub fn handle_deadline(&mut self, now: Now) -> Effects {
        let mut step = Step::new(now);
        self.meet_deadlines(&mut step);
        self.finish(step)
    }

    pub fn next_deadline(&self) -> Option<Moment> {
        [self.table.next_due(), self.waiting.next_due(), self.stock.next_due()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Nobody waits for this answer any more.
    pub fn cancel(&mut self, token: Token) {
        self.waiting.remove(token);
    }

    // ---- Accessors ----

    /// The id's state, including decisions that are not stored yet.
    pub fn get(&self, id: &TransactionalId) -> Option<&Transaction> {
        self.table.get(id).map(|entry| &entry.transaction)
    }

    /// The same for all ids, in their order.
    pub fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.table.iter().map(|(id, entry)| (id, &entry.transaction))
    }

    /// The ids that the last input evicted to make room for new ones, each with its last state. For the operator's log.
    pub fn last_evicted(&self) -> &[(TransactionalId, State)] {
        &self.last_evicted
    }

    /// Looks at every id, so call it only now and then.
    pub fn counts(&self) -> Counts {
        let open = || self.table.iter().filter(|(_, entry)| !entry.transaction.state.is_idle());
        let ongoing = open().filter(|(_, entry)| entry.transaction.state == State::Ongoing).count();
        Counts {
            ids: self.table.len(),
            ongoing,
            ending: open().count() - ongoing,
            markers: open().map(|(_, entry)| entry.markers.len()).sum(),
            waiting_calls: self.waiting.len(),
            oldest_started_at: open().map(|(_, entry)| entry.transaction.started_at).min(),
            totals: self.totals,
        }
    }

    // ---- Helpers ----

    /// Answers the call, or lets it wait until `until`.
    fn serve(&mut self, step: &mut Step, token: Token, request: Request, until: Moment) {
        let response = match (self.decide(step, &request), request.id()) {
            (Ok(response), _) => response,
            (Err(refusal), Some(id))
                if refusal.is_worth_waiting() && self.waiting.len() < self.config.waiting_max =>
            {
                return self.waiting.push(id.clone(), Waiter { token, request, refusal, until });
            }
            (Err(refusal), _) => Response::of_refusal(&request, &refusal),
        };
        step.effects.answers.push((token, response));
    }

    fn decide(&mut self, step: &mut Step, request: &Request) -> Result<Response, Refusal> {
        request.id().map_or(Ok(()), check_id)?;
        Ok(match request {
            Request::InitProducer(init) => Response::InitProducer(Ok(self.init(step, init)?)),
            Request::AddPartitions(add) if add.verify_only => self.verify(add)?,
            Request::AddPartitions(add) => self.add(step, add)?,
            Request::End(end) => Response::End(Ok(self.end(step, end)?)),
            Request::Abort(abort) => Response::Abort(Ok(self.abort(step, abort)?)),
            Request::Describe(ids) => self.describe(ids)?,
            Request::List(list) => Response::List(Ok(self.list(list, step.now)?)),
        })
    }

    /// Decides the id's waiting calls again, in the order of their arrival.
    fn wake(&mut self, step: &mut Step, id: &TransactionalId) {
        for Waiter { token, request, until, .. } in self.waiting.take(id) {
            self.serve(step, token, request, until);
        }
    }

    /// Makes this the id's state, in memory and in the log.
    fn store(&mut self, step: &mut Step, id: &TransactionalId, mut transaction: Transaction) {
        transaction.updated_at = step.now.wall;
        let due = match self.table.get(id) {
            // The wall clock may have jumped since the transaction began.
            Some(entry) if [entry.transaction.state, transaction.state] == [State::Ongoing; 2] => {
                entry.due
            }
            _ => self.due_of(id, &transaction, step.now),
        };
        step.effects
            .records
            .push(Record { id: id.clone(), transaction: Some(transaction.clone()) });
        self.table.put(id.clone(), Entry::new(transaction, due));
    }

    fn forget(&mut self, step: &mut Step, id: TransactionalId) {
        self.table.remove(&id);
        step.effects.records.push(Record { id, transaction: None });
    }

    /// The id's state, if `producer` is its current producer.
    fn of_current(
        &self,
        id: &TransactionalId,
        producer: Producer,
    ) -> Result<&Transaction, Refusal> {
        let transaction = self.get(id).ok_or(Refusal::UnknownProducer)?;
        if producer == transaction.current() {
            return Ok(transaction);
        }
        let is_previous = transaction.previous == Some(producer);
        let ids = [transaction.producer.id, transaction.current().id];
        Err(match transaction.abort_cause {
            Some(cause) if is_previous => Refusal::Aborted(cause),
            _ if is_previous || ids.contains(&producer.id) => Refusal::Fenced,
            _ => Refusal::UnknownProducer,
        })
    }

    fn retry_at(&self, now: Now) -> Moment {
        now.moment.saturating_add_ms(self.config.retry_ms.max(1))
    }

    fn finish(&mut self, mut step: Step) -> Effects {
        // A partition that nobody uses takes no ids from the controller.
        let is_used = self.table.len() > 0 || self.waiting.len() > 0;
        let wanted = if is_used { self.config.stock_min.max(1) } else { 0 };
        if self.stock.replenish(wanted, step.now.moment) {
            step.effects.orders.push(Order::AllocateProducerIds);
        }
        self.last_evicted = step.evicted;
        step.effects
    }

    fn identity(&self) -> (CoordinatorEpoch, &Table, &Waiting, &Stock) {
        (self.coordinator_epoch, &self.table, &self.waiting, &self.stock)
    }
}

impl Step {
    fn new(now: Now) -> Self {
        Self { now, effects: Effects::default(), evicted: Vec::new() }
    }
}

fn check_id(id: &TransactionalId) -> Result<(), Refusal> {
    match id.as_str().len() {
        1..=ID_BYTES_MAX => Ok(()),
        bytes => Err(Refusal::InvalidId(bytes)),
    }
}

impl PartialEq for Transactions {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Transactions {}

impl Hash for Transactions {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}
