//! `thalweg group`: what can be asked and changed of consumer groups.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use crate::arguments::Output;
use crate::arguments::values::{Span, StartAt};
use crate::commands::cluster::arguments::Partition;

#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List groups.
    #[command(after_help = "Examples:
  thalweg group list
  thalweg group list --state stable --state empty --output json")]
    List {
        /// Only groups in this state; may be repeated.
        #[arg(long = "state", value_enum, value_name = "STATE")]
        states: Vec<State>,
        /// Only groups of this type; may be repeated.
        #[arg(long = "type", value_enum, value_name = "TYPE")]
        types: Vec<Type>,
        #[command(flatten)]
        output: Output,
    },
    /// Show state, members and assignments of groups.
    #[command(after_help = "Example:
  thalweg group describe billing")]
    Describe {
        #[command(flatten)]
        groups: Groups,
        #[command(flatten)]
        output: Output,
    },
    /// Show consumer group lag, in records and in time.
    #[command(after_help = "Examples:
  thalweg group lag
  thalweg group lag billing --members
  thalweg group lag billing shipping --output json

BEHIND is the age of the first unread record. A dash means that the value is
unknown or that no offset was committed. LAG leaves out the records behind an
open transaction; a note on standard error names that transaction. For a share
group, COMMITTED is the oldest record that is not yet acknowledged or archived,
and LAG counts those that are due. Of these, HELD are acquired by members,
BLOCKED wait for an earlier record with the same key, and DYING wait for their
dead letter to be written. DELAYED are not due yet.")]
    Lag {
        /// Groups to show [default: all].
        #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
        groups: Vec<String>,
        /// Show one row per member instead of one per partition.
        #[arg(long)]
        members: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Print a group's committed offsets, as a file for `reset --to-file`.
    #[command(after_help = "Example:
  thalweg group offsets billing > billing.csv")]
    Offsets {
        #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
        group: String,
    },
    /// Reset the committed offsets of a group.
    Reset(Reset),
    /// Delete groups that have no members, with their committed offsets.
    #[command(after_help = "Example:
  thalweg group delete billing")]
    Delete {
        #[command(flatten)]
        groups: Groups,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a group's committed offsets in a topic that none of its members reads.
    #[command(after_help = "Example:
  thalweg group delete-offsets billing --topic orders")]
    DeleteOffsets {
        #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
        group: String,
        /// The topic.
        #[arg(long, value_name = "TOPIC")]
        topic: thalweg_types::TopicName,
        /// Only this partition; may be repeated [default: all].
        #[arg(long = "partition", value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
        partitions: Vec<i32>,
        #[command(flatten)]
        output: Output,
    },
    /// Watch a group, then explain why it lags and what to do.
    #[command(after_help = "Examples:
  thalweg group diagnose billing
  thalweg group diagnose billing --watch 30s --output json

Exit code: 0 if the group keeps up, 1 if a problem is found, 2 for a usage
error.")]
    Diagnose {
        #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
        group: String,
        /// How long to watch, at most 60s. Should be longer than the consumers' commit interval.
        /// Units: ms, s, m.
        #[arg(long, value_name = "TIME", default_value = "12s")]
        watch: Span,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Groups {
    #[arg(
        required = true,
        value_name = "GROUP",
        id = "group",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub(crate) ids: Vec<String>,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true)))]
#[command(override_usage = "thalweg group reset [OPTIONS] <--to...|--shift> <GROUP>")]
#[command(after_help = "Examples:
  thalweg group reset billing --to earliest --dry-run
  thalweg group reset billing --to 2026-01-31T12:00:00Z --topic orders
  thalweg group reset billing --shift -100 --partition orders:0
  thalweg group reset billing-v2 --to-group billing

Without --topic or --partition, resets every partition for which the group, the
other group or the file has an offset. The group is created if it does not
exist. Positions outside the log are clamped to its start or end.")]
pub(crate) struct Reset {
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) group: String,
    /// New position: earliest, latest, an offset, an age (1h), a date or time (UTC by default), or
    /// @ followed by milliseconds since 1970.
    #[arg(long, value_name = "POSITION", group = "target")]
    pub(crate) to: Option<StartAt>,
    /// Move the offsets forward by this many records, or back if negative.
    #[arg(long, value_name = "RECORDS", allow_hyphen_values = true, group = "target")]
    pub(crate) shift: Option<i64>,
    /// Take the offsets from lines of TOPIC,PARTITION,OFFSET, as `group offsets` prints them.
    #[arg(long, value_name = "FILE", group = "target")]
    pub(crate) to_file: Option<PathBuf>,
    /// Take the committed offsets of this other group.
    #[arg(long, value_name = "GROUP", group = "target")]
    pub(crate) to_group: Option<String>,
    /// Reset all partitions of this topic; may be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    pub(crate) topics: Vec<thalweg_types::TopicName>,
    /// Reset this partition; may be repeated.
    #[arg(long = "partition", value_name = "TOPIC:PARTITION")]
    pub(crate) partitions: Vec<Partition>,
    /// Reset the group although it has members. They lose their partitions, join again, and read
    /// on from the committed offsets.
    #[arg(long)]
    pub(crate) running: bool,
    /// Show the new offsets without committing them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum State {
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Assigning,
    Reconciling,
    Stable,
    Dead,
    NotReady,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Type {
    Classic,
    Consumer,
    Share,
    Streams,
}
