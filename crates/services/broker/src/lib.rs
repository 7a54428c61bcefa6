//! The broker service: stores partitions, serves produce and fetch.
//!
//! The modules lie in layers. A module imports only from its own layer and the layers below, and `cargo xtask layers` refuses a cycle.
//!
//! | layer | modules |
//! |---|---|
//! | starting | `start` |
//! | protocols | `kafka`; `internal`, the gRPC service for other nodes, with `grpc_errors` |
//! | features | `share` (share groups), `backup`, `key_calls` (look-ups and conditional writes) |
//! | administration | `configs`, `deletion`, `erasure`, `losses`, `maintenance`, `shutdown`, `storage_report` |
//! | writes | `produce`, then `transactions`, then `append`, then `request_ids` |
//! | the running broker | [`broker`], which holds all that is below |
//! | background work | `tasks`, `replication`, `tiering`, `keys` (the key index), `metadata_copy`, `producer_budget` |
//! | reads and checks | [`fetch`], `schema_check`, `record_errors`, `admission` |
//! | observing | `metrics`, `log_events`, `health`, `compaction_report` |
//! | partitions | `hosting` applies the metadata; `partition` is the critical section of one replica |
//! | basics | [`error`], `options`, `trace`, `topic_metrics`, `disk_usage`, `queue_holds`, `blocking` |
//!
//! `log-core` has the rules of a log, `storage` its files, and `kafka` the wire protocol. This crate ties them together and decides when a
//! request may be answered.
//!
//! | topic | modules |
//! |---|---|
//! | acknowledging producers | `partition::waiters` |
//! | conditional appends | `partition::condition` |
//! | driving `replication-core` | `partition::settle` |
//! | fetching from leaders and followers | `partition::reading` |
//! | the start of a tiered log, restarts at the remote log's end | `partition::tiered` |
//! | the first batches of unknown producers | `partition::first_batches` |
//! | guards and markers | `partition::transactions` |
//! | partitions that wait to be created | `hosting::backlog` |
//! | the speed of moves | `replication::serving::stream::copies` |
//! | logs that were moved aside | `strays` |
//! | repairs | `replication::repairs` |
//! | restored disks | `start::registration` |

mod admission;
mod append;
mod backup;
mod blocking;
pub mod broker;
mod compaction_report;
mod configs;
mod deletion;
mod disk_usage;
mod erasure;
pub mod error;
pub mod fetch;
#[cfg(test)]
mod fixture;
mod grpc_errors;
mod health;
mod hosting;
mod internal;
mod kafka;
mod key_calls;
mod keys;
mod log_events;
mod losses;
mod maintenance;
mod metadata_copy;
mod metrics;
mod options;
mod partition;
mod produce;
mod producer_budget;
mod queue_holds;
mod record_errors;
mod replication;
mod request_ids;
mod schema_check;
mod share;
mod shutdown;
mod start;
mod storage_report;
mod strays;
mod tasks;
mod tiering;
mod topic_metrics;
mod trace;
mod transactions;

pub use append::{Submitted, Waiting};
pub use broker::{Awaited, Broker, TopicRef};
pub use configs::DescribeConfigsError;
pub use error::{AckError, ConditionError, InvalidRecords};
pub use health::DiskWait;
pub use internal::{InternalService, InternalStreams};
pub use kafka::KafkaBackend;
pub use log_events::LogEvents;
pub use metrics::Metrics;
pub use options::BrokerOptions;
pub use partition::{Condition, CoordinatorCondition, Partition, Pending};
pub use replication::ReplicationService;
pub use start::{Parts, StartError};
pub use strays::is_redundant_dir;
pub use tasks::remembered_voters;
