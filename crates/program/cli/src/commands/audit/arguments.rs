//! The arguments of `thalweg audit`.

use clap::{Args, Subcommand};
use thalweg_notation::rights::principal;

use crate::arguments::Output;
use crate::arguments::values::Since;

#[derive(Debug, Subcommand)]
pub(crate) enum Audit {
    /// Show authentications, refusals, changes and the cluster's history, oldest first.
    #[command(after_help = "Examples:
  thalweg audit list --since 1h --kind refused,login-failed
  thalweg audit list --since 1d --kind outage,cluster
  thalweg audit list alice --output json

JSON output has one object per line.")]
    List(Events),
    /// Check that no record of the audit log was changed or removed.
    #[command(after_help = "Example:
  thalweg audit verify

Exit code: 0 if the log is intact, otherwise 1.")]
    Verify(Output),
}

#[derive(Debug, Args)]
pub(crate) struct Events {
    /// Only the events of this principal.
    #[arg(value_parser = principal)]
    pub(crate) principal: Option<String>,
    /// Only events after this age (1h), date or time.
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Since>,
    /// Only events of these kinds.
    #[arg(long = "kind", value_name = "KIND", value_delimiter = ',')]
    #[arg(value_parser = ["login", "login-failed", "refused", "rehearsed", "change", "cluster", "outage", "lost"])]
    pub(crate) kinds: Vec<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}
