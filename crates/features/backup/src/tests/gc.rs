//! What garbage collection deletes, and what it must leave.

use thalweg_tiered_storage_core::layout::partition_folder;

use super::*;
use crate::catalogue;

/// A day later, a backup, and garbage collection that finds nothing wrong.
async fn age(world: &World, site: &Site) {
    world.clock.advance_ms(DAY_MS + 1);
    site.back_up().await;
    assert_eq!(site.backups.collect_garbage_and_verify().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn garbage_goes_with_the_last_backup_that_reaches_it() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let first = world.objects(".manifest").await.remove(0);
    let first_bytes = world.bucket.get(&first).await.unwrap().len() as u64;
    site.upload("orders", 20).await;
    site.back_up().await;
    let foreign = format!("{}/notes.txt", partition_folder(site.id, site.partition_id("orders")));
    let unknown = first.replace("/0/", "/1/");
    for path in [&foreign, &unknown] {
        world.bucket.put(path, Vec::new()).await.unwrap();
    }
    // The leader may still commit these.
    site.append("orders", 30);
    site.prepare("orders").await.unwrap();
    let mut expected = world.objects("/topics/").await;

    world.clock.advance_ms(DAY_MS);
    assert_eq!(site.backups.collect_garbage_and_verify().await, [""; 0]);
    assert_eq!(
        (site.backup_objects().await, world.objects("/topics/").await),
        (vec![1, 2], expected.clone())
    );

    world.clock.advance_ms(1);
    assert_eq!(site.backups.collect_garbage_and_verify().await, [""; 0]);
    expected.retain(|path| *path != first);
    assert_eq!((site.backup_objects().await, world.objects("/topics/").await), (vec![2], expected));
    assert_eq!(site.backups.garbage_bytes.load(Ordering::Relaxed), first_bytes);
}

#[tokio::test(start_paused = true)]
async fn the_newest_complete_backup_stays_however_old_it_is() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    site.back_up().await;
    site.state().down = ["groups"].into();
    age(&world, &site).await;
    assert_eq!(site.backup_objects().await, [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_where_a_backup_or_a_manifest_cannot_be_read() {
    for (part, index) in [("/backups/", 0), (".manifest", 1)] {
        let world = World::new();
        let site = world.source().await;
        site.upload("orders", 20).await;
        site.back_up().await;
        world.bucket.put(&world.objects(part).await[index], vec!["x".into()]).await.unwrap();
        let before = world.objects("/topics/").await;
        assert_eq!(site.backups.collect_garbage(0).await.len(), 1);
        assert_eq!(world.objects("/topics/").await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_is_kept_for_a_day_and_then_forgotten() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let topic_id = site.partition_id("orders").topic_id;
    site.nodes.apply(vec![Record::TopicDeleted { topic_id }]);
    site.back_up().await;
    site.backups.collect_garbage(0).await;
    assert_eq!((world.objects("/topics/").await.len(), site.image().remote_logs().count()), (2, 1));
    age(&world, &site).await;
    assert_eq!((world.objects("/topics/").await.len(), site.image().remote_logs().count()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_restore_stops_garbage_collection_of_its_source_until_it_is_released() {
    let world = World::new();
    let (source, drill) = (world.source().await, world.site(2));
    source.back_up().await;
    drill.restore(&source).await.unwrap();
    source.upload("orders", 20).await;
    age(&world, &source).await;
    assert_eq!(
        (source.backup_objects().await, world.objects(".manifest").await.len()),
        (vec![1, 2], 2)
    );
    assert_eq!(
        source.backups.describe_bucket().await.backups.unwrap().holds,
        [drill.id.to_string()]
    );

    assert!(matches!(drill.release(drill.id, true).await, Err(Error::NoHold(_))));
    assert!(matches!(source.release(drill.id, false).await, Err(Error::ReleaseLoses(_))));
    source.release(drill.id, true).await.unwrap();
    source.backups.collect_garbage(0).await;
    assert_eq!(
        (source.backup_objects().await, world.objects(".manifest").await.len()),
        (vec![2], 1)
    );
}

#[tokio::test(start_paused = true)]
async fn a_clone_is_told_from_a_backup_that_landed_late() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    site.nodes.change(BackupChange::Begin { random: 9, at: Timestamp(0) }).await.unwrap();
    site.back_up().await;
    let land = async |number| {
        let path = catalogue::path(site.id, BackupName { number, random: 9 });
        world.bucket.put(&path, Vec::new()).await.unwrap();
        site.backups.collect_garbage(0).await;
        site.backups.own_holds().await.unwrap()
    };
    assert_eq!(land(2).await, [""; 0]);
    for number in [3, 4] {
        assert_eq!(land(number).await, [site.id.to_string()]);
        let said = site.release(site.id, false).await.unwrap_err().to_string();
        assert!(said.contains(&format!("({number}-00000000")), "{said}");
        site.release(site.id, true).await.unwrap();
        assert_eq!(site.backup_objects().await, [1, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_copies_its_records_and_then_gives_its_hold_up() {
    let world = World::new();
    let (source, heir) = (world.source().await, world.site(2));
    source.back_up().await;
    heir.restore(&source).await.unwrap();
    let backups = Arc::clone(&heir.backups);
    tokio::spawn(async move { backups.run().await });
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!((heir.backup_objects().await, heir.status().await.holds_source), (vec![], true));
    assert!(matches!(heir.remove(source.id, true).await, Err(Error::StillNeeded(_))));

    heir.rewrite_next("orders", 10).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!((heir.backup_objects().await, world.objects("/holds/").await), (vec![1], vec![]));
    // A script that was written for release 0.3.0 releases a drill's hold.
    source.release(heir.id, false).await.unwrap();
    assert_eq!(heir.remove(source.id, true).await.unwrap().own_backup_count, 0);
    assert_eq!(heir.values().await, source.values().await);
}

#[tokio::test(start_paused = true)]
async fn only_a_removal_deletes_in_another_folder_and_only_where_nobody_else_needs_it() {
    let world = World::new();
    let (source, heir, drill) = (world.source().await, world.site(2), world.site(3));
    source.back_up().await;
    let request = proto::AdoptSourceRequest { cluster_id: source.id.to_string() };
    assert!(matches!(heir.backups.adopt_source(request.clone()).await, Err(Error::NotSource(_))));
    heir.restore(&source).await.unwrap();
    drill.restore(&source).await.unwrap();
    heir.backups.adopt_source(request).await.unwrap();
    age(&world, &heir).await;
    heir.rewrite_next("orders", 10).await.unwrap();
    heir.back_up().await;
    let folder = async || world.objects(&format!("{}/", source.id)).await;
    let all = folder().await;

    assert!(matches!(heir.remove(source.id, true).await, Err(Error::Held { .. })));
    heir.remove(drill.id, true).await.unwrap();
    let plan = heir.remove(source.id, false).await.unwrap();
    assert_eq!((plan.backup_count, plan.own_backup_count, plan.removed), (1, 1, false));
    assert_eq!(folder().await.len(), all.len() - 1);

    heir.remove(source.id, true).await.unwrap();
    assert_eq!((folder().await, heir.backup_objects().await), (vec![], vec![2, 3]));
    assert_eq!(heir.values().await, source.values().await);
    assert!(matches!(source.backups.take(PATIENCE).await, Err(Error::OtherBucket(_))));
}

#[tokio::test(start_paused = true)]
async fn a_removal_is_planned_whenever_garbage_collection_gives_up_the_backups_that_it_reads() {
    const REQUEST_TIME: Duration = Duration::from_millis(10);
    for head_start in 0..30 {
        let world = World::new();
        let (source, heir) = (world.source().await, world.site(2));
        source.back_up().await;
        heir.restore(&source).await.unwrap();
        heir.rewrite_next("orders", 10).await.unwrap();
        for _ in 0..16 {
            heir.back_up().await;
        }
        world.faults.set(Some(thalweg_bucket::Fault::Delay(REQUEST_TIME)));
        let removal = async {
            tokio::time::sleep(head_start * REQUEST_TIME).await;
            heir.remove(source.id, false).await
        };
        let (plan, problems) = tokio::join!(removal, heir.backups.collect_garbage(16));
        assert!(plan.is_ok() && problems.is_empty(), "{head_start}: {plan:?}, {problems:?}");
        assert_eq!(heir.backup_objects().await, [16]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_an_earlier_release_adopted_can_return_and_be_restored() {
    let world = World::new();
    let source = world.source().await;
    source.back_up().await;
    source.backups.raise_floor(source.id, u64::MAX).await.unwrap();
    world.site(2).restore(&source).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn erasing_leaves_no_deleted_value_and_names_the_folders_that_share_it() {
    let world = World::new();
    let (source, heir) = (world.source().await, world.site(2));
    source.back_up().await;
    heir.restore(&source).await.unwrap();
    heir.rewrite_next("orders", 10).await.unwrap();
    heir.back_up().await;
    let mut values = heir.values().await;
    heir.delete_records("orders", 4);
    heir.trim("orders").await.unwrap();
    let remainders = heir.backups.erase_backups().await.unwrap().remainders;
    let places = Vec::from_iter(remainders.into_iter().map(|it| it.place));
    assert_eq!(places, [format!("the bucket, in {}", source.id)]);

    let kept = values.split_off(&4);
    assert_eq!(heir.values().await, kept);
    for path in world.objects(&format!("{}/", heir.id)).await {
        let text = String::from_utf8_lossy(&world.bucket.get(&path).await.unwrap()).into_owned();
        assert!(values.values().all(|value| !text.contains(value)), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_lands_again_after_its_garbage_collection_is_not_restored() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let path = world.objects("/backups/").await.remove(0);
    let bytes = world.bucket.get(&path).await.unwrap();
    age(&world, &site).await;
    age(&world, &site).await;
    assert_eq!(world.objects("/floors/").await, [format!("{}/floors/3", site.id)]);
    world.bucket.put(&path, vec![bytes]).await.unwrap();
    let restored = world.site(2).restore_with(site.id, Some(Choice::Number(1)), true).await;
    assert!(matches!(restored, Err(Error::GarbageCollected(1))));
}

#[tokio::test(start_paused = true)]
async fn every_erasure_names_a_restored_cluster_and_no_stranger() {
    let world = World::new();
    let (source, heir, stranger) = (world.source().await, world.site(2), world.site(3));
    stranger.create("orders", true);
    stranger.upload("orders", 10).await;
    stranger.back_up().await;
    source.back_up().await;
    heir.restore(&source).await.unwrap();
    heir.rewrite_next("orders", 10).await.unwrap();
    heir.back_up().await;
    heir.backups.collect_garbage_and_verify().await;
    let topic_id = source.partition_id("orders").topic_id;
    source.nodes.apply(vec![Record::TopicDeleted { topic_id }]);
    for _ in 0..3 {
        let remainders = source.backups.erase_backups().await.unwrap().remainders;
        let places = Vec::from_iter(remainders.into_iter().map(|it| it.place));
        assert_eq!(places, [format!("the bucket, in {}", heir.id)]);
    }
    assert_eq!(world.objects(&format!("{}/topics", source.id)).await, [""; 0]);
}
