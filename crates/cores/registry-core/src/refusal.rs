//! Why the registry refuses. Programs match the codes, and the beginnings of some messages.

use crate::{Id, Level};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("Subject '{0}' not found.")]
    NoSubject(String),
    #[error("Version {1} of subject '{0}' not found")]
    NoVersion(String, i32),
    /// With what was looked for, such as `17` or `of this text in subject 'a'`.
    #[error("Schema {0} not found")]
    NoSchema(String),
    #[error("Subject '{0}' is already soft-deleted; delete it permanently to remove it")]
    SubjectDeleted(String),
    #[error("Subject '{0}' must be soft-deleted before it is deleted permanently")]
    SubjectNotDeleted(String),
    #[error(
        "Version {1} of subject '{0}' is already soft-deleted; delete it permanently to remove it"
    )]
    VersionDeleted(String, i32),
    #[error("Version {1} of subject '{0}' must be soft-deleted before it is deleted permanently")]
    VersionNotDeleted(String, i32),
    #[error(
        "Schema being registered is incompatible with an earlier schema of subject '{subject}', \
         whose level is {level}: {}", faults.join(" | ")
    )]
    Incompatible { subject: String, level: Level, faults: Vec<String> },
    #[error("Invalid schema: {0}")]
    InvalidSchema(String),
    #[error(
        "The specified version '{0}' is not a valid version id: use a number from 1, or latest"
    )]
    InvalidVersion(String),
    #[error("Invalid compatibility level {0}")]
    InvalidLevel(String),
    #[error("Invalid mode {0}")]
    InvalidMode(String),
    #[error("Not permitted: {0}")]
    NotPermitted(String),
    #[error(
        "Version {version} of subject '{subject}' is referenced by schema {by}; delete that \
         schema's versions permanently first"
    )]
    Referenced { subject: String, version: i32, by: Id },
    #[error("Invalid subject: {0}")]
    InvalidSubject(&'static str),
    #[error("The registry is full: {0}")]
    Full(String),
}

impl Refusal {
    /// The REST API's `error_code`. Its first three digits are the HTTP status.
    pub fn code(&self) -> u32 {
        match self {
            Self::NoSubject(_) => 40401,
            Self::NoVersion(..) => 40402,
            Self::NoSchema(_) => 40403,
            Self::SubjectDeleted(_) => 40404,
            Self::SubjectNotDeleted(_) => 40405,
            Self::VersionDeleted(..) => 40406,
            Self::VersionNotDeleted(..) => 40407,
            Self::Incompatible { .. } => 409,
            Self::InvalidSchema(_) => 42201,
            Self::InvalidVersion(_) => 42202,
            Self::InvalidLevel(_) => 42203,
            Self::InvalidMode(_) => 42204,
            Self::NotPermitted(_) => 42205,
            Self::Referenced { .. } => 42206,
            Self::InvalidSubject(_) => 42208,
            Self::Full(_) => 42209,
        }
    }
}
