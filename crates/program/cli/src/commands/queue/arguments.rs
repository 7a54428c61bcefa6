//! `thalweg queue`: a share group, its topics and its dead letters as one thing.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::{Span, StartAt};

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A queue is a share group. `thalweg config set group` changes it, `thalweg group`
resets and deletes it, and `thalweg dlq` handles its dead letters.")]
pub(crate) enum Queue {
    /// Set up a queue with its topic, its retries and its dead letters.
    Create(Box<Create>),
    /// Count the waiting, held, delayed and dead jobs of every queue.
    #[command(after_help = "Example:
  thalweg queue list")]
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

Topics that are missing are created. A config that the group has already stays,
unless a flag sets it.")]
pub(crate) struct Create {
    /// The name of its share group.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// A topic with its jobs; may be repeated.
    #[arg(long = "topic", value_name = "TOPIC", required = true)]
    pub(crate) topics: Vec<TopicName>,
    /// The first job: earliest, latest, an offset or a time.
    #[arg(long, value_name = "POSITION", default_value = "earliest")]
    pub(crate) from: StartAt,
    /// Deliveries after which a job is given up, from 2 to 25 [default: 5].
    #[arg(long, value_name = "COUNT")]
    pub(crate) deliveries: Option<u8>,
    /// The waits before the retries. The last one repeats [default: 1s,10s,1m,5m].
    #[arg(long, value_name = "TIMES", value_delimiter = ',')]
    pub(crate) backoff: Vec<Span>,
    /// How long a job stays with a worker that does not renew it [default: 30s].
    #[arg(long, value_name = "TIME")]
    pub(crate) lock: Option<Span>,
    /// Hand out a job only when all earlier ones with its key are finished.
    #[arg(long)]
    pub(crate) order_by_key: bool,
    /// The topic for the jobs that are given up [default: dlq.NAME].
    #[arg(long, value_name = "TOPIC")]
    pub(crate) dead_letters: Option<TopicName>,
    /// Let a dead letter only say where its job is. Copies need AlterConfigs on the cluster.
    #[arg(long)]
    pub(crate) no_copies: bool,
    /// Succeed if the queue already exists, even with different settings.
    #[arg(long)]
    pub(crate) if_not_exists: bool,
}
