//! Amounts, times, positions and states as people read and write them. The command line and the console share them.

pub mod amounts;
pub mod hidden;
pub mod names;
mod position;
pub mod units;

pub use position::StartAt;
