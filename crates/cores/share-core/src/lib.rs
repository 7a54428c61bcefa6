//! The rules of a *window*: one share group's progress in one partition (KIP-932).
//!
//! ```text
//!                        granted                accepted
//!   frontier ─► waiting ─────────► held ─────────────────────────────────► finished
//!                  ▲                 │ rejected, or the last delivery ends      ▲
//!                  └─────────────────┤                                          │ its letter is committed
//!      released, lock or session over└──────────────────────────────► dying ───┘
//! ```
//!
//! Whatever is below the frontier and in none of the three states is finished. The window does no I/O: its host reads the log for it, and
//! stores its [`Changes`].
//!
//! | question | file |
//! |---|---|
//! | what can be set for a group? | `config.rs` |
//! | when may a waiting record go out? | `window.rs` |
//! | what if order by key is switched on later? | `window/keys.rs` |
//! | which records does a fetch get? | `window/grant.rs` |
//! | what ends a delivery? | `window/settle.rs` |
//! | what do other nodes ask of a leader? | `call.rs` |
//! | what is stored? | `window/store.rs`, `block.rs` |

mod block;
mod call;
mod config;
mod window;

pub use block::{BLOCK_OFFSETS, Block, Holder, Run, Stored};
pub use call::{
    Described, Granted, Leaders, Refusal, Settlement, ShareAnswer, ShareCall, Take, Wanted,
};
pub use config::{DELAY_MS_MAX, DELIVER_AT_HEADER, DeadLetters, ShareConfig};
pub use thalweg_client_core::Hidden;
pub use window::{
    Ack, AckKind, Acquired, CAUSE_BYTES_MAX, Changes, Dying, Figures, Grant, Parting, Read, Room,
    Taking, Tally, UNFINISHED_MAX, Unacknowledged, Window,
};
