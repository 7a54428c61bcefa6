//! What a restore brings back, and what it refuses.

use thalweg_metadata_core::Error as Refusal;
use thalweg_metadata_core::access::{Membership, Mode, SecurityFact};
use thalweg_types::{ScramCredential, ScramMechanism};

use super::*;

fn user(name: &str, salt: u8) -> Record {
    let (salt, key) = (vec![salt; 32], vec![0; 32]);
    let credential =
        ScramCredential { salt, iterations: 4096, stored_key: key.clone(), server_key: key };
    Record::Security(SecurityFact::CredentialSet {
        user: name.to_owned(),
        mechanism: ScramMechanism::Sha256,
        credential: Arc::new(credential),
    })
}

/// With a topic without a remote log, groups, schemas and users.
async fn furnished(world: &World) -> Site {
    let site = world.source().await;
    site.create("plain", false);
    let admin = Membership { member: "User:admin".into(), role: "admin".into() };
    let facts = [SecurityFact::MemberAdded(admin), SecurityFact::ModeSet(Mode::On)];
    site.nodes.apply([[user("admin", 1), user("alice", 1)], facts.map(Record::Security)].concat());
    for (id, topic, offset) in
        [("ahead", "orders", 99), ("g", "orders", 4), ("g", "plain", 7), ("queue", "orders", 6)]
    {
        site.state().offsets.insert((group(id), partition(topic)), offset);
    }
    let large = Bytes::from(vec![b'x'; 400 << 10]);
    for key in ["schema/1", "schema/2", "settings/", "version/1/orders-value"] {
        site.state().schemas.insert(key.into(), large.clone());
    }
    site.back_up().await;
    site
}

fn offsets(site: &Site) -> Vec<String> {
    let state = site.state();
    state
        .offsets
        .iter()
        .map(|((group, at), offset)| format!("{} {at} {offset}", group.id))
        .collect()
}

async fn plan(
    site: &Site,
    source: &Site,
    choice: Option<Choice>,
) -> Result<proto::RestoreClusterResponse, Error> {
    let cluster_id = source.id.to_string();
    site.backups
        .restore_cluster(proto::RestoreClusterRequest { cluster_id, choice, ..Default::default() })
        .await
}

#[tokio::test(start_paused = true)]
async fn a_plan_changes_nothing() {
    let world = World::new();
    let (source, site) = (furnished(&world).await, world.site(2));
    site.nodes.apply(vec![user("admin", 2)]);
    let (facts, objects) = (site.image().to_records(), world.objects("").await);
    let plan = plan(&site, &source, None).await.unwrap();
    let topics: Vec<_> =
        plan.topics.iter().map(|it| (it.name.as_str(), it.archived, it.offset_count)).collect();
    assert_eq!(topics, [("orders", true, 10), ("plain", false, 0)]);
    assert_eq!((plan.group_count, plan.schema_count, plan.user_count), (3, 2, 2));
    assert_eq!(
        (plan.kept_users, plan.rules_unenforced, plan.finished),
        (vec!["admin".into()], true, false)
    );
    assert_eq!((site.image().to_records(), world.objects("").await), (facts, objects));
}

