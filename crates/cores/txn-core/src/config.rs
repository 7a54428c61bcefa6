//! Limits and times of transactions. The defaults are Kafka's where Kafka has one.

/// Longest transactional id.
pub const ID_BYTES_MAX: usize = thalweg_types::TRANSACTIONAL_ID_BYTES_MAX;

/// The settings of one partition of `__transaction_state`. All state that a client can create has a limit here (B40).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionConfig {
    /// Longest timeout that a producer may ask for (`transaction.max.timeout.ms`).
    pub timeout_ms_max: i32,
    /// How long an id without a transaction is kept after its last change (`transactional.id.expiration.ms`).
    pub id_expiration_ms: u64,
    /// Transactional ids. At the limit, a new one evicts an idle one: the least used go first.
    pub ids_max: usize,
    /// An id that has been idle for less is never replaced, so that a flood of ids cannot fence a working producer.
    pub idle_ms_min: u64,
    /// Partitions of one transaction.
    pub partitions_max: usize,
    /// Partitions of all unfinished transactions together.
    pub partitions_total_max: usize,
    /// Size of a transaction's list of topics and partitions. It is stored in one record, which must fit into a batch.
    pub partitions_bytes_max: usize,
    /// Ids that one call may describe, and states that it may filter by.
    pub call_items_max: usize,
    /// How long a call waits for the markers of the previous transaction, or for a producer id.
    pub wait_ms_max: u64,
    /// Calls that wait at one time.
    pub waiting_max: usize,
    /// The backoff before a failed [`Order`](crate::Order) is repeated.
    pub retry_ms: u64,
    /// More producer ids are requested when fewer than this many are left.
    pub stock_min: i64,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            timeout_ms_max: 900_000,
            id_expiration_ms: 7 * 24 * 3_600_000,
            ids_max: 20_000,
            idle_ms_min: 60_000,
            partitions_max: 10_000,
            partitions_total_max: 250_000,
            partitions_bytes_max: 512 * 1024,
            call_items_max: 10_000,
            wait_ms_max: 5_000,
            waiting_max: 10_000,
            retry_ms: 100,
            stock_min: 100,
        }
    }
}
