//! Logs, metrics and the operations listener.
//!
//! Operators see a process through log lines on standard error ([`init_logs`]), metrics in a [`Registry`], and an HTTP listener
//! ([`ops::serve`]) with `/metrics`, `/healthz` and `/readyz`. Services make their metric handles once, when they start, and only add to
//! atomics afterwards; nothing here looks a metric up by name while the process works.
//!
//! The listener's TLS and authentication are in `ops::security`.

pub mod ops;

mod exposition;
mod levels;
mod logs;
mod naming;
mod process;
mod readiness;
mod registry;

pub use levels::{LevelError, log_levels, set_log_levels};
pub use logs::{InitLogsError, LogFormat, init_logs};
pub use naming::{Handles, Scrape};
pub use readiness::{Check, Readiness};
pub use registry::Registry;

/// The version that this program reports.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
