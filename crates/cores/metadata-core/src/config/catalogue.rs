//! The catalogue: every config, with Kafka's names, types, defaults and ranges where Kafka has it; ours begin with `thalweg.`.
//!
//! The tables are in order of name: look-up is by binary search. DescribeConfigs returns the descriptions, and `tests/reference.rs`
//! writes docs/reference/configs.md from them.

use thalweg_types::{ShareStart, TopicName};

use super::definition::{Allowed, Definition, Kind, Scope, Synonym, list};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

const INT_MAX: i64 = i32::MAX as i64;
const LONG_MAX: i64 = i64::MAX;
const LONG_MAX_TEXT: &str = "9223372036854775807";

const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const POLICIES: &[&str] = &["compact", "delete"];
const SELECTORS: &[&str] = &[super::broker::LEADER_ONLY, super::broker::RACK_AWARE];
const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];
const ACKS_ONE_MEANINGS: &[&str] = &["all", "leader"];
const DURABILITIES: &[&str] = &["fsync", "replicated"];

const SHARE_STARTS: Allowed = Allowed::Such(
    |text| ShareStart::parse(text).is_some(),
    "earliest, latest, or by_duration: and a duration such as PT1H",
);
const DEAD_LETTER_TOPICS: Allowed = Allowed::Such(
    |name| name.is_empty() || name.starts_with("dlq.") && TopicName::new(name).is_ok(),
    "empty, or a topic's name that begins with \"dlq.\"",
);
const BACKOFFS: Allowed = Allowed::Such(
    |waits| {
        list(waits).count() <= 25
            && list(waits).all(|ms| ms.parse().is_ok_and(|ms| (0..=24 * HOUR_MS).contains(&ms)))
    },
    "a list of up to 25 whole numbers from 0 to 86400000",
);
const CLIENT_TAGS: Allowed = Allowed::Such(
    |tags| {
        tags.len() <= 1_000
            && (tags.trim().is_empty() || tags.split(',').all(|tag| !tag.trim().is_empty()))
    },
    "a list of names that are not empty, with up to 1000 bytes in all",
);

// Why a config takes one value only.
const ALWAYS_VERIFIED: &str =
    "without verification, a late batch opens a transaction that never ends";
const UNCLEAN_BY_COMMAND: &str =
    "an unclean leader election requires the command `thalweg cluster elect --unclean`";

// Documentation of configs that are accepted because tools set them and ignoring them does no harm.
const ASSIGNED_AT_ONCE: &str = "No effect: assignments are computed immediately.";
const DELETED_AT_ONCE: &str =
    "No effect: the files of a deleted segment are removed without a delay.";
const FIXED_LZ4_LEVEL: &str = "No effect: the broker uses a fixed lz4 compression level.";
const FLUSHED_BY_DURABILITY: &str =
    "No effect: thalweg.durability decides when records are flushed.";
const KAFKA_TUNING: &str = "No effect: it tunes a thread pool or buffer of Apache Kafka.";
const NO_WARM_UP: &str = "No effect: a task moves at once, without a warm-up task.";
const NOT_PREALLOCATED: &str = "No effect: segment files grow as they are written.";
const THROTTLED_UNLISTED: &str =
    "No effect: the throttled rates apply to every replica that a reassignment adds.";
const NO_SASL_CLIENT: &str = "No effect: nodes never authenticate as SASL clients.";
const UPLOADED_BY_SIZE: &str = "No effect: records are uploaded when an object is full, or a backup or local retention needs them.";

macro_rules! configs {
    ($($name:literal $kind:ident $default:expr, $allowed:expr, [$($synonym:literal $(* $factor:expr)?),*], $scope:ident, $doc:expr;)+) => {
        &[$(Definition {
            name: $name,
            kind: Kind::$kind,
            default: $default,
            allowed: $allowed,
            synonyms: &[$(Synonym { name: $synonym, factor: 1 $(* $factor)? }),*],
            scope: Scope::$scope,
            doc: $doc,
        }),+]
    };
}

