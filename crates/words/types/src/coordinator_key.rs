//! What a coordinator is looked up by, and the internal topics that store it.

/// Stores groups and their offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Stores transactional ids and their transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The id of a group or of a transactional producer. Displays as `group "name"` or `transactional id "name"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum CoordinatorKey<'a> {
    #[display("group {_0:?}")]
    Group(&'a str),
    #[display("transactional id {_0:?}")]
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
