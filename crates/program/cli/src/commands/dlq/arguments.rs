//! `thalweg dlq`: what can be done with the dead letters of a share group.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use thalweg_types::TopicName;

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A letter waits until it is sent back or discarded. That progress is kept as the
offsets of the group GROUP.dead-letters in the dead-letter topic.")]
pub(crate) enum Dlq {
    /// List the waiting letters: each record, where it is, and why it was given up.
    #[command(after_help = "Example:
  thalweg dlq list workers")]
    List {
        #[command(flatten)]
        letters: Letters,
        #[command(flatten)]
        output: Output,
    },
    /// Print the records of the waiting letters, as `consume --output json` does.
    ///
    /// What a schema makes of a key or a value is added as `decoded_key` or `decoded_value`.
    #[command(after_help = "Example:
  thalweg dlq show workers --count 1")]
    Show(Letters),
    /// Write the records of the waiting letters to their partitions again.
    Redrive(Redrive),
    /// Pass over the waiting letters. They stay in their topic until its retention ends.
    #[command(after_help = "Example:
  thalweg dlq discard workers")]
    Discard(Letters),
}

#[derive(Debug, Args)]
pub(crate) struct Letters {
    /// The share group.
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) group: String,
    /// Only the first so many letters.
    #[arg(long, short, value_name = "LETTERS")]
    pub(crate) count: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg dlq redrive workers --dry-run
  thalweg dlq redrive workers --to jobs-retry

Records and progress are written in one transaction, so the command can be
interrupted and run again. Every reader of the topic gets the copies, behind
the newer records of their keys.")]
pub(crate) struct Redrive {
    #[command(flatten)]
    pub(crate) letters: Letters,
    /// Write to this topic instead, partitioned by key.
    #[arg(long, value_name = "TOPIC")]
    pub(crate) to: Option<TopicName>,
    /// Write the copies in the letters without comparing them with the records, which may be deleted.
    #[arg(long)]
    pub(crate) trust_copies: bool,
    /// Discard letters whose record is not found in a topic of the group, instead of stopping.
    #[arg(long)]
    pub(crate) skip_missing: bool,
    /// Only say how many records would be written, and which groups would get them.
    #[arg(long)]
    pub(crate) dry_run: bool,
}