pub(super) const TOPIC: &[Definition] = configs! {
    "cleanup.policy" List Some("delete"), Allowed::Among(POLICIES), ["log.cleanup.policy"], Dynamic,
        "With delete, retention removes old segments; compact turns on log compaction. Empty \
         keeps every record.";
    "compression.gzip.level" Int Some("-1"), Allowed::RangeOr(1, 9, -1), ["compression.gzip.level"], Dynamic,
        "The broker's gzip level; -1 is gzip's default.";
    "compression.lz4.level" Int Some("9"), Allowed::Range(1, 17), ["compression.lz4.level"], Dynamic, FIXED_LZ4_LEVEL;
    "compression.type" String Some("producer"), Allowed::OneOf(CODECS), ["compression.type"], Dynamic,
        "The broker recompresses batches with this codec; producer leaves them as sent.";
    "compression.zstd.level" Int Some("3"), Allowed::Range(-131_072, 22), ["compression.zstd.level"], Dynamic,
        "The broker's zstd level.";
    "delete.retention.ms" Long Some("86400000"), Allowed::Range(0, LONG_MAX), ["log.cleaner.delete.retention.ms"], Dynamic,
        "How long a compacted topic keeps tombstones.";
    "errors.deadletterqueue.group.enable" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Whether share groups may write dead letters here.";
    "file.delete.delay.ms" Long Some("60000"), Allowed::Range(0, LONG_MAX), ["log.segment.delete.delay.ms"], Dynamic, DELETED_AT_ONCE;
    "flush.messages" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), ["log.flush.interval.messages"], Dynamic, FLUSHED_BY_DURABILITY;
    "flush.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"], Dynamic, FLUSHED_BY_DURABILITY;
    "follower.replication.throttled.replicas" List Some(""), Allowed::Any, [], Dynamic, THROTTLED_UNLISTED;
    "index.interval.bytes" Int Some("4096"), Allowed::Range(0, INT_MAX), ["log.index.interval.bytes"], Dynamic,
        "Log bytes between two offset index entries.";
    "leader.replication.throttled.replicas" List Some(""), Allowed::Any, [], Dynamic, THROTTLED_UNLISTED;
    "local.retention.bytes" Long Some("-2"), Allowed::Range(-2, LONG_MAX), ["log.local.retention.bytes"], Dynamic,
        "Retention size on the brokers' disks for tiered topics; -2 means retention.bytes.";
    "local.retention.ms" Long Some("-2"), Allowed::Range(-2, LONG_MAX), ["log.local.retention.ms"], Dynamic,
        "Retention time on the brokers' disks for tiered topics; -2 means retention.ms.";
    "max.compaction.lag.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), ["log.cleaner.max.compaction.lag.ms"], Dynamic,
        "Maximum time that a record stays uncompacted.";
    "max.decompressed.message.bytes" Int Some("2147483639"), Allowed::Range(1, INT_MAX), ["max.decompressed.message.bytes"], Dynamic,
        "Maximum size of one record of a compressed batch, checked when it is produced.";
    "max.message.bytes" Int Some("1048588"), Allowed::Range(0, INT_MAX), ["message.max.bytes"], Dynamic,
        "Maximum size of a record batch, capped at 32 MiB.";
    "message.timestamp.after.max.ms" Long Some("3600000"), Allowed::Range(0, LONG_MAX), ["log.message.timestamp.after.max.ms"], Dynamic,
        "How far timestamps may be ahead of the broker's clock.";
    "message.timestamp.before.max.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), ["log.message.timestamp.before.max.ms"], Dynamic,
        "How far timestamps may be behind the broker's clock.";
    "message.timestamp.type" String Some("CreateTime"), Allowed::OneOf(TIMESTAMP_TYPES), ["log.message.timestamp.type"], Dynamic,
        "Whether the producer or the broker sets timestamps.";
    "min.cleanable.dirty.ratio" Double Some("0.5"), Allowed::Fraction(0.0, 1.0), ["log.cleaner.min.cleanable.ratio"], Dynamic,
        "A log is compacted when this fraction is dirty.";
    "min.compaction.lag.ms" Long Some("0"), Allowed::Range(0, LONG_MAX), ["log.cleaner.min.compaction.lag.ms"], Dynamic,
        "Minimum time that a record stays uncompacted; at most max.compaction.lag.ms.";
    "min.insync.replicas" Int Some("1"), Allowed::Range(1, INT_MAX), ["min.insync.replicas"], Dynamic,
        "In-sync replicas required for acks=all, capped at the replication factor. From three \
         replicas, the default is 2.";
    "preallocate" Boolean Some("false"), Allowed::Any, ["log.preallocate"], Dynamic, NOT_PREALLOCATED;
    "remote.copy.lag.bytes" Long Some("-1"), Allowed::Range(-1, LONG_MAX), ["log.remote.copy.lag.bytes"], Dynamic, UPLOADED_BY_SIZE;
    "remote.copy.lag.ms" Long Some("0"), Allowed::Range(-1, LONG_MAX), ["log.remote.copy.lag.ms"], Dynamic, UPLOADED_BY_SIZE;
    "remote.log.copy.disable" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Stops uploads. The remote log stays readable.";
    "remote.log.delete.on.disable" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Allows turning tiered storage off, which deletes the remote log.";
    "remote.storage.enable" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Turns on tiered storage. Every broker needs the setting bucket.url.";
    "retention.bytes" Long Some("-1"), Allowed::Any, ["log.retention.bytes"], Dynamic,
        "Retention size per partition; -1 means no limit.";
    "retention.ms" Long Some("604800000"), Allowed::Range(-1, LONG_MAX),
        ["log.retention.ms", "log.retention.minutes" * MINUTE_MS, "log.retention.hours" * HOUR_MS], Dynamic,
        "Retention time, from a record's timestamp or its append, whichever is later; -1 means no \
         limit.";
    "segment.bytes" Int Some("1073741824"), Allowed::Range(1 << 20, INT_MAX), ["log.segment.bytes"], Dynamic,
        "Maximum segment file size.";
    "segment.index.bytes" Int Some("10485760"), Allowed::Range(4, INT_MAX), ["log.index.size.max.bytes"], Dynamic,
        "Maximum index file size.";
    "segment.jitter.ms" Long Some("0"), Allowed::Range(0, LONG_MAX), ["log.roll.jitter.ms", "log.roll.jitter.hours" * HOUR_MS], Dynamic,
        "Maximum random time subtracted from segment.ms.";
    "segment.ms" Long Some("604800000"), Allowed::Range(1, LONG_MAX), ["log.roll.ms", "log.roll.hours" * HOUR_MS], Dynamic,
        "Age at which the active segment is rolled.";
    "thalweg.acks.one" String Some("all"), Allowed::OneOf(ACKS_ONE_MEANINGS), ["thalweg.acks.one"], Dynamic,
        "What a Kafka producer with acks=1 waits for: all in-sync replicas, or only the leader, \
         which can lose acknowledged records.";
    "thalweg.balance" Boolean Some("true"), Allowed::Any, [], Dynamic,
        "Whether the topic's replicas and leaders may move to even out the brokers. Repairs and \
         the relief of full disks ignore it.";
    "thalweg.durability" String Some("fsync"), Allowed::OneOf(DURABILITIES), ["thalweg.durability"], Dynamic,
        "A record is committed once all in-sync replicas have it on disk (fsync) or in memory \
         (replicated).";
    "thalweg.key.index" String Some("auto"), Allowed::OneOf(&["auto", "true", "false"]), [], Dynamic,
        "Whether brokers keep an index of the keys: from the first look-up on (auto), always, or \
         never.";
    "thalweg.protobuf.key" String Some(""), Allowed::Any, [], Dynamic,
        "Like thalweg.protobuf.value, for keys.";
    "thalweg.protobuf.value" String Some(""), Allowed::Any, [], Dynamic,
        "SUBJECT or SUBJECT#MESSAGE. Values without a schema id are Protobuf of that subject's \
         latest version, by default of its first message.";
    "thalweg.schema.check" List Some(""), Allowed::Among(&["key", "value"]), [], Dynamic,
        "Non-null keys or values must carry a schema id from the subject TOPIC-key or \
         TOPIC-value.";
    "thalweg.schema.subjects" List Some(""), Allowed::Any, [], Dynamic,
        "Further subjects that thalweg.schema.check accepts. A trailing * matches any suffix.";
    "unclean.leader.election.enable" Boolean Some("false"), Allowed::Only("false", UNCLEAN_BY_COMMAND), ["unclean.leader.election.enable"], Dynamic,
        "Only an operator's command starts an unclean leader election.";
};

