//! `thalweg topic compact` and `thalweg topic scrub`.

use clap::Args;
use thalweg_types::TopicName;

use super::Output;
use super::values::Span;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg topic compact prices
  thalweg topic compact prices --partition 3 --no-wait
  thalweg topic compact __consumer_offsets --status

Compacts every replica, including its active segment and whatever its dirty
ratio. min.compaction.lag.ms still applies. The brokers continue if the command
is interrupted.

Exit code: 0 if every replica was compacted, 1 if not, 2 for a usage error or a
topic without cleanup.policy=compact.")]
pub(crate) struct Compact {
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// Start the compaction and return.
    #[arg(long, conflicts_with = "timeout")]
    pub(crate) no_wait: bool,
    /// Start nothing; show how dirty each replica is, and why it is not being compacted.
    #[arg(long, conflicts_with_all = ["no_wait", "timeout"])]
    pub(crate) status: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg topic scrub orders
  thalweg topic scrub orders --partition 3 --accept-data-loss

Reads every replica from disk and waits for the repairs. Records that no
replica can supply are reported as lost. Consumers, followers and compaction
stop at them until they are dropped. The brokers continue if the command is
interrupted.

Exit code: 0 if every replica was read and no damage remains, 1 if not, 2 for a
usage error.")]
pub(crate) struct Scrub {
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// Permanently drop the damaged records that no replica can supply.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// Which replicas to work on, and for how long to wait.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    pub(crate) name: TopicName,
    /// Only this partition [default: all].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h")]
    pub(crate) timeout: Span,
}
