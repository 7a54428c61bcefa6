//! The arguments of `thalweg log`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::arguments::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum Log {
    /// Show the batches in a partition directory or a segment.
    Dump(LogDump),
    /// Check a partition directory or a whole data directory for corruption.
    Verify(LogVerify),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg log dump /var/lib/thalweg/logs/orders-0
  thalweg log dump /var/lib/thalweg/logs/orders-0/00000000000000000000.log \\
      --records --output json

The command is read-only and takes no lock, so it works on a copy or while the
server runs. A running server may have its newest records only in the journal.
JSON output has one object per line. PRODUCER is id/epoch/first sequence.

Exit code: 0 if all batches are valid, 1 if any is corrupt, 2 for a usage
error.")]
pub(crate) struct LogDump {
    /// Partition directory, or a segment (00000000000000000000.log) in one.
    #[arg(value_name = "FOLDER|SEGMENT")]
    pub(crate) path: PathBuf,
    /// Also show the records of each batch.
    #[arg(long)]
    pub(crate) records: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg log verify /var/lib/thalweg
  thalweg log verify /var/lib/thalweg/logs/orders-0 --output json

Checks checksums, offsets, leader epochs and indexes. The command is read-only
and takes no lock. A crash or a running server can leave incomplete writes
after the flushed part of a log. These are reported as unfinished, not as
damage, because the journal has the data.

Exit code: 0 if all data is valid, 1 if any is corrupt, 2 for a usage error.")]
pub(crate) struct LogVerify {
    /// Partition directory or data directory.
    #[arg(value_name = "FOLDER|DATA_DIR")]
    pub(crate) path: PathBuf,
    #[command(flatten)]
    pub(crate) output: Output,
}
