//! The state of the schema registry, and its decisions. It parses no schema: the caller supplies the fingerprints, and runs the
//! compatibility checks that a decision lists.
//!
//! ```text
//!  request ─► State::decide_* ─► entries ─► __schemas ─► State::apply, on every node
//! ```
//!
//! | module | job |
//! |---|---|
//! | `entry` | the records of `__schemas` |
//! | `state` | the last entry of each key, with indexes for queries |
//! | `decide` | registering, deleting, and changing settings |
//! | `ids` | the next id, and those that are never given |
//! | `settings` | compatibility levels, modes, and whether schemas are normalized |
//! | `confluent` | the features of Confluent's API that this registry lacks |
//! | `refusal` | errors, with the codes of the REST API |

pub mod confluent;
mod decide;
mod entry;
mod ids;
mod refusal;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use decide::{
    Check, Decision, Deletion, Imported, Registration, SettingsChange, check_subject,
};
pub use entry::{Entry, Id, Reference, Stored, Version};
pub use ids::Loss;
pub use refusal::Refusal;
pub use settings::{Level, Mode, Settings};
pub use state::{Deleted, State, Which};

/// The limit on the size of the whole state, which every gateway keeps in memory.
pub const STATE_BYTES_MAX: usize = 256 << 20;
