//! Hosts a deterministic core on one partition of an internal topic. The core is that partition's only writer.
//!
//! A coordinator is not the leader of its partition's log: it reaches it over the network, and another coordinator may believe that the
//! partition is its own. What makes it the single writer is the log itself. Every append names the leader epoch, the end of the log it
//! was decided on and the chain of appends that it continues, and the leader refuses whatever does not fit. So:
//!
//! ```text
//!   locate ─► read what is committed, replay it ─► high watermark = log end, and past the start of the leader's epoch?
//!     ▲                                                │ no: wait, read on             │ yes
//!     │                                                ▼                               ▼
//!     └──────────────── refused, or outcome unknown ◄──────────────── append a fence on that very end
//!     ▲                                                                                │ committed
//!     │                                                                                ▼
//!     └── an append failed: throw the core away ◄── serve: decide ─► append ─► park the answer ─► committed ─► answer
//! ```
//!
//! A committed fence proves that the replay was complete, and that no other writer's delayed append can still land: it would have to name
//! the log end before the fence, or a chain that the fence has ended. Appends are then pipelined, each expecting the log end that the
//! previous one will produce. If an append is refused or its outcome is unknown, every decision after the last committed record is void:
//! the core is dropped, nothing is undone, and the partition is reloaded. If the log knows a later coordinator, this one stops. Only the
//! metadata can give it the partition again, in a new epoch.
//!
//! An answer is sent once all earlier decisions are committed. An answer that must be current also needs proof that no other coordinator
//! has served since the request arrived: any append sent later, or a check at the leader, which all waiting requests share. For answers
//! that may be slightly stale (heartbeats), the coordinator's own lease is enough.
//!
//! An order is work outside the partition. Like an answer it waits until everything decided before it is committed; then an [`OrderPort`]
//! carries it out, and the core receives the result as an event. When the core is dropped, its waiting orders never start, its running ones
//! are cancelled, and no result reaches the next core.
//!
//! [`machine`](Machine) implements all of this without a clock, a task or a socket. [`Shell`] drives it in a task, or on the caller's
//! thread for light calls. [`LogPort`] gives access to the log. The [`Core`] makes the decisions: this crate knows nothing about groups or
//! transactions.

mod core;
mod fence;
mod machine;
mod port;
mod shell;

pub use core::{
    Core, CorruptRecord, Effects, KeyValue, Now, Refusal, Token, decode_record, encode_records,
};
pub use fence::{FENCE_KEY, Fence};
pub use machine::{Action, Limits, Machine, Report, Ticket};
pub use port::{Condition, LogEnds, LogPort, NoOrders, OrderPort, PortError};
pub use shell::{Counts, LeaseEnd, Shell, ShellOptions, Standing};
