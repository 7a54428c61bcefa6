//! The arguments of `thalweg produce`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use thalweg_notation::Versioned;
use thalweg_types::{Acks, CompressionType, TopicName};

use crate::arguments::values::{Delimiter, Header, Span};
use crate::arguments::{Kafka, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg produce orders --file orders.txt --compression lz4
  printf 'alice:12\\nbob:7\\n' | thalweg produce orders --key-separator :
  thalweg produce photos --file cat.jpg --input whole --record-key cat
  thalweg produce customers --record-key alice --tombstone
  echo '{\"id\": 7}' | thalweg produce orders --encode
  thalweg consume orders --output json | thalweg produce copy --input json
  thalweg produce customers --file customers.csv --input csv --key-field id
  thalweg produce copy --file dump.json --input kcat --keep-partitions

Each line is one record, without its line ending. Empty lines and a last line
without a newline are records too. Records with a key are partitioned by its
hash, as in Kafka's Java client. Records without a key are distributed
round-robin, one batch at a time.")]
pub(crate) struct Produce {
    pub(crate) topic: TopicName,
    /// File to read instead of standard input. All of it is checked before anything is written.
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Input format.
    #[arg(long, value_enum, default_value_t = InputFormat::Text, value_name = "FORMAT")]
    pub(crate) input: InputFormat,
    /// Header to add to every record; may be repeated.
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE")]
    pub(crate) headers: Vec<Header>,
    /// Separator between key and value; a line without it has no key. Escapes: \t \n \r \0 \\ \xNN.
    #[arg(long, short = 'K', value_name = "TEXT")]
    pub(crate) key_separator: Option<Delimiter>,
    /// Key of every record.
    #[arg(long, short = 'k', value_name = "TEXT", conflicts_with = "key_separator")]
    pub(crate) record_key: Option<String>,
    /// Column of --input csv, or field of --input documents, that is the key.
    #[arg(long, value_name = "NAME", conflicts_with = "record_key")]
    pub(crate) key_field: Option<String>,
    /// Separator of --input csv [default: the comma, semicolon, tab or bar in the header].
    #[arg(long, value_name = "CHARACTER")]
    pub(crate) csv_separator: Option<Delimiter>,
    /// Columns of --input csv that hold numbers or booleans, or null if empty. All others are text.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) typed_columns: Vec<String>,
    /// Write tombstones (null values), which delete their keys from a compacted topic. With
    /// --record-key, write one tombstone and read no input. Otherwise, each input line is a key.
    #[arg(long, conflicts_with = "key_separator")]
    pub(crate) tombstone: bool,
    /// Encode each value, which is JSON, with a schema of this subject [default: the one in the
    /// topic's config thalweg.protobuf.value, or TOPIC-value].
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", conflicts_with = "kafka")]
    pub(crate) encode: Option<Versioned>,
    /// Encode each key, which is JSON, with a schema of this subject [default: the one in the
    /// topic's config thalweg.protobuf.key, or TOPIC-key].
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", conflicts_with = "kafka")]
    pub(crate) encode_key: Option<Versioned>,
    /// Protobuf message type of the values [default: the first in the schema].
    #[arg(long, value_name = "NAME", requires = "encode")]
    pub(crate) message: Option<String>,
    /// Partition for all records.
    #[arg(long, short, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// Place keys as this client does by default [default: java].
    #[arg(long, value_enum, value_name = "CLIENT", conflicts_with = "partition")]
    pub(crate) partitioner: Option<Partitioner>,
    /// Write each record of --input json, kcat or rpk to the partition that it names.
    #[arg(long, conflicts_with_all = ["partition", "partitioner"])]
    pub(crate) keep_partitions: bool,
    /// Write only if the first record gets this offset. Later records must follow without a gap.
    #[arg(
        long,
        value_name = "OFFSET",
        requires = "partition",
        conflicts_with = "kafka",
        value_parser = clap::value_parser!(i64).range(0..)
    )]
    pub(crate) expected_offset: Option<i64>,
    /// Acknowledgements to wait for: 0 (none), 1 (the leader) or all (every in-sync replica).
    #[arg(long, default_value = "all")]
    pub(crate) acks: Acks,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(long, short = 'z', default_value = "none", value_name = "CODEC")]
    pub(crate) compression: CompressionType,
    /// Maximum batch size before compression. A larger record gets its own batch.
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = 512 * 1024,
        value_parser = clap::value_parser!(u32).range(1..=32 * 1024 * 1024)
    )]
    pub(crate) batch_bytes: u32,
    /// How long to retry a batch after retriable errors. Retries do not create duplicates. Units:
    /// ms, s, m, h.
    #[arg(long, value_name = "TIME", default_value = "2m")]
    pub(crate) delivery_timeout: Span,
    /// Create the topic with the cluster's defaults if it does not exist.
    #[arg(long)]
    pub(crate) create_topic: bool,
    /// Format of the final summary: a line on standard error, or JSON on standard output.
    #[arg(long = "output", value_enum, default_value_t = OutputFormat::Table, value_name = "FORMAT")]
    pub(crate) output: OutputFormat,
    #[command(flatten)]
    pub(crate) kafka: Kafka,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    /// Lines of text. Strips a byte-order mark, and each line's trailing CR if the first line ends
    /// in CRLF.
    Text,
    /// Keeps every byte between two newlines.
    Raw,
    /// Objects as `consume --output json` writes them. Key, value, headers and timestamp are kept.
    Json,
    /// All of the input is the value of one record, byte for byte.
    Whole,
    /// CSV with a header. Each row becomes a JSON object.
    Csv,
    /// JSON, indented or not. Each document is a value, and so is each item of a list.
    Documents,
    /// Records as `kcat -J` prints them.
    Kcat,
    /// Records as `rpk topic consume` prints them.
    Rpk,
}

impl InputFormat {
    /// Whether each record brings its own key, headers and timestamp.
    pub(super) fn is_dump(self) -> bool {
        matches!(self, Self::Json | Self::Kcat | Self::Rpk)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Partitioner {
    /// Murmur2, also used by franz-go, kafka-python and Thalweg.
    Java,
    /// CRC-32, also used by kcat and confluent-kafka.
    Librdkafka,
    /// FNV-1a.
    Sarama,
}
