//! Damage that is found while a replica is served (D3).

use std::os::unix::fs::FileExt;

use thalweg_storage::Chunk;
use thalweg_types::Offset;

use crate::produce;
use crate::rig::{Rig, batches_of};

/// Overwrites a few bytes of the first segment. Waits until its first batch has left memory, or else it would be repaired from there.
async fn damage(rig: &Rig, number: usize, position: u64) {
    scrub(rig, number).await;
    let (log, filler) = (rig.log(number, "orders"), format!("filler-{number}"));
    rig.create(&filler, &[number], 1).await;
    while let Chunk::Tail(_) =
        log.read(Offset(0), log.offsets().log_end(), 1, true).unwrap().chunks[0]
    {
        rig.produce(&filler, &vec![7; 512 << 10]).await;
    }
    let segment = rig.place(number).join("orders-0").join("00000000000000000000.log");
    let file = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    file.write_all_at(b"damage", position).unwrap();
    file.sync_all().unwrap();
}

async fn scrub(rig: &Rig, number: usize) {
    let log = rig.log(number, "orders");
    log.request_scrub();
    rig.until("the log is scrubbed", || log.unscrubbed_bytes().is_none()).await;
}

fn is_whole(rig: &Rig, number: usize) -> bool {
    rig.log(number, "orders").damaged_ranges().is_empty()
}

fn has_set_aside(rig: &Rig, number: usize) -> bool {
    let mut entries = std::fs::read_dir(rig.place(number)).unwrap();
    entries.any(|entry| entry.unwrap().file_name().to_string_lossy().ends_with("-stray"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_repairs_what_it_cannot_read_for_a_follower_and_goes_on_leading() {
    let mut rig = Rig::new(3).await;
    rig.create("orders", &[1, 2, 3], 2).await;
    rig.kill(3).await;
    rig.in_sync("orders", 2).await;
    // More than the tail holds, so the first batches are read from disk.
    let value = vec![7; 512 << 10];
    for _ in 0..50 {
        rig.produce("orders", &value).await;
    }
    damage(&rig, 1, 1 << 20).await;

    rig.start(3).await;
    rig.in_sync("orders", 3).await;
    assert_eq!(rig.converged("orders", &[1, 2, 3]).await.len(), 50);
    assert_eq!((rig.leader("orders"), has_set_aside(&rig, 1)), (Some(1), false));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_replica_in_sync_keeps_leading_until_a_damaged_one_returns_and_both_are_repaired()
{
    let mut rig = Rig::new(2).await;
    rig.create("orders", &[1, 2], 1).await;
    produce(&rig, "orders", 0..20).await;
    damage(&rig, 2, 1_000).await;
    rig.stop_one(2).await;
    damage(&rig, 1, 200).await;
    scrub(&rig, 1).await;
    produce(&rig, "orders", 20..25).await;
    assert!(!is_whole(&rig, 1));

    rig.start(2).await;
    rig.in_sync("orders", 2).await;
    scrub(&rig, 2).await;
    rig.until("both are repaired", || is_whole(&rig, 1) && is_whole(&rig, 2)).await;
    assert_eq!(rig.converged("orders", &[1, 2]).await.len(), 25);
    assert!(!has_set_aside(&rig, 1) && !has_set_aside(&rig, 2));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_lost_a_tombstone_which_the_other_has_erased_is_copied_again() {
    for (damaged, whole) in [(1, 2), (2, 1)] {
        let rig = Rig::new(2).await;
        rig.configure_all("log.cleanup.policy", "compact").await;
        rig.configure_all("log.cleaner.delete.retention.ms", "0").await;
        rig.create("orders", &[1, 2], 1).await;
        for value in ["gone", "-gone", "kept"] {
            rig.produce("orders", value.as_bytes()).await;
        }
        let first_bytes = rig.converged("orders", &[1, 2]).await[0].len() as u64;
        let log = rig.log(whole, "orders");
        log.request_compaction();
        rig.until("the tombstone is erased", || log.compaction().marks.erased_to == Offset(2))
            .await;

        damage(&rig, damaged, first_bytes + 30).await;
        scrub(&rig, damaged).await;

        rig.until("the damaged files are set aside", || has_set_aside(&rig, damaged)).await;
        rig.in_sync("orders", 2).await;
        assert_eq!(rig.leader("orders"), Some(whole));
        assert_eq!(batches_of(&rig.log(damaged, "orders")), batches_of(&log));
        assert_eq!(rig.log(damaged, "orders").compaction().marks, log.compaction().marks);
        rig.stop().await;
    }
}
