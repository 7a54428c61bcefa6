//! A record as a JSON object, as the command line and the HTTP API read and write it.
//!
//! JSON inside a record is never taken apart and put together again, so numbers of any size keep their digits.

mod read;
mod write;

pub use read::{Invalid, Nullable, Parsed, items, parse, parse_with_place};
pub use write::{Style, Written};

#[cfg(test)]
mod tests;
