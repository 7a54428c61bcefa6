//! The arguments of `thalweg topic`.

use clap::{ArgGroup, Args, Subcommand};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::{Config, Span};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg topic compact prices
  thalweg topic compact prices --partition 3 --no-wait
  thalweg topic compact __consumer_offsets --status

The command compacts every replica, including its active segment, regardless of
its dirty ratio. min.compaction.lag.ms still applies. The brokers continue if
the command is interrupted.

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

The command reads every replica from disk and waits for the repairs. Records
that no replica can supply are reported as lost. Consumers, followers and
compaction stop at them until they are dropped. The brokers continue if the
command is interrupted.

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

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic.
    #[command(after_help = "Example:
  thalweg topic create orders --partitions 3 --config retention.ms=1d")]
    Create {
        name: TopicName,
        /// Number of partitions [default: the cluster default].
        #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// Number of replicas per partition [default: the cluster default].
        #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        replication_factor: Option<u32>,
        /// Topic config, named as in Kafka; may be repeated.
        #[arg(long = "config", short, value_name = "NAME=VALUE")]
        configs: Vec<Config>,
        /// Succeed if the topic already exists, even with different settings.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Delete topics and all their records.
    #[command(after_help = "Examples:
  thalweg topic delete orders returns
  thalweg topic delete orders --now")]
    Delete {
        #[arg(required_unless_present = "id")]
        names: Vec<TopicName>,
        /// Erase the topics, so that they cannot be restored. This also works on topics that are
        /// already deleted.
        #[arg(long)]
        now: bool,
        /// Erase the topic with this id. Use it if several topics have or had the same name.
        #[arg(long, requires = "now", conflicts_with = "names", allow_hyphen_values = true)]
        id: Option<thalweg_types::TopicId>,
        /// Also delete internal topics, and permanently lose the offsets or transactions in them.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Restore a deleted topic, with its records, its configs and its groups' offsets.
    #[command(after_help = "Examples:
  thalweg topic restore orders
  thalweg topic restore orders --as old-orders")]
    Restore {
        /// Name of the deleted topic.
        name: TopicName,
        /// Name of the restored topic [default: its old name].
        #[arg(long = "as", value_name = "NEW")]
        new_name: Option<TopicName>,
        /// Id of the topic, if several deleted topics have that name [default: the one deleted
        /// last].
        #[arg(long, allow_hyphen_values = true)]
        id: Option<thalweg_types::TopicId>,
        #[command(flatten)]
        output: Output,
    },
    /// Permanently delete a topic's oldest records, or all of them.
    #[command(group(ArgGroup::new("records").required(true)))]
    #[command(after_help = "Examples:
  thalweg topic delete-records orders --partition 0 --before 1000
  thalweg topic delete-records orders --all

The command names the groups that lose records which they had not read.")]
    DeleteRecords {
        name: TopicName,
        /// Only this partition. Required with --before. Without it, --all empties every partition.
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Option<i32>,
        /// The first offset to keep in that partition.
        #[arg(long, group = "records", requires = "partition", value_name = "OFFSET")]
        #[arg(value_parser = clap::value_parser!(i64).range(0..))]
        before: Option<i64>,
        /// Delete every committed record.
        #[arg(long, group = "records")]
        all: bool,
        #[command(flatten)]
        output: Output,
    },
    /// List topics.
    #[command(after_help = "Example:
  thalweg topic list --output json")]
    List {
        /// Include internal topics.
        #[arg(long)]
        internal: bool,
        /// List the deleted topics that can still be restored.
        #[arg(long, conflicts_with = "internal")]
        deleted: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Show the partitions, replicas, offsets, sizes and configs of topics.
    #[command(after_help = "Example:
  thalweg topic describe orders")]
    Describe {
        #[arg(required = true)]
        names: Vec<TopicName>,
        /// Show the offset and size columns even if the output goes to a pipe or a file.
        #[arg(long)]
        wide: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Add partitions to a topic.
    #[command(after_help = "Example:
  thalweg topic add-partitions orders --partitions 6

Most keys then go to another partition. In a compacted topic their old values
stay for good, even after a tombstone, so that needs --accept-data-loss.")]
    AddPartitions {
        name: TopicName,
        /// New total number of partitions.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: u32,
        /// Allow a compacted topic, whose readers may then end up with old values.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Compact a topic now, or show how far it is compacted.
    Compact(Compact),
    /// Check a topic's records on disk, and repair damage from other replicas.
    Scrub(Scrub),
}
