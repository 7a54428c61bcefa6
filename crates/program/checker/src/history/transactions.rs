//! What transactional clients did and saw: the record that [`check_transactions`](crate::check_transactions) judges.
//!
//! Every reader here uses `read_committed`, and every record that a transaction writes is unique.

use std::fmt;
use std::time::Duration;

use super::Place;

/// A record of text, and its partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Record {
    pub place: Place,
    pub text: String,
}

/// How a transaction ended, as far as its client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Committed,
    /// The client aborted it, or died before it asked for a commit.
    Aborted,
    /// The client asked for a commit and got no answer.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub name: String,
    pub writes: Vec<Record>,
    /// Before the client was asked to end it.
    pub open_until: Duration,
    pub ending: Ending,
}

/// A record that a reader got.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    pub reader: String,
    pub record: Record,
    pub offset: i64,
    /// After the reader had it.
    pub time: Duration,
}

/// All of a run.
#[derive(Debug, Clone, Default)]
pub struct TransactionHistory {
    pub transactions: Vec<Transaction>,
    /// While transactions ran, inside them or beside them.
    pub reads: Vec<Read>,
    /// By one fresh reader, from the beginning to the end, after all transactions had ended.
    pub drained: Vec<Read>,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} in {}", self.text, self.place)
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} read {} at {}", self.reader, self.record, self.offset)
    }
}
