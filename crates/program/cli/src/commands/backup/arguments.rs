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

A complete backup has every record of the tiered topics that was committed
before the backup began. A damaged backup refers to an object that is missing
or damaged.")]
    List {
        /// List the backups of this other cluster.
        #[arg(long, value_name = "CLUSTER-ID", allow_hyphen_values = true)]
        from: Option<ClusterId>,
        /// List the newest backup of every cluster.
        #[arg(long, conflicts_with = "from")]
        all_clusters: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Take a backup, and wait for it; exit with 1 if it is incomplete.
    #[command(after_help = "Example:
  thalweg backup now

A backup has the records of tiered topics only. If there are topics and none is
tiered, the command saves the metadata and the schemas, and exits with 1.")]
    Now {
        #[command(flatten)]
        output: Output,
    },
    /// Check that the backups can be restored, and upload broken objects again.
    #[command(after_help = "Examples:
  thalweg backup verify
  thalweg backup verify --quick

The command reads every object that the retained backups and the topics refer
to. A missing or damaged object is uploaded again from a replica that has its
records. If no replica has them, the command lists their topic and offsets and
exits with 1.")]
    Verify {
        /// Only check that the objects exist. This does not detect corruption.
        #[arg(long)]
        quick: bool,
        /// Drop the lost records permanently, so that consumers can read past them.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
}
