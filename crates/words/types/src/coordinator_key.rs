//! What a coordinator is looked up by, and the internal topics that store it.

use std::fmt;

/// Stores groups and their offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Stores transactional ids and their transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The id of a group or of a transactional producer. Displays as `group "name"` or `transactional id "name"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CoordinatorKey<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

impl<'a> CoordinatorKey<'a> {
    pub fn id(self) -> &'a str {
        match self {
            Self::Group(id) | Self::Transaction(id) => id,
        }
    }

    /// The internal topic that stores keys of this kind.
    pub fn topic(self) -> &'static str {
        match self {
            Self::Group(_) => OFFSETS_TOPIC,
            Self::Transaction(_) => TRANSACTIONS_TOPIC,
        }
    }
}

impl fmt::Display for CoordinatorKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(id) => write!(f, "group {id:?}"),
            Self::Transaction(id) => write!(f, "transactional id {id:?}"),
        }
    }
}
