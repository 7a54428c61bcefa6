//! The arguments of `thalweg bucket`.

use clap::Subcommand;
use thalweg_types::ClusterId;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Bucket {
    /// Test that all live brokers use the same bucket and can read and write it.
    #[command(after_help = "Example:
  thalweg bucket check

Each broker writes a small object and reads those of the other brokers. The
objects are then removed.")]
    Check {
        #[command(flatten)]
        output: Output,
    },
    /// Remove a deletion hold, so that this cluster resumes deleting old backups and garbage.
    #[command(after_help = "Example:
  thalweg bucket release 5L6g3nShT-eMCtK--X86sw

A restored cluster keeps a hold on the objects of its source cluster until it
has copied them. `thalweg doctor` shows such holds. If the restored cluster is
gone before then, run this command on the source. To remove the hold that a
clone of this cluster caused, and the clone's backups, give this cluster's own
id. If records or backups could be lost, the command lists them and changes
nothing without --accept-data-loss.")]
    Release {
        /// The cluster that left the hold.
        #[arg(value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        holder: ClusterId,
        /// Release the hold even if records or backups can be lost.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Delete another cluster's folder from the bucket.
    #[command(after_help = "Examples:
  thalweg bucket remove 5L6g3nShT-eMCtK--X86sw
  thalweg bucket remove 5L6g3nShT-eMCtK--X86sw --accept-data-loss

Use this for a cluster that is permanently gone, such as the source of a
restore or a cluster from a restore drill. The command fails while a restored
cluster still needs the records. Without --accept-data-loss, it lists what
would be deleted and exits with 2.")]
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
    /// Declare that the cluster this one was restored from is permanently gone.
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
