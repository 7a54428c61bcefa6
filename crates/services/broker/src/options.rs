//! The options that a broker is started with.

use std::time::Duration;

use thalweg_metadata_core::{Endpoint, StaticConfigs};
use thalweg_tiered_storage::TieredStorage;
use thalweg_types::IncarnationId;
use tokio::sync::watch;

#[derive(Debug, Clone)]
pub struct BrokerOptions {
    /// Identifies this run of the process.
    pub incarnation: IncarnationId,
    /// The advertised addresses at which clients and other nodes reach this broker.
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    /// The log dir may be empty although another one was at this address.
    pub accept_empty_dir: bool,
    /// There can be no other broker, so a recovery has nothing to choose and needs no operator.
    pub recovers_alone: bool,
    /// Publishes why the controllers have not registered this broker yet.
    pub refusal: watch::Sender<Option<String>>,
    /// Broker configs from the settings, under Kafka's names: the defaults of topic configs.
    pub static_configs: StaticConfigs,
    /// Whether asking for the metadata of a topic may create it (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// Largest fetch response (`fetch.max.bytes`).
    pub fetch_bytes_max: usize,
    /// Most bytes of records in fetch responses that are not sent yet. Kafka consumers and gateways each get a budget of this size.
    pub fetch_memory_bytes_max: usize,
    /// Most cached fetch sessions of Kafka consumers (`max.incremental.fetch.session.cache.slots`).
    pub fetch_sessions_max: usize,
    /// How long a producer waits for room in the journal before it is refused.
    pub room_patience: Duration,
    pub heartbeat_interval: Duration,
    /// How long the controller waits for a heartbeat before it counts this broker as dead; the broker itself waits a little less (R11).
    pub session_timeout: Duration,
    /// How long the controller waits for a heartbeat after its connection to this broker has ended.
    pub return_timeout: Duration,
    /// How long an in-sync replica may lag before the leader proposes to remove it (`replica.lag.time.max.ms`).
    pub replica_lag_time_max: Duration,
    /// Time between two retention runs (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// Memory for the producers and request ids of all replicas.
    pub producer_state_bytes_max: u64,
    /// How long a request id still counts after its expiry, if that memory has room.
    pub request_id_grace_ms: i64,
    /// `None` without a bucket.
    pub tiered_storage: Option<TieredStorage>,
}

impl BrokerOptions {
    /// Kafka's default of `fetch.max.bytes`.
    pub const FETCH_BYTES_MAX: usize = 55 * 1024 * 1024;
    /// Three quarters of the listener's limit for all responses.
    pub const FETCH_MEMORY_BYTES_MAX: usize = 192 * 1024 * 1024;
    /// Kafka's default of `max.incremental.fetch.session.cache.slots`.
    pub const FETCH_SESSIONS_MAX: usize = 1000;
    /// Half of a Kafka client's default request timeout of 30 s, so that the client still receives the refusal.
    pub const ROOM_PATIENCE: Duration = Duration::from_secs(15);
    pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
    /// Kafka's default.
    pub const SESSION_TIMEOUT: Duration = Duration::from_secs(9);
    pub const RETURN_TIMEOUT: Duration = Duration::from_secs(1);
    /// Kafka's default.
    pub const REPLICA_LAG_TIME_MAX: Duration = Duration::from_secs(30);
    /// Kafka's default.
    pub const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);
    pub const PRODUCER_STATE_BYTES_MAX: u64 = 512 << 20;

    pub fn new(incarnation: IncarnationId, endpoints: Vec<Endpoint>) -> Self {
        Self {
            incarnation,
            endpoints,
            rack: None,
            accept_empty_dir: false,
            recovers_alone: false,
            refusal: watch::Sender::default(),
            static_configs: StaticConfigs::default(),
            auto_create_topics: true,
            fetch_bytes_max: Self::FETCH_BYTES_MAX,
            fetch_memory_bytes_max: Self::FETCH_MEMORY_BYTES_MAX,
            fetch_sessions_max: Self::FETCH_SESSIONS_MAX,
            room_patience: Self::ROOM_PATIENCE,
            heartbeat_interval: Self::HEARTBEAT_INTERVAL,
            session_timeout: Self::SESSION_TIMEOUT,
            return_timeout: Self::RETURN_TIMEOUT,
            replica_lag_time_max: Self::REPLICA_LAG_TIME_MAX,
            retention_check_interval: Self::RETENTION_CHECK_INTERVAL,
            producer_state_bytes_max: Self::PRODUCER_STATE_BYTES_MAX,
            request_id_grace_ms: thalweg_record::REQUEST_ID_GRACE_MS_MAX,
            tiered_storage: None,
        }
    }
}
