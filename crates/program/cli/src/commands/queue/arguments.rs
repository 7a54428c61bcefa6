//! `thalweg queue`: a share group, its topics and its dead letters as one thing.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::{Span, StartAt};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A queue is a share group. Use `thalweg config set group` to change it, `thalweg
group` to reset or delete it, and `thalweg dlq` for its dead letters.")]
pub(crate) enum Queue {
    /// Set up a queue with its topic, its retries and its dead letters.
    Create(Box<Create>),
    /// Count every queue's jobs, by their state.
    #[command(after_help = "Example:
  thalweg queue list

A worker could take the WAITING jobs now, and workers have the HELD ones.
DELAYED wait for a delay to end, BLOCKED for an earlier job with their key, and
DYING for their dead letter to be written. DEAD are the pending dead letters.")]
    List(Output),
    /// Show a queue's configs, and its jobs in each partition.
    #[command(after_help = "Example:
  thalweg queue describe resizers")]
    Describe {
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg queue create resizers --topic pictures
  thalweg queue create mailers --topic orders --from latest --order-by-key

Missing topics are created. The group keeps any config that it already has,
unless a flag sets that config.")]
pub(crate) struct Create {
    /// Name of the queue's share group.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// Topic that holds the jobs; may be repeated.
    #[arg(long = "topic", value_name = "TOPIC", required = true)]
    pub(crate) topics: Vec<TopicName>,
    /// Start position: earliest, latest, an offset or a time.
    #[arg(long, value_name = "POSITION", default_value = "earliest")]
    pub(crate) from: StartAt,
    /// Maximum number of delivery attempts for a job, from 2 to 25 [default: the cluster's, usually 5].
    #[arg(long, value_name = "COUNT")]
    pub(crate) deliveries: Option<u8>,
    /// Delays before successive retries. The last delay repeats [default: 1s,10s,1m,5m].
    #[arg(long, value_name = "TIMES", value_delimiter = ',')]
    pub(crate) backoff: Vec<Span>,
    /// Duration of the acquisition lock: how long a worker keeps a job without renewing it
    /// [default: 30s].
    #[arg(long, value_name = "TIME")]
    pub(crate) lock: Option<Span>,
    /// Deliver a job only when all earlier jobs with the same key are acknowledged or archived.
    #[arg(long)]
    pub(crate) order_by_key: bool,
    /// Dead-letter topic, for jobs that are rejected or run out of attempts [default: dlq.NAME].
    #[arg(long, value_name = "TOPIC")]
    pub(crate) dead_letters: Option<TopicName>,
    /// Store only the job's position in a dead letter, and no copy of it. Copies need AlterConfigs
    /// on the cluster.
    #[arg(long)]
    pub(crate) no_copies: bool,
    /// Succeed if the queue already exists, even with different settings.
    #[arg(long)]
    pub(crate) if_not_exists: bool,
}
