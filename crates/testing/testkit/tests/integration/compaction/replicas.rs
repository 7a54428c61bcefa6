//! A follower that was away while tombstones came and went.

use std::ops::Range;

use thalweg_record::BatchBuilder;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Folder, Operator as _, Shape, wait_repeatable, wait_until};
use thalweg_types::CompressionType;

use super::calls::{Leader, TOPIC, assert_same, live, record};
use crate::positions::Readers;

#[test]
fn deleted_keys_stay_deleted_when_a_follower_that_missed_their_tombstones_leads() {
    let Some(mut cluster) = Cluster::start("missed tombstones", &Shape::new(1, 3, 1)) else {
        return;
    };
    cluster.ok("config set cluster log.cleaner.backoff.ms=50");
    cluster.ok(&format!(
        "topic create {TOPIC} --replication-factor 3 --config cleanup.policy=compact \
         --config max.compaction.lag.ms=200 --config delete.retention.ms=500"
    ));
    let replicas = cluster.partition(TOPIC, 0)["replicas"].take();
    let ids = [0, 1, 2].map(|index| replicas[index].as_i64().unwrap());
    let [first, second, absent] = ids.map(|id| cluster.broker_with_id(id));
    let folder = |cluster: &Cluster, broker| {
        Folder::new(&cluster.data_directory(Party::Broker(broker)), TOPIC, 0)
    };
    let mut leader = Leader::at(cluster.kafka(first));
    let mut write = |keys: Range<u32>, value: Option<&str>| {
        let lines: Vec<_> =
            keys.map(|key| record(&key.to_string(), value.map(Vec::from))).collect();
        leader.produce(BatchBuilder::new(CompressionType::None), &lines).unwrap()
    };
    let mut written = write(0..100, Some("old"));
    folder(&cluster, absent).wait_clean_to(100);
    let readers = Readers::of_cluster(&cluster);
    let cursors = readers.cursors_at_end(TOPIC);

    assert!(cluster.terminate(Party::Broker(absent)).success());
    written.extend(write(90..100, Some("new")));
    written.extend(write(0..50, None));
    // The last record of a log stays, even if it is an expired tombstone.
    let last = written.last().unwrap().clone();
    for broker in [first, second] {
        wait_until("the tombstones are erased", || folder(&cluster, broker).erased_to() >= last.0);
    }
    cluster.restart(Party::Broker(absent));
    cluster.wait_in_sync(TOPIC, 0, 3);
    cluster.ok(&format!("cluster reassign {TOPIC}:0={},{},{} --wait", ids[2], ids[0], ids[1]));
    cluster.ok(&format!("cluster elect {TOPIC}:0"));

    wait_repeatable("the follower leads", || cluster.partition(TOPIC, 0)["leader"] == ids[2]);
    let mut expected = live(written);
    expected.push(last);
    let mut leader = Leader::at(cluster.kafka(absent));
    assert_eq!(leader.fetch(90, 1).0[0].0, 100, "the record behind a batch that lost its end");
    assert_same(&leader.read_all(), &expected, "the new leader's log");
    assert_eq!(cluster.json(&format!("consume {TOPIC}")).len(), expected.len());
    // This replica has never seen a tombstone erased.
    readers.assert_refuses(TOPIC, &cursors, "tombstone");
}
