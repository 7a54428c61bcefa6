//! `thalweg dlq`: what can be done with the dead letters of a share group.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use thalweg_queue_admin::{Choice, Origin};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::Since;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A dead letter is pending until you redrive or discard it. This progress is
stored under the group name GROUP.dead-letters, on which you need Read.")]
pub(crate) enum Dlq {
    /// List the pending dead letters, with each record's position and the reason it failed.
    #[command(after_help = "Example:
  thalweg dlq list workers")]
    List {
        #[command(flatten)]
        letters: Letters,
        #[command(flatten)]
        output: Output,
    },
    /// Print the records of the pending dead letters, as `consume --output json` does.
    ///
    /// A key or value that has a schema is also shown decoded, as `decoded_key` or `decoded_value`.
    #[command(after_help = "Example:
  thalweg dlq show workers --count 1")]
    Show(Letters),
    /// Write the records of the pending dead letters to their original partitions again.
    Redrive(Redrive),
    /// Skip the pending dead letters. They stay in the dead-letter topic until retention deletes
    /// them.
    #[command(after_help = "Example:
  thalweg dlq discard workers")]
    Discard(Letters),
}

#[derive(Debug, Args)]
pub(crate) struct Letters {
    /// The share group.
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) group: String,
    /// Maximum number of dead letters, starting with the first.
    #[arg(long, short, value_name = "LETTERS")]
    count: Option<u64>,
    /// Only the dead letter of this record; may be repeated.
    #[arg(long, value_name = "TOPIC:PARTITION:OFFSET")]
    only: Vec<Origin>,
    /// Only dead letters with exactly this cause.
    #[arg(long, value_name = "TEXT")]
    cause: Option<String>,
    /// Only dead letters with this cause, apart from words with a digit, such as ids.
    #[arg(long, value_name = "TEXT")]
    cause_like: Option<String>,
    /// Only dead letters whose cause contains this text, in any letter case.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    cause_contains: Option<String>,
    /// Only records that were given up after this age (1h), date or time.
    #[arg(long, value_name = "TIME")]
    since: Option<Since>,
    /// Only records that were given up before this age, date or time.
    #[arg(long, value_name = "TIME")]
    until: Option<Since>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg dlq redrive workers --dry-run
  thalweg dlq redrive workers --to jobs-retry

Records and progress are written in one transaction, so the command can be
interrupted and run again. Every consumer of the topic receives the copies,
after any newer records with the same key.")]
pub(crate) struct Redrive {
    #[command(flatten)]
    pub(crate) letters: Letters,
    /// Write to this topic instead, partitioned by key.
    #[arg(long, value_name = "TOPIC")]
    pub(crate) to: Option<TopicName>,
    /// Write the copies that the dead letters contain without comparing them with the original
    /// records, which may have been deleted.
    #[arg(long)]
    pub(crate) trust_copies: bool,
    /// Discard dead letters whose record is not found in a topic of the group, instead of stopping.
    #[arg(long)]
    pub(crate) skip_missing: bool,
    /// Only show how many records would be written, and which groups would get them.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl Letters {
    pub(super) fn choice(&self) -> Choice {
        Choice {
            origins: self.only.clone(),
            cause: self.cause.clone(),
            cause_like: self.cause_like.clone(),
            cause_contains: self.cause_contains.clone(),
            since_ms: self.since.map(|time| time.0.0),
            until_ms: self.until.map(|time| time.0.0),
            count_max: self.count,
        }
    }
}
