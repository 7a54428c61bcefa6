//! What a sweep deletes, and what it must leave.

use std::sync::atomic::Ordering;

use thalweg_archive_core::layout::partition_folder;

use super::*;
use crate::sweep::Swept;
use crate::{Error, shelf};

/// A day later, a backup, and a sweep that finds nothing wrong.
async fn age(world: &World, site: &Site) {
    world.clock.advance_ms(DAY_MS + 1);
    site.back_up().await;
    assert_eq!(site.backups.sweep().await, Swept::default());
}

async fn release(site: &Site, holder: ClusterId) -> Result<(), Error> {
    let request = proto::ReleaseHoldRequest { cluster_id: holder.to_string() };
    site.backups.release_hold(request).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn garbage_goes_with_the_last_backup_that_reaches_it() {
    let world = World::new();
    let mut site = world.source().await;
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
    site.prepare("orders", 30).await;
    let mut expected = world.objects("/topics/").await;

    world.clock.advance_ms(DAY_MS);
    assert_eq!(site.backups.sweep().await, Swept::default());
    assert_eq!(
        (site.shelved().await, world.objects("/topics/").await),
        (vec![1, 2], expected.clone())
    );

    world.clock.advance_ms(1);
    assert_eq!(site.backups.sweep().await, Swept::default());
    expected.retain(|path| *path != first);
    assert_eq!((site.shelved().await, world.objects("/topics/").await), (vec![2], expected));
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
    assert_eq!(site.shelved().await, [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_where_a_backup_or_a_manifest_cannot_be_read() {
    for (part, index) in [("/backups/", 0), (".manifest", 1)] {
        let world = World::new();
        let mut site = world.source().await;
        site.upload("orders", 20).await;
        site.back_up().await;
        world.bucket.put(&world.objects(part).await[index], vec!["x".into()]).await.unwrap();
        let before = world.objects("/topics/").await;
        assert_eq!(site.backups.sweep().await.problems.len(), 1);
        assert_eq!(world.objects("/topics/").await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_object_is_reported() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let missing = world.objects(".records").await;
    world.bucket.delete(&missing[0]).await.unwrap();
    assert_eq!(site.backups.sweep().await, Swept { missing_count: 1, missing, problems: vec![] });
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_is_kept_for_a_day_and_then_forgotten() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let topic_id = site.partition_id("orders").topic_id;
    site.nodes.apply(vec![Record::TopicDeleted { topic_id }]);
    site.back_up().await;
    site.backups.sweep().await;
    assert_eq!((world.objects("/topics/").await.len(), site.image().archives().count()), (2, 1));
    age(&world, &site).await;
    assert_eq!((world.objects("/topics/").await.len(), site.image().archives().count()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_restore_stops_the_sweeps_of_its_source_until_it_is_released() {
    let world = World::new();
    let (mut source, drill) = (world.source().await, world.site(2));
    source.back_up().await;
    drill.restore(&source).await.unwrap();
    source.upload("orders", 20).await;
    age(&world, &source).await;
    assert_eq!((source.shelved().await, world.objects(".manifest").await.len()), (vec![1, 2], 2));
    assert_eq!(
        source.backups.describe_bucket().await.backups.unwrap().holds,
        [drill.id.to_string()]
    );

    assert!(matches!(release(&drill, drill.id).await, Err(Error::NoHold(_))));
    release(&source, drill.id).await.unwrap();
    source.backups.sweep().await;
    assert_eq!((source.shelved().await, world.objects(".manifest").await.len()), (vec![2], 1));
}

#[tokio::test(start_paused = true)]
async fn a_clone_is_told_from_a_backup_that_landed_late() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    site.nodes.change(BackupChange::Begin { random: 9, at: Timestamp(0) }).await.unwrap();
    site.back_up().await;
    let land = async |number| {
        let path = shelf::path(site.id, BackupName { number, random: 9 });
        world.bucket.put(&path, Vec::new()).await.unwrap();
        site.backups.sweep().await;
        site.backups.own_holds().await.unwrap()
    };
    assert_eq!(land(2).await, [""; 0]);
    for number in [3, 4] {
        assert_eq!(land(number).await, [site.id.to_string()]);
        release(&site, site.id).await.unwrap();
        assert_eq!(site.shelved().await, [1, 2, 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_adopted_source_is_swept_once_it_is_silent_and_nobody_else_holds_it() {
    let world = World::new();
    let (mut source, heir, drill) = (world.source().await, world.site(2), world.site(3));
    let needed = world.objects("/topics/").await;
    source.back_up().await;
    let request = proto::AdoptSourceRequest { cluster_id: source.id.to_string() };
    assert!(matches!(heir.backups.adopt_source(request.clone()).await, Err(Error::NotSource(_))));
    heir.restore(&source).await.unwrap();
    drill.restore(&source).await.unwrap();
    source.upload("orders", 20).await;
    let all = world.objects("/topics/").await;
    age(&world, &heir).await;
    assert_eq!(world.objects("/topics/").await, all);

    heir.backups.adopt_source(request).await.unwrap();
    age(&world, &heir).await;
    assert_eq!(world.objects("/topics/").await, all);

    release(&heir, drill.id).await.unwrap();
    world.clock.advance_ms(1);
    source.back_up().await;
    assert_eq!(heir.backups.sweep().await.problems, [Error::SourceRuns(source.id).to_string()]);
    assert_eq!(world.objects("/topics/").await, all);

    age(&world, &heir).await;
    assert_eq!((world.objects("/topics/").await, source.shelved().await), (needed, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_lands_again_after_its_sweep_is_not_restored() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let path = world.objects("/backups/").await.remove(0);
    let bytes = world.bucket.get(&path).await.unwrap();
    age(&world, &site).await;
    age(&world, &site).await;
    assert_eq!(world.objects("/floors/").await, [format!("{}/floors/3", site.id)]);
    world.bucket.put(&path, vec![bytes]).await.unwrap();
    let choice = Some(proto::restore_cluster_request::Choice::Number(1));
    let request =
        proto::RestoreClusterRequest { cluster_id: site.id.to_string(), choice, execute: true };
    assert!(matches!(world.site(2).backups.restore_cluster(request).await, Err(Error::Swept(1))));
}
