//! Batches through the interface of the crate.

mod fixtures;
mod properties;
