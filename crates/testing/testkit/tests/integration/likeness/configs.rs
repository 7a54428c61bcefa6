//! Configs of topics, brokers, loggers and groups: what is there, what is taken, and how it is shown afterwards.

use std::time::Duration;

use thalweg_kafka::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use thalweg_kafka::messages::describe_configs::DescribeConfigsResource;
use thalweg_kafka::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use crate::likeness::talk::Talk;

type Resource = (i8, &'static str);

const TOPIC: Resource = (2, "other");
const BROKER: Resource = (4, "1");
const LOGGERS: Resource = (8, "1");
const GROUP: Resource = (32, "configured");

/// Apache Kafka answers a change before its broker shows it.
pub(super) const SETTLING: Duration = Duration::from_millis(150);

/// No value deletes the config.
const CHANGES: &[(Resource, &str, Option<&str>)] = &[
    (TOPIC, "retention.ms", Some(" 86400000")),
    (TOPIC, "retention.ms", Some("+5")),
    (TOPIC, "retention.ms", None),
    (TOPIC, "preallocate", Some("TRUE")),
    (TOPIC, "compression.type", Some("lz4 ")),
    (TOPIC, "compression.type", Some("LZ4")),
    (TOPIC, "message.timestamp.type", Some(" LogAppendTime")),
    (TOPIC, "min.cleanable.dirty.ratio", Some("1")),
    (TOPIC, "cleanup.policy", Some("compact, delete")),
    (TOPIC, "cleanup.policy", Some("")),
    (TOPIC, "cleanup.policy", Some(",")),
    (TOPIC, "cleanup.policy", Some("delete,delete")),
    (TOPIC, "cleanup.policy", Some("delete,")),
    (TOPIC, "remote.storage.enable", Some("false")),
    (TOPIC, "remote.storage.enable", Some("true")),
    (TOPIC, "local.retention.ms", Some("1000")),
    (TOPIC, "no.such.config", None),
    (TOPIC, "no.such.config", Some("1")),
    (BROKER, "num.io.threads", Some("9")),
    (BROKER, "log.cleaner.threads", Some("2")),
    (BROKER, "sasl.kerberos.min.time.before.relogin", Some("58000")),
    (BROKER, "log.retention.ms", Some("1000000")),
    (BROKER, "no.such.config", None),
    (BROKER, "no.such.config", Some("1")),
    (BROKER, "group.initial.rebalance.delay.ms", Some("5")),
    (LOGGERS, "root", Some("WARN")),
    (LOGGERS, "root", Some("LOUD")),
    (LOGGERS, "no.such.logger", Some("WARN")),
    (GROUP, "consumer.session.timeout.ms", Some(" 50000")),
    (GROUP, "consumer.session.timeout.ms", None),
    (GROUP, "no.such.config", None),
];

pub(crate) async fn talk(talk: &mut Talk) {
    talk.scene("configs as they are");
    describe(talk, TOPIC, &[]).await;
    describe(talk, BROKER, &["log.retention.hours", "log.roll.ms", "offsets.retention.minutes"])
        .await;
    describe(talk, BROKER, &["broker.rack", "leader.replication.throttled.rate"]).await;
    describe(talk, (8, "99"), &["root"]).await;

    talk.scene("changing configs");
    for &(resource, name, value) in CHANGES {
        let config = AlterableConfig {
            name: name.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
        };
        let resources = vec![AlterConfigsResource {
            resource_type: resource.0,
            resource_name: resource.1.into(),
            configs: vec![config],
        }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let _: IncrementalAlterConfigsResponse =
            talk.call(&format!("{name} {value:?}"), 1, request).await;
        tokio::time::sleep(SETTLING).await;
        if !name.starts_with("no.such") {
            describe(talk, resource, &[name]).await;
        }
    }
    let config = with!(AlterableConfig { name: "retention.ms".into(), value: Some("5".into()) });
    let resources = vec![AlterConfigsResource {
        resource_type: TOPIC.0,
        resource_name: TOPIC.1.into(),
        configs: vec![config; 2],
    }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let _: IncrementalAlterConfigsResponse = talk.call("one config twice", 1, request).await;
    describe(talk, TOPIC, &["retention.ms"]).await;

    talk.scene("creating with configs");
    for (what, validate_only) in [("validated", true), ("created", false)] {
        let configs =
            vec![CreatableTopicConfig { name: "retention.ms".into(), value: Some("12345".into()) }];
        let topic = CreatableTopic {
            name: "configured".into(),
            num_partitions: 2,
            replication_factor: 1,
            configs,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], validate_only, ..Default::default() };
        let mut answer: CreateTopicsResponse = talk.ask(6, request).await;
        let configs = answer.topics[0].configs.as_mut().expect("they are told");
        configs.retain(|config| config.name.starts_with("retention."));
        talk.note(what, 6, &answer);
    }
}

/// A line for each of `names`, or for each that Kafka has.
async fn describe(talk: &mut Talk, (resource_type, name): Resource, names: &[&str]) {
    let configuration_keys =
        (!names.is_empty()).then(|| names.iter().map(|name| (*name).into()).collect());
    let resources = vec![DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys,
    }];
    let request =
        DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let mut answer: DescribeConfigsResponse = talk.ask(4, request).await;
    let mut result = answer.results.remove(0);
    if result.error_code != 0 {
        talk.write(format!("{result:?}"));
    }
    result.configs.sort_by(|a, b| a.name.cmp(&b.name));
    for one in result.configs.iter().filter(|one| !one.name.starts_with("thalweg.")) {
        let synonyms: Vec<_> =
            one.synonyms.iter().map(|other| (&other.name, other.source)).collect();
        talk.write(format!(
            "{} = {:?}, type {}, source {}, read only {}, synonyms {synonyms:?}",
            one.name, one.value, one.config_type, one.config_source, one.read_only
        ));
    }
}
