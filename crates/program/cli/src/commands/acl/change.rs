//! The outcome for each ACL or role member that a command added or removed.

use thalweg_proto::common::v1::ErrorDetail;
use thalweg_rpc::Error;

use crate::client::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Add,
    Remove,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Added,
    Existed,
    Removed,
    NotFound,
    Failed(Error),
}

impl Change {
    pub(crate) fn outcome(self, is_changed: bool, error: Option<ErrorDetail>) -> Outcome {
        match (self, is_changed, error) {
            (_, _, Some(error)) => Outcome::Failed(Error::from_detail(error)),
            (Self::Add, true, None) => Outcome::Added,
            (Self::Add, false, None) => Outcome::Existed,
            (Self::Remove, true, None) => Outcome::Removed,
            (Self::Remove, false, None) => Outcome::NotFound,
        }
    }

    /// Removing something that does not exist fails. Otherwise a typo would leave the permission in force unnoticed.
    pub(crate) fn conclude(outcomes: Vec<Outcome>, list_command: &str) -> Result<(), Failure> {
        let asked = outcomes.len();
        let (mut failed, mut missing) = (0, 0);
        for outcome in outcomes {
            match outcome {
                Outcome::Failed(error) => {
                    eprintln!("thalweg: {error}");
                    failed += 1;
                }
                Outcome::NotFound => missing += 1,
                Outcome::Added | Outcome::Existed | Outcome::Removed => {}
            }
        }
        match (failed, missing) {
            (0, 0) => Ok(()),
            (0, _) => Err(Failure::Incomplete(format!(
                "{missing} of {asked} not found; see what exists with: {list_command}"
            ))),
            _ => Err(Failure::Partly { failed, asked }),
        }
    }
}

impl Outcome {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Existed => "exists",
            Self::Removed => "removed",
            Self::NotFound => "not found",
            Self::Failed(_) => "failed",
        }
    }
}
