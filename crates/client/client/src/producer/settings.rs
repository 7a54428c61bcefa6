//! The producer's settings, and the rules that follow from them.

use std::time::Duration;

use thalweg_client_core::producer::{Guarantee, IDEMPOTENT_IN_FLIGHT_MAX, Rules};
use thalweg_types::{Acks, CompressionType};

use crate::Error;
use crate::cluster::millis;
use crate::settings::{ClientSettings, choice, invalid, settings};

/// Well within the 31 bits of a batch's and a frame's length.
const BYTES_MAX: usize = 1 << 30;

settings! {
    pub(super) struct ProducerSettings {
        "acks" => acks: Acks = "all";
        /// Unset: on, unless `acks` or `retries` rule it out.
        "enable.idempotence" => idempotence: Option<bool> = "";
        "batch.size" => batch_bytes: usize = "65536", in 0..=BYTES_MAX;
        "linger.ms" => linger: Duration = "5";
        "buffer.memory" => memory_bytes: usize = "33554432", in 1024..=usize::MAX / 2;
        "max.block.ms" => block_max: Duration = "60000";
        "max.request.size" => request_bytes_max: usize = "1048576", in 128..=BYTES_MAX;
        "delivery.timeout.ms" => delivery_timeout: Duration = "120000";
        "retries" => retries: u32 = "2147483647";
        "max.in.flight.requests.per.connection" => in_flight_max: usize = "5", in 1..=1000;
        "compression.type" => compression: CompressionType = "none";
        "compression.gzip.level" => gzip_level: i32 = "-1", in -1..=9;
        "compression.zstd.level" => zstd_level: i32 = "3", in -131_072..=22;
        "partitioner.ignore.keys" => ignores_keys: bool = "false";
        "partitioner.availability.timeout.ms" => availability_timeout: Duration = "0";
        "allow.auto.create.topics" => creates_topics: bool = "true";
        "on.failure" => on_failure: OnFailure = "continue";
        "transactional.id" => transactional_id: Option<String> = "";
        "transaction.timeout.ms" => transaction_timeout: Duration = "60000";
        "transaction.version.max" => transaction_version_max: i16 = "2", in 1..=2;
    }
}

choice! {
    pub(super) enum OnFailure {
        Continue = "continue",
        Hold = "hold",
    }
}

impl ProducerSettings {
    pub(super) fn rules(&self, client: &ClientSettings) -> Result<Rules, Error> {
        if self.delivery_timeout <= self.linger {
            return Err(invalid("delivery.timeout.ms must be longer than linger.ms"));
        }
        let guarantee = self.guarantee()?;
        let holds = self.on_failure == OnFailure::Hold;
        Ok(Rules {
            guarantee,
            batch_bytes: self.batch_bytes.min(self.request_bytes_max).min(self.memory_bytes),
            request_bytes_max: self.request_bytes_max,
            compression: self.compression,
            compression_level: match self.compression {
                CompressionType::Gzip => Some(self.gzip_level),
                CompressionType::Zstd => Some(self.zstd_level),
                _ => None,
            },
            linger_ms: millis(self.linger),
            delivery_timeout_ms: millis(self.delivery_timeout),
            retries_max: self.retries,
            retry_backoff_ms: millis(client.retry_backoff),
            retry_backoff_ms_max: millis(client.retry_backoff_max),
            // Without sequence numbers, a leader would accept a batch behind a failed one.
            in_flight_max: if holds && guarantee == Guarantee::Plain {
                1
            } else {
                self.in_flight_max
            },
            availability_timeout_ms: millis(self.availability_timeout),
            holds,
        })
    }

    fn guarantee(&self) -> Result<Guarantee, Error> {
        let is_possible = self.acks == Acks::All && self.retries > 0;
        let guarantee = match (self.idempotence, &self.transactional_id) {
            (Some(false), Some(_)) => return Err(invalid("transactional.id needs idempotence")),
            (Some(false), None) => return Ok(Guarantee::Plain),
            (None, None) if !is_possible => return Ok(Guarantee::Plain),
            (_, None) => Guarantee::Idempotent,
            (_, Some(_)) => Guarantee::Transactional,
        };
        if !is_possible {
            return Err(invalid("idempotence and transactions need acks=all and retries above 0"));
        }
        if self.in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX {
            return Err(invalid(format!(
                "with idempotence, max.in.flight.requests.per.connection must be at most \
                 {IDEMPOTENT_IN_FLIGHT_MAX}"
            )));
        }
        Ok(guarantee)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Table as _;

    fn guarantee(pairs: &[(&str, &str)]) -> Option<Guarantee> {
        let mut settings = ProducerSettings::default();
        pairs.iter().for_each(|(name, value)| settings.set(name, value).unwrap());
        settings.rules(&ClientSettings::default()).ok().map(|rules| rules.guarantee)
    }

    #[test]
    fn the_producer_settings_are_documented() {
        crate::settings::tests::assert_documented::<ProducerSettings>();
    }

    #[test]
    fn idempotence_gives_way_only_if_nobody_asked_for_it() {
        assert_eq!(guarantee(&[]), Some(Guarantee::Idempotent));
        assert_eq!(guarantee(&[("acks", "1")]), Some(Guarantee::Plain));
        assert_eq!(guarantee(&[("acks", "1"), ("enable.idempotence", "true")]), None);
        assert_eq!(guarantee(&[("retries", "0"), ("transactional.id", "t")]), None);
        assert_eq!(guarantee(&[("max.in.flight.requests.per.connection", "6")]), None);
    }

    #[test]
    fn a_setting_of_the_client_is_sent_there() {
        let error = ProducerSettings::default().set("client.id", "me").unwrap_err();
        assert_eq!(
            error.message(),
            r#"unknown producer setting "client.id"; set it on the client"#
        );
    }
}
