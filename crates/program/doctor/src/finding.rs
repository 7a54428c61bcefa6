//! A finding: its severity, its description and the advice.

use std::fmt;

use serde::Serialize;

/// From the least to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Looked at, and fine.
    Ok,
    /// Worth knowing.
    Note,
    /// It works now, but may work badly or fail later.
    Warning,
    /// Something does not work.
    Error,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// The stable id of the check.
    pub check: &'static str,
    pub what: String,
    /// Empty when there is nothing to do.
    pub advice: String,
}

impl Finding {
    pub fn ok(check: &'static str, what: impl Into<String>) -> Self {
        Self { severity: Severity::Ok, check, what: what.into(), advice: String::new() }
    }

    pub fn note(check: &'static str, what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity: Severity::Note, check, what: what.into(), advice: advice.into() }
    }

    pub fn warning(
        check: &'static str,
        what: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self { severity: Severity::Warning, check, what: what.into(), advice: advice.into() }
    }

    pub fn error(check: &'static str, what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity: Severity::Error, check, what: what.into(), advice: advice.into() }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "ERROR",
        })
    }
}
