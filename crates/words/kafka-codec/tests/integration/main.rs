//! The messages through their interface, and the notation that defines them.

mod consumer_protocol;
mod notation;
mod oracle;
mod refusal;

// The generator finds its model at the root of its crate.
use notation::model;
