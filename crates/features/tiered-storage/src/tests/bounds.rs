//! Memory and requests.

use thalweg_bucket::Operation;
use thalweg_tiered_storage_core::entry::Entry;
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_tiered_storage_core::manifest::Manifest;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_million_objects_need_a_small_manifest_and_no_more_than_the_cache() {
    const OBJECT_COUNT: i64 = 1_000_000;
    const BYTES_MAX: usize = 1 << 20;
    let mut leader = Leader::new(0);
    leader.tiered_storage = TieredStorage::new(leader.tiered_storage.bucket().clone(), BYTES_MAX);
    let (mut manifest, mut objects) =
        (Manifest { end: Offset(OBJECT_COUNT), ..Manifest::EMPTY }, Vec::new());
    for number in 0..OBJECT_COUNT {
        let (object, time) = (leader.names.take(), Timestamp(number));
        let (start, end) = (Offset(number), Offset(number + 1));
        objects.push(object);
        manifest.entries.push(Entry {
            object,
            start,
            end,
            bytes: 100,
            index_bytes: 100,
            max_timestamp: time,
            appended_at: time,
        });
        if manifest.entries.len() > Sizes::default().page_entries {
            let object = leader.names.take();
            let page =
                manifest.turn_page(Address { id: ID, object }, Sizes::default().page_entries);
            leader
                .tiered_storage
                .bucket()
                .put(&object_path(ID, object, Kind::Page), vec![page])
                .await
                .unwrap();
        }
    }
    assert!(manifest.memory_bytes() < 200 << 10, "{} bytes", manifest.memory_bytes());
    leader.remote_log = leader
        .tiered_storage
        .write_manifest(ID, RemoteLog::NONE, &mut leader.names, manifest)
        .await
        .unwrap();
    for number in (0..objects.len()).step_by(9_973) {
        // The objects do not exist, so the error shows which one was looked for.
        let error = leader.fetch(Offset(number as i64), 1).await.unwrap_err().to_string();
        assert!(error.contains(&objects[number].name.to_string()), "{error}");
        assert!(leader.tiered_storage.cache_bytes() <= BYTES_MAX);
    }
}

#[tokio::test(start_paused = true)]
async fn readers_share_their_loads_and_an_idle_leader_asks_for_nothing() {
    let mut leader = Leader::new(0);
    leader.append(40);
    leader.upload_all().await;
    let mut gets = Vec::new();
    for reader_count in [1, 8] {
        leader.fail_over();
        leader.faults.set(Some(Fault::Delay(std::time::Duration::from_millis(30))));
        let before = leader.faults.requests(Operation::Get);
        let readers = (0..reader_count).map(|_| leader.read(Offset::ZERO, 1 << 20));
        futures_util::future::join_all(readers).await;
        gets.push(leader.faults.requests(Operation::Get) - before);
    }
    assert_eq!(gets[0], gets[1]);
    let requests = |leader: &Leader| {
        [Operation::Put, Operation::Get, Operation::Exists].map(|it| leader.faults.requests(it))
    };
    let before = requests(&leader);
    leader.upload().await.unwrap();
    assert_eq!(requests(&leader), before);
}
