//! The command line: what can be typed, and what `--help` says about it.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::error::ContextKind;
use clap::{
    ArgGroup, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum,
};
use clap_complete::Shell;
use thalweg_types::{Acks, CompressionType, TopicName};

pub(crate) mod access;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod connection;
pub(crate) mod dlq;
pub(crate) mod doctor;
pub(crate) mod format;
pub(crate) mod group;
pub(crate) mod maintenance;
pub(crate) mod manifest;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod schema;
pub(crate) mod security;
pub(crate) mod services;
pub(crate) mod txn;
pub(crate) mod values;

use format::Format;
use values::{Bootstrap, Config, Delimiter, Header, Span, StartAt, TopicPattern};

use crate::pipes::Stdout;

/// Thalweg: a durable commit log that speaks Kafka's protocol and gRPC.
#[derive(Debug, Parser)]
#[command(name = "thalweg", version = thalweg_telemetry::VERSION, propagate_version = true, arg_required_else_help = true)]
#[command(max_term_width = 80)]
#[command(after_help = "Examples:
  thalweg standalone --data-dir /var/lib/thalweg
  thalweg topic create orders --partitions 3
  thalweg produce orders --file orders.txt
  thalweg consume orders --from earliest --count 10")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,

    /// gRPC address that client commands connect to. Put https:// before it for TLS. Of several, with
    /// commas, the first that accepts a connection is used.
    #[arg(
        long,
        short = 'b',
        global = true,
        env = "THALWEG_BOOTSTRAP",
        value_name = "HOST:PORT",
        default_value = "localhost:50051",
        help_heading = "Connection"
    )]
    pub(crate) bootstrap: Bootstrap,

    #[command(flatten)]
    connection: connection::Connection,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the whole system in this process: controller, broker, coordinator and gateway.
    Standalone(Box<services::Standalone>),
    /// Run a controller, a member of the quorum that manages cluster metadata.
    Controller(Box<services::Controller>),
    /// Run a broker, which stores partitions and serves Kafka clients.
    Broker(Box<services::Broker>),
    /// Run a coordinator, which manages consumer groups and transactions.
    Coordinator(Box<services::Coordinator>),
    /// Run a gateway, which routes gRPC and Kafka requests to the cluster.
    Gateway(Box<services::Gateway>),
    /// Run a TCP proxy that puts several gateways behind one address.
    Edge(Box<services::Edge>),
    /// Create, delete, list, describe, compact and scrub topics.
    #[command(subcommand)]
    Topic(Topic),
    /// Write records to a topic, one for each line of standard input or a file.
    Produce(Box<Produce>),
    /// Read records from a topic.
    Consume(Box<Consume>),
    /// Inspect and delete consumer groups, and reset their offsets.
    #[command(subcommand)]
    Group(group::Group),
    /// Create, list and describe queues: share groups with retries and dead letters.
    #[command(subcommand)]
    Queue(queue::Queue),
    /// List the dead letters of a queue, send them back, or discard them.
    #[command(subcommand)]
    Dlq(dlq::Dlq),
    /// Add, check, show, delete and import schemas.
    #[command(subcommand)]
    Schema(schema::Schema),
    /// Inspect and abort transactions.
    #[command(subcommand)]
    Txn(txn::Txn),
    /// Show and change the configs of topics, groups and brokers.
    #[command(subcommand)]
    Config(config::Config),
    /// Inspect nodes, reassign partitions, elect leaders and stop brokers.
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Test the bucket, release holds, and remove the folders of other clusters.
    #[command(subcommand)]
    Bucket(backup::Bucket),
    /// List, take and verify backups in the bucket.
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Remove what is deleted from the disks and the bucket now, and say where it remains.
    Erase(backup::Erase),
    /// Add, delete and list users, and change their passwords.
    #[command(subcommand)]
    User(access::User),
    /// Allow and deny operations, and explain what the rules decide.
    #[command(subcommand)]
    Acl(access::Acl),
    /// Give roles to users and groups.
    #[command(subcommand)]
    Role(access::Role),
    /// Limit how much users, clients and addresses may use.
    #[command(subcommand)]
    Quota(quota::Quota),
    /// Write topics, configs, rights, quotas and compatibility levels as a file to keep in git.
    Export(manifest::Export),
    /// Make the cluster match a file as `export` writes it.
    Apply(manifest::Apply),
    /// Show and verify the audit log.
    #[command(subcommand)]
    Audit(access::Audit),
    /// Show who you are to the cluster, and your roles.
    #[command(after_help = "Example:
  thalweg whoami --user alice")]
    Whoami(Output),
    /// Check a running cluster for problems, or check this machine before starting a node.
    Doctor(doctor::Doctor),
    /// Check whether a local process is ready; exit with 0 if it is.
    Health(Health),
    /// Make and renew certificates.
    #[command(subcommand)]
    Security(security::Security),
    /// Inspect the files of a data directory, without a server.
    #[command(subcommand)]
    Log(Log),
    /// Write a completion script for a shell to standard output.
    #[command(after_help = "Example:
  thalweg completions bash > /etc/bash_completion.d/thalweg")]
    Completions { shell: Shell },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg health
  thalweg health --http-address 127.0.0.1:8281 --live")]
