//! The server side of the Kafka protocol: framing, listener, fetch sessions.
//!
//! ```text
//! bytes ─► listener (frames, headers, versions) ─► Request ─► Backend::handle ─► Response ─► segments ─► writev
//! ```
//!
//! The messages come from `kafka-codec` and are re-exported. The crate knows no storage and no rules; it calls a [`Backend`].
//!
//! Authentication is in `listener::session`. The memory budgets are in `listener::memory` and `fetch::memory`. `faults` has the faults that tests can order.

pub mod api;
pub mod backend;
pub mod faults;
pub mod fetch;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod listener;
mod permit;
mod recall;
pub mod throttle;

pub use api::{ApiRange, ApiTable, VersionRange};
pub use backend::{
    Backend, ClientSoftware, Closing, Features, Reply, RequestContext, all_begun_at_once,
};
pub use codec::{DecodeError, EncodeError, KafkaString, Reader, Segments, Writer};
pub use messages::{ApiKey, Message, Request, Response, ServedBy};
pub use permit::{Permit, TopicRights};
pub use recall::Recalls;
pub use thalweg_kafka_codec::{Reason, Refused, codec, consumer_protocol, messages, served_by};
