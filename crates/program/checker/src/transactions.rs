//! Judges a [`TransactionHistory`]: readers see all of a transaction or nothing, and only after its commit (T1, T2).
//!
//! It also finds lost, repeated, displaced and invented ones.
//!
//! | check | is broken by |
//! |---|---|
//! | [`AbortedRead`](Kind::AbortedRead) (g1a) | a record of an aborted transaction that was read |
//! | [`PrecommittedRead`](Kind::PrecommittedRead) | a record that was read before its client asked for a commit |
//! | [`TornTransaction`](Kind::TornTransaction) (torn-txn) | a transaction with only some of its records there in the end |

use std::collections::{HashMap, HashSet};

use crate::history::transactions::{Ending, Record, Transaction, TransactionHistory};
use crate::{Kind, Verdict};

/// Checks everything. The verdict counts transactions: committed ones as acknowledged, aborted ones as failed.
pub fn check_transactions(history: &TransactionHistory) -> Verdict {
    let mut verdict = Verdict::default();
    let drained: HashSet<_> = history.drained.iter().map(|read| &read.record).collect();
    verdict.drained = drained.len();
    check_reads(history, &drained, &mut verdict);
    check_offsets(history, &mut verdict);
    for transaction in &history.transactions {
        check_whole(transaction, &drained, &mut verdict);
    }
    verdict
}

/// Whatever was read had been committed by then, and is still there in the end.
fn check_reads(history: &TransactionHistory, drained: &HashSet<&Record>, verdict: &mut Verdict) {
    let writers: HashMap<&Record, &Transaction> = history
        .transactions
        .iter()
        .flat_map(|writer| writer.writes.iter().map(move |record| (record, writer)))
        .collect();
    for read in history.reads.iter().chain(&history.drained) {
        let Some(Transaction { name, ending, open_until, .. }) = writers.get(&read.record) else {
            verdict.add(Kind::Phantom, read.to_string());
            continue;
        };
        if read.time < *open_until {
            verdict.add(Kind::PrecommittedRead, format!("{read} while {name} was open"));
        } else if *ending == Ending::Aborted {
            verdict.add(Kind::AbortedRead, format!("{read}, and {name} aborted"));
        } else if !drained.contains(&read.record) {
            verdict.add(Kind::Lost, format!("{read}, and it is gone"));
        }
    }
}

/// Records and offsets pair one to one, for all readers.
fn check_offsets(history: &TransactionHistory, verdict: &mut Verdict) {
    let (mut records, mut offsets) = (HashMap::new(), HashMap::new());
    for read in history.reads.iter().chain(&history.drained) {
        let other = *records.entry((&read.record.place, read.offset)).or_insert(read);
        if other.record != read.record {
            verdict.add(Kind::InconsistentOffset, format!("{read}, and {other}"));
        }
        let other = *offsets.entry(&read.record).or_insert(read);
        if other.offset != read.offset {
            verdict.add(Kind::Duplicate, format!("{read}, and {other}"));
        }
    }
}

/// All of a transaction is there in the end, or nothing; all of it if it committed.
fn check_whole(transaction: &Transaction, drained: &HashSet<&Record>, verdict: &mut Verdict) {
    let Transaction { name, writes, ending, .. } = transaction;
    let there = writes.iter().find(|record| drained.contains(record));
    let missing = writes.iter().find(|record| !drained.contains(record));
    match (there, missing) {
        (Some(there), Some(missing)) => {
            verdict.add(Kind::TornTransaction, format!("{name} has {there} without {missing}"));
        }
        (None, Some(_)) if *ending == Ending::Committed => {
            verdict.add(Kind::Lost, format!("{name} committed, and nothing of it is there"));
        }
        _ => {}
    }
    match ending {
        Ending::Committed => verdict.acknowledged += 1,
        Ending::Aborted => verdict.failed += 1,
        Ending::Unknown => {
            verdict.unknown += 1;
            verdict.unknown_applied += usize::from(there.is_some());
        }
    }
}

#[cfg(test)]
mod tests;
