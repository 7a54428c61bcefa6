//! Configs as Kafka describes them.

use ConfigSource::{AllBrokers, Broker, Default as BuiltIn, File, Resource};
use thalweg_metadata_core::config::broker_configs;

use super::*;

fn kafka(entries: &[(&str, &str, ConfigSource)]) -> Described {
    entries
        .iter()
        .map(|(name, value, from)| (name.to_string(), (Some(value.to_string()), *from)))
        .collect()
}

fn shown(configs: &Configs) -> String {
    configs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

fn told(left_out: LeftOut) -> String {
    Vec::from_iter(left_out.0).join("\n")
}

#[test]
fn the_defaults_of_topics_come_along_once() {
    let broker = kafka(&[
        ("log.retention.hours", "720", File),
        ("log.roll.hours", "168", BuiltIn),
        // As in Kafka 3.
        ("log.message.timestamp.after.max.ms", "9223372036854775807", BuiltIn),
        ("num.partitions", "6", File),
    ]);
    let mut left_out = LeftOut::default();
    let cluster = left_out.of_cluster(&kafka(&[]), &[broker.clone(), broker]);
    let expected =
        "log.message.timestamp.after.max.ms=9223372036854775807 log.retention.ms=2592000000";
    assert_eq!(shown(&cluster), expected);

    let topic = kafka(&[
        ("retention.ms", "2592000000", File),
        ("segment.ms", "604800000", BuiltIn),
        ("message.format.version", "3.0-IV1", BuiltIn),
    ]);
    assert_eq!(shown(&left_out.of_topic("t", 1, &topic, &cluster)), "");
    // With `--only topics`.
    assert_eq!(
        shown(&left_out.of_topic("t", 1, &topic, &Configs::new())),
        "retention.ms=2592000000"
    );
    assert!(told(left_out).starts_with("brokers' num.partitions=6: see the setting broker."));
}

#[test]
fn unlimited_retention_stays_unlimited_and_brokers_that_differ_are_named() {
    let brokers = [
        kafka(&[("log.retention.hours", "-1", File), ("log.retention.bytes", "5", Broker)]),
        kafka(&[("log.retention.minutes", "-1", File), ("log.retention.bytes", "-1", BuiltIn)]),
    ];
    let mut left_out = LeftOut::default();
    assert_eq!(shown(&left_out.of_cluster(&kafka(&[]), &brokers)), "log.retention.ms=-1");
    assert!(told(left_out).contains("they differ in log.retention.bytes (-1, 5)"));
}

#[test]
fn one_replica_in_sync_comes_along_only_where_a_topic_asks_for_it() {
    for (value, expected) in [("1", ""), ("2", "min.insync.replicas=2")] {
        let all = kafka(&[(MIN_IN_SYNC, value, AllBrokers)]);
        let mut left_out = LeftOut::default();
        let cluster = left_out.of_cluster(&all, std::slice::from_ref(&all));
        assert_eq!(shown(&cluster), expected);
        assert_eq!(shown(&left_out.of_topic("t", 3, &all, &Configs::new())), expected);
        let own = kafka(&[(MIN_IN_SYNC, "1", Resource)]);
        assert_eq!(shown(&left_out.of_topic("t", 3, &own, &cluster)), "min.insync.replicas=1");
        assert_eq!(told(left_out), if value == "1" { ONE_IN_SYNC } else { "" });
    }
}

#[test]
fn whatever_is_set_on_a_broker_comes_along_or_is_named() {
    let known = broker_configs().iter().map(|it| (it.name, it.default.unwrap_or("7")));
    let others =
        [("unclean.leader.election.enable", "true"), ("super.users", "a"), ("a.plugin", "b")];
    for (name, value) in known.chain(others) {
        for source in [File, Broker, AllBrokers] {
            let broker = kafka(&[(name, value, source)]);
            let mut left_out = LeftOut::default();
            let cluster = left_out.of_cluster(&broker, std::slice::from_ref(&broker));
            assert!(cluster.len() == 1 || told(left_out).contains(name), "{name} at {source:?}");
        }
    }
}
