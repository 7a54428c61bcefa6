//! `thalweg bucket`, `thalweg backup` and `thalweg cluster restore`.

use clap::{Args, Subcommand};
use thalweg_types::ClusterId;

use super::Output;
use super::values::Since;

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

A restore leaves a hold at its source; `thalweg doctor` shows it. Run this on
the source once the restored cluster is gone for good, as after a drill. If it
still runs, it will lose the records that it shares with the source.")]
    Release {
        /// The cluster that left the hold.
        #[arg(value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        holder: ClusterId,
        #[command(flatten)]
        output: Output,
    },
    /// Declare the source of this cluster's restore dead, and sweep its objects too.
    #[command(after_help = "Example:
  thalweg bucket adopt 5L6g3nShT-eMCtK--X86sw

Sweeps then permanently delete the source's backups, and those of its records
that this cluster does not need.")]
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
before it began.")]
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
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw
  thalweg cluster restore --from 5L6g3nShT-eMCtK--X86sw --at 2h --execute

This cluster must have the same bucket, and no topics. Start consumers only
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
    /// Take the backup with this number, even an incomplete one.
    #[arg(long, value_name = "NUMBER", conflicts_with = "at")]
    pub(crate) backup: Option<u64>,
    /// Execute the plan.
    #[arg(long)]
    pub(crate) execute: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}
