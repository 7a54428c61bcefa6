//! Every key there is: its name, default, allowed values and meaning.
//!
//! Names are dotted paths of snake-case words, units last. A key that Kafka knows as a broker config carries its name there.

mod keys;

use std::fmt;

pub use keys::KEYS;
pub(crate) use keys::UNBOUNDED;

/// A process that reads settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum Service {
    /// A whole system in one process.
    Standalone,
    Controller,
    Broker,
    Coordinator,
    Gateway,
    /// One address in front of several gateways.
    Edge,
}

/// One configuration key.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// Dotted path, as in the TOML file.
    pub path: &'static str,
    pub kind: Kind,
    pub default: Default,
    /// One or two sentences for the reference.
    pub doc: &'static str,
    /// The Kafka broker config that this key sets. Admin clients see it, and topics take their defaults from it.
    pub broker_config: Option<&'static str>,
    /// Whether `standalone` ignores the key.
    pub in_cluster_only: bool,
}

/// What a value may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A whole number within inclusive bounds.
    Integer {
        min: i64,
        max: i64,
    },
    /// A number from 0 to 1. It is kept as text, because it is only passed on as a broker config.
    Fraction,
    Boolean,
    /// Exactly one of these words.
    Choice(&'static [&'static str]),
    /// One or more of these words, comma-separated.
    Choices(&'static [&'static str]),
    /// IP address and port to listen on; port 0 lets the system choose.
    Address,
    /// A host name or IP address that is advertised to clients.
    Host,
    /// A path of the file system.
    Path,
    /// The path of a PEM file; empty for none. A wrong value is never repeated, because it may be a key.
    PemFile,
    /// Where a secret is kept, `file:PATH` or `env:NAME`; empty for none. A wrong value is never repeated.
    Secret,
    /// A path or an https address; empty for none. A wrong value is never repeated, because it may hold a password.
    Location,
    /// A URL or a path; empty for none. A wrong value is never repeated, because it may hold keys.
    Url,
    /// The path of a file of keys; empty for none. A wrong value is never repeated, because it may be the keys.
    KeysFile,
    /// IP addresses or networks, comma-separated; empty for none.
    Networks,
    /// Web origins, `scheme://host:port`, comma-separated; empty for none.
    Origins,
    /// Any one line.
    Text,
    /// Several texts on one line, comma-separated.
    Texts,
    /// How a listener's connections are secured.
    Protocol,
    /// Kafka listeners: `name=PROTOCOL://address@host:port`, comma-separated; empty for none.
    Listeners,
    /// Where processes are reached: `host:port`, comma-separated.
    Endpoints,
    /// The controllers that vote: `id@host:port`, comma-separated.
    Voters,
    /// Letters, digits, `.`, `_` and `-`; empty for none.
    Name,
    /// A short text that can be the label of a metric; empty for none.
    Label,
    /// A filter of log lines in the notation of `tracing` (`info`, `thalweg_storage=debug,warn`).
    Filter,
}

