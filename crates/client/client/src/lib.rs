//! A client for Thalweg and other clusters that speak the Kafka protocol.
//!
//! A [`Client`] stands for one cluster. Producers, consumers and the admin interface are made from it and share its metadata.
//! Settings have the names and defaults of the Java client. Every [`Error`] says whether the call may have taken effect.
//!
//! For readers of the source: the rules are in `thalweg-client-core`, and these modules drive them.
//!
//! | topic | modules |
//! |---|---|
//! | connections | `cluster`, `cluster::driver`; TLS and logins `security` |
//! | the producer's task | `producer::sender`, `producer::transaction` |
//! | the consumer's task | `consumer::shared` |
//! | listeners | `listener::member`; exactly once `listener::ledger` |
//! | finding nodes and retrying administrative calls | `admin::rounds` |

#![deny(missing_docs)]

pub mod admin;
mod client;
mod cluster;
pub mod codec;
mod consumer;
mod error;
mod listener;
mod outgoing;
mod producer;
mod progress;
#[doc(hidden)]
pub mod raw;
mod record;
mod security;
mod settings;
mod topic;
#[cfg(feature = "opentelemetry")]
mod trace;

pub use admin::Admin;
pub use bytes::{Bytes, BytesMut};
pub use client::{Client, ClientBuilder};
pub use codec::{Codec, CodecError};
pub use consumer::{Consumer, ConsumerBuilder, Control, ReadError, Rebalance, Records};
pub use error::{Error, ErrorKind, Operation};
pub use listener::{
    Ack, Acknowledgment, Claim, Figures, Ledger, ListenerBuilder, Retry, Running, WorkError,
};
#[cfg(feature = "sqlite")]
pub use listener::{SqliteLedger, SqliteTransaction};
pub use outgoing::Outgoing;
pub use producer::{
    Burst, Choice, Delivery, Encoded, Interceptor, Layout, Partitioner, Producer, ProducerBuilder,
    Receipt, Sent, Transaction, Unsent,
};
pub use progress::Progress;
pub use record::{Header, Headers, Part, Record, Undecodable};
/// The version of `rusqlite` that [`SqliteLedger`] takes.
#[cfg(feature = "sqlite")]
pub use rusqlite;
pub use security::Token;
pub use thalweg_client_core::fetches::{Gap, Position};
pub use thalweg_client_core::key_order::Order;
pub use thalweg_types::{
    ErrorCode, Offset, Outcome, PartitionIndex, Timestamp, TopicName, TopicPartition,
};
pub use topic::Topic;
