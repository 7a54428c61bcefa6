//! `/v1/topics/TOPIC/records` and `/v1/topics/TOPIC/keys/KEY`.
//!
//! | question | file |
//! |---|---|
//! | what does a POST do, and answer? | `write.rs` |
//! | which records are in its body? | `input.rs` |
//! | how are they written once, although their schemas have changed? | `versions.rs` |
//! | what became of them? | `fates.rs` |
//! | a POST as Confluent's REST Proxy takes it | `rest_proxy.rs` |
//! | where does a GET begin, and what does it show? | `reading.rs` |
//! | a page of records | `read.rs` |
//! | an event stream | `follow.rs` |
//! | the value of one key | `keys.rs` |

mod encode;
mod fates;
pub(crate) mod follow;
mod input;
pub(crate) mod keys;
pub(crate) mod read;
mod reading;
pub(crate) mod rest_proxy;
mod versions;
pub(crate) mod write;
