//! The broker service: stores partitions, serves produce and fetch.
//!
//! | read | for |
//! |---|---|
//! | [`broker`] | what the protocols call |
//! | `start` | how a broker registers and comes up |
//! | `shutdown` | how it hands over its leaderships and stops |
//! | `append` | the produce path, from a client's bytes to the acknowledgement |
//! | `partition` | the critical section: append, positions, waiters |
//! | `transactions` | verifying transactional batches, writing markers, describing producers |
//! | [`fetch`] | long poll and offset look-up |
//! | `share` | what the windows of share groups need from a leader |
//! | `archiving` | uploads to the bucket, and what replicas then drop |
//! | `deletion` | deleting records on every replica |
//! | `maintenance` | operators' requests to compact and scrub |
//! | `backup` | the keeper of backups, and calls about the bucket |
//! | `trace` | the stages of slow acknowledgements |
//! | `health` | what heartbeats report of the disk and of the other brokers |
//! | `hosting` | applying the metadata image |
//! | `replication` | the streams and tasks between replicas |
//! | `kafka` | the Kafka protocol |
//! | `internal` | the gRPC service for other nodes |
//!
//! Imports point one way: `kafka` and `internal`, `transactions`, `broker`, `tasks`, `replication`, `hosting`, `partition`, `error`.
//! `append` is the exception: it holds both the entry of the produce path and the checked batch that a partition takes.
//!
//! `log-core` has the rules of a log, `storage` its files, and `kafka` the wire protocol. This crate ties them together and decides when a
//! request may be answered.
//!
//! | topic | modules |
//! |---|---|
//! | naming refused records | `record_errors` |
//! | acknowledging producers | `partition::waiters` |
//! | conditional appends | `partition::condition` |
//! | driving `replication-core` | `partition::settle` |
//! | fetching from leaders and followers | `partition::reading` |
//! | the start of an archived log, restarts at the archive's end | `partition::archived` |
//! | guards and markers | `partition::transactions` |
//! | partitions that wait to be created | `hosting::backlog` |
//! | the replication throttle | `replication::serving::throttle` |
//! | repairs | `replication::repairs` |
//! | restored disks | `start::registration` |

mod admission;
mod append;
mod archiving;
mod backup;
#[cfg(test)]
mod bench;
mod blocking;
pub mod broker;
mod compaction_report;
mod configs;
mod deletion;
mod erasure;
pub mod error;
pub mod fetch;
mod health;
mod hosting;
mod internal;
mod kafka;
mod log_events;
mod maintenance;
mod metadata_copy;
mod metrics;
mod options;
mod partition;
mod producer_ids;
mod record_errors;
mod refusal;
mod replication;
mod schema_check;
mod share;
mod shutdown;
mod start;
mod storage_report;
mod tasks;
mod trace;
mod transactions;

pub use append::Submitted;
pub use broker::{Awaited, Broker, TopicRef};
pub use configs::DescribeConfigsError;
pub use error::{AckError, ConditionError};
pub use health::DiskWait;
pub use internal::{InternalService, InternalStreams};
pub use kafka::KafkaBackend;
pub use log_events::LogEvents;
pub use metrics::Metrics;
pub use options::BrokerOptions;
pub use partition::{Condition, CoordinatorCondition, Partition, Pending};
pub use record_errors::InvalidRecords;
pub use replication::ReplicationService;
pub use start::{Parts, StartError};
pub use tasks::remembered_voters;
pub use transactions::Waiting;
