//! O10: a compacted remote log gives the table of its twin, and in the end nothing else.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, Plant};
use thalweg_tiered_storage_core::replica::read_locally_from;

use super::*;

/// The last record of each key that is not deleted.
fn table(reads: Vec<Read>) -> Vec<Read> {
    let last: BTreeMap<_, _> = reads.into_iter().map(|read| (read.key, read)).collect();
    let mut table: Vec<_> = last.into_values().filter(|read| read.value.is_some()).collect();
    table.sort_by_key(|read| read.offset);
    table
}

#[tokio::test(start_paused = true)]
async fn the_table_is_right_after_every_step() {
    for seed in seeds() {
        let mut leader = Leader::new(seed);
        // The smallest map has one slot in use for each shard, so rounds end inside batches.
        let map_bytes = if seed % 2 == 0 { 0 } else { 1 << 20 };
        leader.append(120);
        leader.upload_all().await;
        for step in 0..120 {
            leader.draw_fault();
            leader.now.0 += DELETE_RETENTION_MS / 20;
            leader.append(1);
            match leader.random.random_range(0..40) {
                0 => leader.fail_over(),
                1 => leader.collect_garbage().await,
                2 => leader.remote_log.start.0 += 5,
                3..12 => drop(leader.upload().await),
                _ => drop(leader.compact(map_bytes).await),
            }
            leader.faults.set(None);
            let RemoteLog { start, end, .. } = leader.remote_log;
            if step % 4 == 0 {
                let found = table(leader.read(start, 600).await);
                assert_eq!(found, table(leader.log.read(start..end)), "seed {seed}, step {step}");
            }
        }
        leader.upload_all().await;
        leader.log.write(0, Some(b"last"));
        leader.upload_all().await;
        for _ in 0..2 {
            leader.compact_all().await;
            leader.now.0 += DELETE_RETENTION_MS;
        }
        leader.collect_garbage().await;
        let RemoteLog { start, end, cleaned_end, bytes, .. } = leader.remote_log;
        let expected = table(leader.log.read(start..end));
        assert_eq!(
            (leader.read(start, 1).await, cleaned_end),
            (expected.clone(), end),
            "seed {seed}"
        );
        assert!(bytes < 200 * expected.len() as u64, "seed {seed}: {bytes} bytes are left");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_for_its_retention_and_a_clean_remote_log_is_left_alone() {
    let mut leader = Leader::new(0);
    for (key, value) in [(1, Some(&b"old"[..])), (1, None), (2, Some(b"last"))] {
        leader.log.write(key, value);
    }
    leader.upload_all().await;
    for (now, offsets, rewrite_count, erased_to) in
        [(0, &[1, 2][..], 1, 0), (999, &[1, 2], 1, 0), (1_000, &[2], 2, 2), (9_000, &[2], 2, 2)]
    {
        leader.now = Timestamp(now);
        leader.compact_all().await;
        let found: Vec<_> =
            leader.read(Offset::ZERO, 1).await.iter().map(|it| it.offset.0).collect();
        assert_eq!(
            (&found[..], leader.remote_log.rewrite_count),
            (offsets, rewrite_count),
            "at {now}"
        );
        let fact = leader.remote_log;
        assert_eq!((fact.clean_to, fact.erased_to), (Offset(3), Offset(erased_to)), "at {now}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_leader_epoch_ends_where_it_did_before_its_records_were_compacted() {
    for seed in seeds() {
        let (mut leader, mut ends) = (Leader::new(seed), Vec::new());
        // Only the odd epochs have records.
        for _ in 0..6 {
            leader.fail_over();
            let count = leader.random.random_range(1..30);
            leader.append(count);
            leader.log.write(0, Some(b"last"));
            leader.upload_all().await;
            ends.push((leader.log.epoch, leader.remote_log.end));
            leader.fail_over();
        }
        for start in [Offset::ZERO, ends[1].1] {
            leader.remote_log.start = start;
            for epoch in (0..13).map(LeaderEpoch) {
                let floor = ends.iter().rfind(|it| it.0 <= epoch && it.1 > start);
                let found = leader.tiered_storage.epoch_end(ID, &leader.remote_log, epoch).await;
                let found = found.map(|it| (it.epoch, it.end_offset)).unwrap();
                assert_eq!(found, floor.copied().unwrap_or((epoch, start)), "seed {seed}");
            }
            leader.compact_all().await;
        }
    }
}

/// A reader takes one record from a replica that still has its whole log. Then that replica drops what is clean.
async fn keys_of_a_reader() -> Vec<u8> {
    let mut leader = Leader::new(0);
    for (key, value) in [(1, Some(&b"deleted"[..])), (1, None), (2, Some(b"last"))] {
        leader.log.write(key, value);
    }
    leader.upload_all().await;
    for _ in 0..2 {
        leader.compact_all().await;
        leader.now.0 += DELETE_RETENTION_MS;
    }
    let mut reads = match read_locally_from(&leader.remote_log, Offset::ZERO) {
        Offset::ZERO => leader.log.read(Offset::ZERO..Offset(1)),
        _ => leader.read(Offset::ZERO, 1).await,
    };
    reads.extend(leader.read(Offset(reads[0].offset.0 + 1), 1).await);
    table(reads).iter().map(|read| read.key).collect()
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_does_not_come_back_from_a_local_log() {
    assert_eq!(keys_of_a_reader().await, [2]);
    let _planted = Plant::new(Mutant::M77);
    assert_eq!(keys_of_a_reader().await, [1, 2]);
}
