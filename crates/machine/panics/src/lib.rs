//! Decides whether a panic ends the node or fails one request.
//!
//! | the work | is run with | its panic |
//! |---|---|---|
//! | a task that runs as long as the node | [`essential`] | ends the process. If the task returns, [`ended`] resolves. |
//! | a task that others wait for, and that may finish | [`critical`] | ends the process |
//! | a thread, or a change to state that requests share | [`Critical`] | ends the process |
//! | one request, or a step that can be tried again | [`contain`], [`contained`], or a task of its own | fails only that |
//!
//! Every panic is logged and [counted](count), and a broken invariant ends the process wherever it is found. Work that cannot go on for
//! a cause that is no bug does not panic, but calls [`give_up`].
//!
//! Nothing ends a process that has not called [`install`]. Tests that run services in their own process see ordinary panics.

mod contain;
mod critical;
mod hook;
mod planted;

pub use contain::{Panicked, contain, contained};
pub use critical::{Critical, critical, ended, essential};
pub use hook::{count, give_up, install};
pub use planted::planted;

#[cfg(test)]
mod tests;
