//! R15.1: reassignments and preferred elections leave no producer without an answer.

use std::cell::Cell;

use futures_util::future::join_all;

use crate::rig::Rig;
use crate::{Acknowledged, assert_has};

/// So many producers that some write is under way at nearly every moment.
const PRODUCERS: usize = 8;

/// Another leader; another follower; the leader replaced; a follower removed; one added; the leader removed.
const TARGETS: [&[usize]; 6] = [&[2, 1, 3], &[2, 1, 4], &[3, 1, 4], &[3, 1], &[3, 1, 2], &[1, 2]];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_beside_a_move_is_acknowledged_or_definitely_refused() {
    let rig = Rig::new(4).await;
    rig.create("orders", &[1, 2, 3], 2).await;
    let is_moving = Cell::new(true);
    let produce = async |producer| {
        let mut acknowledged = Acknowledged::new();
        while is_moving.get() {
            let value = format!("{producer} {}", acknowledged.len()).into_bytes();
            acknowledged.insert(rig.produce_surely(&value, "orders").await, value);
        }
        acknowledged
    };
    let moves = async {
        for replicas in TARGETS {
            rig.produce_surely(b"between moves", "orders").await;
            rig.move_to("orders", replicas).await;
        }
        is_moving.set(false);
    };
    let (each, ()) = tokio::join!(join_all((0..PRODUCERS).map(produce)), moves);

    let acknowledged: Acknowledged = each.into_iter().flatten().collect();
    let log = rig.converged("orders", &[1, 2]).await;
    assert_has(&log, &acknowledged);
    assert_eq!(log.len(), acknowledged.len() + TARGETS.len(), "nothing twice");
    rig.stop().await;
}
