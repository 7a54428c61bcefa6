//! Answers to calls that are another node's: about groups or transactions at a broker, about records at a coordinator.
//!
//! Clients take every node that they are shown for a Kafka broker. They judge the cluster by the calls that any one of them offers, and
//! send some calls to all. So every node offers every call, and answers like a broker that leads or coordinates nothing.
//!
//! The gate builds its refusals from the same pieces.

pub(crate) mod groups;
pub(crate) mod partitions;
pub(crate) mod transactions;

pub use groups::refuse_group_call;
pub(crate) use partitions::refuse_partition_call;
pub(crate) use transactions::no_producer_id;
pub use transactions::refuse_transaction_call;
