//! The arguments of `thalweg consume`.

use clap::{Args, ValueEnum};
use thalweg_types::TopicName;

use crate::arguments::Kafka;
use crate::arguments::values::{Delimiter, StartAt, TopicPattern};
use crate::commands::consume::format::Format;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg consume orders --from earliest > orders.txt
  thalweg consume orders --partition 0 --from 1200 --count 5 --output table
  thalweg consume orders --from 2026-01-31T12:00:00Z --output json --follow
  thalweg consume orders --from -10
  thalweg consume orders --newest-first --count 10
  thalweg consume orders --decode
  thalweg consume stock --latest --with-key apple
  thalweg consume orders --from 2h --until 1h
  thalweg consume orders --where 'value.total > 100' --follow
  thalweg consume orders returns --format '%t %k=%s\\n'
  thalweg consume --pattern 'orders\\..*' --follow
  thalweg consume orders --group billing
  thalweg consume jobs --queue workers
  thalweg consume orders --isolation read-uncommitted

Without --follow, the command stops at the end offsets that the topic had when
it started. Records of one partition are in order; partitions are interleaved.

With --group, it runs until --count is reached or it is interrupted, and
commits the offsets of the records it has printed. --from then applies only to
partitions without a committed offset.

--where can use key, value, headers, partition, offset and timestamp_ms. Write
value.customer.name for a field of JSON, MessagePack or a record with a schema.
A record that lacks a field does not match.

--format takes %t topic, %p partition, %o offset, %T timestamp in milliseconds,
%k key, %s value, %K and %S their lengths (-1 for null), %h headers, and %%.")]
pub(crate) struct Consume {
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    pub(crate) topics: Vec<TopicName>,
    /// Read the topics whose whole name matches this regular expression. Topics that are created
    /// later are read only with --group.
    #[arg(long, value_name = "REGEX", conflicts_with = "topics")]
    pub(crate) pattern: Option<TopicPattern>,
    /// Partition to read; may be repeated [default: all].
    #[arg(long = "partition", short, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partitions: Vec<i32>,
    /// Read as a member of this consumer group.
    #[arg(
        long,
        short,
        value_name = "GROUP",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = ["partitions", "follow"]
    )]
    pub(crate) group: Option<String>,
    /// Read as a member of this share group, and accept each record once it is printed. The group's
    /// configs set the start position and the isolation level.
    #[arg(long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["group", "pattern", "partitions", "from", "until", "filter"])]
    #[arg(conflicts_with_all = ["follow", "isolation", "rack", "kafka", "_exit_at_end"])]
    pub(crate) queue: Option<String>,
    /// Group protocol. Partitions are assigned by the coordinator (consumer) or by one of the
    /// members (classic) [default: consumer, or with --kafka the protocol that the cluster
    /// supports].
    #[arg(long, value_enum, requires = "group")]
    pub(crate) protocol: Option<GroupProtocol>,
    /// Partition assignor: uniform or range. With --protocol classic: range, roundrobin, sticky,
    /// cooperative-sticky, or a comma-separated list.
    #[arg(long, value_name = "NAME", requires = "group")]
    pub(crate) assignor: Option<String>,
    /// Start position: earliest or beginning, latest or end, an offset, -10 for the last ten
    /// records of each partition, an age (1h), a date or time (UTC by default), or @ followed by
    /// milliseconds since 1970.
    #[arg(long, short = 'o', default_value = "earliest", value_name = "POSITION")]
    #[arg(allow_hyphen_values = true)]
    pub(crate) from: StartAt,
    /// Stop before this position, written as for --from, or at the current end if that comes first.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["group", "follow"])]
    pub(crate) until: Option<StartAt>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Read backwards from --until or the end to --from, and merge the partitions by timestamp.
    #[arg(long, conflicts_with_all = ["follow", "group", "queue", "kafka"])]
    pub(crate) newest_first: bool,

    /// Read the topic as a table: only the newest record of each key, without deleted keys. With
    /// --with-key, look that key up.
    #[arg(long, conflicts_with_all = ["group", "queue", "kafka", "pattern", "newest_first"])]
    #[arg(conflicts_with_all = ["from", "until", "isolation"])]
    pub(crate) latest: bool,
    /// Isolation level. read-committed skips aborted records, and stops at the first open
    /// transaction. read-uncommitted shows all records.
    #[arg(long, value_enum, default_value_t = Isolation::ReadCommitted, value_name = "LEVEL")]
    pub(crate) isolation: Isolation,
    /// Exit after this many records.
    #[arg(long, short, visible_short_alias = 'n', value_name = "RECORDS")]
    pub(crate) count: Option<u64>,
    /// Keep waiting for new records.
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Rack of this consumer. An in-sync replica in this rack is preferred over a leader in another
    /// rack.
    #[arg(long, value_name = "RACK")]
    pub(crate) rack: Option<String>,
    /// Decode keys and values that carry a schema id, and print them as JSON.
    #[arg(long, conflicts_with = "kafka")]
    pub(crate) decode: bool,
    /// Output format: raw (values only), json (one object per line) or table.
    #[arg(long, value_enum, default_value_t = RecordFormat::Raw, value_name = "FORMAT")]
    pub(crate) output: RecordFormat,
    /// What to print for each record; see below. Escapes as for --delimiter.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["output", "delimiter", "no_delimiter", "key_separator"])]
    pub(crate) format: Option<Format>,
    /// Text to print after each value in raw output. Escapes: \t \n \r \0 \\ \xNN.
    #[arg(long, short = 'D', value_name = "TEXT", default_value = "\\n")]
    pub(crate) delimiter: Delimiter,
    /// Print no delimiter between values in raw output.
    #[arg(long, conflicts_with = "delimiter")]
    pub(crate) no_delimiter: bool,
    /// Print the key and this separator before each value in raw output.
    #[arg(long, short = 'K', value_name = "TEXT")]
    pub(crate) key_separator: Option<Delimiter>,
    /// kcat's flag for stopping at the end, which is the default here.
    #[arg(short = 'e', hide = true, conflicts_with_all = ["group", "follow"])]
    _exit_at_end: bool,
    #[command(flatten)]
    pub(crate) kafka: Kafka,
}

/// Conditions that the gateway checks, so that it sends only the matching records.
#[derive(Debug, Args)]
#[group(id = "filter", multiple = true, conflicts_with_all = ["group", "kafka"])]
pub(crate) struct Filter {
    /// Only records for which this CEL expression is true; see below.
    #[arg(long = "where", value_name = "EXPRESSION", allow_hyphen_values = true)]
    pub(crate) expression: Option<String>,
    /// Only records with this text in their key, value or headers, in any letter case.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) contains: Option<String>,
    /// Only records with this key, given as text or as hex: followed by its bytes.
    #[arg(long = "with-key", value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) with_key: Option<thalweg_notation::Key>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum GroupProtocol {
    Consumer,
    Classic,
}

/// The aliases are the values of Kafka's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Isolation {
    #[value(alias = "read_uncommitted")]
    ReadUncommitted,
    #[value(alias = "read_committed")]
    ReadCommitted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum RecordFormat {
    Raw,
    Json,
    Table,
}
