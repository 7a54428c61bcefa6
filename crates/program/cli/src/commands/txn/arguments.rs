//! `thalweg txn`: inspecting and aborting transactions.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use thalweg_types::TopicName;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Txn {
    /// List transactional ids, or the transactions that hold back consumers.
    #[command(after_help = "Examples:
  thalweg txn list --state ongoing
  thalweg txn list --blocking
  thalweg txn list --blocking --topic orders --output json

With --blocking, each row is a transaction that is open in one partition.
read_committed consumers stop at the lowest OFFSET of a partition. HELD counts
the offsets from there to the end of the log. The state `hanging` means that no
coordinator knows the transaction, so only `thalweg txn abort` ends it.")]
    List {
        /// Only ids in this state; may be repeated.
        #[arg(long = "state", value_enum, value_name = "STATE", conflicts_with = "blocking")]
        states: Vec<State>,
        /// Show which transactions hold back the last stable offset of which partitions.
        #[arg(long)]
        blocking: bool,
        /// With --blocking, only this topic; may be repeated.
        #[arg(
            long = "topic",
            value_name = "TOPIC",
            requires = "blocking",
            conflicts_with = "states"
        )]
        topics: Vec<TopicName>,
        #[command(flatten)]
        output: Output,
    },
    /// Show the state, producer and partitions of transactional ids.
    #[command(after_help = "Example:
  thalweg txn describe payments-1

OFFSET is that of the open transaction's first record in the partition. A
partition of __consumer_offsets stands for the offsets of a group.")]
    Describe {
        #[arg(required = true, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
        ids: Vec<String>,
        #[command(flatten)]
        output: Output,
    },
    /// Abort an open transaction and fence its producer.
    Abort(Abort),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg txn abort payments-1
  thalweg txn abort payments-1 --accept-data-loss
  thalweg txn abort --topic orders --partition 0 --producer 1007

Without --accept-data-loss, the command shows what would be lost and changes
nothing. The second form is for a hanging transaction. It fails if a coordinator
knows the transaction or does not respond.

Exit code: 0 if the transaction was aborted, 1 if that failed, 2 for a usage
error or without --accept-data-loss.")]
pub(crate) struct Abort {
    /// Transactional id.
    #[arg(
        value_name = "ID",
        value_parser = NonEmptyStringValueParser::new(),
        required_unless_present_any = ["topic", "partition", "producer"],
        conflicts_with_all = ["topic", "partition", "producer"]
    )]
    pub(crate) id: Option<String>,
    /// Topic of a hanging transaction.
    #[arg(long, value_name = "TOPIC", requires_all = ["partition", "producer"])]
    pub(crate) topic: Option<TopicName>,
    /// Partition of a hanging transaction.
    #[arg(long, value_name = "NUMBER", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// Producer id of a hanging transaction, as `txn list --blocking` shows it.
    #[arg(long, value_name = "NUMBER", requires = "topic", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) producer: Option<i64>,
    /// Abort, and permanently lose the transaction's records and offsets.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum State {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}
