//! Which strays are deleted, and when, on a real log directory.

use thalweg_log_core::LogConfig;
use thalweg_metadata_core::{Lineage, Partition, Position, Record, Tenure};
use thalweg_types::{TopicId, TopicName, TopicPartition, Uuid};

use super::*;
use crate::fixture::{self, Fixture};

const GRACE_MS: i64 = 1_000;

fn id() -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(Uuid::from_bytes([1; 16])), partition: PartitionIndex(0) }
}

fn then(mut image: Image, record: &Record) -> Image {
    let index = LogIndex(image.position().index.0 + 1);
    image.apply(Position { index, ..Position::START }, record);
    image
}

fn in_history(image: Image, tenure: u8, recoveries: u32) -> Image {
    let tenures = vec![Tenure { id: Uuid::from_bytes([tenure; 16]), first: None }];
    then(image, &Record::LineageSet(Lineage { tenures, recoveries, compared: Vec::new() }))
}

/// Broker 1 has the replica.
fn before() -> Image {
    in_history(fixture::image(&[("orders", 1)]), 1, 0)
}

/// Brokers 2 and 3 have it.
fn moved(edit: impl FnOnce(&mut Partition)) -> Image {
    let mut state = before().partition_by_id(id()).unwrap().clone();
    state.replicas = vec![NodeId(2), NodeId(3)];
    (state.isr, state.leader) = (state.replicas.clone(), Some(NodeId(2)));
    edit(&mut state);
    let TopicIdPartition { topic_id, partition } = id();
    then(before(), &Record::PartitionChanged { topic_id, partition, state })
}

fn erased() -> Image {
    then(before(), &Record::TopicDeleted { topic_id: id().topic_id })
}

fn open(fixture: &Fixture) -> Strays {
    let metrics = Metrics::register(&mut Default::default());
    Strays::open(Arc::clone(&fixture.hub), Arc::clone(&fixture.log_dir), metrics)
}

fn set_aside(fixture: &Fixture) -> PathBuf {
    let name =
        TopicPartition { topic: TopicName::new("orders").unwrap(), partition: id().partition };
    fixture.log_dir.create(name, id().topic_id, LogConfig::default()).unwrap();
    fixture.log_dir.set_aside(&id()).unwrap()
}

/// A broker that knew `before` has started under `image`, at time 0.
fn returned(before: &Image, image: &Image) -> Fixture {
    let fixture = Fixture::stepped();
    open(&fixture).add(&[(id(), set_aside(&fixture))], before, image, Timestamp(0));
    fixture
}

/// The strays that a sweep leaves. It begins from the note, as after a restart.
fn left(fixture: &Fixture, image: &Image, now_ms: i64, free_percent: u64) -> usize {
    let strays = open(fixture);
    strays.add(&[], image, image, Timestamp(now_ms));
    let free_bytes =
        strays.metrics.stray_bytes.get().unsigned_abs() * free_percent / (100 - free_percent);
    let space = || DiskSpace {
        total_bytes: 1 << 40,
        available_bytes: free_bytes + 500,
        reserve_bytes: 500,
        is_low: false,
    };
    strays
        .sweep_with(
            || Arc::new(image.clone()),
            AgreedTime::assumed(Timestamp(now_ms)),
            GRACE_MS,
            space,
        )
        .unwrap();
    let count = fixture.log_dir.stray_folders().unwrap().len();
    assert_eq!(usize::try_from(strays.metrics.stray_replicas.get()), Ok(count));
    assert_eq!(strays.metrics.stray_bytes.get() > 0, count > 0);
    count
}

#[test]
fn a_moved_or_erased_replica_goes_after_the_grace_period_or_when_the_disk_fills() {
    for image in [moved(|_| {}), erased()] {
        for (now_ms, free_percent) in [(GRACE_MS, 90), (0, 20)] {
            let fixture = returned(&before(), &image);
            assert_eq!(left(&fixture, &image, GRACE_MS - 1, 30), 1);
            assert_eq!(left(&fixture, &image, now_ms, free_percent), 0);
        }
    }
}

#[test]
fn a_released_stray_stays_while_it_could_be_needed() {
    let fixture = returned(&before(), &moved(|_| {}));
    for (why, image) in [
        ("out of sync", moved(|it| it.isr.truncate(1))),
        ("no leader", moved(|it| it.leader = None)),
        ("unclean election", moved(|it| it.unclean_epoch = Some(LeaderEpoch(9)))),
        ("recovered", in_history(moved(|_| {}), 1, 1)),
        ("another history", in_history(erased(), 2, 0)),
        ("gone back", in_history(Image::default(), 1, 0)),
    ] {
        assert_eq!(left(&fixture, &image, GRACE_MS, 0), 1, "{why}");
    }
    let coming_back = moved(|it| {
        it.replicas.push(NodeId(1));
        it.adding.push(NodeId(1));
    });
    assert_eq!(left(&fixture, &coming_back, 0, 0), 0);
}

#[test]
fn a_stray_without_proof_stays_even_on_a_full_disk() {
    for (why, before, image) in [
        ("no copy of the metadata", Image::default(), moved(|_| {})),
        ("no history", fixture::image(&[("orders", 1)]), moved(|_| {})),
        ("unknown topic", in_history(Image::default(), 1, 0), erased()),
        ("recovered without it", before(), in_history(erased(), 1, 1)),
        ("unclean election", before(), moved(|it| it.unclean_epoch = Some(LeaderEpoch(9)))),
    ] {
        assert_eq!(left(&returned(&before, &image), &image, GRACE_MS, 0), 1, "{why}");
    }
}

#[test]
fn a_damaged_log_does_not_inherit_the_release_of_a_namesake() {
    let image = moved(|_| {});
    let fixture = returned(&before(), &image);
    assert_eq!(left(&fixture, &image, GRACE_MS, 0), 0);
    set_aside(&fixture);
    assert_eq!(left(&fixture, &image, GRACE_MS, 0), 1);
}
