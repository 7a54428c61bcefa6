//! BAL5: throttles bind the replicas that a move adds, and no others.

use std::time::{Duration, Instant};

use crate::produce;
use crate::rig::Rig;

/// Three megabytes.
async fn fill(rig: &Rig, topic: &str) {
    for number in 0..24 {
        rig.produce(topic, &vec![number; 128 << 10]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_replica_is_copied_no_faster_than_it_may_and_those_in_sync_do_not_wait() {
    let rig = Rig::new(3).await;
    rig.create("large", &[1, 2], 2).await;
    rig.create("quick", &[1, 2, 3], 3).await;
    fill(&rig, "large").await;
    // One megabyte passes at once, and the others take two seconds.
    rig.configure_all("leader.replication.throttled.rate", &(1 << 20).to_string()).await;
    let began = Instant::now();
    rig.begin_move("large", &[1, 2, 3]).await;
    produce(&rig, "quick", 0..5).await;
    rig.in_sync("large", 3).await;
    let took = began.elapsed();
    assert!(took > Duration::from_millis(1_500), "it was not held back: {took:?}");
    rig.converged("large", &[1, 2, 3]).await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_returning_broker_catches_up_while_the_throttles_stop_a_move_to_it() {
    const RATES: [&str; 2] =
        ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
    let mut rig = Rig::new(3).await;
    rig.create("kept", &[1, 2, 3], 2).await;
    rig.create("moved", &[1, 2], 2).await;
    produce(&rig, "moved", 0..5).await;
    for name in RATES {
        rig.configure_all(name, "0").await;
    }
    rig.begin_move("moved", &[1, 2, 3]).await;
    rig.stop_one(3).await;
    rig.in_sync("kept", 2).await;
    fill(&rig, "kept").await;

    rig.start(3).await;
    rig.in_sync("kept", 3).await;
    for name in RATES {
        produce(&rig, "kept", 0..5).await;
        produce(&rig, "moved", 0..5).await;
        assert_eq!(rig.log(3, "moved").size_bytes(), 0);
        rig.configure_all(name, "1000000").await;
    }
    rig.in_sync("moved", 3).await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttle_holds_back_a_partition_that_fits_into_one_part() {
    let rig = Rig::new(2).await;
    rig.create("small", &[1], 1).await;
    produce(&rig, "small", 0..2).await;
    rig.configure_all("leader.replication.throttled.rate", "1").await;
    rig.begin_move("small", &[1, 2]).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(rig.log(2, "small").size_bytes(), 0);
    rig.configure_all("leader.replication.throttled.rate", "1000000").await;
    rig.in_sync("small", 2).await;
    rig.stop().await;
}
