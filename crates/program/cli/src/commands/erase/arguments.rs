//! The arguments of `thalweg erase`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use thalweg_notation::Key;
use thalweg_types::TopicName;

use crate::arguments::Output;
use crate::arguments::values::Span;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg erase --topic customers --record-key alice
  thalweg erase --topic customers --keys-from ids.txt --key-field id
  thalweg erase --accept-data-loss

Name keys, or first delete the data with a tombstone, `topic delete-records` or
`topic delete`. This command deletes the keys in every partition and encoding.
It then erases all deleted topics, compacts every compacted topic, deletes all
older backups, and waits until the values are gone from the brokers' files and
from the bucket. Last, it reads the topics again, and the dead letters. It names
each place where values remain.

It checks your permissions first. Without --topic, you must see every topic.

Exit code: 0 if nothing remains, and 2 if it needs --accept-data-loss. It is 1
if something remains, a permission is missing, or the named topics have nothing
to erase.")]
#[command(group(ArgGroup::new("keys").multiple(true).requires("topics")))]
pub(crate) struct Erase {
    /// Topic that has the keys; may be repeated. Without keys, only these topics are checked for
    /// deleted values that remain [default: all].
    #[arg(long = "topic", value_name = "TOPIC")]
    pub(crate) topics: Vec<TopicName>,
    /// Key to erase: text, a number, the JSON that it is decoded to, or hex:00ff; may be repeated.
    #[arg(long = "record-key", short = 'k', value_name = "KEY", group = "keys")]
    pub(crate) record_keys: Vec<Key>,
    /// File with one such key on each line.
    #[arg(long, value_name = "FILE", group = "keys")]
    pub(crate) keys_from: Option<PathBuf>,
    /// Also erase each key that is an object with KEY in this field, whatever its other fields are.
    /// Dots lead to a nested field.
    #[arg(long, value_name = "NAME", requires = "keys")]
    pub(crate) key_field: Option<String>,
    /// Permanently lose the records, the deleted topics and the backups that the command lists.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    /// How long to wait. Units: ms, s, m, h, d.
    #[arg(long, value_name = "TIME", default_value = "6h")]
    pub(crate) timeout: Span,
    #[command(flatten)]
    pub(crate) output: Output,
}
