//! A finding: its severity, its description and the advice.

use serde::Serialize;

/// Names told of many.
pub(crate) const NAMED_MAX: usize = 5;

/// From the least to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Looked at, and fine.
    #[display("ok")]
    Ok,
    /// Worth knowing.
    #[display("note")]
    Note,
    /// It works now, but may work badly or fail later.
    #[display("warning")]
    Warning,
    /// Something does not work.
    #[display("ERROR")]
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
    /// The topics that `what` names, so that a page can link them.
    #[serde(skip)]
    pub topics: Vec<String>,
}

impl Finding {
    pub(crate) fn new(
        severity: Severity,
        check: &'static str,
        what: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self { severity, check, what: what.into(), advice: advice.into(), topics: Vec::new() }
    }

    /// `names` are topics, or partitions as `TOPIC:PARTITION`. Like the text, it keeps only the first few.
    pub(crate) fn naming(self, names: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let topic = |name: &str| name.split(':').next().unwrap_or(name).to_owned();
        let topics = names.into_iter().take(NAMED_MAX).map(|name| topic(name.as_ref()));
        Self { topics: topics.collect(), ..self }
    }

    pub fn ok(check: &'static str, what: impl Into<String>) -> Self {
        Self::new(Severity::Ok, check, what, "")
    }

    pub fn note(check: &'static str, what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(Severity::Note, check, what, advice)
    }

    pub fn warning(
        check: &'static str,
        what: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self::new(Severity::Warning, check, what, advice)
    }

    pub fn error(check: &'static str, what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(Severity::Error, check, what, advice)
    }
}
