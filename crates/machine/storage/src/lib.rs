//! Partition logs on disk: journal, tail, segments, indexes, recovery.
//!
//! A [`LogDir`] is one directory on one disk with any number of partition [`Log`]s. Durable before acknowledged costs one sequential
//! write here: every append goes to the dir's shared journal, whose flush covers all partitions at once, and to memory; segment files are
//! written behind, in large pieces, and only then is the journal's space used again.
//!
//! ```text
//!  append ──► journal (every batch of every log, one stream) ──► flush ──► LogObserver::flushed
//!     │
//!     └─────► tail (newest batches, in memory) ──► write behind ──► segments ──► checkpoint ──► journal space is freed
//!                                    ▲                                ▲
//!  read ─────────────────────────────┴────────────── else ────────────┘
//! ```
//!
//! The few logs that carry most of the bytes are flushed in their segments instead, and so written once (`log::bypass`, `dir::saturation`).
//! Segments that consumers may read stay in the page cache, within the bound of the `backlog_cache`.
//!
//! This crate executes; what may be appended, where a segment ends and what retention may take is decided in `log-core`. Two threads
//! belong to an open dir, one that flushes and one that writes behind; both only loop over [`LogDir::step_flush`] and
//! [`LogDir::step_write_behind`], which tests call themselves. Further threads compact logs ([`LogDir::step_clean`]) and look for
//! damage ([`LogDir::step_scrub`]). Nobody waits for those.
//!
//! Faults: a failed write or flush fails the whole dir for good ([`DirFailed`], D1). A writer that does not keep up ends in
//! [`AppendError::Throttled`], and in time [`LogObserver::room_available`]; a disk with less left than the [`Reserve`] in
//! [`AppendError::NoSpace`] until space is freed (D5). A log whose files are damaged below what was durable is
//! not cut but set aside ([`Suspect`]); one in which a reader meets damage goes on but for that place ([`Damage`]).
//!
//! | topic | modules |
//! |---|---|
//! | crash recovery | `dir::recovery`, `journal::recovery` |
//! | corruption | at startup `dir::recovery::suspects`; on a read `damage`; in the background `scrub` |
//! | verifying files without a server | `inspect` |
//! | truncation | `log::truncate`, `cut` |
//! | compaction | `clean`, `log::rewrite` |
//! | aborted ranges | `log::aborted`, `segment::aborts` |
//! | creating partitions | `dir::create` |
//! | a full disk | `dir::space`, and `fs::ballast` in `env` |
//! | a removed directory | `dir::presence` |

mod backlog_cache;
mod checkpoint;
mod chunk;
mod clean;
mod cut;
mod damage;
mod dir;
mod error;
pub mod frame;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod index_cache;
pub mod inspect;
mod journal;
mod layout;
mod log;
mod open_files;
mod parallel;
mod replay;
mod scrub;
mod segment;
mod swap;
mod tail;

pub use backlog_cache::CacheFigures;
pub use chunk::{Chunk, FileRange, FileSlice, ReadSlice};
pub use clean::{Activity, CleanerConfig, CompactionStatus, RoundReport};
pub use damage::{Damage, DamagedRange};
pub use dir::{
    DiskSpace, Erasure, LogDir, LogDirOptions, LogObserver, NewLog, NoObserver, Note, Reserve,
    Suspect, TimedFlush,
};
pub use error::{
    AppendError, DirFailed, OpenError, ReadError, RewriteError, StorageError, WriteError,
};
pub use layout::{NOTES_DIR, STRAY_FOLDER_SUFFIX, StorageMeta};
pub use log::{Appended, Log, Repair, Retained, TimedOffset};
pub use scrub::{ScrubConfig, ScrubStatus};