/// Where the value comes from when nobody sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Default {
    /// There is none: it must be set for every service that reads the key. The others see it empty, or as 0.
    Required,
    Integer(i64),
    Boolean(bool),
    Text(&'static str),
    /// `bytes`, but no more than one `divisor`th of the memory that this process may use.
    Memory {
        bytes: i64,
        divisor: u32,
    },
    /// The number of processors this process may use.
    Processors,
    /// The host of the address under another key, or this machine's host name when that is every interface.
    HostOf(&'static str),
    /// The value of an earlier key.
    SameAs(&'static str),
}

impl Kind {
    /// Whether a file may give the items as a TOML list, in place of one text with commas.
    pub const fn is_list(self) -> bool {
        match self {
            Self::Choices(_)
            | Self::Networks
            | Self::Origins
            | Self::Texts
            | Self::Listeners
            | Self::Endpoints
            | Self::Voters => true,
            Self::Integer { .. }
            | Self::Fraction
            | Self::Boolean
            | Self::Choice(_)
            | Self::Address
            | Self::Host
            | Self::Path
            | Self::PemFile
            | Self::Secret
            | Self::Location
            | Self::Url
            | Self::KeysFile
            | Self::Text
            | Self::Protocol
            | Self::Name
            | Self::Label
            | Self::Filter => false,
        }
    }
}

impl Key {
    const fn new(path: &'static str, kind: Kind, default: Default, doc: &'static str) -> Self {
        Self { path, kind, default, doc, broker_config: None, in_cluster_only: false }
    }

    const fn integer(
        path: &'static str,
        default: i64,
        min: i64,
        max: i64,
        doc: &'static str,
    ) -> Self {
        Self::new(path, Kind::Integer { min, max }, Default::Integer(default), doc)
    }

    /// Lowers the default to this part of the memory where there is little.
    const fn within_memory(mut self, divisor: u32) -> Self {
        let Default::Integer(bytes) = self.default else { panic!("only a number of bytes can") };
        self.default = Default::Memory { bytes, divisor };
        self
    }

    /// Kafka's name of this key.
    const fn sets(mut self, name: &'static str) -> Self {
        self.broker_config = Some(name);
        self
    }

    /// Leaves the key out where all services are one process.
    const fn in_cluster_only(mut self) -> Self {
        self.in_cluster_only = true;
        self
    }

    /// Whether `service` reads this key. The keys of other services may be set too, so that one file serves all services.
    pub fn is_read_by(&self, service: Service) -> bool {
        let section = self.path.split('.').next().unwrap_or_default();
        match (service, section) {
            // Every process has the HTTP listener, which may use TLS.
            (_, "operations" | "tls") => true,
            (_, "sasl") => service != Service::Edge,
            (Service::Standalone, _) => !self.in_cluster_only,
            (_, "security") => service != Service::Edge,
            (Service::Controller, "controller") => true,
            // The defaults and bounds of configs that the controller decides by.
            (Service::Controller, "broker" | "coordinator") => self.broker_config.is_some(),
            // Brokers tell clients what holds for groups.
            (Service::Broker, "coordinator") => self.broker_config.is_some(),
            (Service::Broker, "broker" | "bucket" | "cluster") => true,
            (Service::Coordinator, "coordinator" | "cluster") => true,
            (Service::Gateway, "gateway" | "cluster") => true,
            (Service::Edge, "edge") => true,
            _ => false,
        }
    }

    /// The environment variable that sets this key.
    pub fn variable(&self) -> String {
        format!("{PREFIX}__{}", self.path.replace('.', "__").to_uppercase())
    }
}

/// What must hold between two keys: `small` times `factor` is at most `large`.
#[derive(Debug, Clone, Copy)]
pub struct Relation {
    pub small: &'static str,
    pub factor: i64,
    pub large: &'static str,
}

impl Relation {
    const fn new(small: &'static str, factor: i64, large: &'static str) -> Self {
        Self { small, factor, large }
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.factor {
            1 => write!(f, "at most `{}`", self.large),
            factor => write!(f, "at most 1/{factor} of `{}`", self.large),
        }
    }
}

/// Between values that are each in their own range.
pub const RELATIONS: &[Relation] = &[
    // One lost heartbeat is not the end of a session.
    Relation::new("broker.heartbeat_interval_ms", 2, "broker.session_timeout_ms"),
    Relation::new("broker.return_timeout_ms", 1, "broker.session_timeout_ms"),
    // One file being written, one being flushed, one being emptied, one being prepared.
    Relation::new("broker.journal.file_bytes", 4, "broker.journal.space_bytes_max"),
    // A batch and its frame fit into one journal file.
    Relation::new("broker.log.max_message_bytes", 2, "broker.journal.file_bytes"),
    Relation::new("broker.log.max_message_bytes", 1, "broker.log.segment_bytes"),
    Relation::new("broker.log.max_message_bytes", 1, "broker.kafka.frame_bytes_max"),
    Relation::new("broker.cleaner.lag_min_ms", 1, "broker.cleaner.lag_max_ms"),
    Relation::new("broker.kafka.frame_bytes_max", 1, "broker.kafka.request_bytes_max"),
    Relation::new("coordinator.heartbeat_interval_ms", 2, "coordinator.session_timeout_ms"),
    Relation::new(
        "coordinator.groups.session_timeout_min_ms",
        1,
        "coordinator.groups.session_timeout_max_ms",
    ),
    Relation::new(
        "coordinator.groups.consumer_heartbeat_interval_ms",
        2,
        "coordinator.groups.consumer_session_timeout_ms",
    ),
    Relation::new(
        "coordinator.groups.consumer_heartbeat_interval_min_ms",
        1,
        "coordinator.groups.consumer_heartbeat_interval_max_ms",
    ),
    Relation::new(
        "coordinator.groups.consumer_session_timeout_min_ms",
        1,
        "coordinator.groups.consumer_session_timeout_max_ms",
    ),
    Relation::new("gateway.kafka.frame_bytes_max", 1, "gateway.kafka.request_bytes_max"),
    Relation::new("gateway.heartbeat_interval_ms", 2, "gateway.session_timeout_ms"),
];

/// First word of every environment variable.
pub const PREFIX: &str = "THALWEG";

/// The key called `path`.
pub fn find(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.path == path)
}
