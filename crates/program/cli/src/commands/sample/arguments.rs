//! `thalweg sample`: live sample data.

use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg sample
  thalweg sample --remove

It writes a few records a second, and keeps them for an hour:
  sample-orders   orders in Avro, which the group sample-billing reads
  sample-emails   jobs of the queue sample-mailers; a few of them fail, and
                  become dead letters in dlq.sample-mailers")]
pub(crate) struct Sample {
    /// Delete the sample's topics, group, queue and schema. Stop the running sample first.
    #[arg(long)]
    pub(crate) remove: bool,
}
