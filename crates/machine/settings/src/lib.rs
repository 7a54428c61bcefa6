//! Typed, validated configuration of every service.
//!
//! Four layers, each stronger than the one before: built-in defaults, a TOML file, environment variables
//! (`THALWEG__BROKER__LOG__SEGMENT_BYTES` is `broker.log.segment_bytes`), command-line flags. Every key is declared once, in
//! [`catalogue`], with its default, its allowed range and its meaning; loading, checking, printing and the reference in
//! docs/reference/configuration.md all read that one table, and the typed [`Settings`] are filled from it without a second set of defaults.
//!
//! A key the table does not know and a value outside its range are errors that name key, value, origin and what is allowed; all
//! problems are reported at once.
//!
//! Listeners are parsed in `listeners`.

pub mod catalogue;

mod advertised;
mod bucket;
mod check;
mod documentation;
mod endpoint;
mod error;
mod file;
mod layers;
mod listeners;
mod memory;
mod print;
mod sasl;
mod secret;
mod sections;
mod security;
mod spelling;
mod sso;

pub use bucket::{Bucket, BucketCredentials};
pub use catalogue::Service;
pub use documentation::reference;
pub use endpoint::{HostPort, InvalidEndpoint, Voter};
pub use error::{Problem, SettingsError};
pub use layers::{Layers, Loaded, Source};
pub use listeners::{KafkaListener, Listeners, Protocol, Tls};
pub use memory::memory_limit;
pub use sasl::{KeysLocation, Sasl, Tokens};
pub use secret::{Secret, SecretError, SecretProblem, SecretSource};
pub use sections::{
    AdvertisedInternal, AdvertisedKafka, Balance, Broker, Cleaner, Cluster, Controller,
    Coordinator, Edge, EdgeListener, Gateway, GroupAssignor, GroupMigration, Groups, Grpc, HttpApi,
    Internal, Journal, Kafka, Log, LogFormat, Operations, Scrub, Settings, Standalone,
    Transactions,
};
pub use security::{InternalTls, OpenListener, OpenListeners, Security};
pub use sso::SingleSignOn;
