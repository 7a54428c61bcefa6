//! Routes calls to partition leaders and to coordinators, for every service that needs them.
//!
//! ```text
//!  gateway ─────► BrokerPort ──────► RoutedBrokers ──────► the leader that the metadata names
//!  coordinator ─► LeaderLog ───────►   (one append stream for each broker)
//!  gateway ─────► CoordinatorPort ─► RoutedCoordinators ─► the coordinator that the metadata names
//!  broker ──────► Verifier ────────► CoordinatorPort
//!  both ────────► Relay ───────────► CoordinatorPort       (for Kafka clients)
//! ```
//!
//! Callers and brokers share the types of calls and answers. [`wire`] converts them to and from protobuf, [`kafka`] to and from Kafka's
//! messages. The crate knows no service, no storage and no rules of groups, so any service may use it.
//!
//! | topic | modules |
//! |---|---|
//! | appends, and their order through retries | `brokers::appends::lanes` |
//! | fetches | `brokers::fetch` |
//! | how far a reader has come | `cursor` |
//! | records of share groups | `brokers::share` |
//! | verifying transactional batches | `verification` |
//! | Kafka calls meant for coordinators | `relay` |

mod brokers;
mod calls;
mod coordinators;
mod cursor;
mod errors;
mod fetched;
pub mod kafka;
pub mod maintenance;
mod port;
mod receipt;
mod relay;
mod target;
mod transactions;
mod verification;
pub mod wire;

pub use brokers::{Impatient, KeysCall, LeaderLog, Origin, Resting, RoutedBrokers, RoutedOptions};
pub use calls::{
    BrokerStorage, EpochEnd, FetchCall, FetchPartition, FetchedPartition, ListedOffset,
    OffsetQuery, ProduceCall, Produced, ReplicaUsage,
};
pub use coordinators::RoutedCoordinators;
pub use cursor::{Cursor, Position, TopicShape};
pub use errors::{awaits_leader, is_about_leader};
pub use fetched::{Certainty, Fetched};
pub use port::{BrokerPort, ClientRef, CoordinatorPort, NoCoordinators};
pub use receipt::Receipt;
pub use relay::Relay;
pub use target::Target;
pub use thalweg_types::CoordinatorKey;
pub use transactions::{
    MarkerAuthor, PartitionProducers, ProducerFilter, ProducerStatus, Transaction,
};
pub use verification::{RoutedVerifier, Verifier};
// Fetch sessions keep these two, so they are defined beside them.
pub use thalweg_kafka::fetch::{Bounds, Wanted};
