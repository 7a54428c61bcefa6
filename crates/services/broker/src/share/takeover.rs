//! A new leader resumes the pending dead letters of its partitions, whether or not a member fetches records (Q4).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_share::SharePartitionManager;
use thalweg_types::{GroupId, LeaderEpoch, NodeId, OFFSETS_TOPIC, TopicIdPartition};

use crate::queue_holds::groups_with_dead_letters;

/// The pause between two scans of the metadata, each of which visits every partition.
const PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn resume(node: NodeId, feed: Feed, share_partitions: SharePartitionManager) {
    let (mut changes, mut led) = (feed.changed(), BTreeMap::new());
    let mut to_resume = BTreeMap::<GroupId, BTreeSet<TopicIdPartition>>::new();
    loop {
        changes.mark_unchanged();
        let image = feed.image();
        let groups = groups_with_dead_letters(&image);
        to_resume.retain(|group, _| groups.contains(group));
        // Without that topic no group has any state, and a call to a coordinator would create it.
        if !groups.is_empty() && image.topic(OFFSETS_TOPIC).is_some() {
            // A restore brings the partitions back before the groups' positions, so they all count as new until it is finished.
            let is_restoring = image.restoration().is_some_and(|it| !it.is_finished);
            let before = std::mem::replace(&mut led, led_by(node, &image));
            let new = led.iter().filter(|(at, epoch)| before.get(at) != Some(epoch));
            let new: Vec<_> = new.map(|(at, _)| *at).collect();
            groups.into_iter().for_each(|group| to_resume.entry(group).or_default().extend(&new));
            for (group, partitions) in &mut to_resume {
                partitions.retain(|at| led.contains_key(at));
                if !partitions.is_empty()
                    && share_partitions.resume(group, partitions).await.is_ok()
                {
                    partitions.clear();
                }
            }
            if is_restoring {
                led.clear();
            }
            tokio::time::sleep(PAUSE).await;
        }
        drop(image);
        if to_resume.values().all(BTreeSet::is_empty) && changes.changed().await.is_err() {
            return;
        }
    }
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
