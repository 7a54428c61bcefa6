//! Describes an open transaction that holds back consumers.

use thalweg_notation::amounts;
use thalweg_notation::names::transaction_state;
use thalweg_proto::admin::v1::{self as proto, TransactionOwner as Owner};

/// What a filtered listing lacks.
pub const HIDDEN: &str = "topics' producers or transactional ids";

/// Describes what is missing from a listing, apart from the topics that the caller may not read.
pub fn gaps(listed: &proto::ListBlockingTransactionsResponse) -> Option<String> {
    let mut gaps = Vec::new();
    let unreached = listed.unreached.len() + listed.unreached_left_out as usize;
    if unreached > 0 {
        gaps.push(format!("{} could not be checked", amounts::counted(unreached, "partition")));
    }
    if listed.transactions.iter().any(|one| one.owner() == Owner::Unspecified) {
        let or_hidden = match listed.filtered {
            Some(true) => ", or you may not describe a transactional id",
            Some(false) | None => "",
        };
        gaps.push(format!("a coordinator did not respond{or_hidden}"));
    }
    if listed.transactions_left_out > 0 {
        let more = amounts::counted(listed.transactions_left_out, "more open transaction");
        gaps.push(format!("the list leaves out {more}"));
    }
    (!gaps.is_empty()).then(|| gaps.join("; "))
}

/// `transaction "payments-1"`, with control characters escaped, or `a transaction of producer 7`.
pub fn name(one: &proto::BlockingTransaction) -> String {
    if is_owned(one) {
        format!("transaction {:?}", one.transactional_id)
    } else {
        format!("a transaction of producer {}", one.producer_id)
    }
}

pub fn is_owned(one: &proto::BlockingTransaction) -> bool {
    one.owner() == Owner::Coordinator
}

pub fn state_name(one: &proto::BlockingTransaction) -> &'static str {
    match one.owner() {
        Owner::None => "hanging",
        Owner::Source => "mirrored",
        Owner::Coordinator | Owner::Unspecified => transaction_state(one.state()),
    }
}
