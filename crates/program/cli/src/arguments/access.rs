//! `thalweg user`, `role`, `acl` and `audit`.

pub(crate) mod rights;

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::Output;
use super::connection::user_name;
use super::values::Since;
use rights::{Resources, Rights};
use thalweg_notation::rights::principal;

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Add a user with a password.
    #[command(after_help = "Examples:
  thalweg user add alice
  thalweg user add alice --new-password-file alice.password

The password works with SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and gRPC. A new user
has no rights; see thalweg acl allow.")]
    Add(Password),
    /// Change a user's password. Its open connections lose their rights.
    #[command(after_help = "Example:
  thalweg user passwd alice")]
    Passwd(Password),
    /// Delete a user, with its rules and role memberships.
    #[command(after_help = "Example:
  thalweg user delete alice")]
    Delete {
        #[arg(value_parser = user_name)]
        name: String,
        /// Delete only the password, such as for a user who logs in with tokens from now on.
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
    /// Rounds of hashing. More make guessing slower, and logins too.
    #[arg(long, value_name = "COUNT", default_value_t = 4096)]
    #[arg(value_parser = clap::value_parser!(u32).range(4096..=16_384))]
    pub(crate) iterations: u32,
    #[command(flatten)]
    pub(crate) output: Output,
}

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

#[derive(Debug, Subcommand)]
pub(crate) enum Acl {
    /// Add rules that allow operations.
    #[command(after_help = "Examples:
  thalweg acl allow alice produce --topic orders
  thalweg acl allow bob consume --topic orders --group billing
  thalweg acl allow Role:shop create,delete --topic shop. --prefix
  thalweg acl allow Group:ops describe --cluster --host 10.0.0.0/8")]
    Allow(Rules),
    /// Add rules that deny operations. They win over rules that allow.
    #[command(after_help = "Example:
  thalweg acl deny Role:shop all --topic shop.payments")]
    Deny(Rules),
    /// Remove rules, written as they were added.
    #[command(after_help = "Examples:
  thalweg acl remove alice produce --topic orders
  thalweg acl remove Role:shop all --topic shop.payments --deny")]
    Remove {
        #[command(flatten)]
        rules: Rules,
        /// Remove rules that deny, instead of rules that allow.
        #[arg(long)]
        deny: bool,
    },
    /// List rules.
    #[command(after_help = "Examples:
  thalweg acl list alice
  thalweg acl list --topic orders

A resource selects the rules that apply to it, also by a prefix or by '*'.")]
    List {
        /// Only the rules that name this principal.
        #[arg(value_parser = principal)]
        principal: Option<String>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        output: Output,
    },
    /// Show whether the rules allow an operation, and which rule decides.
    #[command(after_help = "Example:
  thalweg acl explain bob consume --topic orders --group billing

Exit code: 0 if the rules allow everything asked, otherwise 1.")]
    Explain(Explain),
    /// Propose rules for what a principal did during a rehearsal.
    #[command(after_help = "Examples:
  thalweg acl mode rehearse
  thalweg acl suggest alice --since 1d
  thalweg acl suggest alice --apply")]
    Suggest(Suggest),
    /// Show or set whether rules are enforced.
    #[command(after_help = "Examples:
  thalweg acl mode
  thalweg acl mode on
  thalweg acl mode on --allow-everyone-if-no-acl-found true")]
    Mode {
        mode: Option<Mode>,
        /// Whether a resource that no rule names is open to every client, as with Kafka's config
        /// of this name.
        #[arg(long, value_name = "BOOL")]
        allow_everyone_if_no_acl_found: Option<bool>,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Rules {
    #[command(flatten)]
    pub(crate) rights: Rights,
    /// Match every name that starts with the given one.
    #[arg(long, conflicts_with = "cluster")]
    pub(crate) prefix: bool,
    /// Only for clients at this IP address or in this network [default: any].
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) host: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    pub(crate) rights: Rights,
    /// The client's IP address [default: unknown, so rules with a host deny but do not allow].
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) host: Option<IpAddr>,
    /// A group in the client's token; may be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) member_of: Vec<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Suggest {
    /// A user's name or User:NAME. Clients that do not log in are ANONYMOUS.
    #[arg(value_parser = principal)]
    pub(crate) principal: String,
    /// Ignore what happened before this age (1h), date or time.
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Since>,
    /// Add the proposed rules.
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Every client may do everything.
    Off,
    /// Allow everything, and record what the rules would refuse.
    Rehearse,
    /// Allow only what a rule allows.
    On,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Audit {
    /// Show logins, refusals and changes, oldest first.
    #[command(after_help = "Examples:
  thalweg audit list --since 1h --kind refused,login-failed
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
    #[arg(value_parser = ["login", "login-failed", "refused", "rehearsed", "change", "lost"])]
    pub(crate) kinds: Vec<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// A bare name is a user's. A misspelt type is refused, because its rules would match nobody.
pub(crate) fn role_name(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix("Role:").unwrap_or(text) {
        name if name.is_empty() || name.contains(':') => {
            Err("name the role first, then its members")
        }
        name => Ok(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_a_user_and_an_unknown_type_is_refused() {
        for (typed, meant) in [
            ("alice", "User:alice"),
            ("user:alice", "User:alice"),
            ("CN=alice,O=shop", "User:CN=alice,O=shop"),
            ("User:a:b", "User:a:b"),
            ("role:admin\r", "Role:admin"),
        ] {
            assert_eq!(principal(typed).as_deref(), Ok(meant));
        }
        for wrong in ["", "User:", "Usr:alice"] {
            assert!(principal(wrong).is_err(), "{wrong}");
        }
    }
}
