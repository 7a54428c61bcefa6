//! The listeners that clients connect to, and what TLS on them needs.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Deserializer};

use crate::advertised;
use crate::catalogue::Service;
use crate::endpoint::HostPort;
use crate::error::Problem;
use crate::sections::{Settings, from_text, items};

/// The name of the listener at `*.kafka.address`.
const MAIN: &str = "kafka";

/// Names of the built-in listeners, and those under which Kafka's tools see the main one.
const RESERVED: [&str; 9] =
    [MAIN, "grpc", "http", "internal", "public", "plaintext", "ssl", "sasl_plaintext", "sasl_ssl"];

/// Every node's listeners are part of the metadata, so both are kept small.
const LISTENERS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 64;

/// How a listener's connections are secured, by Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

/// One Kafka listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaListener {
    /// In lower case.
    pub name: String,
    pub protocol: Protocol,
    pub address: SocketAddr,
    pub advertised_host: String,
    /// 0 = the port listened on.
    pub advertised_port: u16,
}

/// The value of `*.kafka.listeners`. [`Settings::kafka_listeners`] completes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listeners(Vec<KafkaListener>);

/// The certificates of all listeners that use TLS.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    #[serde(deserialize_with = "file")]
    pub certificate_file: Option<PathBuf>,
    #[serde(deserialize_with = "file")]
    pub key_file: Option<PathBuf>,
    #[serde(deserialize_with = "file")]
    pub client_ca_file: Option<PathBuf>,
    #[serde(rename = "client_certificate", deserialize_with = "is_required")]
    pub is_client_certificate_required: bool,
    pub reload_interval_ms: u64,
    pub principal_mapping_rules: String,
}

impl Protocol {
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients must authenticate with SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

impl Settings {
    /// The Kafka listeners of `service`, beginning with the one called `kafka`. Empty for a service that has none of its own.
    pub fn kafka_listeners(&self, service: Service) -> Vec<KafkaListener> {
        let (address, host, advertised_port, protocol, Listeners(others)) = match service {
            Service::Controller | Service::Edge => return Vec::new(),
            Service::Coordinator => {
                let own = &self.coordinator.kafka;
                (
                    own.address,
                    &own.advertised_host,
                    own.advertised_port,
                    own.protocol,
                    &own.listeners,
                )
            }
            Service::Standalone | Service::Broker | Service::Gateway => {
                let own = if service == Service::Gateway {
                    &self.gateway.kafka
                } else {
                    &self.broker.kafka
                };
                (
                    own.address,
                    &own.advertised_host,
                    own.advertised_port,
                    own.protocol,
                    &own.listeners,
                )
            }
        };
        let (name, advertised_host) = (MAIN.to_owned(), host.clone());
        let main = KafkaListener { name, protocol, address, advertised_host, advertised_port };
        let others = others.iter().cloned().map(|mut other| {
            if other.advertised_host.is_empty() {
                other.advertised_host = advertised::host(other.address, service);
            }
            other
        });
        std::iter::once(main).chain(others).collect()
    }

    /// Lets the system choose the port of each listener of a broker, so that it can run beside another with the same settings.
    pub fn free_broker_ports(&mut self) {
        let (kafka, internal) = (&mut self.broker.kafka, &mut self.broker.internal);
        let others = kafka.listeners.0.iter_mut();
        let listeners = others.map(|it| (&mut it.address, &mut it.advertised_port)).chain([
            (&mut kafka.address, &mut kafka.advertised_port),
            (&mut internal.address, &mut internal.advertised_port),
        ]);
        for (address, advertised_port) in listeners {
            address.set_port(0);
            *advertised_port = 0;
        }
        self.operations.address.set_port(0);
    }

    /// The name of each listener of `service` that clients connect to, and its protocol.
    pub fn client_protocols(&self, service: Service) -> Vec<(String, Protocol)> {
        let has_grpc = matches!(service, Service::Standalone | Service::Gateway);
        let grpc = has_grpc.then(|| ("grpc".to_owned(), self.gateway.grpc.protocol));
        let kafka = self.kafka_listeners(service).into_iter();
        kafka.map(|listener| (listener.name, listener.protocol)).chain(grpc).collect()
    }

    /// The same, and the HTTP listener.
    pub fn protocols(&self, service: Service) -> Vec<(String, Protocol)> {
        let mut protocols = self.client_protocols(service);
        protocols.push(("http".to_owned(), self.operations.protocol));
        protocols
    }

