//! Merging, copying and trimming change no record, and a slow partition is read at the rate of the network.

use std::time::Duration;

use thalweg_bucket::Operation;
use tokio::time::Instant;

use super::*;

const ROUND_TRIP: Duration = Duration::from_millis(30);

fn leader_with(seed: u64, sizes: Sizes) -> Leader {
    let mut leader = Leader::new(seed);
    leader.tiered_storage =
        TieredStorage::with_sizes(leader.tiered_storage.bucket().clone(), 64 << 20, sizes);
    leader
}

/// How many round trips a new leader takes to serve the whole remote log.
async fn round_trips(leader: &mut Leader) -> u128 {
    leader.fail_over();
    leader.faults.set(Some(Fault::Delay(ROUND_TRIP)));
    let began = Instant::now();
    assert_eq!(
        leader.read(Offset::ZERO, 1 << 20).await,
        leader.log.read(Offset::ZERO..leader.remote_log.end)
    );
    leader.faults.set(None);
    began.elapsed().as_millis() / ROUND_TRIP.as_millis()
}

#[tokio::test(start_paused = true)]
async fn whatever_is_rewritten_the_remote_log_reads_like_its_twin() {
    for seed in seeds() {
        let mut leader =
            leader_with(seed, Sizes { object_bytes: 48_000, page_entries: 20, ..SIZES });
        for step in 0..80_u8 {
            leader.draw_fault();
            leader.append(1);
            drop(leader.upload().await);
            match leader.random.random_range(0..12) {
                0 => leader.fail_over(),
                1 => {
                    leader.names =
                        Names::new(ClusterId(Uuid::from_bytes([step; 16])), LeaderEpoch(0), 7);
                    leader.fail_over();
                }
                2 => {
                    leader.remote_log.start =
                        leader.remote_log.end.min(Offset(leader.remote_log.start.0 + 3))
                }
                3 => {
                    let trimmed =
                        leader.tiered_storage.trim(ID, &leader.remote_log, &mut leader.names).await;
                    leader.commit(trimmed.unwrap_or(None));
                }
                4 => leader.collect_garbage().await,
                _ => drop(leader.rewrite_next().await),
            }
        }
        leader.upload_all().await;
        leader.rewrite_next().await.unwrap();
        leader.collect_garbage().await;
        let RemoteLog { start, end, .. } = leader.remote_log;
        assert_eq!(leader.read(start, 500).await, leader.log.read(start..end), "seed {seed}");
        let object_list = leader.tiered_storage.list_objects(ID, &leader.remote_log).await.unwrap();
        let live = object_list.manifest.entries.iter().filter(|entry| entry.end > start);
        assert!(
            live.clone().all(|entry| entry.object.cluster == leader.names.cluster()),
            "seed {seed}"
        );
        assert!(live.count() < 25, "seed {seed}");
    }
}

/// A day has 288 backups. `THALWEG_TIERED_DAYS=365` makes it a year.
#[tokio::test(start_paused = true)]
async fn small_objects_are_read_side_by_side_and_merged_with_few_requests() {
    let days: u64 = std::env::var("THALWEG_TIERED_DAYS").map_or(1, |it| it.parse().unwrap());
    let (mut leader, mut pass_count) = (leader_with(0, Sizes::default()), 0);
    let slow_day = async |leader: &mut Leader, merges: bool| {
        for _ in 0..288 {
            leader.log.write(0, None);
            leader.upload_all().await;
            if merges {
                leader.rewrite_next().await.unwrap();
            }
        }
    };
    slow_day(&mut leader, false).await;
    let apart = round_trips(&mut leader).await;
    assert!(apart < 40, "288 objects took {apart} round trips");

    let requests = |leader: &Leader| {
        [Operation::Put, Operation::Get, Operation::Exists].map(|it| leader.faults.requests(it))
    };
    leader.rewrite_next().await.unwrap();
    let before = requests(&leader);
    for _ in 0..days {
        slow_day(&mut leader, true).await;
        leader.collect_garbage().await;
        pass_count += 288;
    }
    let [puts, gets, looks] =
        [0, 1, 2].map(|at| (requests(&leader)[at] - before[at]) as f64 / f64::from(pass_count));
    let merged = round_trips(&mut leader).await;
    println!(
        "each upload: {puts:.2} PUTs, {gets:.2} GETs, {looks:.2} HEADs; {} bytes in {merged} round trips",
        leader.remote_log.bytes
    );
    assert!(puts < 2.2 && gets < 1.2 && looks < 1.1);
    assert!(merged < 12 + u128::from(leader.remote_log.bytes >> 21), "{merged} round trips");
}
