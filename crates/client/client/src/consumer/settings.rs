//! The settings of consumers and listeners, and the parts of them that the cores get.

use std::ops::RangeInclusive;
use std::time::Duration;

use thalweg_client_core::classic::Assignor;
use thalweg_client_core::fetches::{self, Position};
use thalweg_client_core::membership::{Protocol, Subscription, Terms};
use thalweg_types::{GroupId, IsolationLevel};

use crate::Error;
use crate::cluster::millis;
use crate::settings::{ClientSettings, Value, choice, invalid, settings};

const SOME_TIME: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::MAX;
const SOME: RangeInclusive<usize> = 1..=i32::MAX as usize;

settings! {
    pub(crate) struct ConsumerSettings {
        "auto.offset.reset" => reset: Reset = "earliest";
        "enable.auto.commit" => auto_commit: bool = "true";
        "auto.commit.interval.ms" => commit_interval: Duration = "5000", in SOME_TIME;
        "isolation.level" => isolation: IsolationLevel = "read_committed";
        "max.poll.records" => poll_records_max: usize = "500", in SOME;
        "max.poll.interval.ms" => poll_interval_max: Duration = "300000", in SOME_TIME;
        "allow.auto.create.topics" => creates_topics: bool = "true";
        "client.rack" => rack: Option<String> = "";
        "check.crcs" => checks_crcs: bool = "true";

        "fetch.min.bytes" => fetch_bytes_min: usize = "1", in 0..=i32::MAX as usize;
        "fetch.max.bytes" => fetch_bytes_max: usize = "52428800", in SOME;
        "fetch.max.wait.ms" => fetch_wait_max: Duration = "500";
        "max.partition.fetch.bytes" => partition_bytes_max: usize = "1048576", in SOME;
        "fetch.memory.bytes" => memory_bytes: usize = "67108864", in 1024..=isize::MAX as usize;

        "group.protocol" => protocol: GroupProtocol = "auto";
        "group.instance.id" => instance_id: Option<String> = "";
        "group.remote.assignor" => remote_assignor: Option<String> = "";
        "partition.assignment.strategy" => assignors: Vec<Assignor> = "";
        "session.timeout.ms" => session_timeout: Duration = "45000", in SOME_TIME;
        "heartbeat.interval.ms" => heartbeat_interval: Duration = "3000", in SOME_TIME;
    }
}

choice! {
    pub(crate) enum Reset { Earliest = "earliest", Latest = "latest", None = "none" }
}

choice! {
    pub(crate) enum GroupProtocol { Auto = "auto", Consumer = "consumer", Classic = "classic" }
}

impl ConsumerSettings {
    pub(super) fn fetching(&self, client: &ClientSettings) -> fetches::Config {
        fetches::Config {
            isolation: self.isolation,
            rack: self.rack.clone().unwrap_or_default(),
            wait_ms_max: millis(self.fetch_wait_max),
            fetch_bytes_min: self.fetch_bytes_min,
            fetch_bytes_max: self.fetch_bytes_max,
            partition_bytes_max: self.partition_bytes_max,
            memory_bytes: self.memory_bytes,
            checks_crcs: self.checks_crcs,
            retry_ms: millis(client.retry_backoff).max(1),
            preferred_replica_ms: millis(client.metadata_age_max),
        }
    }

    pub(crate) fn terms(
        &self,
        client: &ClientSettings,
        group: GroupId,
        subscription: Subscription,
    ) -> Result<Terms, Error> {
        if self.heartbeat_interval >= self.session_timeout {
            return Err(invalid("heartbeat.interval.ms must be less than session.timeout.ms"));
        }
        // Naming an assignor of only one protocol chooses that protocol, so that the name is never ignored.
        let protocol =
            match (self.protocol, !self.assignors.is_empty(), self.remote_assignor.is_some()) {
                (GroupProtocol::Auto, false, false) | (GroupProtocol::Auto, true, true) => {
                    Protocol::Auto
                }
                (GroupProtocol::Auto | GroupProtocol::Classic, _, false) => Protocol::Classic,
                (GroupProtocol::Auto | GroupProtocol::Consumer, false, _) => Protocol::Consumer,
                _ => {
                    return Err(invalid(
                        "partition.assignment.strategy needs group.protocol=classic, and \
                     group.remote.assignor needs group.protocol=consumer",
                    ));
                }
            };
        let mut assignors = self.assignors.clone();
        if assignors.is_empty() {
            assignors = vec![Assignor::Range, Assignor::CooperativeSticky];
        }
        Ok(Terms {
            group,
            instance: self.instance_id.as_deref().map(Into::into),
            rack: self.rack.clone(),
            subscription,
            protocol,
            remote_assignor: self.remote_assignor.clone(),
            assignors,
            session_timeout_ms: millis(self.session_timeout),
            heartbeat_interval_ms: millis(self.heartbeat_interval),
            rebalance_timeout_ms: millis(self.poll_interval_max),
            retry_ms: millis(client.retry_backoff).max(1),
            topics_age_ms: millis(client.metadata_age_max),
        })
    }

    pub(super) fn reset_position(&self) -> Option<Position> {
        match self.reset {
            Reset::Earliest => Some(Position::Earliest),
            Reset::Latest => Some(Position::Latest),
            Reset::None => None,
        }
    }
}

/// By its name in the protocol, or by its class in the Java client.
impl Value for Assignor {
    fn parse(text: &str) -> Result<Self, String> {
        let class = text.strip_prefix("org.apache.kafka.clients.consumer.").unwrap_or(text);
        let name = class.strip_suffix("Assignor").unwrap_or(class).replace('-', "");
        let is_meant =
            |assignor: &&Self| assignor.name().replace('-', "").eq_ignore_ascii_case(&name);
        Self::ALL.iter().find(is_meant).copied().ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|assignor| assignor.name()).collect();
            format!("{text:?} is not one of: {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Table as _;

    fn protocol(pairs: &[(&str, &str)]) -> Option<Protocol> {
        let mut settings = ConsumerSettings::default();
        pairs.iter().for_each(|(name, value)| settings.set(name, value).unwrap());
        let topics = Subscription::Topics(Default::default());
        settings
            .terms(&ClientSettings::default(), "g".into(), topics)
            .ok()
            .map(|terms| terms.protocol)
    }

    #[test]
    fn the_consumer_settings_are_documented() {
        crate::settings::tests::assert_documented::<ConsumerSettings>();
    }

    #[test]
    fn an_assignor_chooses_its_protocol_or_is_refused() {
        let class = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor, roundrobin";
        let (local, remote) =
            (("partition.assignment.strategy", class), ("group.remote.assignor", "range"));
        assert_eq!(protocol(&[]), Some(Protocol::Auto));
        assert_eq!(protocol(&[local]), Some(Protocol::Classic));
        assert_eq!(protocol(&[remote]), Some(Protocol::Consumer));
        assert_eq!(protocol(&[local, remote]), Some(Protocol::Auto));
        assert_eq!(protocol(&[local, ("group.protocol", "consumer")]), None);
        assert_eq!(protocol(&[remote, ("group.protocol", "classic")]), None);
    }
}