pub(crate) struct Health {
    /// Address of the process's HTTP listener.
    #[arg(
        long,
        env = "THALWEG__OPERATIONS__ADDRESS",
        value_name = "ADDRESS",
        default_value = "127.0.0.1:8080"
    )]
    pub(crate) http_address: SocketAddr,
    /// Check liveness instead of readiness.
    #[arg(long)]
    pub(crate) live: bool,
    /// Once the process has been ready, ignore what other nodes can cause, such as a lost quorum.
    #[arg(long, conflicts_with = "live")]
    pub(crate) local: bool,
    /// Seconds to wait for the response.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub(crate) timeout: u32,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic.
    #[command(after_help = "Example:
  thalweg topic create orders --partitions 3 --config retention.ms=1d")]
    Create {
        name: TopicName,
        /// Number of partitions [default: the cluster default].
        #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// Number of replicas per partition [default: the cluster default].
        #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        replication_factor: Option<u32>,
        /// Topic config, named as in Kafka; may be repeated.
        #[arg(long = "config", short, value_name = "NAME=VALUE")]
        configs: Vec<Config>,
        /// Succeed if the topic already exists, even with different settings.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Delete topics and all their records.
    #[command(after_help = "Examples:
  thalweg topic delete orders returns
  thalweg topic delete orders --now")]
    Delete {
        #[arg(required_unless_present = "id")]
        names: Vec<TopicName>,
        /// Erase the topics, so that they cannot be restored; also topics that are deleted already.
        #[arg(long)]
        now: bool,
        /// Erase the topic with this id, where several have or had one name.
        #[arg(long, requires = "now", conflicts_with = "names", allow_hyphen_values = true)]
        id: Option<thalweg_types::TopicId>,
        /// Also delete internal topics, and permanently lose the offsets or transactions in them.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Bring a deleted topic back, with its records, its configs and its groups' offsets.
    #[command(after_help = "Examples:
  thalweg topic restore orders
  thalweg topic restore orders --as old-orders")]
    Restore {
        /// The name that the topic had.
        name: TopicName,
        /// The name that it gets [default: the one that it had].
        #[arg(long = "as", value_name = "NEW")]
        new_name: Option<TopicName>,
        /// Which of the deleted topics of that name [default: the one that was deleted last].
        #[arg(long, allow_hyphen_values = true)]
        id: Option<thalweg_types::TopicId>,
        #[command(flatten)]
        output: Output,
    },
    /// Permanently delete a topic's oldest records, or all of them.
    #[command(group(ArgGroup::new("records").required(true)))]
    #[command(after_help = "Examples:
  thalweg topic delete-records orders --partition 0 --before 1000
  thalweg topic delete-records orders --all")]
    DeleteRecords {
        name: TopicName,
        /// Only this partition [default: all].
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Option<i32>,
        /// The first offset to keep.
        #[arg(long, group = "records", requires = "partition", value_name = "OFFSET")]
        #[arg(value_parser = clap::value_parser!(i64).range(0..))]
        before: Option<i64>,
        /// Delete every committed record.
        #[arg(long, group = "records")]
        all: bool,
        #[command(flatten)]
        output: Output,
    },
    /// List topics.
    #[command(after_help = "Example:
  thalweg topic list --output json")]
    List {
        /// Include internal topics.
        #[arg(long)]
        internal: bool,
        /// List the deleted topics that can still be restored.
        #[arg(long, conflicts_with = "internal")]
        deleted: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Show the partitions, replicas, offsets, sizes and configs of topics.
    #[command(after_help = "Example:
  thalweg topic describe orders")]
    Describe {
        #[arg(required = true)]
        names: Vec<TopicName>,
        /// Show the columns of offsets and sizes also in a pipe or a file.
        #[arg(long)]
        wide: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Add partitions to a topic.
    #[command(after_help = "Example:
  thalweg topic add-partitions orders --partitions 6")]
    AddPartitions {
        name: TopicName,
        /// New total number of partitions.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: u32,
        #[command(flatten)]
        output: Output,
    },
    /// Compact a topic now, or show how far it is compacted.
    Compact(maintenance::Compact),
    /// Check a topic's records on disk, and repair damage from other replicas.
    Scrub(maintenance::Scrub),
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Output {
    /// Output format.
    #[arg(long = "output", value_enum, default_value_t = OutputFormat::Table, value_name = "FORMAT")]
    pub(crate) format: OutputFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Table,
    Json,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg produce orders --file orders.txt --compression lz4
  printf 'alice:12\\nbob:7\\n' | thalweg produce orders --key-separator :
  thalweg produce photos --file cat.jpg --input whole --record-key cat
  thalweg produce customers --record-key alice --tombstone
  echo '{\"id\": 7}' | thalweg produce orders --encode
  thalweg consume orders --output json | thalweg produce copy --input json

Each line is one record, without its line ending. Empty lines and a last line
without a newline are records too. Records with a key are partitioned by its
hash, as in Kafka's clients. Records without a key are distributed round-robin,
one batch at a time.")]
pub(crate) struct Produce {
    pub(crate) topic: TopicName,
    /// File to read instead of standard input.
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
    /// Write null values, which delete their keys from a compacted topic: one for --record-key,
    /// without reading any input, or else one for each line, which is its key.
    #[arg(long, conflicts_with = "key_separator")]
    pub(crate) tombstone: bool,
    /// Encode each value, which is JSON, with a schema of this subject [default: TOPIC-value].
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", conflicts_with = "kafka")]
    pub(crate) encode: Option<schema::Versioned>,
    /// The same for each key [default: TOPIC-key].
    #[arg(long, value_name = "SUBJECT[:VERSION]", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "", conflicts_with = "kafka")]
    pub(crate) encode_key: Option<schema::Versioned>,
    /// The Protobuf message of the values [default: the file's first].
    #[arg(long, value_name = "NAME", requires = "encode")]
    pub(crate) message: Option<String>,
    /// Partition for all records.
    #[arg(long, short, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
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
    /// Objects as `consume --output json` writes them. Key, value, headers and timestamp are kept; topic, partition and offset are ignored.
    Json,
    /// All of the input is the value of one record, byte for byte.
    Whole,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg consume orders --from earliest > orders.txt
  thalweg consume orders --partition 0 --from 1200 --count 5 --output table
  thalweg consume orders --from 2026-01-31T12:00:00Z --output json --follow
  thalweg consume orders --from -10
  thalweg consume orders --decode
  thalweg consume orders --from 2h --until 1h
  thalweg consume orders --where 'value.total > 100' --follow
  thalweg consume orders returns --format '%t %k=%s\\n'
  thalweg consume --pattern 'orders\\..*' --follow
  thalweg consume orders --group billing
  thalweg consume jobs --queue workers
  thalweg consume orders --isolation read-committed

Without --follow, the command stops at the end offsets that the topic had when
it started. Records of one partition are in order; partitions are interleaved.

With --group, it runs until --count is reached or it is interrupted, and
commits the offsets of the records it has printed. --from then applies only to
partitions without a committed offset.

--where sees key, value, headers, partition, offset and timestamp_ms. Fields of
JSON, MessagePack and records with a schema are written value.customer.name. A
record that lacks a field does not match.

--format takes %t topic, %p partition, %o offset, %T timestamp in milliseconds,
%k key, %s value, %K and %S their lengths (-1 for null), %h headers, and %%.")]
pub(crate) struct Consume {
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    pub(crate) topics: Vec<TopicName>,
    /// Read the topics whose whole name matches this regular expression. Only a group takes up
    /// those that are created later.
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
    /// Work as a member of this share group, and accept each record once it is printed. The
    /// group's configs say where it begins and what it may see.
    #[arg(long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["group", "pattern", "partitions", "from", "until", "filter"])]
    #[arg(conflicts_with_all = ["follow", "isolation", "rack", "kafka", "_exit_at_end"])]
    pub(crate) queue: Option<String>,
    /// Group protocol. Partitions are assigned by the coordinator (consumer) or by one of the
    /// members (classic) [default: consumer, or with --kafka the one that the cluster has].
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
    /// Stop before this position, which is written like --from, or else at the present end.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["group", "follow"])]
    pub(crate) until: Option<StartAt>,
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Isolation level. read-committed skips aborted records, and stops at the first open
    /// transaction.
    #[arg(long, value_enum, default_value_t = Isolation::ReadUncommitted, value_name = "LEVEL")]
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
    /// Print keys and values that name a schema as JSON.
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

/// Conditions that the gateway checks, so that only the matching records travel.
#[derive(Debug, Args)]
#[group(id = "filter", multiple = true, conflicts_with_all = ["group", "kafka"])]
pub(crate) struct Filter {
    /// Only records for which this CEL expression is true; see below.
    #[arg(long = "where", value_name = "EXPRESSION", allow_hyphen_values = true)]
    pub(crate) expression: Option<String>,
    /// Only records with this text in their key, value or headers, in any letter case.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) contains: Option<String>,
    /// Only records with this key: text, or hex: and its bytes.
    #[arg(long = "with-key", value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) with_key: Option<thalweg_notation::Key>,
}

/// Another way to the records than a gateway's gRPC port.
#[derive(Debug, Args)]
pub(crate) struct Kafka {
    /// Use the Kafka protocol with these servers, instead of --bootstrap. It works with any Kafka
    /// cluster. TLS is used with --ca or --cert, or with SSL:// before the address.
    #[arg(id = "kafka", long, value_name = "HOST:PORT,...")]
    pub(crate) addresses: Option<String>,
    /// How --user logs in there: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512 [default: SCRAM-SHA-512].
    #[arg(long = "sasl-mechanism", value_name = "NAME", requires = "kafka")]
    pub(crate) mechanism: Option<String>,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum RecordFormat {
    Raw,
    Json,
    Table,
}

impl Cli {
    /// Parses the process's arguments; exits on a usage error. For a command that connects, it completes `bootstrap`.
    pub(crate) fn read() -> Result<Self, String> {
        let matches = match Self::command().try_get_matches() {
            Ok(matches) => matches,
            Err(error) => return Err(misplaced_command(&error).unwrap_or_else(|| error.exit())),
        };
        let mut cli = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        let to = match &cli.command {
            Command::Doctor(doctor) if !doctor.is_local() => doctor.to.as_ref(),
            // These must not fail on a client's settings, nor ask for a password.
            Command::Standalone(_)
            | Command::Controller(_)
            | Command::Broker(_)
            | Command::Coordinator(_)
            | Command::Gateway(_)
            | Command::Edge(_)
            | Command::Doctor(_)
            | Command::Health(_)
            | Command::Security(_)
            | Command::Log(_)
            | Command::Completions { .. } => return Ok(cli),
            _ => None,
        };
        cli.bootstrap = cli.connection.resolve(&cli.bootstrap, to, &matches)?;
        Ok(cli)
    }
}

/// Other tools have these below `topic`.
fn misplaced_command(error: &clap::Error) -> Option<String> {
    let name = error.get(ContextKind::InvalidSubcommand)?.to_string();
    ["produce", "consume"].contains(&name.as_str()).then(|| format!("use `thalweg {name} TOPIC`"))
}

/// Writes the completion script of `shell` to standard output.
pub(crate) fn write_completions(shell: Shell) -> io::Result<()> {
    // The generator panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "thalweg", &mut script);
    Stdout.write_all(&script)
}

#[cfg(test)]
mod tests;
