//! The arguments of `thalweg bucket`.

use clap::Subcommand;
use thalweg_types::ClusterId;

use crate::arguments::Output;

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
