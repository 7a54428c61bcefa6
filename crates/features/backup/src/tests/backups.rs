//! Taking backups, their format, and testing the bucket.

use thalweg_bucket::Fault;
use thalweg_invariants::{Mutant, Plant};
use thalweg_proto::internal::broker::v1::{ProbeBucketRequest, ProbeStep};
use tokio::time::{Instant, sleep};

use super::*;
use crate::catalogue;
use crate::format::{self, Body, Damage, HEAD_BYTES};

async fn newest(site: &Site) -> Body {
    let name = site.image().backups().next_back().unwrap().name;
    site.backups.read(site.id, name).await.unwrap().1
}

/// A group's offset and its remote log's end, in a complete backup during which ten more records were written and consumed.
async fn offset_and_end() -> (i64, i64) {
    let site = World::new().source().await;
    site.state().offsets.insert((group("g"), partition("orders")), 10);
    site.state().meanwhile = Some(|state| {
        state.high_watermarks.insert("orders".to_owned(), 20);
        state.offsets.insert((group("g"), partition("orders")), 20);
    });
    let backups = Arc::clone(&site.backups);
    let slow_upload = async {
        sleep(Duration::from_secs(1)).await;
        site.upload("orders", 20).await;
    };
    let (taken, ()) = tokio::join!(backups.take(PATIENCE), slow_upload);
    assert!(taken.unwrap().backup.unwrap().complete);
    let body = newest(&site).await;
    let end = body.image.remote_log(site.partition_id("orders")).unwrap().end;
    (body.groups[0].1[0].offset.0, end.0)
}

