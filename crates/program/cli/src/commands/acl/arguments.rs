//! The arguments of `thalweg acl`.

use std::net::IpAddr;

use clap::{Args, Subcommand, ValueEnum};

use super::permissions::{Resources, Rights};
use crate::arguments::Output;
use crate::arguments::values::Since;
use thalweg_notation::rights::principal;

#[derive(Debug, Subcommand)]
pub(crate) enum Acl {
    /// Add ACLs that allow operations.
    #[command(after_help = "Examples:
  thalweg acl allow alice produce --topic orders
  thalweg acl allow bob consume --topic orders --group billing
  thalweg acl allow Role:shop create,delete --topic shop. --prefix
  thalweg acl allow Group:ops describe --cluster --host 10.0.0.0/8")]
    Allow(Rules),
    /// Add ACLs that deny operations. They take precedence over ACLs that allow.
    #[command(after_help = "Example:
  thalweg acl deny Role:shop all --topic shop.payments")]
    Deny(Rules),
    /// Remove ACLs. Give the same arguments as when they were added.
    #[command(after_help = "Examples:
  thalweg acl remove alice produce --topic orders
  thalweg acl remove Role:shop all --topic shop.payments --deny")]
    Remove {
        #[command(flatten)]
        rules: Rules,
        /// Remove ACLs that deny, instead of ACLs that allow.
        #[arg(long)]
        deny: bool,
    },
    /// List ACLs.
    #[command(after_help = "Examples:
  thalweg acl list alice
  thalweg acl list --topic orders

Given a resource, the command lists every ACL that applies to it, including
those that match it by a prefix or by '*'.")]
    List {
        /// Only the ACLs that name this principal.
        #[arg(value_parser = principal)]
        principal: Option<String>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        output: Output,
    },
    /// Show whether the ACLs allow an operation, and which ACL decides.
    #[command(after_help = "Example:
  thalweg acl explain bob consume --topic orders --group billing

Exit code: 0 if the ACLs allow all of the operations, otherwise 1.")]
    Explain(Explain),
    /// Suggest ACLs for what a principal did in dry-run mode (`acl mode rehearse`).
    #[command(after_help = "Examples:
  thalweg acl mode rehearse
  thalweg acl suggest alice --since 1d
  thalweg acl suggest alice --apply")]
    Suggest(Suggest),
    /// Show or set whether ACLs are enforced.
    #[command(after_help = "Examples:
  thalweg acl mode
  thalweg acl mode on
  thalweg acl mode on --allow-everyone-if-no-acl-found true")]
    Mode {
        mode: Option<Mode>,
        /// Whether a resource without any ACL is open to every client, like Kafka's
        /// allow.everyone.if.no.acl.found.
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
    /// The client's IP address [default: unknown, so ACLs with a host can deny but not allow].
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
    /// A user's name or User:NAME. Unauthenticated clients are ANONYMOUS.
    #[arg(value_parser = principal)]
    pub(crate) principal: String,
    /// Ignore what happened before this age (1h), date or time.
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Since>,
    /// Add the suggested ACLs.
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Every client may do everything.
    Off,
    /// Dry-run mode: allow everything, and record what the ACLs would refuse.
    Rehearse,
    /// Allow only what an ACL allows.
    On,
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
