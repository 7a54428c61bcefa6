//! The arguments of `thalweg role`.

use clap::{Args, Subcommand};
use thalweg_notation::rights::principal;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Add users or groups to a role.
    #[command(after_help = "Examples:
  thalweg role add analysts alice Group:finance
  thalweg acl allow Role:analysts read --topic reports. --prefix

A role need not be created. Members of the role admin may do everything.")]
    Add(Members),
    /// Remove users or groups from a role.
    #[command(after_help = "Example:
  thalweg role remove analysts alice")]
    Remove(Members),
    /// List roles and their members.
    #[command(after_help = "Example:
  thalweg role list")]
    List(Output),
}

#[derive(Debug, Args)]
pub(crate) struct Members {
    #[arg(value_parser = role_name)]
    pub(crate) role: String,
    /// A user's name, User:NAME or Group:NAME.
    #[arg(required = true, value_parser = principal)]
    pub(crate) members: Vec<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// A bare name is a user's. A misspelt type is refused, because its ACLs would match nobody.
pub(crate) fn role_name(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix("Role:").unwrap_or(text) {
        name if name.is_empty() || name.contains(':') => {
            Err("name the role first, then its members")
        }
        name => Ok(name.to_owned()),
    }
}