#[tokio::test(start_paused = true)]
async fn no_offset_of_a_complete_backup_is_past_its_remote_log() {
    assert_eq!(offset_and_end().await, (10, 20));
    let _planted = Plant::new(Mutant::M78);
    assert_eq!(offset_and_end().await, (20, 10));
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_reached_makes_a_backup_incomplete() {
    let site = World::new().source().await;
    site.state().offsets.insert((group("g"), partition("orders")), 3);
    for (call, what) in [
        ("groups", "all groups' offsets"),
        ("offsets", "the offsets of group \"g\""),
        ("high_watermark", "the newest records of orders-0"),
        ("schemas", "the schemas"),
    ] {
        site.state().down = [call].into();
        let taken = site.back_up().await;
        assert!(!taken.backup.unwrap().complete);
        let [gap] = &taken.gaps[..] else { panic!("{:?}", taken.gaps) };
        assert!(gap.starts_with(what) && gap.contains("it is down"), "{gap}");
        assert_eq!(newest(&site).await.gaps, taken.gaps);
    }
    assert_eq!(site.backups.recovery_point_age_ms(), None);
}

#[tokio::test(start_paused = true)]
async fn a_remote_log_that_stays_behind_is_named_after_one_interval() {
    let site = World::new().source().await;
    site.create("plain", false);
    site.state().high_watermarks.extend([("orders".to_owned(), 15), ("plain".to_owned(), 9)]);
    let start = Instant::now();
    let gaps = site.back_up().await.gaps;
    assert_eq!(gaps, ["offsets 10 to 14 of orders-0: they were not uploaded in time"]);
    assert_eq!(start.elapsed(), PATIENCE);
}

#[tokio::test(start_paused = true)]
async fn the_backup_task_begins_with_the_first_remote_log_and_outlasts_an_outage() {
    let world = World::new();
    let site = world.site(1);
    let backups = Arc::clone(&site.backups);
    tokio::spawn(async move { backups.run().await });
    let pass = async |seconds: u32| {
        world.clock.advance_ms(seconds * 1000);
        sleep(Duration::from_millis(u64::from(seconds) * 1000 + 1)).await;
    };
    pass(1000).await;
    assert_eq!(site.image().backups().count(), 0);

    site.create("orders", true);
    site.upload("orders", 10).await;
    pass(0).await;
    pass(299).await;
    assert_eq!(site.backup_objects().await, [1]);
    world.faults.set(Some(Fault::Refuse));
    pass(1).await;
    let described = site.backups.describe_bucket().await;
    let status = described.backups.unwrap();
    assert_eq!((status.recovery_point_age_ms, status.gaps.len()), (Some(300_000), 1));
    assert!(described.brokers[0].problem.starts_with("cannot read: "));

    world.faults.set(None);
    pass(30).await;
    assert_eq!(site.backup_objects().await, [1, 2]);

    site.nodes.apply(vec![Record::NodeFenced { node_id: NodeId(1) }]);
    pass(1000).await;
    assert_eq!(site.backup_objects().await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn an_operators_backup_does_not_wait_for_a_regular_one_that_is_stuck() {
    let site = World::new().source().await;
    site.state().high_watermarks.insert("orders".to_owned(), 15);
    let backups = Arc::clone(&site.backups);
    tokio::spawn(async move { backups.run().await });
    sleep(Duration::from_secs(1)).await;
    let start = Instant::now();
    let taken = site.backups.create_backup(proto::CreateBackupRequest {}).await.unwrap();
    assert_eq!((taken.backup.unwrap().number, start.elapsed().as_secs()), (2, 120));
}

#[tokio::test(start_paused = true)]
async fn every_damaged_byte_of_a_backup_is_noticed() {
    let world = World::new();
    let site = world.source().await;
    site.back_up().await;
    let name = site.image().backups().next().unwrap().name;
    let path = catalogue::path(site.id, name);
    let whole = world.bucket.get(&path).await.unwrap();
    let damage = |bytes: &[u8]| format::decode(&bytes.to_vec().into(), (site.id, name)).err();
    assert_eq!(damage(&whole), None);
    assert_eq!(whole[..10], *b"THWGBKUP\0\x01");
    for index in 0..whole.len() {
        let mut flipped = whole.to_vec();
        flipped[index] ^= 2;
        let expected = match index {
            ..8 => Damage::Foreign,
            8 => Damage::Version(513),
            9 => Damage::Version(3),
            _ => Damage::Checksum,
        };
        assert_eq!(damage(&flipped), Some(expected));
        assert!(damage(&whole[..index]).is_some());
    }
    let other = format::decode(&whole, (ClusterId(uuid(2)), name));
    assert_eq!(other.err(), Some(Damage::Misplaced));

    world.bucket.put(&path, vec![whole.slice(..HEAD_BYTES - 1)]).await.unwrap();
    let listed = site.backups.list_backups(Default::default()).await.unwrap();
    assert_eq!(listed.backups[0].problem, "it is cut short or damaged");
}

#[tokio::test(start_paused = true)]
async fn a_check_names_another_bucket_and_one_that_hangs() {
    let world = World::new();
    let site = world.site(1);
    let probe = async |step: ProbeStep, writers: &[i32]| {
        let request = ProbeBucketRequest { step: step.into(), random: 5, writers: writers.into() };
        site.backups.probe_bucket(request).await.problem
    };
    assert_eq!(probe(ProbeStep::Write, &[]).await, "");
    assert_eq!(probe(ProbeStep::Read, &[1]).await, "");
    let apart = probe(ProbeStep::Read, &[1, 2, 3]).await;
    assert_eq!(apart, "does not share its bucket with brokers 2, 3");
    world.faults.set(Some(Fault::FlipBits));
    assert_eq!(probe(ProbeStep::Read, &[1]).await, "reads other bytes than were written");
    world.faults.set(Some(Fault::Hang));
    assert_eq!(probe(ProbeStep::Write, &[]).await, "cannot write: no response within 10 s");
    world.faults.set(None);
    assert_eq!(probe(ProbeStep::Remove, &[]).await, "");
    assert_eq!(world.objects("").await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn paused_uploads_make_a_backup_incomplete_at_once_if_it_lacks_records() {
    let site = World::new().source().await;
    assert!(site.configure(&[("remote.log.copy.disable", "true")]));
    assert!(site.back_up().await.backup.unwrap().complete);
    site.upload("orders", 100).await;
    let start = Instant::now();
    let taken = site.back_up().await;
    assert!(taken.gaps[0].starts_with("offsets 10 to 99 of orders-0: remote.log.copy.disable"));
    assert!(!taken.backup.unwrap().complete && start.elapsed().is_zero());
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_becomes_tiered_during_a_backup_is_compared_too() {
    let site = World::new().site(1);
    site.create("slow", true);
    site.create("orders", false);
    site.state().high_watermarks.extend([("slow".to_owned(), 5), ("orders".to_owned(), 9)]);
    let meanwhile = async {
        sleep(Duration::from_secs(1)).await;
        assert!(site.configure(&[("remote.storage.enable", "true")]));
        site.upload("slow", 5).await;
    };
    let (taken, ()) = tokio::join!(site.back_up(), meanwhile);
    assert_eq!(taken.gaps, ["offsets 0 to 8 of orders-0: they were not uploaded in time"]);
}

#[tokio::test(start_paused = true)]
async fn a_group_starts_at_the_beginning_of_a_partition_that_is_added_during_the_backup() {
    use thalweg_metadata_core::{CreatePartitions, GrowTopic};

    let site = World::new().source().await;
    let (begun, at) = (site.image(), site.partition_id("orders"));
    let growth = GrowTopic { name: "orders".into(), partition_count: 2, assignments: Vec::new() };
    let request = CreatePartitions {
        topics: vec![growth],
        now: thalweg_types::Timestamp(0),
        validate_only: false,
    };
    site.nodes.apply(begun.decide_create_partitions(&request, 7, &policy()).records);
    let mut offsets =
        vec![GroupOffset { at, offset: Offset(4), metadata: String::new(), share_partition: None }];
    crate::take::start_late_partitions(&mut offsets, &begun, &site.image());
    let found: Vec<_> = offsets.iter().map(|it| (it.at.partition.0, it.offset)).collect();
    assert_eq!(found, [(0, Offset(4)), (1, crate::cluster::LOG_START)]);
}
