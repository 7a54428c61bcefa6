//! Counts and logs the replicas that stay out of sync although their brokers are live, with the reason that their leader knows.
//!
//! Each follower gets one log line, repeated while the problem lasts: its thousand replicas usually lag for the same reason.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use thalweg_replication_core::OutOfSync;
use thalweg_types::{Moment, NodeId, TopicIdPartition, TopicPartition};

use crate::hosting::Hosted;
use crate::metrics::Metrics;
use crate::partition::{OutOfSyncReplica, PartitionHub};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a replica may be out of sync before it is logged. Catching up after a restart is normal.
const LOG_AFTER_MS: u64 = 15_000;

const LOG_AGAIN_AFTER_MS: u64 = 60_000;

/// The log line for one follower.
#[derive(Debug, PartialEq, Eq)]
struct LaggardReport {
    follower: NodeId,
    count: usize,
    /// The partition that has been out of sync the longest.
    partition: TopicPartition,
    why: OutOfSync,
    for_ms: u64,
}

/// The state as of the last check.
#[derive(Debug, Default)]
struct Laggards {
    since: HashMap<(TopicIdPartition, NodeId), Moment>,
    logged_at: HashMap<NodeId, Moment>,
}

/// Checks periodically, until the task is aborted.
pub(crate) async fn watch_laggards(hub: Arc<PartitionHub>, hosted: Arc<Hosted>, metrics: Metrics) {
    let mut watched = Laggards::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = hub.now();
        let lacking: Vec<_> =
            hosted.all().iter().flat_map(|partition| partition.lacking(now)).collect();
        let news = watched.update(&lacking, now);
        let gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        metrics.out_of_sync_replicas.set(gauge(lacking.len()));
        metrics.lingering_replicas.set(gauge(watched.lingering(now)));
        for LaggardReport { follower, count, partition, why, for_ms } in news {
            tracing::warn!(
                %follower, count, %partition, %why, for_s = for_ms / 1_000,
                "replicas on a live broker are still out of sync"
            );
        }
    }
}

impl Laggards {
    /// Records the replicas that are out of sync now, and returns the lines to log.
    fn update(&mut self, lacking: &[OutOfSyncReplica], now: Moment) -> Vec<LaggardReport> {
        let before = std::mem::take(&mut self.since);
        let mut longest = BTreeMap::<NodeId, LaggardReport>::new();
        for OutOfSyncReplica { id, name, node, why } in
            lacking.iter().filter(|it| it.why.is_unexpected())
        {
            let since = before.get(&(*id, *node)).copied().unwrap_or(now);
            self.since.insert((*id, *node), since);
            let for_ms = now.ms_since(since);
            if for_ms < LOG_AFTER_MS {
                continue;
            }
            let one = || LaggardReport {
                follower: *node,
                count: 1,
                partition: name.clone(),
                why: *why,
                for_ms,
            };
            match longest.get_mut(node) {
                Some(news) if news.for_ms >= for_ms => news.count += 1,
                Some(news) => *news = LaggardReport { count: news.count + 1, ..one() },
                None => drop(longest.insert(*node, one())),
            }
        }
        self.logged_at.retain(|node, _| longest.contains_key(node));
        let is_due = |node: &NodeId| {
            self.logged_at.get(node).is_none_or(|at| now.ms_since(*at) >= LOG_AGAIN_AFTER_MS)
        };
        let news: Vec<_> = longest.into_values().filter(|news| is_due(&news.follower)).collect();
        self.logged_at.extend(news.iter().map(|news| (news.follower, now)));
        news
    }

    /// How many have been out of sync for longer than is expected.
    fn lingering(&self, now: Moment) -> usize {
        self.since.values().filter(|since| now.ms_since(**since) >= LOG_AFTER_MS).count()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{PartitionIndex, TopicId, TopicName, Uuid};

    use super::*;

    fn lacking(partition: i32, node: i32, why: OutOfSync) -> OutOfSyncReplica {
        let topic_id = TopicId(Uuid::from_bytes([1; 16]));
        let partition = PartitionIndex(partition);
        let topic = TopicName::new("orders").unwrap();
        OutOfSyncReplica {
            id: TopicIdPartition { topic_id, partition },
            name: TopicPartition { topic, partition },
            node: NodeId(node),
            why,
        }
    }

    #[test]
    fn what_lasts_is_told_once_for_each_follower_and_again_after_a_while() {
        let mut watched = Laggards::default();
        let (first, second) =
            (lacking(1, 2, OutOfSync::Disconnected), lacking(2, 2, OutOfSync::Unheard));
        assert_eq!(watched.update(std::slice::from_ref(&first), Moment(1_000)), []);
        let both = [first, second];
        assert_eq!(watched.update(&both, Moment(6_000)), []);
        let at = |ms| Moment(1_000 + ms);
        let [news] = &watched.update(&both, at(LOG_AFTER_MS))[..] else { panic!("one follower") };
        assert_eq!((news.follower, news.count), (NodeId(2), 1), "the second is younger");
        assert_eq!((news.why, news.for_ms), (OutOfSync::Disconnected, LOG_AFTER_MS));
        assert_eq!(watched.lingering(at(LOG_AFTER_MS)), 1);

        assert_eq!(watched.update(&both, at(LOG_AFTER_MS + 6_000)), [], "told a moment ago");
        let later = at(LOG_AFTER_MS + LOG_AGAIN_AFTER_MS);
        let [news] = &watched.update(&both, later)[..] else { panic!("one follower") };
        assert_eq!(news.count, 2);
        assert_eq!(watched.lingering(later), 2);
    }

    #[test]
    fn who_is_down_or_came_back_in_sync_is_not_told_of() {
        let mut watched = Laggards::default();
        let down = [lacking(1, 2, OutOfSync::NotLive)];
        let behind = [lacking(1, 2, OutOfSync::Refused)];
        assert_eq!(watched.update(&down, Moment(0)), []);
        assert_eq!(watched.update(&down, Moment(LOG_AFTER_MS)), []);
        assert_eq!(watched.update(&behind, Moment(LOG_AFTER_MS)), [], "it counts from here");
        assert_eq!(watched.update(&[], Moment(LOG_AFTER_MS + 10)), []);
        assert_eq!(watched.update(&behind, Moment(2 * LOG_AFTER_MS)), [], "and from here again");
        assert_eq!(watched.update(&behind, Moment(3 * LOG_AFTER_MS)).len(), 1);
    }
}
