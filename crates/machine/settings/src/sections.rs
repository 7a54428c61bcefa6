//! The typed result: what the services are given.
//!
//! These structs hold no defaults; the catalogue does. A field without a catalogue entry, or the other way round, fails every load,
//! so the two cannot drift apart.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, de};
use strum::VariantNames;
use thalweg_types::{Durability, TimestampType};

use crate::bucket::Bucket;
use crate::endpoint::{Endpoints, HostPort, Voter, Voters};
use crate::listeners::{Listeners, Protocol, Tls, networks};
use crate::sasl::Sasl;
use crate::security::Security;

/// All settings. A key that only another service requires may be empty or 0.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The memory that the process may use, if that is known. It is no key.
    #[serde(skip)]
    pub memory_bytes: Option<u64>,
    pub standalone: Standalone,
    pub cluster: Cluster,
    pub bucket: Bucket,
    pub operations: Operations,
    pub tls: Tls,
    pub sasl: Sasl,
    pub security: Security,
    pub controller: Controller,
    pub broker: Broker,
    pub gateway: Gateway,
    pub edge: Edge,
    pub coordinator: Coordinator,
}

/// The whole system in one process.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standalone {
    pub data_dir: PathBuf,
    pub ballast: bool,
}

/// What every process of a cluster must know of the others.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    #[serde(deserialize_with = "endpoints")]
    pub controllers: Vec<HostPort>,
}

/// What operators see: logs, metrics, health.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operations {
    pub address: SocketAddr,
    pub protocol: Protocol,
    pub log_format: LogFormat,
    pub log_filter: String,
    pub shutdown_timeout_ms: u64,
}

/// The cluster's single source of truth.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Controller {
    /// One of the voters' ids.
    pub node_id: i32,
    #[serde(deserialize_with = "voters")]
    pub voters: Vec<Voter>,
    pub data_dir: PathBuf,
    pub internal: Internal,
    pub snapshot_after_entries: u64,
    pub balance: Balance,
}

/// What the active controller balances by itself.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Balance {
    pub leaders: bool,
    pub replicas: bool,
    pub moves_max: usize,
    pub repair_delay_ms: u64,
    pub interval_ms: u64,
}

/// A gRPC listener for other services.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Internal {
    pub address: SocketAddr,
}

/// A gRPC listener for other services, with an advertised address.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdvertisedInternal {
    pub address: SocketAddr,
    pub advertised_host: String,
    /// 0 = the port listened on.
    pub advertised_port: u16,
}

/// The node that stores partitions.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Broker {
    pub data_dir: PathBuf,
    pub accept_empty_dir: bool,
    pub turn_wait_ms: u64,
    /// 0 = never.
    pub stand_in_after_ms: u64,
    /// Empty = none.
    pub rack: String,
    pub heartbeat_interval_ms: u64,
    pub session_timeout_ms: u64,
    pub return_timeout_ms: u64,
    #[serde(deserialize_with = "from_text")]
    pub durability: Durability,
    pub num_partitions: i32,
    pub default_replication_factor: i32,
    pub offsets_topic_partitions: i32,
    pub offsets_topic_replication_factor: i32,
    pub transactions_topic_partitions: i32,
    pub transactions_topic_replication_factor: i32,
    pub transactions_topic_min_isr: i32,
    pub delete_topics: bool,
    pub auto_create_topics: bool,
    pub tail_bytes_max: u64,
    pub read_cache_bytes_max: u64,
    pub backlog_cache_bytes_max: u64,
    /// -1: off.
    pub trace_slow_ms: i64,
    /// -1 = automatic.
    pub disk_reserve_bytes: i64,
    pub fetch_bytes_max: usize,
    pub fetch_sessions_max: usize,
    pub producer_state_bytes_max: u64,
    pub request_id_grace_ms: i64,
    pub internal: AdvertisedInternal,
    pub kafka: Kafka,
    pub log: Log,
    pub cleaner: Cleaner,
    pub scrub: Scrub,
    pub journal: Journal,
}

/// The Kafka listeners, and the limits that they share.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kafka {
    pub address: SocketAddr,
    pub advertised_host: String,
    /// 0 = the port listened on.
    pub advertised_port: u16,
    pub protocol: Protocol,
    pub listeners: Listeners,
    pub runtimes: usize,
    pub frame_bytes_max: usize,
    pub in_flight_max: usize,
    pub request_bytes_max: usize,
    pub unsent_bytes_max: usize,
    pub connections_max: usize,
    pub connections_per_ip_max: usize,
    pub idle_timeout_ms: u64,
}

/// Defaults of topic configs, and the upkeep of logs.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Log {
    pub segment_bytes: u32,
    pub segment_ms: i64,
    pub index_interval_bytes: u32,
    /// A value of -1 means no limit.
    pub retention_ms: i64,
    /// -1 = no bound.
    pub retention_bytes: i64,
    pub max_message_bytes: u32,
    #[serde(deserialize_with = "from_text")]
    pub timestamp_type: TimestampType,
    pub retention_check_interval_ms: u64,
}

