//! A sound history of transactions is judged sound; each break that is planted in it is found as what it is.

use std::time::Duration;

use super::*;
use crate::history::Place;
use crate::history::transactions::Read;

fn record(text: &str, partition: i32) -> Record {
    Record { place: Place { topic: "ledger".to_owned(), partition }, text: text.to_owned() }
}

/// It writes its name to two partitions, and is open for the first 10 seconds.
fn transaction(name: &str, ending: Ending) -> Transaction {
    let writes = vec![record(name, 0), record(name, 1)];
    Transaction { name: name.to_owned(), writes, open_until: Duration::from_secs(10), ending }
}

fn read(text: &str, partition: i32, offset: i64, seconds: u64) -> Read {
    let (reader, time) = ("reader".to_owned(), Duration::from_secs(seconds));
    Read { reader, record: record(text, partition), offset, time }
}

fn sound() -> TransactionHistory {
    let whole = |name, offset| [read(name, 0, offset, 99), read(name, 1, offset, 99)];
    TransactionHistory {
        transactions: vec![
            transaction("committed", Ending::Committed),
            transaction("aborted", Ending::Aborted),
            transaction("applied", Ending::Unknown),
            transaction("dropped", Ending::Unknown),
        ],
        reads: vec![read("committed", 0, 0, 11)],
        drained: [whole("committed", 0), whole("applied", 4)].concat(),
    }
}

/// The kinds that are found after a change.
fn found(change: impl FnOnce(&mut TransactionHistory)) -> Vec<Kind> {
    let mut history = sound();
    change(&mut history);
    let violations = check_transactions(&history).violations;
    let mut kinds: Vec<_> = violations.iter().map(|violation| violation.kind).collect();
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

#[test]
fn a_sound_history_is_sound_and_counted() {
    let verdict = check_transactions(&sound());
    verdict.expect_sound();
    assert_eq!((verdict.acknowledged, verdict.failed, verdict.unknown), (1, 1, 2));
    assert_eq!((verdict.unknown_applied, verdict.drained), (1, 4));
}

#[test]
fn half_a_transaction_is_torn_whatever_its_client_knows() {
    assert_eq!(found(|history| drop(history.drained.remove(1))), [Kind::TornTransaction]);
    assert_eq!(found(|history| drop(history.drained.remove(3))), [Kind::TornTransaction]);
    assert_eq!(
        found(|history| history.drained.push(read("aborted", 0, 2, 99))),
        [Kind::AbortedRead, Kind::TornTransaction]
    );
}

#[test]
fn a_record_of_an_aborted_transaction_is_an_aborted_read() {
    assert_eq!(found(|history| history.reads.push(read("aborted", 0, 2, 11))), [Kind::AbortedRead]);
    let abort = |history: &mut TransactionHistory| history.transactions[2].ending = Ending::Aborted;
    assert_eq!(found(abort), [Kind::AbortedRead]);
}

#[test]
fn a_record_read_before_its_commit_is_a_precommitted_read() {
    let early = read("committed", 1, 0, 9);
    assert_eq!(found(|history| history.reads.push(early)), [Kind::PrecommittedRead]);
}

#[test]
fn a_transaction_that_committed_or_was_read_and_is_gone_is_lost() {
    assert_eq!(found(|history| history.transactions[3].ending = Ending::Committed), [Kind::Lost]);
    assert_eq!(found(|history| history.reads.push(read("dropped", 0, 6, 11))), [Kind::Lost]);
}

#[test]
fn repeated_displaced_and_invented_records_are_found() {
    assert_eq!(found(|history| history.drained.push(read("applied", 0, 5, 99))), [Kind::Duplicate]);
    assert_eq!(found(|history| history.drained[3].offset = 0), [Kind::InconsistentOffset]);
    assert_eq!(found(|history| history.reads.push(read("invented", 0, 9, 11))), [Kind::Phantom]);
}
