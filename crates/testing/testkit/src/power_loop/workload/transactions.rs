//! Transactions that write their number to three partitions, and commit it as a group's offset.

use thalweg_proto::consumer::v1::OffsetToCommit;
use thalweg_proto::producer::v1 as proto;

use super::Workload;
use crate::checker::{Kind, Verdict, check_transactions};
use crate::history::transactions::{Ending, Read, Record, Transaction, TransactionHistory};
use crate::history::{Clock, Place};
use crate::operator::Operator as _;
use crate::power_loop::caller::{Caller, answer};

/// Of the topic, the transactional id and the group.
const NAME: &str = "transactional";
const PARTITIONS: i32 = 3;
const ABORT_EVERY: i64 = 4;

pub(crate) struct Transactions {
    clock: Clock,
    number: i64,
    /// The producer's id and epoch, unless its last transaction failed.
    identity: Option<(i64, i32)>,
    history: TransactionHistory,
}

impl Transactions {
    pub(crate) fn create(caller: &Caller) -> Self {
        caller.ok(&format!("topic create {NAME} -p {PARTITIONS}"));
        Self {
            clock: Clock::new(),
            number: 0,
            identity: None,
            history: TransactionHistory::default(),
        }
    }

    /// Takes the transaction as far as it gets, and notes in it how far that was.
    fn run(&mut self, caller: &Caller, transaction: &mut Transaction) -> Option<()> {
        let (producer_id, producer_epoch) = self.identity.take().or_else(|| initialise(caller))?;
        for Record { place, text } in &transaction.writes {
            let record = proto::Record { value: Some(text.clone().into()), ..Default::default() };
            // Each transaction has an epoch of its own, so its sequences begin at 0.
            let sequence = proto::ProducerSequence {
                producer_id,
                producer_epoch,
                base_sequence: 0,
                transactional_id: NAME.to_owned(),
            };
            caller.produce(place, record, Some(sequence))?;
        }
        let offset =
            OffsetToCommit { topic: NAME.to_owned(), offset: self.number, ..Default::default() };
        caller.call(caller.producer().add_offsets(proto::AddOffsetsRequest {
            transactional_id: NAME.to_owned(),
            producer_id,
            producer_epoch,
            group_id: NAME.to_owned(),
            offsets: vec![offset],
            ..Default::default()
        }))?;
        let (result, unanswered, answered) = match self.number % ABORT_EVERY {
            0 => (proto::TransactionResult::Abort, Ending::Aborted, Ending::Aborted),
            _ => (proto::TransactionResult::Commit, Ending::Unknown, Ending::Committed),
        };
        transaction.ending = unanswered;
        let next =
            caller.call(caller.producer().end_transaction(proto::EndTransactionRequest {
                transactional_id: NAME.to_owned(),
                producer_id,
                producer_epoch,
                result: result.into(),
                ..Default::default()
            }))?;
        transaction.ending = answered;
        self.identity = Some((next.producer_id, next.producer_epoch));
        Some(())
    }
}

impl Workload for Transactions {
    fn name(&self) -> String {
        "a transaction".to_owned()
    }

    fn write(&mut self, caller: &Caller) -> Option<()> {
        self.number += 1;
        let record = |partition| Record { place: place(partition), text: self.number.to_string() };
        let mut transaction = Transaction {
            name: format!("transaction {}", self.number),
            writes: (0..PARTITIONS).map(record).collect(),
            open_until: self.clock.now(),
            ending: Ending::Aborted,
        };
        let outcome = self.run(caller, &mut transaction);
        self.history.transactions.push(transaction);
        outcome
    }

    fn check(&mut self, caller: &Caller, verdict: &mut Verdict) {
        self.identity = Some(answer("the last transaction has ended", || initialise(caller)));
        self.history.reads = std::mem::take(&mut self.history.drained);
        for partition in 0..PARTITIONS {
            for read in caller.read(&place(partition)) {
                let text = String::from_utf8_lossy(&read.value.unwrap_or_default()).into_owned();
                self.history.drained.push(Read {
                    reader: "the check".to_owned(),
                    record: Record { place: place(partition), text },
                    offset: read.offset,
                    time: self.clock.now(),
                });
            }
        }
        verdict.violations.extend(check_transactions(&self.history).violations);
        let numbers =
            self.history.drained.iter().filter_map(|it| it.record.text.parse::<i64>().ok());
        let (last, offset) = (numbers.max(), caller.committed(NAME, &place(0)));
        if offset != last {
            let what =
                format!("the last records are of transaction {last:?}, the offset of {offset:?}");
            verdict.add(Kind::TornTransaction, what);
        }
    }
}

fn place(partition: i32) -> Place {
    Place { topic: NAME.to_owned(), partition }
}

/// It also ends a transaction that is still open.
fn initialise(caller: &Caller) -> Option<(i64, i32)> {
    let request =
        proto::InitProducerRequest { transactional_id: NAME.to_owned(), ..Default::default() };
    let response = caller.call(caller.producer().init_producer(request))?;
    Some((response.producer_id, response.producer_epoch))
}
