//! The arguments of `thalweg mirror`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::Span;

#[derive(Debug, Subcommand)]
pub(crate) enum Mirror {
    /// Show what a mirror would copy and what stands in its way. Change nothing.
    #[command(after_help = "Example:
  thalweg mirror plan mirror.toml

The file names the source and what to copy:

  topics = [\"orders\", \"payments-*\"]

  [source]
  bootstrap = \"kafka-1:9092,kafka-2:9092\"

Exit code: 0 if the mirror can run as it is, and 1 if not.")]
    Plan {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        output: Output,
    },
    /// Run the copier until it is stopped. It copies records, offsets, configs, ACLs and schemas.
    #[command(after_help = "Example:
  thalweg mirror run mirror.toml

It keeps no state, so it can be restarted at any time. A second copier does no
harm.")]
    Run {
        #[command(flatten)]
        file: File,
        /// Format of the log on standard error.
        #[arg(long, value_enum, default_value_t = LogFormat::Text, value_name = "FORMAT")]
        log_format: LogFormat,
    },
    /// Show what to do next, each mirror topic's state, lag and recovery point, and what has gone wrong.
    #[command(after_help = "Example:
  thalweg mirror status")]
    Status {
        /// Only these topics.
        #[arg(value_name = "TOPIC")]
        topics: Vec<TopicName>,
        #[command(flatten)]
        output: Output,
    },
    /// Read both clusters' records, and name the first difference in each partition.
    #[command(after_help = "Example:
  thalweg mirror verify mirror.toml orders

Of a compacted topic, it compares the records that both sides still have, and
each key's last value. Exit code: 0 if they are equal, and 1 if not.")]
    Verify {
        #[command(flatten)]
        file: File,
        /// Only these topics.
        #[arg(value_name = "TOPIC")]
        topics: Vec<TopicName>,
    },
    /// Hand stopped groups over, so that they go on here where they left off.
    #[command(after_help = "Example:
  thalweg mirror sync mirror.toml billing

Stop the group, run this, and start the group on the other cluster. It waits
until the group has no members, and until everything that it wrote is copied.")]
    Sync {
        #[command(flatten)]
        file: File,
        /// The groups to move.
        #[arg(value_name = "GROUP", required = true)]
        groups: Vec<String>,
        /// Move them from this cluster to the source.
        #[arg(long)]
        back: bool,
        /// They have moved already: only record that, and keep their offsets there.
        #[arg(long, conflicts_with = "replace_offsets")]
        keep_offsets: bool,
        /// Replace the offsets where they move to, even if they have run there.
        #[arg(long)]
        replace_offsets: bool,
        /// Confirm that a group which belongs to the source skips records there.
        #[arg(long, requires_all = ["back", "replace_offsets"])]
        accept_data_loss: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Let clients write to mirror topics, once nothing more is written at the source.
    #[command(after_help = "Examples:
  thalweg mirror promote mirror.toml orders invoices --back --producers-stopped
  thalweg mirror promote mirror.toml --all --force --accept-data-loss

Name together all topics that one transactional program writes. The command
shows who may still write to them at the source; take those rights away first.
It waits until the producers have left the source, no transaction is open, and
everything is copied. Unless the source is read-only or you say that they have
stopped, each topic must be silent for three times its longest recent gap. If it
gives up, producers here go on waiting: repeat it, or call it off with demote.")]
    Promote {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        topics: Topics,
        /// Keep a way back: the copier writes new records to the source, at the same offsets.
        #[arg(long, conflicts_with = "force")]
        back: bool,
        /// Every producer of these topics has stopped at the source, so no silence is waited for.
        #[arg(long, conflicts_with = "force")]
        producers_stopped: bool,
        /// Promote at once, without asking the source. What is not copied yet is lost, and open
        /// transactions are aborted.
        #[arg(long)]
        force: bool,
        /// Confirm --force. Without it, the command only says what may be lost.
        #[arg(long, requires = "force")]
        accept_data_loss: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Stop the writers of topics here, and make the topics mirrors of the file's source.
    #[command(after_help = "Examples:
  thalweg mirror demote mirror.toml orders invoices
  thalweg mirror demote mirror.toml --all --force --accept-data-loss

It stops no writer unless the source can get all records, and waits until it has
them. With a way back, the stopped groups that were handed over return too.")]
    Demote {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        topics: Topics,
        /// Return to the source while this cluster is down. It ends the way back, and needs only the
        /// source.
        #[arg(long)]
        force: bool,
        /// Follow the source's retention and log start, although that deletes older records here.
        #[arg(long, requires = "accept_data_loss", conflicts_with = "force")]
        drop_history: bool,
        /// Go on although the source lacks records, and confirm --force or --drop-history.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Bring over the records that were written at the source after a promotion.
    #[command(after_help = "Example:
  thalweg mirror rescue mirror.toml orders

Stop their producers first. The records are appended to the same partitions,
with new offsets. The command can be repeated. If the records may repeat work
that was done here, it says why, and needs --accept-repeats or --leave.")]
    Rescue {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        topics: Topics,
        /// Bring them over although they may repeat work that was done here.
        #[arg(long, conflicts_with = "leave")]
        accept_repeats: bool,
        /// Give them up: they stay at the source, and are no longer reported.
        #[arg(long)]
        leave: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Give up the way back of promoted topics, and let this cluster's registry take new schemas.
    #[command(after_help = "Example:
  thalweg mirror finish mirror.toml --all

A file's way back holds or fails as a whole. Once one of its promoted topics has
none, no group's offsets go back.")]
    Finish {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        topics: Topics,
        /// Do not ask the source, which may be gone, whether it lacks records or has readers.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Delete mirror topics, and copy them again from the beginning.
    #[command(after_help = "Example:
  thalweg mirror recopy mirror.toml orders --accept-data-loss

--all chooses the topics with halted partitions. `thalweg topic restore --as`
brings the old records back for as long as deleted topics are kept.")]
    Recopy {
        #[command(flatten)]
        file: File,
        #[command(flatten)]
        topics: Topics,
        /// Lose the records that only this cluster has. Without it, the command only lists the
        /// topics.
        #[arg(long)]
        accept_data_loss: bool,
    },
}

impl Mirror {
    /// Whether it changes mirror topics or owners here, or would without --dry-run. The copier reports its refusals by itself.
    pub(super) fn alters_cluster(&self) -> bool {
        use Mirror::{Demote, Plan, Run, Status, Verify};
        !matches!(
            self,
            Plan { .. } | Run { .. } | Status { .. } | Verify { .. } | Demote { force: true, .. }
        )
    }
}

#[derive(Debug, Args)]
pub(crate) struct File {
    /// The mirror's TOML file, with the source and the topics.
    #[arg(value_name = "FILE")]
    pub(crate) path: PathBuf,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Topics {
    /// Topics that the file selects.
    #[arg(value_name = "TOPIC")]
    pub(crate) names: Vec<TopicName>,
    /// All topics of the file to which the command applies.
    #[arg(long)]
    pub(crate) all: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Manner {
    /// Make all checks, and change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(id = "timeout", long, value_name = "TIME", default_value = "90s")]
    pub(crate) span: Span,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}