/// Log compaction. Brokers read these as broker configs, which can be overridden at run time.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cleaner {
    pub enable: bool,
    pub threads: u32,
    pub backoff_ms: u64,
    pub map_bytes_max: u64,
    pub map_load_factor: String,
    pub io_buffer_bytes: u32,
    pub bytes_per_second: u64,
    pub dirty_ratio_min: String,
    pub delete_retention_ms: i64,
    pub lag_min_ms: i64,
    pub lag_max_ms: i64,
}

/// The search for damage on disk. Brokers read these as broker configs, which can be overridden at run time.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scrub {
    pub interval_ms: i64,
    pub bytes_per_second: u64,
}

/// The journal of a log directory.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Journal {
    pub file_bytes: u64,
    pub space_bytes_max: u64,
    /// -1: never.
    pub bypass_bytes_min: i64,
}

/// The public edge.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gateway {
    /// Empty: none.
    pub rack: String,
    pub heartbeat_interval_ms: u64,
    pub session_timeout_ms: u64,
    pub auto_create_topics: bool,
    pub fetch_bytes_max: usize,
    pub fetch_sessions_max: usize,
    /// 0 = never.
    pub group_lag_interval_ms: u64,
    pub request_id_window_ms: i64,
    pub console: bool,
    pub registry: bool,
    pub stop_delay_ms: u64,
    #[serde(deserialize_with = "networks")]
    pub proxy_from: Vec<IpNet>,
    pub kafka: Kafka,
    pub grpc: Grpc,
    pub http: HttpApi,
    pub sso: crate::SingleSignOn,
}

/// Records and gRPC calls on the operations listener.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpApi {
    pub enabled: bool,
    #[serde(deserialize_with = "list")]
    pub origins: Vec<String>,
    pub requests_max: usize,
}

/// The public gRPC listener.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grpc {
    pub address: SocketAddr,
    pub protocol: Protocol,
    pub connections_max: usize,
    pub connections_per_ip_max: usize,
    pub calls_max: usize,
    pub streams_max: usize,
    pub request_bytes_max: usize,
    pub unsent_bytes_max: usize,
}

/// One address in front of several gateways.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edge {
    pub kafka: EdgeListener,
    pub grpc: EdgeListener,
    pub http: EdgeListener,
    pub fallback_drain_ms: u64,
    /// Of each listener.
    pub connections_max: usize,
    pub proxy_header: bool,
}

/// Where connections come in, and which gateways they are passed on to.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EdgeListener {
    pub address: SocketAddr,
    #[serde(deserialize_with = "endpoints")]
    pub gateways: Vec<HostPort>,
    #[serde(deserialize_with = "endpoints")]
    pub fallback_gateways: Vec<HostPort>,
}

/// The node that keeps groups, their offsets, and transactions.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Coordinator {
    /// Empty = none.
    pub rack: String,
    pub heartbeat_interval_ms: u64,
    pub session_timeout_ms: u64,
    pub auto_create_topics: bool,
    pub kafka: AdvertisedKafka,
    pub internal: AdvertisedInternal,
    pub groups: Groups,
    pub transactions: Transactions,
}

/// Kafka listeners whose limits cannot be set.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdvertisedKafka {
    pub address: SocketAddr,
    pub advertised_host: String,
    /// 0 = the port listened on.
    pub advertised_port: u16,
    pub protocol: Protocol,
    pub listeners: Listeners,
}

/// Limits and times of groups.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Groups {
    pub members_max: usize,
    pub initial_rebalance_delay_ms: u64,
    pub session_timeout_min_ms: i32,
    pub session_timeout_max_ms: i32,
    pub consumer_heartbeat_interval_ms: u64,
    pub consumer_heartbeat_interval_min_ms: u64,
    pub consumer_heartbeat_interval_max_ms: u64,
    pub consumer_session_timeout_ms: u64,
    pub consumer_session_timeout_min_ms: u64,
    pub consumer_session_timeout_max_ms: u64,
    pub consumer_assignor: GroupAssignor,
    pub consumer_migration: GroupMigration,
    pub offsets_retention_ms: u64,
    pub idle_max: usize,
    pub offset_metadata_bytes_max: usize,
}

/// Limits and times of transactions.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transactions {
    pub timeout_max_ms: i32,
    pub id_expiration_ms: u64,
    /// Of each partition of `__transaction_state`.
    pub ids_max: usize,
}

/// The coordinator's rules of assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, VariantNames)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum GroupAssignor {
    Uniform,
    Range,
}

/// The directions in which a group with members may migrate between the two protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, VariantNames)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum GroupMigration {
    Disabled,
    Upgrade,
    Downgrade,
    Bidirectional,
}

/// Form of the log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, strum::Display, VariantNames)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Reads a choice by its config spelling.
pub(crate) fn from_text<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: fmt::Display>,
{
    String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
}

/// The entries of a comma-separated list.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

pub(crate) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    String::deserialize(deserializer).map(|text| items(&text).map(str::to_owned).collect())
}

fn endpoints<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<HostPort>, D::Error> {
    from_text(deserializer).map(|Endpoints(endpoints)| endpoints)
}

fn voters<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Voter>, D::Error> {
    from_text(deserializer).map(|Voters(voters)| voters)
}
