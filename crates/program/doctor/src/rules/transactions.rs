//! Transactions that hold back readers for longer than they may.

use std::collections::BTreeMap;

use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{BlockingTransaction, TransactionOwner, TransactionState};

use super::named;
use crate::blocking;
use crate::facts::Facts;
use crate::finding::Finding;
use crate::view::View;

const CHECK: &str = "transactions";

/// The time that a coordinator has after the timeout to abort and to write the markers (X8).
const GRACE_MS: i64 = 10_000;

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let listed = match &facts.blocking {
        None => return,
        Some(Ok(listed)) => listed,
        Some(Err(why)) => return findings.push(unchecked(why)),
    };
    let mut found = Vec::new();
    let mut overdue = BTreeMap::<_, Vec<_>>::new();
    for one in &listed.transactions {
        let is_late = one.open_ms.is_some_and(|ms| ms > one.timeout_ms.saturating_add(GRACE_MS));
        match one.owner() {
            TransactionOwner::None => found.push(hanging(one)),
            TransactionOwner::Coordinator if is_late => {
                overdue.entry(&one.transactional_id).or_default().push(one);
            }
            TransactionOwner::Coordinator
            | TransactionOwner::Source
            | TransactionOwner::Unspecified => {}
        }
    }
    found.extend(overdue.values().filter_map(|parts| late(parts)));
    found.extend(blocking::gaps(listed).map(|gaps| unchecked(&gaps)));
    let view = View::of(listed.filtered);
    found.extend(view.gap(blocking::HIDDEN).map(|gap| {
        let advice =
            "run this as a user with Read on every topic and Describe on every transactional id";
        Finding::note(CHECK, format!("not all transactions were checked: {gap}"), advice)
    }));
    if found.is_empty() {
        found.push(Finding::ok(CHECK, "no transaction holds back readers beyond its timeout"));
    }
    findings.extend(found);
}

/// Only a note: the rules for partitions and coordinators report the cause.
fn unchecked(why: &str) -> Finding {
    let advice = "`thalweg txn list --blocking` shows the details";
    Finding::note(CHECK, format!("not all transactions were checked: {why}"), advice)
}

fn hanging(one: &BlockingTransaction) -> Finding {
    let BlockingTransaction { topic, partition, producer_id, first_offset, .. } = one;
    let what = format!(
        "{} holds back {} of {topic}-{partition} from offset {first_offset} on, and no \
         coordinator will end it",
        blocking::name(one),
        amounts::counted(one.held_records, "offset"),
    );
    let advice = format!(
        "run `thalweg txn abort --topic {topic} --partition {partition} --producer {producer_id}`"
    );
    Finding::error(CHECK, what, advice).naming([topic])
}

/// One finding for all partitions of a transaction.
fn late(parts: &[&BlockingTransaction]) -> Option<Finding> {
    let one = parts.first()?;
    let places: Vec<_> = parts.iter().map(|it| format!("{}-{}", it.topic, it.partition)).collect();
    let what = format!(
        "{} has been open for {}, beyond its timeout of {}, and holds back readers of {}",
        blocking::name(one),
        amounts::age(one.open_ms),
        amounts::age(Some(one.timeout_ms)),
        named(&places),
    );
    let advice = match one.state() {
        TransactionState::Ongoing => {
            "its coordinator has not aborted it: check the coordinator's clock and log, and the \
             partitions of __transaction_state"
        }
        _ => {
            "it is decided, but its transaction markers are not committed: restore the leaders \
             and in-sync replicas of these partitions"
        }
    };
    Some(Finding::error(CHECK, what, advice).naming(parts.iter().map(|it| &it.topic)))
}
