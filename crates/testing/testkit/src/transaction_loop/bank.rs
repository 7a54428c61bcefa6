//! The workload of the transaction loop, and what must hold of its topics in the end.
//!
//! | topic | record | written by |
//! |---|---|---|
//! | `ledger` | `java.12 account0 -57` | transaction 12 of the teller `java`, with the opposite amount for another account |
//! | `copies` | `go.30 java.12 account0 -57` | every teller once for each record of the ledger, in the transaction that commits its offset |
//! | `counts` | `account0 8` | Kafka Streams once for each word of the ledger: how often it has seen that word |

use std::collections::BTreeMap;

use crate::Dice;
use crate::checker::{Kind, Verdict};
use crate::history::Place;
use crate::history::transactions::{Read, Record};

pub(super) const LEDGER: &str = "ledger";
pub(super) const COPIES: &str = "copies";
pub(super) const COUNTS: &str = "counts";
pub(super) const TOPICS: [&str; 3] = [LEDGER, COPIES, COUNTS];

/// Of each topic. A partition of the ledger is an account.
pub(super) const PARTITIONS: i32 = 3;

pub(super) fn record(topic: &str, partition: i32, text: String) -> Record {
    Record { place: Place { topic: topic.to_owned(), partition }, text }
}

/// Moves an amount from one account to another.
pub(super) fn transfer(transaction: &str, dice: &mut Dice) -> [Record; 2] {
    let mut below = |bound: i32| dice.below(bound.unsigned_abs().into()) as i32;
    let (source, amount) = (below(PARTITIONS), 1 + below(99));
    let target = (source + 1 + below(PARTITIONS - 1)) % PARTITIONS;
    [(source, -amount), (target, amount)].map(|(account, amount)| {
        record(LEDGER, account, format!("{transaction} account{account} {amount:+}"))
    })
}

pub(super) fn copy(transaction: &str, entry: &Record) -> Record {
    record(COPIES, entry.place.partition, format!("{transaction} {}", entry.text))
}

/// The teller that made a copy, and the text of the original.
pub(super) fn parse_copy(copy: &str) -> Option<(&str, &str)> {
    let (transaction, original) = copy.split_once(' ')?;
    Some((transaction.split_once('.')?.0, original))
}

/// The texts of one topic, in the order they were read.
pub(super) fn texts<'a>(reads: &'a [Read], topic: &'a str) -> impl Iterator<Item = &'a str> {
    let reads = reads.iter().filter(move |read| read.record.place.topic == topic);
    reads.map(|read| read.record.text.as_str())
}

/// Judges the committed contents of all three topics.
pub(super) fn check(drained: &[Read], tellers: &[&str], verdict: &mut Verdict) {
    let amount = |entry: &str| entry.rsplit_once(' ')?.1.parse::<i64>().ok();
    let total: i64 = texts(drained, LEDGER).filter_map(amount).sum();
    if total != 0 {
        verdict.add(Kind::WrongTotal, format!("the accounts add up to {total}"));
    }
    check_copies(drained, tellers, verdict);
    check_counts(drained, verdict);
}

fn check_copies(drained: &[Read], tellers: &[&str], verdict: &mut Verdict) {
    // How often it is in the ledger, and how often it was copied.
    let mut times = BTreeMap::<_, (usize, usize)>::new();
    for entry in texts(drained, LEDGER) {
        tellers.iter().for_each(|teller| times.entry((*teller, entry)).or_default().0 += 1);
    }
    for copied in texts(drained, COPIES).filter_map(parse_copy) {
        times.entry(copied).or_default().1 += 1;
    }
    for ((teller, entry), (inputs, outputs)) in times {
        if inputs != outputs {
            let what = format!("{teller} made {outputs} copies of {inputs} records {entry:?}");
            verdict.add(Kind::NotOnce, what);
        }
    }
}

/// The counts of a word are 1, 2, 3 and so on, up to the number of its occurrences.
fn check_counts(drained: &[Read], verdict: &mut Verdict) {
    let mut words = BTreeMap::<_, (usize, Vec<usize>)>::new();
    for word in texts(drained, LEDGER).flat_map(|entry| entry.split(' ')) {
        words.entry(word).or_default().0 += 1;
    }
    for update in texts(drained, COUNTS) {
        let (word, count) = update.split_once(' ').unwrap_or((update, ""));
        words.entry(word).or_default().1.push(count.parse().unwrap_or(0));
    }
    for (word, (occurrences, counts)) in words {
        if !counts.iter().copied().eq(1..=occurrences) {
            let what = format!("{word:?} occurs {occurrences} times and was counted {counts:?}");
            verdict.add(Kind::NotOnce, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SOUND: [(&str, &str); 10] = [
        (LEDGER, "a.0 account0 -5"),
        (LEDGER, "a.0 account1 +5"),
        (COPIES, "a.1 a.0 account0 -5"),
        (COPIES, "a.2 a.0 account1 +5"),
        (COUNTS, "a.0 1"),
        (COUNTS, "a.0 2"),
        (COUNTS, "account0 1"),
        (COUNTS, "account1 1"),
        (COUNTS, "-5 1"),
        (COUNTS, "+5 1"),
    ];

    /// The kinds that are found when one text is taken out and some records are added.
    fn found(without: &str, with: &[(&str, &str)]) -> Vec<Kind> {
        let read = |(topic, text): &(&str, &str)| Read {
            reader: String::new(),
            record: record(topic, 0, (*text).to_owned()),
            offset: 0,
            time: Duration::ZERO,
        };
        let kept = SOUND.iter().filter(|(_, text)| *text != without);
        let mut verdict = Verdict::default();
        check(&kept.chain(with).map(read).collect::<Vec<_>>(), &["a"], &mut verdict);
        verdict.violations.iter().map(|violation| violation.kind).collect()
    }

    #[test]
    fn sound_books_pass() {
        assert_eq!(found("", &[]), []);
    }

    #[test]
    fn half_a_transfer_changes_the_total() {
        assert!(found("a.0 account1 +5", &[]).contains(&Kind::WrongTotal));
    }

    #[test]
    fn a_missing_second_or_baseless_copy_is_found() {
        assert_eq!(found("a.1 a.0 account0 -5", &[]), [Kind::NotOnce]);
        assert_eq!(found("", &[(COPIES, "a.3 a.0 account0 -5")]), [Kind::NotOnce]);
        assert_eq!(found("", &[(COPIES, "a.3 a.1 account2 +9")]), [Kind::NotOnce]);
    }

    #[test]
    fn a_word_counted_too_seldom_too_often_or_from_an_old_state_is_found() {
        assert_eq!(found("a.0 2", &[]), [Kind::NotOnce]);
        assert_eq!(found("", &[(COUNTS, "a.0 3")]), [Kind::NotOnce]);
        assert_eq!(found("a.0 2", &[(COUNTS, "a.0 1")]), [Kind::NotOnce]);
    }
}
