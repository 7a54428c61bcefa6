//! Objects that go missing or are damaged, and brokers with another bucket.

use thalweg_bucket::{Fault, Operation};

use super::broker::Values;
use super::*;

/// Offsets 0 to 29 in three objects, each with a backup.
async fn three_objects(world: &World) -> (Site, Vec<String>) {
    let site = world.source().await;
    for end in [20, 30] {
        site.back_up().await;
        site.upload("orders", end).await;
    }
    site.back_up().await;
    (site, world.objects(".records").await)
}

async fn states(site: &Site) -> Vec<bool> {
    site.listed(site.id).await.iter().map(|it| it.complete).collect()
}

fn offsets(losses: &[proto::Loss]) -> Vec<(&str, i64, i64)> {
    losses.iter().map(|it| (it.topic.as_str(), it.start_offset, it.end_offset)).collect()
}

impl World {
    pub(super) async fn damage(&self, path: &str, position: usize) {
        let mut bytes = self.bucket.get(path).await.unwrap().to_vec();
        let at = position % bytes.len();
        bytes[at] ^= 1;
        self.bucket.put(path, vec![bytes.into()]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_object_stays_on_the_disk_until_it_is_uploaded_again_as_it_was() {
    let world = World::new();
    let (site, paths) = three_objects(&world).await;
    let whole = world.bucket.get(&paths[1]).await.unwrap();
    world.bucket.delete(&paths[0]).await.unwrap();
    world.damage(&paths[1], 100).await;
    assert!(site.drop_local("orders").await.is_err());

    assert_eq!(site.backups.collect_garbage_and_verify().await, [""; 0]);
    assert_eq!(world.bucket.get(&paths[1]).await.unwrap(), whole);
    assert_eq!(site.backups.describe_bucket().await.brokers[0].mended, [&*paths[1], &paths[0]]);
    assert_eq!((states(&site).await, world.objects("/broken/").await), (vec![true; 3], vec![]));
    site.drop_local("orders").await.unwrap();
    assert_eq!(site.values().await.len(), 30);
}

#[tokio::test(start_paused = true)]
async fn what_no_replica_has_is_named_and_is_left_out_only_on_request() {
    let world = World::new();
    let (site, paths) = three_objects(&world).await;
    let rest: Values = site.values().await.into_iter().filter(|it| it.0 / 10 != 1).collect();
    site.drop_local("orders").await.unwrap();
    world.damage(&paths[1], 100).await;
    assert_eq!(site.consume("orders").await.1.unwrap().0, 10);

    let status = site.status().await;
    assert_eq!(
        (offsets(&status.losses), &status.missing[..]),
        (vec![("orders", 10, 20)], &paths[1..2])
    );
    assert_eq!(
        site.back_up().await.gaps,
        ["offsets 10 to 19 of orders-0: the bucket has lost them"]
    );
    assert_eq!(states(&site).await, [true, false, false, false]);
    assert_eq!(offsets(&site.verify(false).await.unwrap().losses), [("orders", 10, 20)]);

    let heir = world.site(2);
    assert!(matches!(heir.restore(&site).await, Err(Error::RestoreLoses(_))));
    let restored = heir.restore_with(site.id, None, true).await.unwrap();
    assert_eq!(
        (offsets(&restored.losses), heir.values().await),
        (vec![("orders", 10, 20)], rest.clone())
    );

    let verified = site.verify(true).await.unwrap();
    assert_eq!((offsets(&verified.dropped), verified.losses.len()), (vec![("orders", 10, 20)], 0));
    assert!(site.back_up().await.backup.unwrap().complete);
    assert_eq!((site.values().await, site.status().await.older_broken_count), (rest, 1));
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_put_back_is_no_longer_called_lost() {
    let world = World::new();
    let (site, paths) = three_objects(&world).await;
    site.drop_local("orders").await.unwrap();
    let whole = world.bucket.get(&paths[0]).await.unwrap();
    world.bucket.delete(&paths[0]).await.unwrap();
    assert_eq!(site.verify(false).await.unwrap().losses.len(), 1);
    world.bucket.put(&paths[0], vec![whole]).await.unwrap();
    assert_eq!(site.verify(false).await.unwrap().losses.len(), 0);
    assert_eq!(states(&site).await, [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_put_back_is_kept_although_a_backup_cannot_be_read() {
    for part in [".records", ".manifest"] {
        let world = World::new();
        let (site, _) = three_objects(&world).await;
        site.drop_local("orders").await.unwrap();
        world.bucket.delete(&world.objects("/backups/").await[0]).await.unwrap();
        let mut lost = Vec::new();
        for path in [world.objects(part).await, world.objects(".records").await].concat() {
            lost.push((world.bucket.get(&path).await.unwrap(), path));
        }
        for (_, path) in &lost {
            world.bucket.delete(path).await.unwrap();
        }
        assert!(!site.verify(false).await.unwrap().losses.is_empty());
        for (whole, path) in lost {
            world.bucket.put(&path, vec![whole]).await.unwrap();
        }
        let verified = site.verify(true).await.unwrap();
        assert_eq!((verified.losses, verified.dropped), (vec![], vec![]), "{part}");
        assert_eq!(site.values().await.len(), 30);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_manifests_and_pages_lose_no_record() {
    for (part, count) in [(".manifest", 1), (".manifest", usize::MAX), (".page", usize::MAX)] {
        let world = World { sizes: Sizes { page_entries: 2, ..Sizes::default() }, ..World::new() };
        let (site, _) = three_objects(&world).await;
        let values = site.values().await;
        site.drop_local("orders").await.unwrap();
        for path in world.objects(part).await.iter().rev().take(count) {
            world.bucket.delete(path).await.unwrap();
        }
        let heir = world.site(2);
        heir.restore(&site).await.unwrap();
        assert_eq!(heir.values().await, values);

        let verified = site.verify(false).await.unwrap();
        assert_eq!((verified.mended_count, verified.losses.len()), (1, 0), "{part}");
        assert_eq!((site.values().await, states(&site).await), (values, vec![true; 3]));
        site.upload("orders", 40).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_whose_reads_are_garbled_calls_nothing_damaged() {
    let world = World::new();
    let (site, _) = three_objects(&world).await;
    site.drop_local("orders").await.unwrap();
    world.faults.set(Some(Fault::FlipBits));
    assert!(site.consume("orders").await.1.is_some());
    assert!(matches!(site.verify(true).await, Err(Error::Garbled)));
    assert_eq!(world.objects("/broken/").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_day_of_backups_is_verified_with_a_few_manifests() {
    let world = World::new();
    let site = world.source().await;
    for end in 11..=110 {
        site.upload("orders", end).await;
        site.rewrite_next("orders", 10).await.unwrap();
        site.back_up().await;
    }
    let requests = || [Operation::Get, Operation::List].map(|it| world.faults.requests(it));
    let before = requests();
    let quick = proto::VerifyBackupsRequest { quick: true, ..Default::default() };
    let verified = site.backups.verify_backups(quick).await.unwrap();
    assert_eq!((verified.backup_count, verified.read_bytes), (100, 0));
    assert!(verified.object_count > 100);
    let [gets, lists] = [0, 1].map(|at| requests()[at] - before[at]);
    assert!(gets <= 100 + 12 && lists <= 8, "{gets} GETs and {lists} listings");

    // Only some backups in the middle still lead to this one, which has been merged since.
    world.bucket.delete(&world.objects(".records").await[40]).await.unwrap();
    assert_eq!(site.verify(false).await.unwrap().older_broken_count, 1);
    let states = states(&site).await;
    assert!(states[0] && states[99] && states.contains(&false));
}

#[tokio::test(start_paused = true)]
async fn a_verification_goes_on_where_its_time_ended() {
    let world = World::new();
    let site = world.source().await;
    for end in 11..=210 {
        site.upload("orders", end).await;
    }
    world.faults.set(Some(Fault::Delay(Duration::from_secs(3))));
    let (mut request, mut counts) = (proto::VerifyBackupsRequest::default(), Vec::new());
    while counts.is_empty() || !request.page_token.is_empty() {
        let page = site.backups.verify_backups(request.clone()).await.unwrap();
        counts.push(page.object_count);
        request.page_token = page.next_page_token;
    }
    assert_eq!(counts, [64, 64, 64, 9]);
    request.page_token = "orders".to_owned();
    assert!(matches!(site.backups.verify_backups(request).await, Err(Error::InvalidPageToken)));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_to_another_bucket_until_the_old_one_is_given_up() {
    let (world, other) = (World::new(), World::new());
    let site = world.source().await;
    site.back_up().await;
    site.drop_local("orders").await.unwrap();
    let site = world.start(site.disks(), &other.bucket);
    let kept = site.append("orders", 15);
    assert!(matches!(site.try_upload("orders").await, Err(Error::OtherBucket(_))));
    assert!(matches!(site.backups.take(PATIENCE).await, Err(Error::OtherBucket(_))));
    assert!(matches!(site.verify(false).await, Err(Error::OtherBucket(_))));
    assert_eq!(other.objects("").await, [""; 0]);

    assert_eq!(offsets(&site.verify(true).await.unwrap().dropped), [("orders", 0, 10)]);
    site.try_upload("orders").await.unwrap();
    assert!(site.back_up().await.backup.unwrap().complete);
    assert_eq!(site.values().await, kept);
}

#[tokio::test(start_paused = true)]
async fn a_folder_of_an_earlier_release_is_claimed_and_a_new_one_only_if_all_brokers_share_it() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    world.bucket.delete(&world.objects("/claimed").await[0]).await.unwrap();
    site.upload("orders", 20).await;
    assert_eq!(world.objects("/claimed").await.len(), 1);

    let new = world.site(2);
    let Some(Record::NodeRegistered(first)) =
        new.image().to_records().into_iter().find(|it| matches!(it, Record::NodeRegistered(_)))
    else {
        panic!("it has a broker")
    };
    new.nodes.apply(vec![Record::NodeRegistered(Registration { node_id: NodeId(2), ..first })]);
    assert!(matches!(new.backups.check_claim().await, Err(Error::Unshared(NodeId(2), _))));
    assert_eq!(world.objects(&new.id.to_string()).await, [""; 0]);
}
