//! Memory for responses that clients have not taken yet: one [`Budget`] for a node, and an [`Outlet`] for each call (ADR 57).
//!
//! A response that fits into its client's window leaves at once. Only what exceeds the window stays, for as long as the client likes.
//! So a call may make less as the budget fills. With 256 MiB, and a single user:
//!
//! | the user holds | a call may make |
//! |---|---|
//! | up to 64 MiB | a message of any size, and the next one while that is being sent |
//! | up to 96 MiB | what fits into the window, or a quarter of a second at the client's pace, but at least one record |
//! | up to 128 MiB | what fits into the window, or one record if the client has just read as much |
//! | more | only a whole message of at most 2 KiB, which is never counted |
//!
//! A user's own bytes count twice, and so the other half of the budget is always left for other users. A call that may not make its
//! message waits in line. Meanwhile, calls that hold memory and have sent nothing for five seconds are ended ([`Stall`]).
//!
//! The same [`Budget`] type counts requests, unread bytes, records that were read ahead, and what calls hold for their partitions.

mod budget;
mod line;
mod outlet;
mod per_user;
mod stall;

pub use budget::{Budget, Figures, Share};
pub(crate) use outlet::Chunk;
pub use outlet::{MessageMemory, Outlet};
pub use stall::Stall;

#[cfg(test)]
mod tests;
