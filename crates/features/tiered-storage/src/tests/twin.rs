//! Whatever happens to the bucket and the leader, the remote log reads like the log that it was made from.

use thalweg_record::{Batches, DecompressLimits, records};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_remote_log_reads_like_its_twin() {
    for seed in seeds() {
        let mut leader = Leader::new(seed);
        for _ in 0..60 {
            leader.draw_fault();
            leader.append(6);
            match leader.random.random_range(0..12) {
                0 => leader.fail_over(),
                1 => leader.collect_garbage().await,
                2 => {
                    leader.remote_log.start =
                        leader.log.last_stable().min(Offset(leader.remote_log.start.0 + 9))
                }
                3 => leader.retention.bytes = leader.random.random_bool(0.5).then_some(15_000),
                4..8 => check_one_fetch(&mut leader).await,
                // A pass that fails leaves only garbage.
                _ => drop(leader.upload().await),
            }
        }
        leader.upload_all().await;
        leader.collect_garbage().await;
        let RemoteLog { start, end, .. } = leader.remote_log;
        let expected = leader.log.read(start..end);
        assert!(expected.len() > 100, "seed {seed}");
        for bytes_max in [1, 500, 1 << 20] {
            assert_eq!(leader.read(start, bytes_max).await, expected, "seed {seed}");
        }
        check_times(&leader, seed).await;
    }
}

/// O8: it may fail, but neither skips nor gives other records.
async fn check_one_fetch(leader: &mut Leader) {
    if leader.remote_log.has_records() {
        let from =
            Offset(leader.random.random_range(leader.remote_log.start.0..leader.remote_log.end.0));
        if let Ok(slice) = leader.fetch(from, 400).await {
            let found = log::committed(&slice.batches, &slice.aborted, from);
            assert_eq!(found, leader.log.read(from..slice.next_offset));
        }
    }
}

/// Markers and aborted records count too, as in Kafka.
async fn check_times(leader: &Leader, seed: u64) {
    let (tiered_storage, remote_log, mut times) =
        (&leader.tiered_storage, &leader.remote_log, Vec::new());
    for (_, batch) in leader.log.batches.iter().flat_map(|it| Batches::new(it)).flatten() {
        let all = records(batch, &DecompressLimits::default()).unwrap();
        times.extend(all.iter().flatten().map(|it| (it.offset, it.timestamp)));
    }
    times.retain(|(offset, _)| *offset >= remote_log.start);
    let largest = times.iter().map(|(_, time)| *time).max().unwrap();
    let first_from = |at| times.iter().copied().find(|(_, time)| *time >= at);
    for at in (0..largest.0 + 40).step_by(37).map(Timestamp) {
        let found = tiered_storage.offset_for_timestamp(ID, remote_log, at).await.unwrap();
        assert_eq!(found.map(|it| (it.offset, it.timestamp)), first_from(at), "seed {seed}");
    }
    let found = tiered_storage.max_timestamp(ID, remote_log).await.unwrap();
    assert_eq!(found.map(|it| (it.offset, it.timestamp)), first_from(largest), "seed {seed}");
}

#[tokio::test(start_paused = true)]
async fn every_damaged_byte_of_every_object_is_an_error() {
    use futures_util::TryStreamExt as _;
    let mut leader = Leader::new(1);
    for _ in 0..4 {
        leader.append(1);
        leader.upload_all().await;
    }
    leader.collect_garbage().await;
    let bucket = leader.tiered_storage.bucket().clone();
    let objects: Vec<_> = bucket.list("").try_collect().await.unwrap();
    assert_eq!(objects.len(), 4 + 1 + 1, "records, a page and the manifest");
    for path in objects.into_iter().map(|it| it.name) {
        let whole = bucket.get(&path).await.unwrap();
        for position in 0..whole.len() {
            let mut damaged = whole.to_vec();
            damaged[position] ^= 0x10;
            bucket.put(&path, vec![damaged.into()]).await.unwrap();
            leader.fail_over();
            let mut from = Offset::ZERO;
            let error = loop {
                match leader.fetch(from, 1).await {
                    Ok(slice) => from = slice.next_offset,
                    Err(error) => break error.to_string(),
                }
            };
            assert!(error.contains(&path), "{path} at {position}: {error}");
        }
        bucket.put(&path, vec![whole]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_cluster_that_wrote_them_takes_over_producers() {
    let mut leader = Leader::new(1);
    leader.append(20);
    leader.upload_all().await;
    let heir = ClusterId(Uuid::from_bytes([3; 16]));
    let count = async |leader: &Leader, cluster| {
        leader
            .tiered_storage
            .producers(cluster, ID, &leader.remote_log)
            .await
            .unwrap()
            .iter()
            .count()
    };
    assert_eq!((count(&leader, CLUSTER).await, count(&leader, heir).await), (2, 0));
    leader.names = Names::new(heir, LeaderEpoch(1), 7);
    leader.log.write(0, None);
    leader.upload_all().await;
    assert_eq!(count(&leader, heir).await, 0);
}
