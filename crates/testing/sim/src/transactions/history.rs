//! The checker of transactions. It knows what producers asked and were told, and what readers of committed records saw.
//!
//! | anomaly | meaning |
//! |---|---|
//! | `g1a` | a record or offset was read whose transaction certainly did not commit |
//! | `precommitted-read` | one was read before its producer asked to commit |
//! | `torn-txn` | in the end, some of a transaction is visible and some is not |
//! | `lost-write` | in the end, nothing is visible of a transaction whose commit was acknowledged |
//! | `bank` | the visible transfers do not add up to zero |
//! | `exactly-once` | the outputs are not those of the inputs below the committed offset, once each |

use std::collections::BTreeMap;

use thalweg_txn_core::Producer;
use thalweg_types::{Offset, TransactionResult};

use super::{Owner, TransactionCounts};

#[derive(Debug, Default)]
pub(crate) struct History {
    attempts: Vec<Attempt>,
    /// By value.
    records: BTreeMap<u64, Written>,
    /// The visible offsets of the topic that is copied.
    inputs: Vec<Offset>,
    /// By owner: the highest stable offset that was read.
    offsets: BTreeMap<usize, Offset>,
    pub(crate) violations: Vec<String>,
    pub(crate) counts: TransactionCounts,
}

/// A transaction as its producer sees it.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) owner: Owner,
    pub(super) producer: Producer,
    /// Its records, and its offset if it has one.
    pub(super) write_count: usize,
    pub(super) has_asked_to_commit: bool,
    offset: Option<Offset>,
    /// If the producer knows it.
    result: Option<TransactionResult>,
    seen_count: usize,
}

/// What a record means.
#[derive(Debug, Clone, Copy)]
pub(super) enum Payload {
    Item,
    /// One side of a transfer.
    Amount(i64),
    /// Of the input at this offset.
    Output(Offset),
}

#[derive(Debug)]
struct Written {
    attempt: usize,
    payload: Payload,
    is_seen: bool,
}

impl Attempt {
    /// Its producer has asked for its end, or has given it up.
    pub(super) fn is_ending(&self) -> bool {
        self.has_asked_to_commit || self.result.is_some()
    }
}

impl History {
    // ---- Producers ----

    /// Returns the attempt's number.
    pub(super) fn begin(
        &mut self,
        owner: Owner,
        producer: Producer,
        offset: Option<Offset>,
    ) -> usize {
        self.attempts.push(Attempt {
            owner,
            producer,
            write_count: usize::from(offset.is_some()),
            has_asked_to_commit: false,
            offset,
            result: None,
            seen_count: 0,
        });
        self.attempts.len() - 1
    }

    pub(super) fn write(&mut self, attempt: usize, value: u64, payload: Payload) {
        self.attempts[attempt].write_count += 1;
        self.records.insert(value, Written { attempt, payload, is_seen: false });
    }

    pub(super) fn ask_to_commit(&mut self, attempt: usize) {
        self.attempts[attempt].has_asked_to_commit = true;
    }

    /// The producer knows the result: it was told, or it will never ask to commit.
    pub(super) fn end(&mut self, attempt: usize, result: TransactionResult) {
        self.attempts[attempt].result = Some(result);
        if self.attempts[attempt].seen_count > 0 {
            self.check_visible(attempt);
        }
    }

    // ---- Readers ----

    pub(super) fn read(&mut self, value: u64) {
        let Some(written) = self.records.get_mut(&value) else { return };
        let attempt = written.attempt;
        if !std::mem::replace(&mut written.is_seen, true) {
            self.attempts[attempt].seen_count += 1;
            self.check_visible(attempt);
        }
    }

    /// The reader of the copied topic has come to this record.
    pub(super) fn read_input(&mut self, offset: Offset) {
        self.inputs.push(offset);
    }

    /// A stable fetch returned the offset of this attempt.
    pub(super) fn read_offset(&mut self, attempt: usize, offset: Offset) {
        let Some(known) = self.attempts.get(attempt).filter(|it| it.offset == Some(offset)) else {
            return self.violations.push(format!("G4: nobody committed {offset} in {attempt}"));
        };
        let highest = self.offsets.entry(known.owner.number).or_insert(offset);
        *highest = offset.max(*highest);
        self.check_visible(attempt);
    }

    fn check_visible(&mut self, attempt: usize) {
        let known = &self.attempts[attempt];
        if known.result == Some(TransactionResult::Abort) {
            self.counts.aborted_reads += 1;
            self.violations.push(format!("g1a: transaction {attempt} is visible: {known:?}"));
        } else if !known.has_asked_to_commit {
            self.counts.precommitted_reads += 1;
            self.violations.push(format!("precommitted-read: transaction {attempt}: {known:?}"));
        }
    }

    // ---- The end ----

    /// Readers have seen everything, and no transaction is open.
    pub(crate) fn drained(&mut self) {
        for (number, attempt) in self.attempts.iter().enumerate() {
            let record_count = attempt.write_count - usize::from(attempt.offset.is_some());
            if (1..record_count).contains(&attempt.seen_count) {
                self.counts.torn += 1;
                self.violations.push(format!("torn-txn: transaction {number}: {attempt:?}"));
            } else if attempt.seen_count == 0 && attempt.result == Some(TransactionResult::Commit) {
                self.violations.push(format!("lost-write: transaction {number}: {attempt:?}"));
            }
        }
        let (mut total, mut outputs) = (0, BTreeMap::<usize, Vec<Offset>>::new());
        outputs.extend(self.offsets.keys().map(|owner| (*owner, Vec::new())));
        for written in self.records.values().filter(|written| written.is_seen) {
            match written.payload {
                Payload::Item => {}
                Payload::Amount(amount) => total += amount,
                Payload::Output(input) => {
                    let owner = self.attempts[written.attempt].owner.number;
                    outputs.entry(owner).or_default().push(input);
                }
            }
        }
        if total != 0 {
            self.counts.wrong_totals += 1;
            self.violations.push(format!("bank: the total has changed by {total}"));
        }
        for (owner, outputs) in outputs {
            self.check_outputs(owner, outputs);
        }
    }

    fn check_outputs(&mut self, owner: usize, mut outputs: Vec<Offset>) {
        outputs.sort_unstable();
        let committed = self.offsets.get(&owner).copied().unwrap_or(Offset::ZERO);
        let inputs = &self.inputs[..self.inputs.partition_point(|input| *input < committed)];
        if inputs == outputs {
            self.counts.outputs += outputs.len() as u64;
            return;
        }
        self.counts.wrong_totals += 1;
        let at = inputs.iter().zip(&outputs).take_while(|(input, output)| input == output).count();
        let (input, output) = (inputs.get(at), outputs.get(at));
        self.violations.push(format!(
            "exactly-once: producer {owner} has committed {committed}, and has the output of {output:?} for the input {input:?}"
        ));
    }

    // ---- Accessors ----

    pub(super) fn attempt(&self, number: usize) -> &Attempt {
        &self.attempts[number]
    }

    /// `None` for a record outside transactions.
    pub(super) fn attempt_of(&self, value: u64) -> Option<usize> {
        self.records.get(&value).map(|written| written.attempt)
    }

    /// Whether the attempt's producer has begun another one in the same epoch.
    pub(super) fn is_followed(&self, number: usize) -> bool {
        let producer = self.attempts[number].producer;
        self.attempts[number + 1..].iter().any(|later| later.producer == producer)
    }

    pub(super) fn offsets(&self) -> &BTreeMap<usize, Offset> {
        &self.offsets
    }
}
