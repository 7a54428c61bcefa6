//! The arguments of `thalweg user`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::arguments::Output;
use crate::arguments::connection::user_name;

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Add a user with a password.
    #[command(after_help = "Examples:
  thalweg user add alice
  thalweg user add alice --new-password-file alice.password

The password works with SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and gRPC. A new
user has no permissions; see `thalweg acl allow`.")]
    Add(Password),
    /// Change a user's password. The user's open connections lose their permissions.
    #[command(after_help = "Example:
  thalweg user passwd alice")]
    Passwd(Password),
    /// Delete a user, with its ACLs and role memberships.
    #[command(after_help = "Example:
  thalweg user delete alice")]
    Delete {
        #[arg(value_parser = user_name)]
        name: String,
        /// Delete only the password, for example if the user now authenticates with tokens.
        #[arg(long)]
        keep_rights: bool,
        #[command(flatten)]
        output: Output,
    },
    /// List the users that have a password.
    #[command(after_help = "Example:
  thalweg user list --output json")]
    List(Output),
}

#[derive(Debug, Args)]
pub(crate) struct Password {
    #[arg(value_parser = user_name)]
    pub(crate) name: String,
    /// File with the new password [default: ask for it, or read standard input].
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    pub(crate) new_password_file: Option<PathBuf>,
    /// SCRAM iterations. A higher number slows down both password guessing and authentication.
    #[arg(long, value_name = "COUNT", default_value_t = 4096)]
    #[arg(value_parser = clap::value_parser!(u32).range(4096..=16_384))]
    pub(crate) iterations: u32,
    #[command(flatten)]
    pub(crate) output: Output,
}
