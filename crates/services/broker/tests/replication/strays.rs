//! What a broker reports of its replicas, and what becomes of those that were replaced while it was down.

use thalweg_proto::internal::controller::v1 as proto;

use crate::rig::{Rig, node_id};
use crate::{Acknowledged, assert_has, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_counts_the_traffic_of_its_own_clients() {
    let rig = Rig::new(2).await;
    rig.create("orders", &[1, 2], 2).await;
    produce(&rig, "orders", 0..5).await;
    rig.converged("orders", &[1, 2]).await;
    for _ in 0..2 {
        rig.fetch(2, rig.reading(2, "orders", 0, true)).await.unwrap();
    }
    let size = rig.log(1, "orders").size_bytes();
    for (number, expected) in [(1, (size, size, 0)), (2, (size, 0, 2 * size))] {
        let (_, usage) = rig.nodes[&number].broker.storage_report(true).await.replicas[0];
        assert_eq!((usage.size_bytes, usage.bytes_in, usage.bytes_out), expected);
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_broker_takes_the_same_partition_again_and_again_and_deletes_its_strays() {
    let mut rig = Rig::new(3).await;
    rig.create("orders", &[1, 3], 2).await;
    let (id, mut acknowledged) = (node_id(&rig, 3), Acknowledged::new());
    for round in 1..=3 {
        acknowledged.extend(produce(&rig, "orders", 0..5).await);
        rig.stop_one(3).await;
        rig.move_to("orders", &[1, 2]).await;
        rig.until("fenced", || !rig.image().is_live(id)).await;
        let request = proto::UnregisterNodeRequest { node_id: id.0, disk_gone: false };
        rig.controller_client().unregister_node(request).await.unwrap();
        acknowledged.extend(produce(&rig, "orders", 5..10).await);

        rig.start(3).await;
        let report = rig.nodes[&3].broker.storage_report(true).await;
        assert!(
            report.stray_count == round && report.stray_bytes > 0 && report.replicas.is_empty()
        );
        rig.move_to("orders", &[1, 3]).await;
    }
    rig.configure_all("thalweg.delete.grace.ms", "0").await;
    let metrics = || rig.nodes[&3].registry.encode().unwrap();
    rig.until("deleted", || metrics().contains("broker_stray_replicas 0\n")).await;

    rig.kill(3).await;
    rig.start(3).await;
    assert_has(&rig.converged("orders", &[1, 3]).await, &acknowledged);
    rig.stop().await;
}
