//! Amounts, times, positions, states and records as people read and write them. The command line, the console and the HTTP API share them.

pub mod amounts;
pub mod avro_json;
pub mod balance;
pub mod hidden;
mod key;
mod last;
pub mod mirror;
pub mod names;
pub mod nodes;
mod position;
pub mod record_json;
pub mod rights;
mod subject;
pub mod units;

pub use key::Key;
pub use last::start_of_last;
pub use position::StartAt;
pub use subject::{Versioned, reference};
