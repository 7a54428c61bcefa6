//! The audit log: who authenticated, who was refused, who changed what, and what befell the cluster (`history`).
//!
//! ```text
//!  logins, decisions, changes ─► Recorder ─► backlog ─► Writer ─► __audit ─► Entry ─► Verifier, Suggestions
//!                               (never waits) (merges,  (numbers and
//!                                             bounded)   chains)
//! ```
//!
//! A request never waits for its event, and never fails because of it. So a process that is killed loses its last events, and a full
//! backlog drops events and counts them.
//!
//! The format of the records is in `record`.

mod backlog;
mod changes;
mod event;
mod history;
mod record;
mod recorder;
mod suggest;
mod verify;
mod writer;

pub use event::{Event, Kind};
pub use record::{Entry, Unreadable};
pub use recorder::Recorder;
pub use suggest::{Suggestion, Suggestions};
pub use verify::{ChainReport, Fault, Report, Verifier};
pub use writer::{Writer, WriterParts};