    /// The files that the TLS listeners of `service` need, but that are not set.
    pub(crate) fn missing_tls_files(&self, service: Service) -> Vec<Problem> {
        let protocols = self.protocols(service);
        let Some((name, _)) = protocols.iter().find(|(_, protocol)| protocol.has_tls()) else {
            return Vec::new();
        };
        let mut problems = Vec::new();
        if self.tls.certificate_file.is_none() {
            let reason = format!(
                "the listener `{name}` uses TLS; `thalweg security init` creates a certificate"
            );
            problems.push(Problem::Needed { key: "tls.certificate_file", reason });
        }
        if self.tls.is_client_certificate_required && self.tls.client_ca_file.is_none() {
            let reason = "`tls.client_certificate` is `required`".to_owned();
            problems.push(Problem::Needed { key: "tls.client_ca_file", reason });
        }
        problems
    }

    /// Kafka's broker configs about listeners. They call the main listener by its protocol, as Kafka does by default.
    pub(crate) fn listener_configs(&self, service: Service) -> Vec<(&'static str, String)> {
        let service = if service == Service::Controller { Service::Broker } else { service };
        let listeners = self.kafka_listeners(service);
        let each = |text: fn(String, &KafkaListener) -> String| {
            let texts = listeners.iter().map(|listener| match listener.name.as_str() {
                MAIN => text(listener.protocol.to_string(), listener),
                name => text(name.to_uppercase(), listener),
            });
            texts.collect::<Vec<_>>().join(",")
        };
        let mut configs = vec![("listeners", each(|name, of| format!("{name}://{}", of.address)))];
        let protocols = each(|name, of| format!("{name}:{}", of.protocol));
        if protocols != "PLAINTEXT:PLAINTEXT" {
            configs.push(("listener.security.protocol.map", protocols));
        }
        configs
    }
}

impl FromStr for Protocol {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_uppercase().as_str() {
            "PLAINTEXT" => Ok(Self::Plaintext),
            "SSL" => Ok(Self::Ssl),
            "SASL_PLAINTEXT" => Ok(Self::SaslPlaintext),
            "SASL_SSL" => Ok(Self::SaslSsl),
            _ => Err("the protocol must be PLAINTEXT, SASL_PLAINTEXT, SASL_SSL, or SSL for TLS"
                .to_owned()),
        }
    }
}

impl FromStr for Listeners {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut listeners: Vec<KafkaListener> = Vec::new();
        for item in items(text) {
            let listener = listener(item)?;
            if listeners.iter().any(|earlier| earlier.name == listener.name) {
                return Err(format!("`{}` is listed twice", listener.name));
            }
            if listeners.len() == LISTENERS_MAX {
                return Err(format!("the list has more than {LISTENERS_MAX} entries"));
            }
            listeners.push(listener);
        }
        Ok(Self(listeners))
    }
}

/// Without an advertised address, the host is empty.
fn listener(text: &str) -> Result<KafkaListener, String> {
    let (name, rest) = text.split_once('=').ok_or("a listener begins with its name and `=`")?;
    let (protocol, rest) = rest.split_once("://").ok_or("the protocol and `://` are missing")?;
    let name = name.trim().to_lowercase();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_plain) {
        return Err(format!("a name must have 1 to {NAME_BYTES_MAX} letters, digits, '_' or '-'"));
    }
    if RESERVED.contains(&name.as_str()) {
        return Err(format!("the name `{name}` is reserved"));
    }
    let protocol = protocol.trim().parse()?;
    let (address, HostPort { host, port }) = match rest.split_once('@') {
        Some((address, told)) => (address, told.parse().map_err(|error| format!("{error}"))?),
        None => (rest, HostPort { host: String::new(), port: 0 }),
    };
    let address =
        address.parse().map_err(|_| format!("`{name}` must listen on an IP address and a port"))?;
    Ok(KafkaListener { name, protocol, address, advertised_host: host, advertised_port: port })
}

impl<'de> Deserialize<'de> for Protocol {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(deserializer)
    }
}

impl<'de> Deserialize<'de> for Listeners {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(deserializer)
    }
}

/// An address stands for the network that has only it.
pub(crate) fn network(text: &str) -> Option<IpNet> {
    text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()
}

pub(crate) fn networks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    String::deserialize(deserializer).map(|text| items(&text).filter_map(network).collect())
}

pub(crate) fn file<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<PathBuf>, D::Error> {
    String::deserialize(deserializer).map(|path| (!path.is_empty()).then(|| path.into()))
}

fn is_required<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    String::deserialize(deserializer).map(|word| word == "required")
}
