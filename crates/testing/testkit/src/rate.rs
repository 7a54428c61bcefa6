//! How much the clients of a test send.

use std::time::Duration;

/// The share of their full load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rate {
    Full,
    /// For an unoptimised server. Under the full load it would use up a slow machine, and a test would mostly wait for its backlog.
    Tenth,
}

impl Rate {
    /// For the program that tests start as a process: the unoptimised one, unless `THALWEG_BIN` names another.
    pub fn for_program() -> Self {
        if std::env::var_os("THALWEG_BIN").is_some() { Self::Full } else { Self::Tenth }
    }

    /// The pause between two sends, given that of the full load.
    pub(crate) fn pause(self, full: Duration) -> Duration {
        match self {
            Self::Full => full,
            Self::Tenth => 10 * full,
        }
    }
}
