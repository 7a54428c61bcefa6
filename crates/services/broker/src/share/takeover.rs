//! A new leader goes on with the dead letters of its partitions, whether or not a worker asks for records (Q4).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_metadata_core::{ConfigResource, Image};
use thalweg_metadata_feed::Feed;
use thalweg_share::Windows;
use thalweg_share_core::ShareConfig;
use thalweg_types::{GroupId, LeaderEpoch, NodeId, OFFSETS_TOPIC, TopicIdPartition};

/// Between two looks at the metadata, each of which visits every partition.
const PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn resume(node: NodeId, feed: Feed, windows: Windows) {
    let (mut changes, mut led) = (feed.changed(), BTreeMap::new());
    let mut owed = BTreeMap::<GroupId, BTreeSet<TopicIdPartition>>::new();
    loop {
        changes.mark_unchanged();
        let image = feed.image();
        let groups = groups_with_letters(&image);
        owed.retain(|group, _| groups.contains(group));
        if !groups.is_empty() {
            let before = std::mem::replace(&mut led, led_by(node, &image));
            let new = led.iter().filter(|(at, epoch)| before.get(at) != Some(epoch));
            let new: Vec<_> = new.map(|(at, _)| *at).collect();
            groups.into_iter().for_each(|group| owed.entry(group).or_default().extend(&new));
            for (group, partitions) in &mut owed {
                partitions.retain(|at| led.contains_key(at));
                if !partitions.is_empty() && windows.resume(group, partitions).await.is_ok() {
                    partitions.clear();
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        drop(image);
        if owed.values().all(BTreeSet::is_empty) && changes.changed().await.is_err() {
            return;
        }
    }
}

/// None while no group can have a window, because a call to a coordinator would create the offsets topic.
fn groups_with_letters(image: &Image) -> BTreeSet<GroupId> {
    let has_letters = |group: &&GroupId| {
        let resource = ConfigResource::Group((*group).clone());
        image.topic(OFFSETS_TOPIC).is_some()
            && ShareConfig::of(|name| image.config(&resource, name)).dead_letters.is_some()
    };
    image.configured_groups().filter(has_letters).cloned().collect()
}

fn led_by(node: NodeId, image: &Image) -> BTreeMap<TopicIdPartition, LeaderEpoch> {
    let led = image.topics().flat_map(|topic| {
        let led = topic.partitions.iter().filter(move |(_, it)| it.leader == Some(node));
        led.map(|(&partition, it)| {
            (TopicIdPartition { topic_id: topic.id, partition }, it.leader_epoch)
        })
    });
    led.collect()
}
