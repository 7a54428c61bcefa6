//! The messages through their interface, and the notation that defines them.

mod consumer_protocol;
mod notation;
mod oracle;
