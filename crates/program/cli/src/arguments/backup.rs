//! `thalweg bucket`, `thalweg backup`, `thalweg erase` and `thalweg cluster restore`.

use clap::{Args, Subcommand};
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_types::ClusterId;

use super::Output;
use super::values::{Since, Span};

#[derive(Debug, Subcommand)]
pub(crate) enum Bucket {
    /// Test that all live brokers can use the bucket, and have the same one.
    #[command(after_help = "Example:
  thalweg bucket check

Each broker writes a small object, all read them, and they are removed.")]
    Check {
        #[command(flatten)]
        output: Output,
    },
    /// Remove a hold, so that this cluster deletes old backups and garbage again.
    #[command(after_help = "Example:
  thalweg bucket release 5L6g3nShT-eMCtK--X86sw

A restored cluster holds its source's objects until it has copied them, and
`thalweg doctor` shows that. Run this on the source if that cluster is gone
before. This cluster's own id removes the hold for a clone, with its backups.
If records or backups can be lost, it lists them and changes nothing.")]
    Release {
        /// The cluster that left the hold.
        #[arg(value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        holder: ClusterId,
        /// Release it although that can lose records or backups.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Delete all that another cluster has in the bucket.
    #[command(after_help = "Examples:
  thalweg bucket remove 5L6g3nShT-eMCtK--X86sw
  thalweg bucket remove 5L6g3nShT-eMCtK--X86sw --accept-data-loss

For a cluster that is gone for good: the source of a restore, or that of a
drill. It is refused while a restored cluster still needs the records. Without
--accept-data-loss it lists what would go, and exits with 2.")]
    Remove {
        /// The cluster whose folder is deleted.
        #[arg(value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        cluster: ClusterId,
        /// Delete its backups and records permanently.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Declare the source of this cluster's restore dead.
    #[command(after_help = "Example:
  thalweg bucket adopt 5L6g3nShT-eMCtK--X86sw

`thalweg bucket release` then also removes other clusters' holds on the source.
Nothing is deleted; `thalweg bucket remove` does that.")]
    Adopt {
        /// The cluster that this one was restored from.
        #[arg(value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        source: ClusterId,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// List the backups in the bucket.
    #[command(after_help = "Examples:
  thalweg backup list
  thalweg backup list --all-clusters
  thalweg backup list --from 5L6g3nShT-eMCtK--X86sw

A complete backup has every record of the archived topics that was committed
before it began. A damaged one leads to an object that is missing or damaged.")]
    List {
        /// Those of another cluster.
        #[arg(long, value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        from: Option<ClusterId>,
        /// The newest one of every cluster.
        #[arg(long, conflicts_with = "from")]
        all_clusters: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Take a backup, and wait for it; exit with 1 if it is incomplete.
    #[command(after_help = "Example:
  thalweg backup now")]
    Now {
        #[command(flatten)]
        output: Output,
    },
    /// Check that the backups would restore, and upload broken objects again.
    #[command(after_help = "Examples:
  thalweg backup verify
  thalweg backup verify --quick

Reads every object that the kept backups and the topics lead to. What is missing
or damaged is uploaded again from a replica that has it. What none has is listed
with its topic and offsets, and then the exit code is 1.")]
    Verify {
        /// Only look whether the objects are there. That finds no damaged byte.
        #[arg(long)]
        quick: bool,
        /// Drop the lost records permanently, so that consumers can pass them.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg erase
  thalweg erase --accept-data-loss

First delete what must go, by a tombstone, `topic delete-records` or `topic
delete`. This command then erases all deleted topics, compacts the compacted
ones, gives up all older backups, and waits until the values are gone from the
brokers' files and from the bucket. It names each place where they remain.

Exit code: 0 if nothing remains, 1 if something does, and 2 if it needs
--accept-data-loss.")]
pub(crate) struct Erase {
    /// Give up the deleted topics and the backups that it lists.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw --at 2h --execute

This cluster must be new, and have the same bucket. Start consumers only
afterwards. If the command fails, repeat it. `thalweg backup list
--all-clusters` shows the ids.")]
pub(crate) struct Restore {
    /// The cluster that wrote the backup.
    #[arg(long, value_name = "CLUSTER-ID", allow_hyphen_values = true)]
    pub(crate) from: ClusterId,
    /// Take the newest complete backup that was finished by then: 2h for two hours ago, or
    /// 2026-01-31T12:00:00Z [default: now].
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<Since>,
    /// Take the backup with this number or id, even an incomplete one.
    #[arg(long, value_name = "NUMBER", conflicts_with = "at", value_parser = backup_choice)]
    pub(crate) backup: Option<Choice>,
    /// Execute the plan.
    #[arg(long)]
    pub(crate) execute: bool,
    /// Restore without the records that the bucket has lost.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

fn backup_choice(text: &str) -> Result<Choice, &'static str> {
    let (number, rest) = text.split_once('-').unwrap_or((text, ""));
    let number = number.parse().or(Err("write a number, or an id such as 12-9f3c07aa"))?;
    Ok(if rest.is_empty() { Choice::Number(number) } else { Choice::Id(text.to_owned()) })
}
