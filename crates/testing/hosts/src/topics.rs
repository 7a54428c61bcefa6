//! The topics of a run, and how they come to be.

use std::time::Duration;

use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use thalweg_rpc::Error;
use thalweg_testkit::history::Place;
use thalweg_types::ErrorCode;
use tokio::time::sleep;

use crate::cluster::Variant;
use crate::controllers::endpoints;
use crate::trace::Trace;

/// Only ended segments are compacted, and only they get flipped bits. The records have the true time, and expire after four minutes. No
/// run takes so long. A broker whose clock is behind must accept them.
const CONFIGS: &[(&str, &str)] = &[
    ("segment.ms", "2000"),
    ("retention.ms", "240000"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];

/// Tombstones expire sooner than most faults end.
const COMPACTED_CONFIGS: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "800"),
    ("min.cleanable.dirty.ratio", "0.1"),
];

const TIERED_CONFIGS: &[(&str, &str)] = &[("remote.storage.enable", "true")];
/// A compacted topic drops what is compacted instead.
const COLD_CONFIGS: &[(&str, &str)] = &[("local.retention.bytes", "0")];

const BROKER_CONFIGS: &[(&str, &str)] = &[
    // Long enough that readers and cleaners often meet damage first.
    ("thalweg.scrub.interval.ms", "4000"),
    ("thalweg.backup.interval.ms", "1000"),
    ("thalweg.backup.keep.ms", "0"),
    ("thalweg.sweep.interval.ms", "1000"),
];

#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) partitions: i32,
    pub(crate) replicas: i32,
    /// How its records are sent.
    pub(crate) is_idempotent: bool,
}

/// The topics that keep every record. All records are flushed before they are acknowledged.
pub(crate) const ALL: &[Topic] = &[
    Topic { name: "orders", partitions: 3, replicas: 3, is_idempotent: true },
    Topic { name: "events", partitions: 2, replicas: 3, is_idempotent: false },
    Topic { name: "alone", partitions: 3, replicas: 1, is_idempotent: true },
];

/// Compacted. Its records have keys, and some are tombstones.
pub(crate) const STATE: &Topic =
    &Topic { name: "state", partitions: 1, replicas: 3, is_idempotent: true };

/// Created up front, because the default of 50 partitions would make a run slow. Only coordinators write to it.
pub(crate) const OFFSETS: &Topic =
    &Topic { name: "__consumer_offsets", partitions: 2, replicas: 3, is_idempotent: false };

/// The clients' topics and the offsets topic.
pub(crate) fn every() -> impl Iterator<Item = &'static Topic> {
    ALL.iter().chain([STATE, OFFSETS])
}

pub(crate) fn named(name: &str) -> &'static Topic {
    every().find(|topic| topic.name == name).expect("a run has no other topics")
}

impl Topic {
    pub(crate) fn places(&self) -> Vec<Place> {
        let place = |partition| Place { topic: self.name.to_owned(), partition };
        (0..self.partitions).map(place).collect()
    }

    pub(crate) fn is_compacted(&self) -> bool {
        [STATE.name, OFFSETS.name].contains(&self.name)
    }

    /// A run that restores a broker has no lone replicas, which would lose records.
    fn wanted(&self, Variant { restores, tiered_storage, .. }: Variant) -> proto::NewTopic {
        let (replicas_min, is_tiered) =
            (if restores { 3 } else { 1 }, tiered_storage && self.name != OFFSETS.name);
        let groups = [
            (true, CONFIGS),
            (self.is_compacted(), COMPACTED_CONFIGS),
            (is_tiered, TIERED_CONFIGS),
            (is_tiered && !self.is_compacted(), COLD_CONFIGS),
        ];
        let configs = groups.into_iter().filter(|(applies, _)| *applies).flat_map(|(_, all)| all);
        let entry = |&(name, value): &(&str, &str)| proto::ConfigEntry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        proto::NewTopic {
            name: self.name.to_owned(),
            partition_count: self.partitions,
            replication_factor: self.replicas.max(replicas_min),
            configs: configs.map(entry).collect(),
            ..Default::default()
        }
    }
}

/// Creates them, as soon as there are brokers enough.
pub(crate) async fn create(trace: &Trace, variant: Variant) -> turmoil::Result {
    let mut client = ControllerClient::new(controllers(endpoints())?);
    for topic in every() {
        loop {
            let request = proto::CreateTopicsRequest {
                topics: vec![topic.wanted(variant)],
                validate_only: false,
            };
            let error = match client.create_topics(request).await {
                Ok(answer) => answer
                    .into_inner()
                    .topics
                    .into_iter()
                    .find_map(|one| one.error)
                    .map(Error::from_detail),
                Err(status) => Some(Error::from(status)),
            };
            match error {
                None => break,
                Some(error) if error.code == ErrorCode::TopicAlreadyExists => break,
                Some(error) => {
                    trace.note(format_args!("{} is not created: {:?}", topic.name, error.code));
                }
            }
            sleep(Duration::from_millis(250)).await;
        }
        trace.note(format_args!("{} is created", topic.name));
    }
    Ok(())
}

/// Has the brokers scrub their segments, back up and sweep several times in a run.
pub(crate) async fn configure_brokers() -> turmoil::Result {
    let mut client = ControllerClient::new(controllers(endpoints())?);
    let cluster = proto::config_target::Target::Cluster(proto::config_target::Cluster {});
    let change = |&(name, value): &(&str, &str)| proto::ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    };
    let changes = BROKER_CONFIGS.iter().map(change).collect();
    let target = Some(proto::ConfigTarget { target: Some(cluster) });
    let resources = vec![proto::ConfigAlteration { target, changes, replace: false }];
    let request = proto::AlterConfigsRequest { resources, validate_only: false };
    loop {
        let answer = client.alter_configs(request.clone()).await;
        if answer.is_ok_and(|it| it.get_ref().resources.iter().all(|it| it.error.is_none())) {
            return Ok(());
        }
        sleep(Duration::from_millis(250)).await;
    }
}

/// Waits until the running host could know all of them.
pub(crate) async fn await_created() -> turmoil::Result {
    let feed = Feed::start(controllers(endpoints())?, FeedOptions::default());
    let is_there = |topic: &Topic| feed.image().topic(topic.name).is_some();
    while !every().all(is_there) {
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