pub(super) const GROUP: &[Definition] = configs! {
    "consumer.assignment.interval.ms" Int None, Allowed::Range(0, INT_MAX), ["group.consumer.assignment.interval.ms"], Dynamic, ASSIGNED_AT_ONCE;
    "consumer.assignor.offload.enable" Boolean None, Allowed::Any, ["group.consumer.assignor.offload.enable"], Dynamic, ASSIGNED_AT_ONCE;
    "consumer.heartbeat.interval.ms" Int None, Allowed::Range(1, INT_MAX), ["group.consumer.heartbeat.interval.ms"], Dynamic,
        "Heartbeat interval of consumer-protocol members.";
    "consumer.session.timeout.ms" Int None, Allowed::Range(1, INT_MAX), ["group.consumer.session.timeout.ms"], Dynamic,
        "Session timeout of consumer-protocol members.";
    "errors.deadletterqueue.copy.record.enable" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Whether dead letters carry the record's key, value and headers.";
    "errors.deadletterqueue.topic.name" String Some(""), DEAD_LETTER_TOPICS, [], Dynamic,
        "The dead-letter topic. Without one, failed records are dropped.";
    "share.assignment.interval.ms" Int Some("0"), Allowed::Range(0, INT_MAX), [], Dynamic, ASSIGNED_AT_ONCE;
    "share.assignor.offload.enable" Boolean Some("false"), Allowed::Any, [], Dynamic, ASSIGNED_AT_ONCE;
    "share.auto.offset.reset" String Some("latest"), SHARE_STARTS, [], Dynamic,
        "Where a share group starts in a topic. Partitions added later are read from their \
         beginning.";
    "share.delivery.count.limit" Int None, Allowed::Range(2, 25), ["group.share.delivery.count.limit"], Dynamic,
        "Maximum delivery attempts for a record.";
    "share.heartbeat.interval.ms" Int None, Allowed::Range(500, HOUR_MS), ["group.share.heartbeat.interval.ms"], Dynamic,
        "Heartbeat interval in a share group.";
    "share.isolation.level" String Some("read_uncommitted"), Allowed::OneOf(&["read_uncommitted", "read_committed"]), [], Dynamic,
        "Whether records of open and aborted transactions are delivered.";
    "share.partition.max.record.locks" Int None, Allowed::Range(100, 10_000), ["group.share.partition.max.record.locks"], Dynamic,
        "Maximum records per share-partition that are acquired or await their dead letter.";
    "share.record.lock.duration.ms" Int None, Allowed::Range(1_000, HOUR_MS), ["group.share.record.lock.duration.ms"], Dynamic,
        "Duration of a record's acquisition lock.";
    "share.renew.acknowledge.enable" Boolean Some("true"), Allowed::Any, [], Dynamic,
        "Whether members may renew acquisition locks.";
    "share.session.timeout.ms" Int None, Allowed::Range(1_000, HOUR_MS), ["group.share.session.timeout.ms"], Dynamic,
        "Session timeout in a share group.";
    "streams.acceptable.recovery.lag" Long None, Allowed::Range(0, LONG_MAX), ["group.streams.acceptable.recovery.lag"], Dynamic,
        "The lag at which a member of a streams group counts its copy of a task as caught up.";
    "streams.assignment.interval.ms" Int None, Allowed::Range(0, INT_MAX), ["group.streams.assignment.interval.ms"], Dynamic, ASSIGNED_AT_ONCE;
    "streams.assignor.name" String Some("sticky"), Allowed::OneOf(&["sticky"]), [], Dynamic,
        "The assignor of a streams group.";
    "streams.assignor.offload.enable" Boolean None, Allowed::Any, ["group.streams.assignor.offload.enable"], Dynamic, ASSIGNED_AT_ONCE;
    "streams.heartbeat.interval.ms" Int None, Allowed::Range(100, HOUR_MS), ["group.streams.heartbeat.interval.ms"], Dynamic,
        "Heartbeat interval in a streams group.";
    "streams.initial.rebalance.delay.ms" Int None, Allowed::Range(0, INT_MAX), ["group.streams.initial.rebalance.delay.ms"], Dynamic,
        "How long an empty streams group waits for more members before it assigns tasks.";
    "streams.num.standby.replicas" Int None, Allowed::Range(0, 10), ["group.streams.num.standby.replicas"], Dynamic,
        "Standby tasks for each task with state. Each runs in another process.";
    "streams.num.warmup.replicas" Int None, Allowed::Range(0, INT_MAX), ["group.streams.num.warmup.replicas"], Dynamic, NO_WARM_UP;
    "streams.rack.aware.assignment.tags" List None, CLIENT_TAGS, ["group.streams.rack.aware.assignment.tags"], Dynamic,
        "Client tags whose values should differ between a task and its standby tasks.";
    "streams.session.timeout.ms" Int None, Allowed::Range(500, HOUR_MS), ["group.streams.session.timeout.ms"], Dynamic,
        "Session timeout in a streams group.";
    "streams.task.offset.interval.ms" Int None, Allowed::Range(1_000, INT_MAX), ["group.streams.task.offset.interval.ms"], Dynamic,
        "How often members of a streams group report the offsets of their state.";
    "thalweg.read.added.partitions" Boolean Some("true"), Allowed::Any, [], Dynamic,
        "Whether Kafka clients start at offset 0 in a partition that was added after the group \
         first used its topic.";
    "thalweg.share.order" String Some("none"), Allowed::OneOf(&["none", "key"]), [], Dynamic,
        "With key, a record waits until earlier records with its key are acknowledged or \
         archived.";
    "thalweg.share.retry.backoff.ms" List Some(""), BACKOFFS, [], Dynamic,
        "Delays before each redelivery of a record; the last delay repeats.";
    "thalweg.share.schedule" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Whether records wait until the time in their header thalweg.deliver.at.";
};

