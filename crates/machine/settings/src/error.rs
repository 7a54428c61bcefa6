//! What can be wrong with a configuration.

use std::fmt;
use std::path::PathBuf;

use crate::layers::Source;
use crate::security::OpenListener;

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The file cannot be read or is not TOML.
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    /// No key is called this.
    #[error("unknown key `{key}` ({origin}){}", nearest.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default())]
    UnknownKey { key: String, origin: Source, nearest: Option<&'static str> },
    /// Kafka reads this from each node's file. Here it is cluster metadata, so that all nodes decide alike.
    #[error(
        "`allow.everyone.if.no.acl.found` ({0}) applies to the whole cluster: remove it, and run \
         `thalweg acl mode --allow-everyone-if-no-acl-found true`"
    )]
    AllowEveryone(Source),
    /// The value is outside what the key allows.
    #[error("`{key}` = {value} ({origin}) is not allowed: expected {allowed}")]
    BadValue { key: &'static str, value: String, origin: Source, allowed: String },
    /// A key without a default was not set.
    #[error(
        "`{key}` is not set: set it with {}, in the configuration file, or with the variable \
         {variable}",
        flag.unwrap_or("its flag")
    )]
    Missing { key: &'static str, variable: String, flag: Option<&'static str> },
    /// Another setting needs a key that is not set.
    #[error("`{key}` is not set, but {reason}")]
    Needed { key: &'static str, reason: String },
    /// Another setting cannot work with the value of a key.
    #[error("`{key}` does not fit: {reason}")]
    Unfit { key: &'static str, reason: &'static str },
    /// A listener is open, and that is not allowed.
    #[error("`security.open` is `refuse`, but {0}; {remedy}", remedy = .0.remedy)]
    Open(OpenListener),
    /// The environment holds something unreadable.
    #[error("environment: {0}")]
    Environment(String),
    /// Catalogue and typed settings disagree: a defect of this program, not of the configuration.
    #[error("internal error: cannot convert the settings to their types: {0}")]
    Typed(String),
}

/// Everything that is wrong with a configuration, one line each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettingsError {
    pub problems: Vec<Problem>,
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid configuration")?;
        self.problems.iter().try_for_each(|problem| write!(f, "\n  {problem}"))
    }
}

impl std::error::Error for SettingsError {}
