//! Within which bounds everything is tried. In every scope, the producer may abort at any time, and every call may be lost, repeated or late.

use thalweg_types::TransactionProtocol::{self, V1, V2};

/// What the producer writes, and how often each fault may happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scope {
    pub name: &'static str,
    pub protocol: TransactionProtocol,
    /// For each transaction, the partitions that get a batch.
    pub writes: &'static [&'static [usize]],
    /// Another coordinator takes over, from the log.
    pub failovers: u8,
    pub timeouts: u8,
    /// Another process asks for the transactional id.
    pub has_newcomer: bool,
    /// A partition gets a new leader, which recovers the log with or without what is not committed.
    pub elections: u8,
    /// Appends take their time to be committed. Otherwise they are committed at once.
    pub slow_commits: bool,
    /// The producer begins with the last epoch of its id.
    pub has_last_epoch: bool,
    /// The assumption of the first protocol: a transaction's EndTxn and markers do not arrive during the next one, nor its
    /// AddPartitionsToTxn after its end. The markers of a coordinator whose successor has ended the transaction still do.
    pub is_timely: bool,
    /// Invariants that are not promised here.
    pub excused: &'static [&'static str],
    /// What must come about somewhere in it, so that the rest means something.
    pub reaches: &'static [&'static str],
}

pub(super) const ALL_COMMIT: &str = "every transaction is committed and complete";
pub(super) const ABORTED_RANGE: &str = "readers must skip a batch";
pub(super) const TWO_AUTHORS: &str = "two coordinators have written markers";
pub(super) const FENCED: &str = "the producer is fenced";
pub(super) const NEW_ID: &str = "a transaction has the next producer id";

const BOTH: &[usize] = &[0, 1];
const ONE: &[usize] = &[0];

const SECOND: Scope = Scope {
    name: "txn",
    protocol: V2,
    writes: &[BOTH, BOTH],
    failovers: 0,
    timeouts: 0,
    has_newcomer: false,
    elections: 0,
    slow_commits: false,
    has_last_epoch: false,
    is_timely: false,
    excused: &[],
    reaches: &[ALL_COMMIT, ABORTED_RANGE],
};

const FIRST: Scope = Scope { protocol: V1, is_timely: true, ..SECOND };

/// Without its assumption, the first protocol still promises that nothing hangs and that fences hold.
const FIRST_LATE: Scope = Scope { is_timely: false, excused: &["T1", "T2", "T3", "T8"], ..FIRST };

const WITH_FAILOVER: &[&str] = &[ALL_COMMIT, ABORTED_RANGE, TWO_AUTHORS];
const WITH_NEWCOMER: &[&str] = &[ALL_COMMIT, ABORTED_RANGE, FENCED];
const WITH_NEW_ID: &[&str] = &[ALL_COMMIT, ABORTED_RANGE, NEW_ID];

/// Those of every test run.
pub const QUICK: &[Scope] = &[
    Scope { name: "txn-failover", failovers: 1, reaches: WITH_FAILOVER, ..SECOND },
    Scope {
        name: "txn-zombie",
        writes: &[ONE, ONE],
        timeouts: 1,
        has_newcomer: true,
        reaches: WITH_NEWCOMER,
        ..SECOND
    },
    Scope { name: "txn-election", writes: &[ONE, ONE], elections: 1, slow_commits: true, ..SECOND },
    Scope {
        name: "txn-last-epoch",
        writes: &[ONE, ONE],
        failovers: 1,
        timeouts: 1,
        has_last_epoch: true,
        reaches: WITH_NEW_ID,
        ..SECOND
    },
    Scope { name: "txn-first", writes: &[ONE, ONE], failovers: 1, ..FIRST },
    Scope { name: "txn-first-late", writes: &[ONE, ONE], ..FIRST_LATE },
];

/// Those that take longer.
pub const THOROUGH: &[Scope] = &[
    Scope {
        name: "txn-both",
        failovers: 1,
        timeouts: 1,
        has_newcomer: true,
        reaches: WITH_FAILOVER,
        ..SECOND
    },
    Scope {
        name: "txn-three",
        writes: &[ONE, BOTH, ONE],
        failovers: 1,
        reaches: WITH_FAILOVER,
        ..SECOND
    },
    Scope {
        name: "txn-both-elections",
        writes: &[BOTH, ONE],
        failovers: 1,
        elections: 1,
        slow_commits: true,
        reaches: WITH_FAILOVER,
        ..SECOND
    },
    Scope {
        name: "txn-first-both",
        writes: &[BOTH, ONE],
        failovers: 1,
        reaches: WITH_FAILOVER,
        ..FIRST
    },
    Scope {
        name: "txn-first-election",
        writes: &[ONE, ONE],
        timeouts: 1,
        elections: 1,
        slow_commits: true,
        ..FIRST
    },
];

pub fn named(name: &str) -> Option<&'static Scope> {
    QUICK.iter().chain(THOROUGH).find(|scope| scope.name == name)
}
