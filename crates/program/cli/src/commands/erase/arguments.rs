//! The arguments of `thalweg erase`.

use clap::Args;

use crate::arguments::Output;
use crate::arguments::values::Span;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg erase
  thalweg erase --accept-data-loss

First delete the data with a tombstone, `topic delete-records` or `topic
delete`. This command then erases all deleted topics, compacts every compacted
topic, deletes all older backups, and waits until the values are gone from the
brokers' files and from the bucket. It names each place where they remain.

Exit code: 0 if nothing remains, 1 if something does, and 2 if it needs
--accept-data-loss.")]
pub(crate) struct Erase {
    /// Permanently lose the deleted topics and the backups that the command lists.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}
