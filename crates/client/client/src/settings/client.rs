//! The settings that everything made from one client shares.

use std::time::Duration;

use super::{Secret, choice, settings};

const SOME_TIME: std::ops::RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::MAX;

settings! {
    pub(crate) struct ClientSettings {
        "client.id" => client_id: String = "thalweg-client";
        "request.timeout.ms" => request_timeout: Duration = "30000", in SOME_TIME;
        /// For calls that retry and have no time limit of their own.
        "default.api.timeout.ms" => api_timeout: Duration = "60000", in SOME_TIME;
        /// Includes TLS and authentication.
        "socket.connection.setup.timeout.ms" => setup_timeout: Duration = "10000", in SOME_TIME;
        "connections.max.idle.ms" => idle_max: Duration = "540000", in SOME_TIME;
        "reconnect.backoff.ms" => reconnect_backoff: Duration = "50";
        "reconnect.backoff.max.ms" => reconnect_backoff_max: Duration = "1000";
        "retry.backoff.ms" => retry_backoff: Duration = "100";
        "retry.backoff.max.ms" => retry_backoff_max: Duration = "1000";
        "metadata.max.age.ms" => metadata_age_max: Duration = "300000", in SOME_TIME;
        /// Above the default `fetch.max.bytes` plus the largest batch. The name is librdkafka's; Java has no limit.
        "receive.message.max.bytes" => response_bytes_max: usize = "134217728", in 1024..=i32::MAX as usize;

        "security.protocol" => protocol: Protocol = "PLAINTEXT";
        "ssl.ca.location" => roots_file: Option<String> = "";
        "ssl.ca.pem" => roots_pem: Option<Secret> = "";
        "ssl.certificate.location" => certificate_file: Option<String> = "";
        "ssl.certificate.pem" => certificate_pem: Option<Secret> = "";
        "ssl.key.location" => key_file: Option<String> = "";
        "ssl.key.pem" => key_pem: Option<Secret> = "";
        /// Java turns it off with the empty text, and librdkafka with `none`.
        "ssl.endpoint.identification.algorithm" => identification: Option<Identification> = "https";
        "ssl.allow.legacy.certificates" => allows_legacy_certificates: bool = "false";
        "sasl.mechanism" => mechanism: Option<Mechanism> = "";
        "sasl.username" => user: Option<String> = "";
        "sasl.password" => password: Option<Secret> = "";
    }
}

choice! {
    pub(crate) enum Protocol {
        Plaintext = "PLAINTEXT",
        Ssl = "SSL",
        SaslPlaintext = "SASL_PLAINTEXT",
        SaslSsl = "SASL_SSL",
    }
}

choice! {
    pub(crate) enum Mechanism {
        Plain = "PLAIN",
        ScramSha256 = "SCRAM-SHA-256",
        ScramSha512 = "SCRAM-SHA-512",
        OAuthBearer = "OAUTHBEARER",
    }
}

choice! {
    pub(crate) enum Identification {
        Https = "https",
        None = "none",
    }
}

impl Protocol {
    pub(crate) fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub(crate) fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}
