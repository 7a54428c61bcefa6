//! The arguments of `thalweg profile`.

use clap::Subcommand;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A profile is a table in ~/.config/thalweg/profiles.toml, such as [prod], with
the keys bootstrap, ca, cert, key, user, password_file and token_file, or those
of `thalweg login`.")]
pub(crate) enum Profile {
    /// List the profiles, and mark the current one.
    #[command(after_help = "Example:
  thalweg profile list")]
    List(Output),
    /// Make a profile the current one, in every shell.
    #[command(after_help = "Example:
  thalweg profile use prod

A command uses the current profile unless a flag or a variable names another
profile or an address. Other flags and variables override single settings.")]
    Use { name: String },
    /// Have no current profile. The profiles stay as they are.
    #[command(after_help = "Example:
  thalweg profile clear")]
    Clear,
}
