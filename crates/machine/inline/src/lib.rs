//! Polls a woken task on the thread that woke it.
//!
//! Waking a sleeping thread costs more than writing a small message to a socket. So a thread that has produced a message, such as an
//! acknowledgement, writes it too:
//!
//! ```text
//!   scope(|| { ... wakes a Task ... })  ─►  the scope ends and holds no locks  ─►  the Task is polled here: an inline poll
//! ```
//!
//! A [`Task`] is an ordinary future, and the runtime that awaits it is its *home*. An inline poll is only a shortcut. The task is woken at
//! home if the waking thread is in no [`scope`], has enough inline polls to do, or finds the task running.

mod scope;
mod spare;
mod task;

pub use scope::{poll_woken, scope, scoped, wake_at_end};
pub use spare::keep_spare_thread;
pub use task::{Task, Wakers};

#[cfg(test)]
mod tests;
