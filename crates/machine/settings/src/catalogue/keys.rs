//! The table of all keys.

use strum::VariantNames as _;

use super::{Default, Key, Kind};
use crate::sections::{GroupAssignor, GroupMigration, LogFormat};

const KIB: i64 = 1024;
const MIB: i64 = 1024 * KIB;
const GIB: i64 = 1024 * MIB;
const SECOND_MS: i64 = 1000;
const HOUR_MS: i64 = 3600 * SECOND_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Positions inside a segment file are 32-bit in its indexes.
const SEGMENT_BYTES_MAX: i64 = i32::MAX as i64;

const BATCH_BYTES_MAX: i64 = thalweg_types::BATCH_BYTES_MAX as i64;

/// Limits without a technical bound end here, so that sums of a few of them cannot overflow.
pub(crate) const UNBOUNDED: i64 = i64::MAX / 16;

const PROTOCOL: &str = "The listener's [security protocol](../guides/security.md).";
const LISTENERS: &str = "Further [listeners](../guides/security.md#several-listeners), comma-separated. The \
                         advertised address follows the `@` and is optional.";

/// All keys, in the order they are printed; keys of one section stand together.
pub const KEYS: &[Key] = &[
    Key::new(
        "standalone.data_dir",
        Kind::Path,
        Default::Required,
        "Directory for the metadata log and the partition logs. Created if missing.",
    ),
    Key::new(
        "standalone.ballast",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether some disk space is set aside, so that the node can start on a full disk.",
    ),
    Key::new(
        "cluster.controllers",
        Kind::Endpoints,
        Default::Required,
        "Comma-separated controller addresses for brokers, coordinators and gateways. A subset \
         works, but listing all is safer.",
    )
    .in_cluster_only(),
    Key::new(
        "bucket.url",
        Kind::Url,
        Default::Text(""),
        "The bucket for tiered storage and backups: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, \
         `az://CONTAINER/PREFIX` or a directory. All brokers must name the same bucket. Empty \
         means none, but `standalone` then uses the folder `bucket` in its data directory.",
    ),
    Key::new(
        "bucket.endpoint",
        Kind::Url,
        Default::Text(""),
        "The object store's server, such as `https://s3.example.com:9000`. Empty means the cloud \
         provider's default.",
    ),
    Key::new(
        "bucket.region",
        Kind::Name,
        Default::Text(""),
        "The region of an S3 bucket. Empty means `AWS_REGION`, or else `us-east-1`.",
    ),
    Key::new(
        "bucket.credentials",
        Kind::Choice(&["file", "environment", "instance"]),
        Default::Text("file"),
        "The only source of the bucket's credentials. `instance` is the cloud identity of the \
         machine or pod; no other choice contacts the cloud's metadata address.",
    ),
    Key::new(
        "bucket.credentials_file",
        Kind::KeysFile,
        Default::Text(""),
        "AWS's `credentials` or CSV file, the JSON key of a Google service account, Azure's \
         connection string, or lines of `NAME=value`. It is reloaded when it changes.",
    ),
    Key::integer(
        "bucket.cache_bytes",
        256 * MIB,
        16 * MIB,
        UNBOUNDED,
        "Memory for records that a broker reads from the bucket, including read-ahead.",
    )
    .within_memory(8),
    Key::new(
        "operations.address",
        Kind::Address,
        Default::Text("127.0.0.1:8080"),
        "Address of the HTTP listener, which serves `/metrics`, `/healthz` and `/readyz`.",
    ),
    Key::new("operations.protocol", Kind::Protocol, Default::Text("PLAINTEXT"), PROTOCOL),
    Key::new(
        "operations.log_format",
        Kind::Choice(LogFormat::VARIANTS),
        Default::Text("text"),
        "Format of the log on standard error: plain text, or one JSON object per line.",
    ),
    Key::new(
        "operations.log_filter",
        Kind::Filter,
        Default::Text("info,openraft=error,sled=warn"),
        "Log level, overall or per module (`info,thalweg_storage=debug`).",
    ),
    Key::integer(
        "operations.shutdown_timeout_ms",
        30 * SECOND_MS,
        SECOND_MS,
        HOUR_MS,
        "Time limit for a clean shutdown. After it, the process exits with an error. A gateway \
         waits a third of it for the acknowledgements of its gRPC consumers, and a standalone node \
         a sixth.",
    ),
    Key::new(
        "tls.certificate_file",
        Kind::PemFile,
        Default::Text(""),
        "Certificate of all SSL listeners, followed by any intermediate certificates.",
    ),
    Key::new(
        "tls.key_file",
        Kind::PemFile,
        Default::Text(""),
        "The certificate's unencrypted private key. Empty means that the key is in the \
         certificate's file.",
    ),
    Key::new(
        "tls.client_ca_file",
        Kind::PemFile,
        Default::Text(""),
        "CA bundle (Kafka: truststore) for client certificates. Empty means that clients are not \
         asked for a certificate.",
    ),
    Key::new(
        "tls.client_certificate",
        Kind::Choice(&["optional", "required"]),
        Default::Text("optional"),
        "Whether SSL listeners refuse clients without a certificate.",
    ),
    Key::integer(
        "tls.reload_interval_ms",
        30 * SECOND_MS,
        100,
        HOUR_MS,
        "How often the TLS files are reloaded. Changes apply to new connections.",
    ),
    Key::new(
        "tls.principal_mapping_rules",
        Kind::Texts,
        Default::Text("DEFAULT"),
        "Rules that turn a client certificate's subject into a user name, as in Kafka's \
         `ssl.principal.mapping.rules`. `DEFAULT` keeps the whole subject.",
    ),
    Key::new(
        "sasl.mechanisms",
        Kind::Choices(&["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"]),
        Default::Text("SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER"),
        "How clients may authenticate. PLAIN includes `Basic` over gRPC and HTTP. OAUTHBEARER \
         includes `Bearer`, and needs `sasl.token.keys`.",
    ),
    Key::integer(
        "sasl.session_ms",
        0,
        0,
        365 * DAY_MS,
        "Time after which a Kafka connection must re-authenticate. With 0, it must do so only \
         when its token or certificate expires.",
    )
    .sets("connections.max.reauth.ms"),
    Key::new(
        "sasl.allow_cleartext",
        Kind::Boolean,
        Default::Boolean(false),
        "Whether passwords and tokens are accepted from other machines without TLS. SCRAM sends \
         neither.",
    ),
    Key::new(
        "sasl.token.keys",
        Kind::Location,
        Default::Text(""),
        "The token issuer's public keys, as a JSON Web Key Set. Empty means that no token is \
         accepted.",
    ),
    Key::new(
        "sasl.token.ca_file",
        Kind::PemFile,
        Default::Text(""),
        "CA bundle for the HTTPS servers of `sasl.token.keys` and of single sign-on. Empty means the \
         system's CAs.",
    ),
    Key::integer(
        "sasl.token.refresh_interval_ms",
        HOUR_MS,
        100,
        DAY_MS,
        "How often the issuer's keys are reloaded. A token with an unknown key also causes a \
         reload, at most once a second. A failed reload is retried after 10 seconds.",
    ),
    Key::new(
        "sasl.token.issuer",
        Kind::Text,
        Default::Text(""),
        "The `iss` that a token must have.",
    ),
    Key::new(
        "sasl.token.audience",
        Kind::Texts,
        Default::Text(""),
        "Comma-separated audiences. A token's `aud` must contain one of them.",
    ),
    Key::new(
        "sasl.token.name_claim",
        Kind::Text,
        Default::Text("sub"),
        "The claim that holds the user's name. Dots select nested claims.",
    ),
    Key::new(
        "sasl.token.groups_claim",
        Kind::Text,
        Default::Text(""),
        "The claim that lists the user's groups, such as `groups` or `realm_access.roles`. Empty \
         means none.",
    ),
    Key::integer(
        "sasl.token.clock_skew_ms",
        30 * SECOND_MS,
        0,
        HOUR_MS,
        "How long before its `nbf` and after its `exp` a token is still accepted.",
    ),
    Key::new(
        "security.internal",
        Kind::Choice(&["off", "migrate", "require"]),
        Default::Text("off"),
        "[Mutual TLS between nodes](../guides/security.md#secure-the-nodes). With `migrate`, a \
         node also works with nodes that do not use TLS yet.",
    )
    .in_cluster_only(),
    Key::new(
        "security.nodes_file",
        Kind::PemFile,
        Default::Text(""),
        "The CA certificates of all roles, each after a line such as `role: broker`.",
    )
    .in_cluster_only(),
    Key::new(
        "security.certificate_file",
        Kind::PemFile,
        Default::Text(""),
        "The CA certificate of this node's role, or a certificate for this node alone. Empty \
         means `ROLE.pem` beside `nodes_file`.",
    )
    .in_cluster_only(),
    Key::new(
        "security.key_file",
        Kind::PemFile,
        Default::Text(""),
        "The certificate's unencrypted private key. Empty means that the key is in the \
         certificate's file.",
    )
    .in_cluster_only(),
    Key::new(
        "security.open",
        Kind::Choice(&["warn", "refuse", "accept"]),
        Default::Text("warn"),
        "What a node does at startup if [unauthenticated clients can \
         use](../guides/security.md#open-listeners) a listener that is not on loopback.",
    ),
    Key::new(
        "security.first_user",
        Kind::Secret,
        Default::Text(""),
        "Where a controller reads the `NAME:PASSWORD` of an admin. It [creates that \
         user](../guides/security.md#the-first-user) if the name does not exist.",
    ),
    Key::new(
        "controller.node_id",
        Kind::Integer { min: 1, max: i32::MAX as i64 },
        Default::Required,
        "This controller's id in `controller.voters`. A controller that has lost its disk keeps its \
         id.",
    )
    .in_cluster_only(),
    Key::new(
        "controller.voters",
        Kind::Voters,
        Default::Required,
        "The voting controllers, with addresses that the others can reach. Use the same list on \
         every controller. Once formed, the quorum stores its own membership and uses this list \
         only to locate members.",
    )
    .in_cluster_only(),
    Key::new(
        "controller.data_dir",
        Kind::Path,
        Default::Required,
        "Directory of the metadata log. Created if missing.",
    )
    .in_cluster_only(),
    Key::new(
        "controller.internal.address",
        Kind::Address,
        Default::Text("127.0.0.1:9190"),
        "Address of the gRPC listener for the other controllers, brokers and gateways.",
    )
    .in_cluster_only(),
    Key::integer(
        "controller.snapshot_after_entries",
        5000,
        100,
        1_000_000,
        "Number of metadata log entries between snapshots. A snapshot allows older entries to be \
         deleted.",
    ),
    Key::new(
        "controller.balance.leaders",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether the active controller moves leadership back to the preferred leader of each \
         partition whose replicas are in sync. [Upgraded clusters](../guides/upgrading.md) may default to \
         `false`.",
    )
    .sets("auto.leader.rebalance.enable"),
    Key::new(
        "controller.balance.replicas",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether the active controller [moves replicas by itself](../guides/balancing.md): to new \
         brokers, off lost brokers and filling disks, and to even out the load. Clusters created \
         by release 0.4.0 or earlier default to `false`.",
    ),
    Key::integer(
        "controller.balance.moves_max",
        10,
        1,
        10_000,
        "The controller starts no reassignment while this many are in progress, including manual \
         ones. Unless you set it, nearly empty partitions do not count, and up to 200 move at \
         a time.",
    ),
    Key::integer(
        "controller.balance.repair_delay_ms",
        0,
        0,
        30 * DAY_MS,
        "How long a broker may be down before its replicas are replaced. 0 means sixty times \
         `controller.balance.interval_ms`, and at least a minute: 30 minutes by default.",
    ),
    Key::integer(
        "controller.balance.interval_ms",
        30 * SECOND_MS,
        100,
        HOUR_MS,
        "How often the active controller checks the balance.",
    ),
    Key::new(
        "broker.data_dir",
        Kind::Path,
        Default::Required,
        "Directory of the partition logs. Created if missing. To run several brokers on one disk, \
         put `{n}` in the path: it is replaced by the lowest number, from 1, whose directory is \
         not in use by another process. Directories of brokers that hold replicas come first, and \
         then those of other registered brokers. The directory of a removed broker is \
         [emptied](../internals/disk.md#a-shared-disk) once the cluster needs nothing in it.",
    )
    .in_cluster_only(),
    Key::integer(
        "broker.stand_in_after_ms",
        0,
        0,
        HOUR_MS,
        "With `{n}` in `broker.data_dir`: when all brokers of the disk have stopped and fewer start \
         again, how long those wait before they run \
         [stand-ins](../guides/compose.md#stand-ins) for the others. 0 means never. \
         The image sets 5000.",
    )
    .in_cluster_only(),
    Key::integer(
        "broker.turn_wait_ms",
        0,
        0,
        30 * DAY_MS,
        "How long the broker keeps serving after SIGTERM while another broker is stopping or \
         replicas of its partitions are out of sync. After SIGINT it waits only while \
         [partitions that need it are \
         moved](../guides/balancing.md#stop-a-broker-without-a-decommission). A second \
         signal ends the wait.",
    )
    .in_cluster_only(),
    Key::new(
        "broker.accept_empty_dir",
        Kind::Boolean,
        Default::Boolean(false),
        "Whether a broker with an empty data directory may join, as a new node, at the address of \
         a broker that still has replicas. Set it for one start, and only if the old disk is \
         permanently lost rather than unmounted.",
    )
    .in_cluster_only(),
    Key::new(
        "broker.rack",
        Kind::Label,
        Default::Text(""),
        "Rack of the broker. The replicas of a partition are spread across racks. Kafka's \
         `broker.rack`.",
    ),
    Key::integer(
        "broker.heartbeat_interval_ms",
        2 * SECOND_MS,
        100,
        HOUR_MS,
        "How often the broker sends a heartbeat to the controller.",
    )
    .sets("broker.heartbeat.interval.ms"),
    Key::integer(
        "broker.session_timeout_ms",
        9 * SECOND_MS,
        1000,
        HOUR_MS,
        "How long the controller waits for a heartbeat before it fences a broker and elects new \
         leaders for its partitions.",
    )
    .sets("broker.session.timeout.ms"),
    Key::integer(
        "broker.return_timeout_ms",
        SECOND_MS,
        100,
        HOUR_MS,
        "How long the controller waits for a heartbeat after a node's connection closes, for \
         example because its process died. Use the same value on all nodes. A broker that gets no \
         controller response for three quarters of this time stops assuming that it is still the \
         leader. A coordinator that sends no heartbeat for twice this time is replaced, if another \
         one is still sending them.",
    ),
    Key::new(
        "broker.durability",
        Kind::Choice(&["fsync", "replicated"]),
        Default::Text("fsync"),
        "Where every in-sync replica must have a record before it counts as committed: on disk \
         (`fsync`) or in memory (`replicated`).",
    )
    .sets("thalweg.durability"),
    Key::integer(
        "broker.num_partitions",
        1,
        1,
        10_000,
        "Default number of partitions for new topics.",
    )
    .sets("num.partitions"),
    Key::integer(
        "broker.default_replication_factor",
        0,
        0,
        32_767,
        "Default replication factor for new topics. 0 means 3, or one replica on each broker until \
         there are three. In [upgraded clusters](../guides/upgrading.md) it may mean 1.",
    )
    .sets("default.replication.factor"),
    Key::integer(
        "broker.offsets_topic_partitions",
        50,
        1,
        10_000,
        "Number of partitions of `__consumer_offsets`, which is created on first use.",
    )
    .sets("offsets.topic.num.partitions"),
    Key::integer(
        "broker.offsets_topic_replication_factor",
        3,
        1,
        32_767,
        "Replication factor of `__consumer_offsets`. With fewer brokers, the topic gains \
         replicas as brokers join.",
    )
    .sets("offsets.topic.replication.factor"),
    Key::integer(
        "broker.transactions_topic_partitions",
        50,
        1,
        10_000,
        "Number of partitions of `__transaction_state`, which is created on first use.",
    )
    .sets("transaction.state.log.num.partitions"),
    Key::integer(
        "broker.transactions_topic_replication_factor",
        3,
        1,
        32_767,
        "Replication factor of `__transaction_state`. With fewer brokers, the topic gains \
         replicas as brokers join.",
    )
    .sets("transaction.state.log.replication.factor"),
    Key::integer(
        "broker.transactions_topic_min_isr",
        0,
        0,
        32_767,
        "The `min.insync.replicas` with which `__transaction_state` is created. 0 means the \
         default of all topics.",
    )
    .sets("transaction.state.log.min.isr"),
    Key::new(
        "broker.delete_topics",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether topics can be deleted. In a cluster, set it on every controller.",
    )
    .sets("delete.topic.enable"),
    Key::new(
        "broker.auto_create_topics",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether this node creates an unknown topic for a Kafka client that allows automatic \
         creation.",
    )
    .sets("auto.create.topics.enable"),
    Key::integer(
        "broker.tail_bytes_max",
        256 * MIB,
        4 * MIB,
        UNBOUNDED,
        "Memory for the newest records of all partitions. Records that are already in segments \
         use at most 1/16 of it.",
    )
    .within_memory(8),
    Key::integer(
        "broker.read_cache_bytes_max",
        512 * MIB,
        0,
        UNBOUNDED,
        "The part of the backlog cache that is only for records read from disk.",
    )
    .within_memory(16),
    Key::integer(
        "broker.backlog_cache_bytes_max",
        32 * 1024 * MIB,
        0,
        128 * 1024 * MIB,
        "How much more of the page cache may keep written and read records for lagging consumers. \
         The kernel reclaims it when needed. With 0, segments are written past the page cache.",
    )
    .within_memory(2),
    Key::integer(
        "broker.trace_slow_ms",
        -1,
        -1,
        UNBOUNDED,
        "The broker logs the stages of acknowledgements and flushes that take at least this long. \
         -1 turns tracing off.",
    )
    .sets("thalweg.trace.slow.ms"),
    Key::integer(
        "broker.disk_reserve_bytes",
        -1,
        -1,
        UNBOUNDED,
        "Space to keep free on the data directory's file system. With less free space, records and \
         new topics are rejected; reads, retention and deletions continue. -1 means 2 % of the \
         file system, at least two segments plus the journal, and at most 5 %.",
    ),
    Key::integer(
        "broker.fetch_bytes_max",
        55 * MIB,
        KIB,
        i32::MAX as i64,
        "Maximum size of a fetch response. The first batch is returned even if it is larger.",
    )
    .sets("fetch.max.bytes"),
    Key::integer(
        "broker.fetch_sessions_max",
        1000,
        0,
        100_000,
        "Maximum number of incremental fetch sessions that the broker caches.",
    )
    .sets("max.incremental.fetch.session.cache.slots"),
    Key::integer(
        "broker.producer_state_bytes_max",
        512 * MIB,
        MIB,
        2 * GIB,
        "Memory for the request ids and idempotent producers of all replicas. When it is short, \
         ids are forgotten that are older than `gateway.request_id_window_ms`, and then new ones \
         are refused with a retriable error. If producers need more than half, those are \
         forgotten that have been silent for longest, but for at least five minutes.",
    )
    .within_memory(8),
    Key::integer(
        "broker.request_id_grace_ms",
        DAY_MS,
        0,
        DAY_MS,
        "How long a request id still counts after `gateway.request_id_window_ms`, as far as \
         `broker.producer_state_bytes_max` has room.",
    ),
    Key::new(
        "broker.internal.address",
        Kind::Address,
        Default::Text("127.0.0.1:9190"),
        "Address of the gRPC listener for other brokers and gateways.",
    )
    .in_cluster_only(),
    Key::new(
        "broker.internal.advertised_host",
        Kind::Host,
        Default::HostOf("broker.internal.address"),
        "Host advertised to other brokers and gateways.",
    )
    .in_cluster_only(),
    Key::integer(
        "broker.internal.advertised_port",
        0,
        0,
        65_535,
        "Port advertised to other brokers and gateways. 0 means the listener's port.",
    )
    .in_cluster_only(),
    Key::new(
        "broker.kafka.address",
        Kind::Address,
        Default::Text("127.0.0.1:9092"),
        "Address of the Kafka listener.",
    ),
    Key::new(
        "broker.kafka.advertised_host",
        Kind::Host,
        Default::HostOf("broker.kafka.address"),
        "Host advertised to clients. A standalone container on the default network advertises \
         127.0.0.1.",
    ),
    Key::integer(
        "broker.kafka.advertised_port",
        0,
        0,
        65_535,
        "Port advertised to clients. 0 means the listener's port.",
    ),
    Key::new("broker.kafka.protocol", Kind::Protocol, Default::Text("PLAINTEXT"), PROTOCOL),
    Key::new("broker.kafka.listeners", Kind::Listeners, Default::Text(""), LISTENERS),
    Key::new(
        "broker.kafka.runtimes",
        Kind::Integer { min: 1, max: 1024 },
        Default::Processors,
        "Number of threads that serve Kafka connections, each with its own runtime.",
    ),
    Key::integer(
        "broker.kafka.frame_bytes_max",
        100 * MIB,
        64 * KIB,
        GIB,
        "Maximum size of a request.",
    )
    .within_memory(10)
    .sets("socket.request.max.bytes"),
    Key::integer(
        "broker.kafka.in_flight_max",
        16,
        1,
        10_000,
        "Maximum requests in progress per connection. Further requests wait in the socket.",
    ),
    Key::integer(
        "broker.kafka.request_bytes_max",
        256 * MIB,
        64 * KIB,
        4 * GIB - 1,
        "Memory for the requests of all connections. At the limit, further requests wait in their \
         sockets and are read in order. Usage can exceed the limit by one request of the maximum \
         size.",
    )
    .within_memory(8),
    Key::integer(
        "broker.kafka.unsent_bytes_max",
        256 * MIB,
        MIB,
        4 * GIB - 1,
        "Memory for responses that clients have not read yet. Fetch responses shrink as it fills. \
         At the limit, only requests with small responses, such as Produce, are started.",
    )
    .within_memory(8),
    Key::integer(
        "broker.kafka.connections_max",
        16 * 1024,
        1,
        1_000_000,
        "Maximum open Kafka connections. Further connections are closed immediately.",
    )
    .sets("max.connections"),
    Key::integer(
        "broker.kafka.connections_per_ip_max",
        1_000_000,
        1,
        1_000_000,
        "Maximum open Kafka connections per IP address. Further connections are closed \
         immediately.",
    )
    .sets("max.connections.per.ip"),
    Key::integer(
        "broker.kafka.idle_timeout_ms",
        600 * SECOND_MS,
        100,
        DAY_MS,
        "A Kafka connection with no traffic for this long is closed.",
    )
    .sets("connections.max.idle.ms"),
    Key::integer(
        "broker.log.segment_bytes",
        GIB,
        MIB,
        SEGMENT_BYTES_MAX,
        "Maximum size of a segment file.",
    )
    .sets("log.segment.bytes"),
    Key::integer(
        "broker.log.segment_ms",
        7 * DAY_MS,
        1,
        UNBOUNDED,
        "A segment is rolled when its first record is this old.",
    )
    .sets("log.roll.ms"),
    Key::integer(
        "broker.log.index_interval_bytes",
        4 * KIB,
        0,
        SEGMENT_BYTES_MAX,
        "Log bytes between two entries of the offset index.",
    )
    .sets("log.index.interval.bytes"),
    Key::integer(
        "broker.log.retention_ms",
        7 * DAY_MS,
        -1,
        UNBOUNDED,
        "Segments whose newest record and last append are older than this are deleted. -1 means no time limit.",
    )
    .sets("log.retention.ms"),
    Key::integer(
        "broker.log.retention_bytes",
        -1,
        -1,
        UNBOUNDED,
        "The oldest segments are deleted while a partition is larger than this. -1 means no size \
         limit.",
    )
    .sets("log.retention.bytes"),
    Key::integer(
        "broker.log.max_message_bytes",
        MIB + 12,
        KIB,
        BATCH_BYTES_MAX,
        "Maximum size of a record batch, as stored.",
    )
    .sets("message.max.bytes"),
    Key::new(
        "broker.log.timestamp_type",
        Kind::Choice(&["CreateTime", "LogAppendTime"]),
        Default::Text("CreateTime"),
        "Whether the producer or the broker sets record timestamps.",
    )
    .sets("log.message.timestamp.type"),
    Key::integer(
        "broker.log.retention_check_interval_ms",
        300 * SECOND_MS,
        100,
        DAY_MS,
        "How often logs are checked for segments to delete.",
    )
    .sets("log.retention.check.interval.ms"),
    Key::new(
        "broker.cleaner.enable",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether this broker compacts logs. Without compaction, `__consumer_offsets` grows \
         without limit.",
    )
    .sets("log.cleaner.enable"),
    Key::integer(
        "broker.cleaner.threads",
        1,
        0,
        16,
        "Number of log cleaner threads, plus one for internal topics. 0 stops all compaction.",
    )
    .sets("log.cleaner.threads"),
    Key::integer(
        "broker.cleaner.backoff_ms",
        15 * SECOND_MS,
        0,
        DAY_MS,
        "How long the cleaner pauses when no log needs compaction.",
    )
    .sets("log.cleaner.backoff.ms"),
    Key::integer(
        "broker.cleaner.map_bytes_max",
        128 * MIB,
        KIB,
        UNBOUNDED,
        "Memory for the offset maps of all cleaner threads. Capped at `broker.tail_bytes_max`.",
    )
    .sets("log.cleaner.dedupe.buffer.size"),
    Key::new(
        "broker.cleaner.map_load_factor",
        Kind::Fraction,
        Default::Text("0.9"),
        "How full an offset map may get. The value is clamped to 0.1 to 0.95.",
    )
    .sets("log.cleaner.io.buffer.load.factor"),
    Key::integer(
        "broker.cleaner.io_buffer_bytes",
        512 * KIB,
        4 * KIB,
        16 * MIB,
        "Size of the cleaner's reads and writes.",
    )
    .sets("log.cleaner.io.buffer.size"),
    Key::integer(
        "broker.cleaner.bytes_per_second",
        0,
        0,
        UNBOUNDED,
        "Throttles the cleaner's reads and writes together. 0 means no limit.",
    )
    .sets("log.cleaner.io.max.bytes.per.second"),
    Key::new(
        "broker.cleaner.dirty_ratio_min",
        Kind::Fraction,
        Default::Text("0.5"),
        "A log is compacted when this fraction of it is dirty.",
    )
    .sets("log.cleaner.min.cleanable.ratio"),
    Key::integer(
        "broker.cleaner.delete_retention_ms",
        DAY_MS,
        0,
        UNBOUNDED,
        "How long a compacted topic keeps tombstones.",
    )
    .sets("log.cleaner.delete.retention.ms"),
    Key::integer(
        "broker.cleaner.lag_min_ms",
        0,
        0,
        UNBOUNDED,
        "Minimum time that a record stays uncompacted.",
    )
    .sets("log.cleaner.min.compaction.lag.ms"),
    Key::integer(
        "broker.cleaner.lag_max_ms",
        i64::MAX,
        1,
        i64::MAX,
        "Maximum time that a record stays uncompacted.",
    )
    .sets("log.cleaner.max.compaction.lag.ms"),
    Key::integer(
        "broker.scrub.interval_ms",
        7 * DAY_MS,
        1,
        UNBOUNDED,
        "Time between the starts of two passes of the scrubber over all segments.",
    )
    .sets("thalweg.scrub.interval.ms"),
    Key::integer(
        "broker.scrub.bytes_per_second",
        8 * MIB,
        0,
        UNBOUNDED,
        "The scrubber's read rate. 0 turns its passes off; `thalweg topic scrub` still works.",
    )
    .sets("thalweg.scrub.bytes.per.second"),
    Key::integer(
        "broker.journal.file_bytes",
        32 * MIB,
        MIB,
        GIB,
        "Size of one journal file; files are preallocated and reused.",
    ),
    Key::integer(
        "broker.journal.space_bytes_max",
        512 * MIB,
        4 * MIB,
        UNBOUNDED,
        "Maximum disk space for the journal, at least four files. This limits the recovery work \
         after a crash.",
    ),
    Key::integer(
        "broker.journal.bypass_bytes_min",
        128 * KIB,
        -1,
        UNBOUNDED,
        "A partition bypasses the journal, and so is written only once, if it receives 1/16 of \
         the broker's bytes and its average flush is at least this large. On a saturated disk, \
         smaller partitions bypass it too. -1 sends everything through the journal.",
    ),
    Key::new(
        "gateway.rack",
        Kind::Label,
        Default::Text(""),
        "Rack of the gateway. It reads from replicas in that rack, and sends Kafka clients to the \
         gateways there. See [zones](../guides/zones.md).",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.heartbeat_interval_ms",
        2 * SECOND_MS,
        100,
        HOUR_MS,
        "How often the gateway sends a heartbeat to the controller.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.session_timeout_ms",
        9 * SECOND_MS,
        1000,
        HOUR_MS,
        "How long this node's session stays valid after its last acknowledged heartbeat. Keep it \
         at or below the controllers' `broker.session_timeout_ms`.",
    )
    .in_cluster_only(),
    Key::new(
        "gateway.auto_create_topics",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether this node creates an unknown topic for a Kafka client that allows automatic \
         creation.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.fetch_bytes_max",
        55 * MIB,
        KIB,
        i32::MAX as i64,
        "Maximum size of a fetch response. The first batch is returned even if it is larger.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.fetch_sessions_max",
        1000,
        0,
        100_000,
        "Maximum number of incremental fetch sessions that the gateway caches.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.request_id_window_ms",
        300 * SECOND_MS,
        SECOND_MS,
        HOUR_MS,
        "How long a `request_id` or an `Idempotency-Key` is remembered even when the brokers' \
         memory is short. Give all gateways the same value.",
    ),
    Key::integer(
        "gateway.stop_delay_ms",
        0,
        0,
        HOUR_MS,
        "How long the gateway keeps serving after SIGTERM while it reports that it is not ready, \
         so that a load balancer can remove it first. SIGINT or a second signal ends the wait.",
    )
    .in_cluster_only(),
    Key::new(
        "gateway.console",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether the web console is served at `operations.address`.",
    ),
    Key::new(
        "gateway.sso.client_id",
        Kind::Text,
        Default::Text(""),
        "The console's client id at the OpenID Connect provider of `sasl.token.issuer`. Empty means \
         no [single sign-on](../guides/single-sign-on.md).",
    ),
    Key::new(
        "gateway.sso.client_secret",
        Kind::Secret,
        Default::Text(""),
        "Where a gateway reads that client's secret. Empty means a public client.",
    ),
    Key::new(
        "gateway.sso.console_url",
        Kind::Text,
        Default::Text(""),
        "Where browsers reach the console, such as `https://thalweg.example.com`. The provider sends \
         them back to its path `/login/callback`.",
    ),
    Key::new(
        "gateway.sso.scopes",
        Kind::Texts,
        Default::Text("profile"),
        "Comma-separated scopes that a login asks for, besides `openid`.",
    ),
    Key::new(
        "gateway.sso.token",
        Kind::Choice(&["access", "id"]),
        Default::Text("access"),
        "Which of the provider's tokens becomes the session. `id` needs the client id in \
         `sasl.token.audience`.",
    ),
    Key::new(
        "gateway.registry",
        Kind::Boolean,
        Default::SameAs("gateway.console"),
        "Whether the schema registry's REST API is served under `/registry` at `operations.address`.",
    ),
    Key::new(
        "gateway.http.enabled",
        Kind::Boolean,
        Default::SameAs("gateway.console"),
        "Whether records and gRPC calls are served as plain HTTP at `operations.address`.",
    ),
    Key::new(
        "gateway.http.origins",
        Kind::Origins,
        Default::Text(""),
        "Web sites whose pages may use the HTTP API (CORS), with all permissions of their \
         visitors.",
    ),
    Key::integer(
        "gateway.http.requests_max",
        1024,
        1,
        1_000_000,
        "Maximum concurrent HTTP API requests and, separately, event streams. Further ones get \
         status 429. Each also counts against `gateway.grpc.calls_max` or `streams_max`.",
    ),
    Key::integer(
        "gateway.group_lag_interval_ms",
        30 * SECOND_MS,
        0,
        DAY_MS,
        "How often each gateway refreshes the consumer lag metrics, which cover up to 200 \
         groups. 0 disables them.",
    ),
    Key::new(
        "gateway.proxy_from",
        Kind::Networks,
        Default::Text(""),
        "Proxies that may begin a connection with a PROXY v2 header, which gives the \
         client's address.",
    ),
    Key::new(
        "gateway.kafka.address",
        Kind::Address,
        Default::Text("127.0.0.1:9092"),
        "Address of the Kafka listener.",
    )
    .in_cluster_only(),
    Key::new(
        "gateway.kafka.advertised_host",
        Kind::Host,
        Default::HostOf("gateway.kafka.address"),
        "Host advertised to clients.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.advertised_port",
        0,
        0,
        65_535,
        "Port advertised to clients. 0 means the listener's port.",
    )
    .in_cluster_only(),
    Key::new("gateway.kafka.protocol", Kind::Protocol, Default::Text("PLAINTEXT"), PROTOCOL)
        .in_cluster_only(),
    Key::new("gateway.kafka.listeners", Kind::Listeners, Default::Text(""), LISTENERS)
        .in_cluster_only(),
    Key::new(
        "gateway.kafka.runtimes",
        Kind::Integer { min: 1, max: 1024 },
        Default::Processors,
        "Number of threads that serve Kafka connections, each with its own runtime.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.frame_bytes_max",
        64 * MIB,
        64 * KIB,
        GIB,
        "Maximum size of a request.",
    )
    .within_memory(30)
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.in_flight_max",
        16,
        1,
        10_000,
        "Maximum requests in progress per connection. Further requests wait in the socket.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.request_bytes_max",
        96 * MIB,
        64 * KIB,
        4 * GIB - 1,
        "Like `broker.kafka.request_bytes_max`. A request counts until the brokers respond.",
    )
    .within_memory(30)
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.unsent_bytes_max",
        256 * MIB,
        MIB,
        4 * GIB - 1,
        "Memory for responses that clients have not read yet. Fetch responses shrink as it fills. \
         At the limit, only requests with small responses, such as Produce, are started.",
    )
    .within_memory(16)
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.connections_max",
        16 * 1024,
        1,
        1_000_000,
        "Maximum open Kafka connections. Further connections are closed immediately.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.connections_per_ip_max",
        1_000_000,
        1,
        1_000_000,
        "Maximum open Kafka connections per IP address. Further connections are closed \
         immediately.",
    )
    .in_cluster_only(),
    Key::integer(
        "gateway.kafka.idle_timeout_ms",
        600 * SECOND_MS,
        100,
        DAY_MS,
        "A Kafka connection with no traffic for this long is closed.",
    )
    .in_cluster_only(),
    Key::new(
        "gateway.grpc.address",
        Kind::Address,
        Default::Text("127.0.0.1:50051"),
        "Address of the public gRPC listener.",
    ),
    Key::new("gateway.grpc.protocol", Kind::Protocol, Default::Text("PLAINTEXT"), PROTOCOL),
    Key::integer(
        "gateway.grpc.connections_max",
        10_000,
        1,
        1_000_000,
        "Maximum open gRPC connections. Further connections are closed immediately.",
    ),
    Key::integer(
        "gateway.grpc.connections_per_ip_max",
        1_000_000,
        1,
        1_000_000,
        "Maximum open gRPC connections per IP address. Further connections are closed immediately. \
         Behind an edge, all connections come from the edge's address.",
    ),
    Key::integer(
        "gateway.grpc.calls_max",
        8192,
        1,
        1_000_000,
        "Maximum concurrent calls, not counting streams. Further calls are rejected immediately \
         with RESOURCE_EXHAUSTED.",
    ),
    Key::integer(
        "gateway.grpc.streams_max",
        16_384,
        1,
        1_000_000,
        "Maximum open streams of Read, FetchStream, Subscribe, Receive and ProduceStream together. \
         Further streams are rejected immediately with RESOURCE_EXHAUSTED.",
    ),
    Key::integer(
        "gateway.grpc.request_bytes_max",
        256 * MIB,
        4 * MIB,
        4 * GIB - 1,
        "Memory for the request messages of all gRPC calls. A call is rejected with \
         RESOURCE_EXHAUSTED if its message needs more than half of the remaining memory. The \
         requests of ProduceStream have half as much again, and wait for it. No request may be \
         larger than half of this.",
    )
    .within_memory(15),
    Key::integer(
        "gateway.grpc.unsent_bytes_max",
        256 * MIB,
        4 * MIB,
        4 * GIB - 1,
        "Memory for gRPC and HTTP responses that clients have not read yet. One user may have \
         half. As it fills, responses shrink to what their client can take at once. Records that \
         are being fetched or were read ahead may take up to as much again.",
    )
    .within_memory(8),
    Key::new(
        "edge.kafka.address",
        Kind::Address,
        Default::Text("127.0.0.1:9092"),
        "Address of the edge for Kafka clients.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.kafka.gateways",
        Kind::Endpoints,
        Default::Text("gateway:9092"),
        "The gateways' Kafka listeners. All addresses that a host name resolves to are used.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.kafka.fallback_gateways",
        Kind::Endpoints,
        Default::Text(""),
        "Kafka listeners that are used only while none of `edge.kafka.gateways` is ready, such as \
         those in [other zones](../guides/zones.md).",
    )
    .in_cluster_only(),
    Key::new(
        "edge.grpc.address",
        Kind::Address,
        Default::Text("127.0.0.1:50051"),
        "Address of the edge for gRPC clients.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.grpc.gateways",
        Kind::Endpoints,
        Default::Text("gateway:50051"),
        "The gateways' gRPC listeners, resolved like `edge.kafka.gateways`.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.grpc.fallback_gateways",
        Kind::Endpoints,
        Default::Text(""),
        "The gRPC listeners of the fallback gateways.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.http.address",
        Kind::Address,
        Default::Text("127.0.0.1:8081"),
        "Address at which the edge proxies the gateways' HTTP listeners.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.http.gateways",
        Kind::Endpoints,
        Default::Text("gateway:8080"),
        "The gateways' HTTP listeners, resolved like `edge.kafka.gateways`.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.http.fallback_gateways",
        Kind::Endpoints,
        Default::Text(""),
        "The HTTP listeners of the fallback gateways.",
    )
    .in_cluster_only(),
    Key::integer(
        "edge.fallback_drain_ms",
        60 * SECOND_MS,
        100,
        24 * HOUR_MS,
        "Time over which the edge closes its connections to fallback gateways, once one of its \
         own gateways is ready again.",
    )
    .in_cluster_only(),
    Key::integer(
        "edge.connections_max",
        10_000,
        1,
        1_000_000,
        "Maximum open connections per edge listener. Further connections wait to be accepted.",
    )
    .in_cluster_only(),
    Key::new(
        "edge.proxy_header",
        Kind::Boolean,
        Default::Boolean(false),
        "Whether the edge sends each client's address in a PROXY v2 header. The gateways must \
         list the edge in `gateway.proxy_from`.",
    )
    .in_cluster_only(),
    Key::new(
        "coordinator.rack",
        Kind::Label,
        Default::Text(""),
        "Rack of the coordinator, as reported to Kafka clients.",
    )
    .in_cluster_only(),
    Key::integer(
        "coordinator.heartbeat_interval_ms",
        2 * SECOND_MS,
        100,
        HOUR_MS,
        "How often the coordinator sends a heartbeat to the controller.",
    ),
    Key::integer(
        "coordinator.session_timeout_ms",
        9 * SECOND_MS,
        1000,
        HOUR_MS,
        "How long this node's session stays valid after its last acknowledged heartbeat. Keep it \
         at or below the controllers' `broker.session_timeout_ms`.",
    ),
    Key::new(
        "coordinator.auto_create_topics",
        Kind::Boolean,
        Default::Boolean(true),
        "Whether this node creates an unknown topic for a Kafka client that allows automatic \
         creation.",
    )
    .in_cluster_only(),
    Key::new(
        "coordinator.kafka.address",
        Kind::Address,
        Default::Text("127.0.0.1:9092"),
        "Address of the Kafka listener.",
    )
    .in_cluster_only(),
    Key::new(
        "coordinator.kafka.advertised_host",
        Kind::Host,
        Default::HostOf("coordinator.kafka.address"),
        "Host advertised to clients.",
    )
    .in_cluster_only(),
    Key::integer(
        "coordinator.kafka.advertised_port",
        0,
        0,
        65_535,
        "Port advertised to clients. 0 means the listener's port.",
    )
    .in_cluster_only(),
    Key::new("coordinator.kafka.protocol", Kind::Protocol, Default::Text("PLAINTEXT"), PROTOCOL)
        .in_cluster_only(),
    Key::new("coordinator.kafka.listeners", Kind::Listeners, Default::Text(""), LISTENERS)
        .in_cluster_only(),
    Key::new(
        "coordinator.internal.address",
        Kind::Address,
        Default::Text("127.0.0.1:9190"),
        "Address of the gRPC listener for gateways.",
    )
    .in_cluster_only(),
    Key::new(
        "coordinator.internal.advertised_host",
        Kind::Host,
        Default::HostOf("coordinator.internal.address"),
        "Host advertised to gateways.",
    )
    .in_cluster_only(),
    Key::integer(
        "coordinator.internal.advertised_port",
        0,
        0,
        65_535,
        "Port advertised to gateways. 0 means the listener's port.",
    )
    .in_cluster_only(),
    Key::integer(
        "coordinator.groups.members_max",
        10_000,
        1,
        1_000_000,
        "Maximum number of members in a group.",
    )
    .sets("group.max.size"),
    Key::integer(
        "coordinator.groups.initial_rebalance_delay_ms",
        3 * SECOND_MS,
        0,
        HOUR_MS,
        "How long an empty classic-protocol group waits for more members after the first one \
         joins.",
    )
    .sets("group.initial.rebalance.delay.ms"),
    Key::integer(
        "coordinator.groups.session_timeout_min_ms",
        6 * SECOND_MS,
        1,
        DAY_MS,
        "Minimum session timeout that a classic-protocol member may request.",
    )
    .sets("group.min.session.timeout.ms"),
    Key::integer(
        "coordinator.groups.session_timeout_max_ms",
        1_800 * SECOND_MS,
        1,
        DAY_MS,
        "Maximum session timeout that a classic-protocol member may request.",
    )
    .sets("group.max.session.timeout.ms"),
    Key::integer(
        "coordinator.groups.consumer_heartbeat_interval_ms",
        5 * SECOND_MS,
        100,
        HOUR_MS,
        "Default heartbeat interval for members of consumer-protocol groups.",
    )
    .sets("group.consumer.heartbeat.interval.ms"),
    Key::integer(
        "coordinator.groups.consumer_heartbeat_interval_min_ms",
        5 * SECOND_MS,
        100,
        HOUR_MS,
        "Minimum for the group config `consumer.heartbeat.interval.ms`. Enforced by the \
         controllers.",
    )
    .sets("group.consumer.min.heartbeat.interval.ms"),
    Key::integer(
        "coordinator.groups.consumer_heartbeat_interval_max_ms",
        15 * SECOND_MS,
        100,
        HOUR_MS,
        "Maximum for the group config `consumer.heartbeat.interval.ms`. Enforced by the \
         controllers.",
    )
    .sets("group.consumer.max.heartbeat.interval.ms"),
    Key::integer(
        "coordinator.groups.consumer_session_timeout_ms",
        45 * SECOND_MS,
        200,
        DAY_MS,
        "Default session timeout for members of consumer-protocol groups.",
    )
    .sets("group.consumer.session.timeout.ms"),
    Key::integer(
        "coordinator.groups.consumer_session_timeout_min_ms",
        45 * SECOND_MS,
        200,
        DAY_MS,
        "Minimum for the group config `consumer.session.timeout.ms`. Enforced by the controllers.",
    )
    .sets("group.consumer.min.session.timeout.ms"),
    Key::integer(
        "coordinator.groups.consumer_session_timeout_max_ms",
        60 * SECOND_MS,
        200,
        DAY_MS,
        "Maximum for the group config `consumer.session.timeout.ms`. Enforced by the controllers.",
    )
    .sets("group.consumer.max.session.timeout.ms"),
    Key::new(
        "coordinator.groups.consumer_assignor",
        Kind::Choice(GroupAssignor::VARIANTS),
        Default::Text("uniform"),
        "Assignor for consumer-protocol groups in which no member requests one. The first entry of \
         Kafka's `group.consumer.assignors`.",
    ),
    Key::new(
        "coordinator.groups.consumer_migration",
        Kind::Choice(GroupMigration::VARIANTS),
        Default::Text("bidirectional"),
        "Protocol changes allowed for a group that has members: classic to consumer (`upgrade`), \
         consumer to classic (`downgrade`), both, or neither.",
    )
    .sets("group.consumer.migration.policy"),
    Key::integer(
        "coordinator.groups.offsets_retention_ms",
        7 * DAY_MS,
        1,
        UNBOUNDED,
        "How long committed offsets are kept after their group was last used, or longer if their \
         topic keeps its records longer. Kafka's `offsets.retention.minutes`.",
    ),
    Key::integer(
        "coordinator.groups.idle_max",
        1_000,
        0,
        1_000_000,
        "Groups in each partition of `__consumer_offsets` that keep offsets beyond \
         `offsets_retention_ms` because their topics keep records longer. Those that have been idle \
         longest lose them first. With 0, offsets expire as in Kafka.",
    ),
    Key::integer(
        "coordinator.groups.offset_metadata_bytes_max",
        4 * KIB,
        0,
        MIB / 2,
        "Maximum size of the metadata stored with a committed offset.",
    )
    .sets("offset.metadata.max.bytes"),
    Key::integer(
        "coordinator.transactions.timeout_max_ms",
        900 * SECOND_MS,
        1,
        i32::MAX as i64,
        "Longest transaction timeout that a producer may ask for. An open transaction holds back \
         `read_committed` consumers for up to this long.",
    )
    .sets("transaction.max.timeout.ms"),
    Key::integer(
        "coordinator.transactions.id_expiration_ms",
        7 * DAY_MS,
        1,
        i32::MAX as i64,
        "How long a transactional id is kept after its last transaction.",
    )
    .sets("transactional.id.expiration.ms"),
    Key::integer(
        "coordinator.transactions.ids_max",
        20_000,
        1,
        10_000_000,
        "Maximum number of transactional ids in each partition of `__transaction_state`. At the \
         limit, a new id evicts one that has been idle for a minute.",
    ),
];