#[tokio::test(start_paused = true)]
async fn a_restore_can_be_repeated_after_any_step() {
    for answers in 0.. {
        let world = World::new();
        let (source, site) = (furnished(&world).await, world.site(2));
        site.nodes.apply(vec![user("admin", 2)]);
        site.state().answers_left = Some(answers);
        let is_whole = site.restore(&source).await.is_ok();
        site.state().answers_left = None;
        // A later backup does not take the place of one that is being restored.
        source.back_up().await;
        let restored = site.restore(&source).await.unwrap();
        assert_eq!(restored.backup.unwrap().number, if answers == 0 { 2 } else { 1 });

        let (image, id) = (site.image(), source.partition_id("orders"));
        assert!(restored.finished && image.restoration().unwrap().is_finished);
        assert_eq!(
            image.remote_log(id).unwrap().manifest,
            source.image().remote_log(id).unwrap().manifest
        );
        assert_eq!(site.partition_id("plain"), source.partition_id("plain"));
        assert_eq!(offsets(&site), ["ahead orders-0 10", "g orders-0 4", "queue orders-0 6"]);
        assert!(site.state().offsets.keys().any(|(group, _)| group.is_share_group));
        assert!(site.state().schemas == source.state().schemas);
        let salt = |name| image.credential(name, ScramMechanism::Sha256).unwrap().salt[0];
        assert_eq!((salt("admin"), salt("alice"), image.access().mode()), (2, 1, Mode::Off));
        assert_eq!(image.access().memberships().count(), 1);
        assert_eq!(world.objects("/holds/").await, [format!("{}/holds/{}", source.id, site.id)]);
        if is_whole {
            // The newest metadata, the facts, four batches of schemas, three groups, and the end.
            assert_eq!(answers, 10);
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn groups_that_refuse_leave_the_restore_unfinished_and_keep_their_own_offsets() {
    let world = World::new();
    let (source, site) = (furnished(&world).await, world.site(2));
    site.state().down = ["commit"].into();
    assert!(matches!(site.restore(&source).await, Err(Error::GroupsLeft { count: 3, .. })));
    assert_eq!(site.back_up().await.gaps, ["the restore of this cluster is not finished"]);

    site.state().down.clear();
    site.state().offsets.insert((group("g"), partition("orders")), 9);
    site.restore(&source).await.unwrap();
    assert_eq!(offsets(&site), ["ahead orders-0 10", "g orders-0 9", "queue orders-0 6"]);
}

#[tokio::test(start_paused = true)]
async fn the_newest_complete_backup_is_chosen_unless_another_is_named() {
    let world = World::new();
    let (source, site) = (world.source().await, world.site(2));
    let start = world.clock.now().0;
    for down in [None, None, Some("groups")] {
        source.state().down = down.into_iter().collect();
        source.back_up().await;
        world.clock.advance_ms(1000);
    }
    for (choice, number) in [
        (None, Some(2)),
        (Some(Choice::AtMs(start + 1000)), Some(2)),
        (Some(Choice::AtMs(start + 999)), Some(1)),
        (Some(Choice::AtMs(start - 1)), None),
        (Some(Choice::Number(3)), Some(3)),
        (Some(Choice::Number(4)), None),
    ] {
        let chosen = plan(&site, &source, choice.clone()).await.ok().and_then(|it| it.backup);
        assert_eq!(chosen.map(|it| it.number), number, "{choice:?}");
    }
    let warnings = plan(&site, &source, None).await.unwrap().warnings.concat();
    assert!(
        warnings.contains("lacks: all groups' offsets") && warnings.contains("--backup 3"),
        "{warnings}"
    );
    site.back_up().await;
    let all = proto::ListBackupsRequest { all_clusters: true, ..Default::default() };
    let listed = site.backups.list_backups(all).await.unwrap().backups;
    let listed: Vec<_> = listed.into_iter().map(|it| (it.cluster_id, it.number)).collect();
    assert_eq!(listed, [(source.id.to_string(), 3), (site.id.to_string(), 1)]);

    world
        .bucket
        .put(&world.objects(&format!("{}/backups/", source.id)).await[1], vec![])
        .await
        .unwrap();
    assert!(matches!(plan(&site, &source, None).await, Err(Error::Damaged { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_refused_restore_commits_nothing() {
    let world = World::new();
    let source = furnished(&world).await;
    let [used, registered, fresh] = [2, 3, 4].map(|number| world.site(number));
    used.create("mine", false);
    registered.state().schemas.insert("schema/7".into(), "other".into());
    assert!(matches!(source.restore(&source).await, Err(Error::Refused(Refusal::RestoreOfItself))));
    assert!(matches!(
        used.restore(&source).await,
        Err(Error::Refused(Refusal::RestoreOverTopics(_)))
    ));
    assert!(matches!(registered.restore(&source).await, Err(Error::OtherSchemas(_))));
    assert!(matches!(fresh.restore(&used).await, Err(Error::NoBackup { .. })));
    world.bucket.delete(&world.objects(".records").await[0]).await.unwrap();
    assert!(matches!(fresh.restore(&source).await, Err(Error::RestoreLoses(_))));
    assert_eq!(world.objects("/holds/").await, [""; 0]);
    assert!([used, registered, fresh].iter().all(|site| site.image().restoration().is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_is_refused_and_a_repeated_one_misses_deleted_topics() {
    let world = World::new();
    let (source, site) = (world.source().await, world.site(2));
    source.back_up().await;
    source.back_up().await;
    site.restore(&source).await.unwrap();
    site.nodes.apply(vec![Record::TopicDeleted { topic_id: site.partition_id("orders").topic_id }]);
    let earlier = site.restore_with(source.id, Some(Choice::Number(1)), true).await;
    assert!(matches!(earlier, Err(Error::Refused(Refusal::RestoredBefore { backup: 2, .. }))));
    assert!(matches!(site.restore(&source).await, Err(Error::DeletedSince(it)) if it == "orders"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_asks_which_copy_of_a_cluster_is_meant() {
    let world = World::new();
    let original = world.source().await;
    original.back_up().await;
    let clone = world.start(original.disks(), &world.bucket);
    original.upload("orders", 20).await;
    let real = original.back_up().await.backup.unwrap().id;
    clone.upload("orders", 13).await;
    clone.back_up().await;
    let staged = clone.back_up().await.backup.unwrap().id;

    let site = world.site(2);
    for choice in [None, Some(Choice::Number(2)), Some(Choice::AtMs(i64::MAX))] {
        let said = site.restore_with(original.id, choice, true).await.unwrap_err().to_string();
        let choices = format!("{staged} (complete, began 0 s ago, 13 offsets) or {real} (complete");
        assert!(said.contains(&choices), "{said}");
    }
    let restored = site.restore_with(original.id, Some(Choice::Id(real)), false).await.unwrap();
    assert_eq!((restored.warnings.len(), site.values().await), (1, original.values().await));
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_finished_only_when_the_leaders_have_its_offsets() {
    let world = World::new();
    let (source, heir) = (world.source().await, world.site(2));
    source.back_up().await;
    heir.state().down = ["high_watermark"].into();
    assert!(matches!(heir.restore(&source).await, Err(Error::NotServed { .. })));
    heir.state().down.clear();
    heir.state().high_watermarks.insert("orders".to_owned(), 9);
    let said = heir.restore(&source).await.unwrap_err().to_string();
    assert!(said.contains("it ends at offset 9, and the backup at 10"), "{said}");
    heir.state().high_watermarks.clear();
    assert!(heir.restore(&source).await.unwrap().finished);
}

#[tokio::test(start_paused = true)]
async fn an_added_partition_without_an_offset_is_restored_with_one_at_its_start() {
    let world = World::new();
    let (source, site) = (world.source().await, world.site(2));
    source.state().offsets.insert((group("g"), partition("orders")), crate::cluster::LOG_START.0);
    source.back_up().await;
    site.restore(&source).await.unwrap();
    assert_eq!(offsets(&site), ["g orders-0 0"]);
}
