//! The arguments of `thalweg backup`.

use clap::Subcommand;
use thalweg_types::ClusterId;

use crate::arguments::Output;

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
