//! Rates while leaders change and brokers come and go: they are right or unknown, and never a false zero.

use std::time::Duration;

use super::*;

const UNKNOWN: Rates = Rates { records: None, bytes: None };

/// A broker's id and epoch, and the records of 100 bytes that it has appended. `None` if it does not respond.
type Broker = (i32, i64, Option<u64>);

fn rates(records: f64) -> Rates {
    Rates { records: Some(records), bytes: Some(100.0 * records) }
}

/// The topic `t` of one partition, two seconds after `previous`. Every record is read three times.
fn look(
    (id, leader, end): (&str, i32, Option<i64>),
    brokers: &[Broker],
    previous: Option<&(Traffic, i64)>,
) -> (Traffic, i64) {
    let partitions = vec![proto::PartitionDescription { leader, ..Default::default() }];
    let (name, topic_id) = ("t".into(), id.into());
    let nodes = brokers.iter().map(|&(node_id, broker_epoch, _)| proto::Node {
        node_id,
        broker_epoch,
        role: "broker".into(),
        ..Default::default()
    });
    let storage = brokers.iter().map(|&(node_id, _, count)| {
        let counted = count.filter(|count| *count > 0).map(|count| proto::TopicTraffic {
            topic: "t".into(),
            records_in: count,
            bytes_in: 100 * count,
            records_out: 3 * count,
            bytes_out: 300 * count,
        });
        let (topics, error) =
            (counted.into_iter().collect(), count.is_none().then(Default::default));
        proto::BrokerStorage { node_id, topics, error, ..Default::default() }
    });
    let now_ms = previous.map_or(0, |(_, time_ms)| time_ms + 2000);
    let facts = Facts {
        outages: Vec::new(),
        cluster: proto::DescribeClusterResponse { nodes: nodes.collect(), ..Default::default() },
        topics: vec![proto::TopicDescription { name, topic_id, partitions, ..Default::default() }],
        storage: proto::DescribeStorageResponse {
            brokers: storage.collect(),
            ..Default::default()
        },
        now_ms,
        asked_for_ms: 0,
        quorum: Ok(Default::default()),
        view: Default::default(),
        acls: None,
        features: Vec::new(),
        blocking: None,
        bucket: Ok(Default::default()),
        mirrors: Ok(Default::default()),
        balance: None,
        moves: Vec::new(),
        watched_for: Duration::ZERO,
    };
    let previous = previous.map(|(traffic, _)| traffic);
    let at = previous.map_or_else(Instant::now, |previous| previous.at + Duration::from_secs(2));
    (Traffic::new(&facts, [end].into_iter(), at, previous), now_ms)
}

/// The round after one in which broker 1 has led, and has appended ten records.
fn then(topic: (&str, i32, Option<i64>), brokers: &[Broker]) -> Traffic {
    let first = look(("a", 1, Some(10)), &[(1, 1, Some(10)), (2, 2, Some(0))], None);
    let (traffic, of_topic) = (&first.0, &first.0.topics["t"]);
    let all = [traffic.total, traffic.of_broker(1), of_topic.rates, of_topic.read_rates];
    assert_eq!(all, [UNKNOWN; 4]);
    look(topic, brokers, Some(&first)).0
}

#[test]
fn a_rate_needs_two_looks_at_the_same_topic() {
    let brokers = [(1, 1, Some(30)), (2, 2, Some(0))];
    let same = then(("a", 1, Some(30)), &brokers);
    assert_eq!([same.total, same.of_broker(1), same.of_broker(2)], [10.0, 10.0, 0.0].map(rates));
    assert_eq!(same.topics["t"].read_rates, rates(30.0));
    assert_eq!(same.partition("t", 0).unwrap().record_rate, Some(10.0));
    assert_eq!(then(("recreated", 1, Some(30)), &brokers).total, UNKNOWN);
}

#[test]
fn rates_outlast_a_new_leader_on_a_new_broker_and_offsets_that_cannot_be_read() {
    let moved = then(("a", 3, None), &[(1, 1, Some(14)), (2, 2, None), (3, 3, Some(16))]);
    assert_eq!([moved.total, moved.of_broker(1), moved.of_broker(3)], [10.0, 2.0, 8.0].map(rates));
    assert_eq!(moved.of_broker(2), UNKNOWN);
    assert_eq!(moved.partition("t", 0).unwrap().record_rate, None);
}

#[test]
fn the_traffic_of_a_leader_that_is_silent_has_restarted_or_has_lost_its_replica_is_unknown() {
    for old_leader in [(1, 1, None), (1, 7, Some(12)), (1, 1, Some(0))] {
        let brokers = [old_leader, (2, 2, Some(4))];
        let traffic = then(("a", 2, None), &brokers);
        let all = [traffic.total, traffic.of_broker(1), traffic.topics["t"].read_rates];
        assert_eq!(all, [UNKNOWN; 3], "{old_leader:?}");
        let by_offsets = Rates { records: Some(10.0), bytes: None };
        assert_eq!(then(("a", 2, Some(30)), &brokers).total, by_offsets);
        let idle = then(("a", 2, Some(10)), &[old_leader, (2, 2, Some(0))]);
        assert_eq!(idle.total, rates(0.0));
    }
}

#[test]
fn a_log_that_shrinks_has_no_negative_rate() {
    let traffic = then(("a", 1, Some(4)), &[(1, 1, Some(10))]);
    assert_eq!(traffic.total, rates(0.0));
    assert_eq!(traffic.partition("t", 0).unwrap().record_rate, Some(0.0));
}
