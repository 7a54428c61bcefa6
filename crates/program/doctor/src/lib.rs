//! What is wrong in a running cluster, how bad it is, and what to do about it. `thalweg doctor` and the console both show it.
//!
//! ```text
//!  gather (asks, changes nothing) ──► Facts ──► judge (pure) ──► findings
//! ```
//!
//! The checks are in `rules`.

pub mod advice;
pub mod blocking;
pub mod coverage;
mod facts;
mod finding;
pub mod growth;
pub mod limits;
pub mod readers;
mod rules;
mod view;

pub use facts::{Facts, Watched, gather, topics};
pub use finding::{Finding, Severity};
pub use rules::judge;
pub use view::{View, is_unlimited};
