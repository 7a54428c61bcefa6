//! The messages of the Kafka protocol, for servers and clients.
//!
//! They are generated from the files in `schema/`. Record batches pass through unparsed: a request's are
//! split off its frame, and a response's are sent without a copy. The crate does no I/O.

// The samples name this crate as its tests do.
#[cfg(feature = "fuzzing")]
extern crate self as thalweg_kafka_codec;

pub mod codec;
pub mod consumer_protocol;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod handwritten;
pub mod messages;
mod refusal;
mod versions;

pub use codec::{DecodeError, EncodeError, KafkaString, Reader, Segments, Writer};
pub use messages::{ApiKey, Message, Request, Response, ServedBy};
pub use refusal::{Reason, Refused};
pub use versions::VersionRange;
