//! Kafka's encoding of numbers, strings and lists, for hand-written formats: [`consumer_protocol`](crate::consumer_protocol) and the records of coordinators.
//!
//! Stricter than the reader of generated messages: text must be UTF-8, and only -1 stands for null. It is more than a mode of that reader,
//! which needs a buffer of its own and a limit on memory. Stored records are shared, and must open whatever their size.

mod error;
mod reader;
mod writer;

pub use error::DecodeError;
pub use reader::Reader;
pub use writer::{TEXT_BYTES_MAX, Writer};
