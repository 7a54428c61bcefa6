//! The state of the schema registry, and its decisions. It parses no schema: whoever asks brings the fingerprints, and runs the checks
//! of compatibility that a decision names.
//!
//! ```text
//!  request ─► State::decide_* ─► entries ─► __schemas ─► State::apply, on every node
//! ```
//!
//! | module | job |
//! |---|---|
//! | `entry` | the records of `__schemas` |
//! | `state` | the last entry of each key, and questions about it |
//! | `decide` | registering, deleting, and changing settings |
//! | `ids` | the next id, and those that are never given |
//! | `settings` | compatibility levels, modes, and whether schemas are normalized |
//! | `confluent` | what Confluent's API can say and this registry lacks |
//! | `refusal` | why not, with the codes of the REST API |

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

/// Of all that the state holds. Every gateway keeps it in memory.
pub const STATE_BYTES_MAX: usize = 256 << 20;