pub(super) const BROKER: &[Definition] = configs! {
    "advertised.listeners" List None, Allowed::Any, [], ReadOnly,
        "The addresses that this node advertises to Kafka clients.";
    "authorizer.class.name" String Some(""), Allowed::Any, [], ReadOnly,
        "Always empty: the authorizer is built in, and `thalweg acl mode` turns it on.";
    "auto.create.topics.enable" Boolean Some("true"), Allowed::Any, [], ReadOnly,
        "Whether a metadata request for an unknown topic creates it.";
    "auto.leader.rebalance.enable" Boolean Some("false"), Allowed::Any, [], ReadOnly,
        "Whether leadership returns to the preferred leaders automatically.";
    "background.threads" Int Some("10"), Allowed::Range(1, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "broker.heartbeat.interval.ms" Int Some("2000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Interval between broker heartbeats, in milliseconds.";
    "broker.id" Int None, Allowed::Any, [], ReadOnly,
        "The same as node.id.";
    "broker.rack" String None, Allowed::Any, [], ReadOnly,
        "Rack of the broker; replicas of a partition are spread over racks.";
    "broker.session.timeout.ms" Int Some("9000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Time without a heartbeat after which a broker is fenced, in milliseconds.";
    "compression.gzip.level" Int Some("-1"), Allowed::RangeOr(1, 9, -1), [], Dynamic,
        "Default of the topic config of the same name.";
    "compression.lz4.level" Int Some("9"), Allowed::Range(1, 17), [], Dynamic, FIXED_LZ4_LEVEL;
    "compression.type" String Some("producer"), Allowed::OneOf(CODECS), [], Dynamic,
        "Default of the topic config of the same name.";
    "compression.zstd.level" Int Some("3"), Allowed::Range(-131_072, 22), [], Dynamic,
        "Default of the topic config of the same name.";
    "connections.max.idle.ms" Long Some("600000"), Allowed::Range(1, LONG_MAX), [], ReadOnly,
        "Time after which an idle connection is closed, in milliseconds.";
    "connections.max.reauth.ms" Long Some("0"), Allowed::Range(0, LONG_MAX), [], ReadOnly,
        "Time after which a SASL connection must re-authenticate, in milliseconds; 0 sets no \
         limit. The setting sasl.session_ms changes it.";
    "controlled.shutdown.enable" Boolean Some("true"), Allowed::Any, [], ReadOnly,
        "Whether a broker transfers its partition leaderships before it shuts down.";
    "cordoned.log.dirs" List None, Allowed::Among(&["*"]), [], Dynamic,
        "With *, the broker gets no new partitions.";
    "default.replication.factor" Int Some("1"), Allowed::Range(1, 32_767), [], ReadOnly,
        "Default replication factor of new topics. Unless it is set, it depends on the number of brokers.";
    "delete.topic.enable" Boolean Some("true"), Allowed::Any, [], ReadOnly,
        "Whether topics can be deleted.";
    "fetch.max.bytes" Int Some("57671680"), Allowed::Range(1024, INT_MAX), [], ReadOnly,
        "Maximum size of a fetch response, in bytes.";
    "follower.replication.throttled.rate" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Bytes per second that each leader may send to replicas that a reassignment adds to this broker.";
    "group.consumer.assignment.interval.ms" Int Some("0"), Allowed::Range(0, INT_MAX), [], Dynamic, ASSIGNED_AT_ONCE;
    "group.consumer.assignor.offload.enable" Boolean Some("false"), Allowed::Any, [], Dynamic, ASSIGNED_AT_ONCE;
    "group.consumer.heartbeat.interval.ms" Int Some("5000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Default of the group config consumer.heartbeat.interval.ms.";
    "group.consumer.max.heartbeat.interval.ms" Int Some("15000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum value of the group config consumer.heartbeat.interval.ms.";
    "group.consumer.max.session.timeout.ms" Int Some("60000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum value of the group config consumer.session.timeout.ms.";
    "group.consumer.max.size" Int Some("10000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum number of members in a group that uses the consumer protocol.";
    "group.consumer.migration.policy" String Some("bidirectional"), Allowed::Any, [], ReadOnly,
        "The directions in which a non-empty group may migrate between the classic and consumer \
         protocols.";
    "group.consumer.min.heartbeat.interval.ms" Int Some("5000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Minimum value of the group config consumer.heartbeat.interval.ms.";
    "group.consumer.min.session.timeout.ms" Int Some("45000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Minimum value of the group config consumer.session.timeout.ms.";
    "group.consumer.session.timeout.ms" Int Some("45000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Default of the group config consumer.session.timeout.ms.";
    "group.coordinator.cached.buffer.max.bytes" Int Some("1048588"), Allowed::Range(0, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "group.coordinator.rebalance.protocols" List Some("classic,consumer,streams"), Allowed::Any, [], ReadOnly,
        "The protocols that groups may use.";
    "group.initial.rebalance.delay.ms" Int Some("3000"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "How long a new classic group waits for more members, in milliseconds.";
    "group.max.session.timeout.ms" Int Some("1800000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum session timeout that a classic group member may request, in milliseconds.";
    "group.max.size" Int Some("10000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum number of members in a classic group.";
    "group.min.session.timeout.ms" Int Some("6000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Minimum session timeout that a classic group member may request, in milliseconds.";
    "group.share.delivery.count.limit" Int Some("5"), Allowed::Range(2, 25), [], AllBrokers,
        "Default of the group config share.delivery.count.limit.";
    "group.share.heartbeat.interval.ms" Int Some("5000"), Allowed::Range(500, HOUR_MS), [], AllBrokers,
        "Default of the group config share.heartbeat.interval.ms.";
    "group.share.partition.max.record.locks" Int Some("2000"), Allowed::Range(100, 10_000), [], AllBrokers,
        "Default of the group config share.partition.max.record.locks.";
    "group.share.record.lock.duration.ms" Int Some("30000"), Allowed::Range(1_000, HOUR_MS), [], AllBrokers,
        "Default of the group config share.record.lock.duration.ms.";
    "group.share.session.timeout.ms" Int Some("45000"), Allowed::Range(1_000, HOUR_MS), [], AllBrokers,
        "Default of the group config share.session.timeout.ms.";
    "group.streams.acceptable.recovery.lag" Long Some("10000"), Allowed::Range(0, LONG_MAX), [], AllBrokers,
        "Default of the group config streams.acceptable.recovery.lag.";
    "group.streams.assignment.interval.ms" Int Some("0"), Allowed::Range(0, INT_MAX), [], AllBrokers, ASSIGNED_AT_ONCE;
    "group.streams.assignor.offload.enable" Boolean Some("false"), Allowed::Any, [], AllBrokers, ASSIGNED_AT_ONCE;
    "group.streams.heartbeat.interval.ms" Int Some("5000"), Allowed::Range(100, HOUR_MS), [], AllBrokers,
        "Default of the group config streams.heartbeat.interval.ms.";
    "group.streams.initial.rebalance.delay.ms" Int Some("3000"), Allowed::Range(0, INT_MAX), [], AllBrokers,
        "Default of the group config streams.initial.rebalance.delay.ms.";
    "group.streams.num.standby.replicas" Int Some("0"), Allowed::Range(0, 10), [], AllBrokers,
        "Default of the group config streams.num.standby.replicas.";
    "group.streams.num.warmup.replicas" Int Some("2"), Allowed::Range(0, INT_MAX), [], AllBrokers, NO_WARM_UP;
    "group.streams.rack.aware.assignment.tags" List Some(""), CLIENT_TAGS, [], AllBrokers,
        "Default of the group config streams.rack.aware.assignment.tags.";
    "group.streams.session.timeout.ms" Int Some("45000"), Allowed::Range(500, HOUR_MS), [], AllBrokers,
        "Default of the group config streams.session.timeout.ms.";
    "group.streams.task.offset.interval.ms" Int Some("60000"), Allowed::Range(1_000, INT_MAX), [], AllBrokers,
        "Default of the group config streams.task.offset.interval.ms.";
    "leader.replication.throttled.rate" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Total bytes per second that this broker may send to replicas that a reassignment adds.";
    "listener.security.protocol.map" String Some("PLAINTEXT:PLAINTEXT"), Allowed::Any, [], ReadOnly,
        "Security protocol of each listener.";
    "listeners" List None, Allowed::Any, [], ReadOnly,
        "The addresses that this node's Kafka listeners bind.";
    "log.cleaner.backoff.ms" Long Some("15000"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "The cleaner's pause when no log needs compaction.";
    "log.cleaner.dedupe.buffer.size" Long Some("134217728"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Bytes for all offset maps, at 24 per key; capped at the setting broker.tail_bytes_max.";
    "log.cleaner.delete.retention.ms" Long Some("86400000"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Default of the topic config delete.retention.ms.";
    "log.cleaner.enable" Boolean Some("true"), Allowed::Any, [], ReadOnly,
        "Whether topics with cleanup.policy=compact are compacted.";
    "log.cleaner.io.buffer.load.factor" Double Some("0.9"), Allowed::Fraction(0.0, 1.0), [], Dynamic,
        "How full an offset map may get (effectively 0.1 to 0.95).";
    "log.cleaner.io.buffer.size" Int Some("524288"), Allowed::Range(0, INT_MAX), [], Dynamic,
        "Bytes per read or write (effectively 4 KiB to 16 MiB).";
    "log.cleaner.io.max.bytes.per.second" Double Some("1.7976931348623157E308"), Allowed::Any, [], Dynamic,
        "Throttles the cleaner's reads and writes; 0 means no limit.";
    "log.cleaner.max.compaction.lag.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), [], Dynamic,
        "Default of the topic config max.compaction.lag.ms.";
    "log.cleaner.min.cleanable.ratio" Double Some("0.5"), Allowed::Fraction(0.0, 1.0), [], Dynamic,
        "Default of the topic config min.cleanable.dirty.ratio.";
    "log.cleaner.min.compaction.lag.ms" Long Some("0"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Default of the topic config min.compaction.lag.ms.";
    "log.cleaner.threads" Int Some("1"), Allowed::Range(0, INT_MAX), [], Dynamic,
        "Cleaner threads, capped at 16, plus one for internal topics; 0 stops all compaction.";
    "log.cleanup.policy" List Some("delete"), Allowed::Among(POLICIES), [], Dynamic,
        "Default of the topic config cleanup.policy.";
    "log.dirs" String None, Allowed::Any, [], ReadOnly,
        "Where the broker keeps its logs.";
    "log.flush.interval.messages" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), [], Dynamic, FLUSHED_BY_DURABILITY;
    "log.flush.interval.ms" Long None, Allowed::Range(0, LONG_MAX), ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"], Dynamic, FLUSHED_BY_DURABILITY;
    "log.flush.scheduler.interval.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), [], ReadOnly, FLUSHED_BY_DURABILITY;
    "log.index.interval.bytes" Int Some("4096"), Allowed::Range(0, INT_MAX), [], Dynamic,
        "Default of the topic config index.interval.bytes.";
    "log.index.size.max.bytes" Int Some("10485760"), Allowed::Range(4, INT_MAX), [], Dynamic,
        "Default of the topic config segment.index.bytes.";
    "log.local.retention.bytes" Long Some("-2"), Allowed::Range(-2, LONG_MAX), [], Dynamic,
        "Default of the topic config local.retention.bytes.";
    "log.local.retention.ms" Long Some("-2"), Allowed::Range(-2, LONG_MAX), [], Dynamic,
        "Default of the topic config local.retention.ms.";
    "log.message.timestamp.after.max.ms" Long Some("3600000"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Default of the topic config message.timestamp.after.max.ms.";
    "log.message.timestamp.before.max.ms" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Default of the topic config message.timestamp.before.max.ms.";
    "log.message.timestamp.type" String Some("CreateTime"), Allowed::OneOf(TIMESTAMP_TYPES), [], Dynamic,
        "Default of the topic config message.timestamp.type.";
    "log.preallocate" Boolean Some("false"), Allowed::Any, [], Dynamic, NOT_PREALLOCATED;
    "log.remote.copy.lag.bytes" Long Some("-1"), Allowed::Range(-1, LONG_MAX), [], Dynamic, UPLOADED_BY_SIZE;
    "log.remote.copy.lag.ms" Long Some("0"), Allowed::Range(-1, LONG_MAX), [], Dynamic, UPLOADED_BY_SIZE;
    "log.retention.bytes" Long Some("-1"), Allowed::Any, [], Dynamic,
        "Default of the topic config retention.bytes.";
    "log.retention.check.interval.ms" Long Some("300000"), Allowed::Range(1, LONG_MAX), [], ReadOnly,
        "Interval between checks for segments to delete, in milliseconds.";
    "log.retention.hours" Int Some("168"), Allowed::Range(-1, INT_MAX), [], ReadOnly,
        "Default of the topic config retention.ms, in hours, when neither log.retention.ms nor log.retention.minutes is set.";
    "log.retention.minutes" Int None, Allowed::Range(-1, INT_MAX), [], ReadOnly,
        "Default of the topic config retention.ms, in minutes, when log.retention.ms is not set.";
    "log.retention.ms" Long None, Allowed::RangeOr(1, LONG_MAX, -1),
        ["log.retention.ms", "log.retention.minutes" * MINUTE_MS, "log.retention.hours" * HOUR_MS], Dynamic,
        "Default of the topic config retention.ms.";
    "log.roll.hours" Int Some("168"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Default of the topic config segment.ms, in hours, when log.roll.ms is not set.";
    "log.roll.jitter.hours" Int Some("0"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "Default of the topic config segment.jitter.ms, in hours, when log.roll.jitter.ms is not set.";
    "log.roll.jitter.ms" Long None, Allowed::Range(0, LONG_MAX), ["log.roll.jitter.ms", "log.roll.jitter.hours" * HOUR_MS], Dynamic,
        "Default of the topic config segment.jitter.ms.";
    "log.roll.ms" Long None, Allowed::Range(1, LONG_MAX), ["log.roll.ms", "log.roll.hours" * HOUR_MS], Dynamic,
        "Default of the topic config segment.ms.";
    "log.segment.bytes" Int Some("1073741824"), Allowed::Range(1 << 20, INT_MAX), [], Dynamic,
        "Default of the topic config segment.bytes.";
    "log.segment.delete.delay.ms" Long Some("60000"), Allowed::Range(0, LONG_MAX), [], Dynamic, DELETED_AT_ONCE;
    "max.connections" Int Some("2147483647"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "Maximum number of open connections.";
    "max.connections.per.ip" Int Some("2147483647"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "Maximum number of open connections per IP address.";
    "max.decompressed.message.bytes" Int Some("2147483639"), Allowed::Range(1, INT_MAX), [], Dynamic,
        "Default of the topic config of the same name.";
    "max.incremental.fetch.session.cache.slots" Int Some("1000"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "Maximum number of cached fetch sessions.";
    "message.max.bytes" Int Some("1048588"), Allowed::Range(0, INT_MAX), [], Dynamic,
        "Default of the topic config max.message.bytes.";
    "min.insync.replicas" Int Some("1"), Allowed::Range(1, INT_MAX), [], AllBrokers,
        "Default of the topic config of the same name.";
    "node.id" Int None, Allowed::Any, [], ReadOnly,
        "The node's id; allocated by the controller, never configured.";
    "num.io.threads" Int Some("8"), Allowed::Range(1, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "num.network.threads" Int Some("3"), Allowed::Range(1, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "num.partitions" Int Some("1"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Default partition count of new topics.";
    "num.recovery.threads.per.data.dir" Int Some("2"), Allowed::Range(1, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "num.replica.fetchers" Int Some("1"), Allowed::Range(1, INT_MAX), [], Dynamic, KAFKA_TUNING;
    "offset.metadata.max.bytes" Int Some("4096"), Allowed::Range(0, INT_MAX), [], ReadOnly,
        "Maximum size of a committed offset's metadata, in bytes.";
    "offsets.retention.minutes" Int Some("10080"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "How long the offsets of an empty group are kept, in minutes.";
    "offsets.topic.num.partitions" Int Some("50"), Allowed::Range(1, 10_000), [], ReadOnly,
        "Partition count of __consumer_offsets, which is created on first use.";
    "offsets.topic.replication.factor" Int Some("3"), Allowed::Range(1, 32_767), [], ReadOnly,
        "Replication factor of __consumer_offsets; with fewer brokers, it gains replicas as \
         brokers join.";
    "process.roles" List None, Allowed::Any, [], ReadOnly,
        "The role of this node: broker, coordinator or gateway. Only brokers store replicas.";
    "producer.id.expiration.ms" Int Some("86400000"), Allowed::Range(1, INT_MAX), [], Dynamic,
        "Time until an inactive idempotent producer's state expires.";
    "remote.fetch.max.wait.ms" Int Some("500"), Allowed::Range(1, INT_MAX), [], Dynamic,
        "Minimum time that an otherwise empty fetch waits for remote records.";
    "remote.log.manager.copy.max.bytes.per.second" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), [], Dynamic,
        "Throttles each broker's uploads to the bucket.";
    "remote.log.manager.fetch.max.bytes.per.second" Long Some(LONG_MAX_TEXT), Allowed::Range(1, LONG_MAX), [], Dynamic,
        "Throttles each broker's downloads from the bucket.";
    "replica.alter.log.dirs.io.max.bytes.per.second" Long Some(LONG_MAX_TEXT), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "Accepted because Kafka's tools clear it after a reassignment; a broker has only one log \
         directory.";
    "replica.lag.time.max.ms" Long Some("30000"), Allowed::Range(1, LONG_MAX), [], ReadOnly,
        "Time after which a follower that has not caught up is removed from the in-sync replicas, \
         in milliseconds.";
    "replica.selector.class" String None, Allowed::OneOf(SELECTORS), [], Dynamic,
        "With RackAwareReplicaSelector, consumers fetch from an in-sync replica in their \
         client.rack. That is the default in clusters created after release 0.4.0.";
    "sasl.kerberos.min.time.before.relogin" Long Some("60000"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.kerberos.ticket.renew.jitter" Double Some("0.05"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.kerberos.ticket.renew.window.factor" Double Some("0.8"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.login.refresh.buffer.seconds" Short Some("300"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.login.refresh.min.period.seconds" Short Some("60"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.login.refresh.window.factor" Double Some("0.8"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "sasl.login.refresh.window.jitter" Double Some("0.05"), Allowed::Any, [], Dynamic, NO_SASL_CLIENT;
    "socket.request.max.bytes" Int Some("104857600"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum size of a request, in bytes.";
    "thalweg.acks.one" String Some("all"), Allowed::OneOf(ACKS_ONE_MEANINGS), [], AllBrokers,
        "Default of the topic config of the same name.";
    "thalweg.backup.interval.ms" Long Some("300000"), Allowed::Range(100, LONG_MAX), [], AllBrokers,
        "Time between two backups.";
    "thalweg.backup.keep.ms" Long Some("86400000"), Allowed::Range(0, LONG_MAX), [], AllBrokers,
        "How long backups are kept. The newest complete backup always stays.";
    "thalweg.clock.jump.grace.ms" Long Some("3600000"), Allowed::Range(0, LONG_MAX), [], AllBrokers,
        "How long a jump of all clocks, or a long stop of the cluster, does not count for the age of anything.";
    "thalweg.delete.grace.ms" Long Some("86400000"), Allowed::Range(0, LONG_MAX), [], AllBrokers,
        "How long a deleted topic can be restored.";
    "thalweg.durability" String Some("fsync"), Allowed::OneOf(DURABILITIES), [], AllBrokers,
        "Default of the topic config of the same name.";
    "thalweg.log.dir.lost" Boolean Some("false"), Allowed::Any, [], Dynamic,
        "Lets one empty log directory join at this broker's address. Set by thalweg cluster \
         replace-broker.";
    "thalweg.remote.storage.default" Boolean Some("false"), Allowed::Any, [], AllBrokers,
        "Whether new topics get remote.storage.enable=true.";
    "thalweg.scrub.bytes.per.second" Long Some("8388608"), Allowed::Range(0, LONG_MAX), [], Dynamic,
        "The scrubber's read rate; 0 turns its passes off.";
    "thalweg.scrub.interval.ms" Long Some("604800000"), Allowed::Range(1, LONG_MAX), [], Dynamic,
        "How often a scrubber pass starts.";
    "thalweg.sweep.interval.ms" Long Some("21600000"), Allowed::Range(100, LONG_MAX), [], AllBrokers,
        "How often the bucket is garbage-collected.";
    "thalweg.trace.slow.ms" Long Some("-1"), Allowed::Range(-1, LONG_MAX), [], Dynamic,
        "Logs the stages of acknowledgements and flushes that take this long; -1 turns tracing \
         off.";
    "transaction.max.timeout.ms" Int Some("900000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Maximum transaction timeout that a producer may request, in milliseconds.";
    "transaction.partition.verification.enable" Boolean Some("true"), Allowed::Only("true", ALWAYS_VERIFIED), [], Dynamic,
        "Partitions always verify new transactions with the coordinator.";
    "transaction.state.log.min.isr" Int None, Allowed::Range(1, INT_MAX), [], ReadOnly,
        "The min.insync.replicas with which __transaction_state is created.";
    "transaction.state.log.num.partitions" Int Some("50"), Allowed::Range(1, 10_000), [], ReadOnly,
        "Partition count of __transaction_state, which is created on first use.";
    "transaction.state.log.replication.factor" Int Some("3"), Allowed::Range(1, 32_767), [], ReadOnly,
        "Replication factor of __transaction_state; with fewer brokers, it gains replicas as \
         brokers join.";
    "transactional.id.expiration.ms" Int Some("604800000"), Allowed::Range(1, INT_MAX), [], ReadOnly,
        "Time after which a transactional id without a transaction expires, in milliseconds.";
    "unclean.leader.election.enable" Boolean Some("false"), Allowed::Only("false", UNCLEAN_BY_COMMAND), [], Dynamic,
        "Only an operator's command starts an unclean leader election.";
};
