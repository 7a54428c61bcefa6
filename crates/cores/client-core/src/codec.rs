//! Kafka's encoding of numbers, strings and lists, for hand-written formats: [`embedded`](crate::embedded) and the records of coordinators.

mod error;
mod reader;
mod writer;

pub use error::DecodeError;
pub use reader::Reader;
pub use writer::{TEXT_BYTES_MAX, Writer};
