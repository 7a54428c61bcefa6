//! C2 and C10: empty disks are let in without ever standing for the old ones, and a survivor can become the quorum.

use thalweg_env::{Random as _, SeededRandom};
use thalweg_raft::{ForceError, Leadership};

use super::members::{Cluster, ELECTION, PATIENCE};

async fn wipe(cluster: &mut Cluster, id: u64, seed: u64) {
    cluster.crash(id).await;
    cluster.new_place(id, seed);
    cluster.start(id).await.unwrap();
}

async fn expect_no_quorum(cluster: &mut Cluster) {
    tokio::time::sleep(ELECTION * 6).await;
    assert!(!cluster.try_propose().await, "there is a quorum");
    assert!(cluster.leader_now().is_none_or(|id| !cluster.quorum(id).is_confirmed()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_disk_makes_no_majority_and_no_second_cluster_but_is_let_in_by_a_quorum() {
    let mut cluster = Cluster::formed(32, 1..=3).await;
    cluster.propose(5).await;
    cluster.crash(3).await;
    // The lowest id is the one that makes a cluster.
    wipe(&mut cluster, 1, 999).await;

    expect_no_quorum(&mut cluster).await;
    assert!(!cluster.quorum(1).identify().await.unwrap().initialised, "a wiped disk took part");
    assert_eq!(*cluster.quorum(1).leadership().borrow(), Leadership::Undecided);

    cluster.start(3).await.unwrap();
    cluster.whole().await;
    cluster.crash(2).await;
    cluster.settle().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_disk_is_replaced_in_turn_while_members_lose_power() {
    let random = SeededRandom::new(34);
    let mut cluster = Cluster::formed(34, 1..=3).await;
    for round in 0..6 {
        cluster.propose(25).await;
        wipe(&mut cluster, 1 + round % 3, 100 + round).await;
        tokio::time::sleep(ELECTION * u32::try_from(random.below(5)).unwrap()).await;
        let unlucky = 1 + random.below(3);
        cluster.crash(unlucky).await;
        cluster.start(unlucky).await.unwrap();
        cluster.whole().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_survivor_without_a_majority_is_forced_and_empty_disks_then_join_it() {
    let mut cluster = Cluster::formed(35, 1..=3).await;
    cluster.propose(70).await;
    cluster.settle().await;
    cluster.crash(3).await;
    cluster.propose(1).await;
    let refused = cluster.force(3).await;
    assert!(
        matches!(refused, Err(ForceError::HasQuorum { .. } | ForceError::HasMajority { .. })),
        "{refused:?}"
    );
    cluster.start(3).await.unwrap();
    cluster.settle().await;

    for id in [1, 2] {
        cluster.crash(id).await;
        cluster.new_place(id, 998);
    }
    let refused = cluster.force(1).await;
    assert!(matches!(refused, Err(ForceError::Empty)), "{refused:?}");
    cluster.start(1).await.unwrap();
    cluster.start(2).await.unwrap();
    expect_no_quorum(&mut cluster).await;

    let count = cluster.acknowledged_count();
    cluster.crash(3).await;
    cluster.force(3).await.unwrap();
    assert_eq!(cluster.acknowledged_count(), count);
    cluster.crash(3).await;
    cluster.start(3).await.unwrap();
    cluster.whole().await;
    cluster.crash(3).await;
    cluster.settle().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_voters_that_return_with_their_disks_form_no_second_quorum() {
    let mut cluster = Cluster::formed(36, 1..=3).await;
    for id in 1..=3 {
        cluster.crash(id).await;
    }
    cluster.force(3).await.unwrap();
    cluster.start(3).await.unwrap();
    cluster.propose(5).await;
    // A second quorum would apply other facts at the same indexes, which ends the test.
    cluster.start(1).await.unwrap();
    cluster.start(2).await.unwrap();
    tokio::time::timeout(PATIENCE, cluster.whole()).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nor_do_they_after_empty_disks_have_taken_their_places() {
    let mut cluster = Cluster::formed(37, 1..=3).await;
    for id in 1..=3 {
        cluster.crash(id).await;
    }
    let former = [1, 2].map(|id| (id, cluster.places.remove(&id).unwrap()));
    cluster.force(3).await.unwrap();
    cluster.start(3).await.unwrap();
    for id in [1, 2] {
        cluster.new_place(id, 997);
        cluster.start(id).await.unwrap();
    }
    cluster.whole().await;

    for id in [1, 2] {
        cluster.crash(id).await;
    }
    for (id, place) in former {
        cluster.places.insert(id, place);
        cluster.start(id).await.unwrap();
    }
    expect_no_quorum(&mut cluster).await;
    cluster.stop().await;
}
