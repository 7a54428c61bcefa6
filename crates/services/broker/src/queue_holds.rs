//! Finds the records that retention must not delete for their age, because a queue with dead letters has not finished them (Q8).
//!
//! Only a queue's coordinator knows which topics it reads. If the coordinator does not answer, its last answer holds, because a queue only
//! advances while it can store. Without any answer, all topics wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_metadata_core::config::queue::LETTERS_CONFIG;
use thalweg_metadata_core::{ConfigResource, Image};
use thalweg_metadata_feed::Feed;
use thalweg_share::SharePartitionManager;
use thalweg_types::{
    BackupStage, GroupId, OFFSETS_TOPIC, Offset, PartitionIndex, TopicId, TopicIdPartition,
};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// For all coordinators together. Retention by size and uploads wait meanwhile.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
const CALLS_AT_ONCE: usize = 64;
/// A coordinator that is only starting or moving is worth no warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// One queue's oldest unfinished offsets in one topic. It has finished nothing in a partition that is not listed.
type Starts = Arc<BTreeMap<PartitionIndex, Offset>>;
type Answer = BTreeMap<TopicId, Starts>;

#[derive(Debug, Default)]
pub(crate) struct QueueHolds {
    share_partitions: OnceLock<SharePartitionManager>,
    /// Locked while coordinators are asked, so that concurrent callers share the answers.
    queues: Mutex<BTreeMap<GroupId, Queue>>,
}

#[derive(Debug, Default)]
struct Queue {
    asked_at: Option<Instant>,
    /// When it was first asked in vain, or last warned of.
    quiet_since: Option<Instant>,
    answer: Option<Answer>,
    /// The number of the newest backup when that answer came, and the last answer from before that backup.
    backup: u64,
    before_backup: Answer,
}

/// What the queues need at one time.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// A queue whose coordinator has never answered.
    unknown: Option<GroupId>,
    /// A restore brings the remote logs back before the queues' positions.
    awaits_restore: bool,
    topics: BTreeMap<TopicId, Vec<(GroupId, Starts)>>,
}

impl QueueHolds {
    pub(crate) fn connect(&self, share_partitions: SharePartitionManager) {
        self.share_partitions.get_or_init(|| share_partitions);
    }

    /// Asks about the queues that were last asked about `age_max` ago or earlier. It neither asks nor waits if no queue has dead letters.
    pub(crate) async fn read(&self, feed: &Feed, age_max: Duration) -> Holds {
        let image = feed.image();
        let groups = groups_with_dead_letters(&image);
        let awaits_restore =
            !groups.is_empty() && image.restoration().is_some_and(|it| !it.is_finished);
        let mut holds = Holds { awaits_restore, ..Holds::default() };
        // Without that topic no group has a position, and a call to a coordinator would create it.
        if groups.is_empty() || image.topic(OFFSETS_TOPIC).is_none() {
            return holds;
        }
        let mut queues = self.queues.lock().await;
        queues.retain(|group, _| groups.contains(group));
        let end = Instant::now() + ANSWER_WAIT_MAX;
        let mut calls = Vec::new();
        for group in groups {
            let queue = queues.entry(group.clone()).or_default();
            if queue.asked_at.is_none_or(|at| at.elapsed() >= age_max) {
                calls.push(self.ask(group, end));
            }
        }
        let answers: Vec<_> = stream::iter(calls).buffer_unordered(CALLS_AT_ONCE).collect().await;
        let image = feed.image();
        let newest = image.backups().next_back();
        let number = newest.map_or(0, |backup| backup.name.number);
        for (group, answer) in answers {
            queues.entry(group.clone()).or_default().note(&group, answer, number);
        }
        let running = newest.filter(|it| !matches!(it.stage, BackupStage::Stored { .. }));
        for (group, queue) in queues.iter() {
            holds.add(group, queue, &image, running.is_some() && queue.backup == number);
        }
        holds
    }

    async fn ask(&self, group: GroupId, end: Instant) -> (GroupId, Option<Answer>) {
        let Some(share_partitions) = self.share_partitions.get() else { return (group, None) };
        let answer = timeout_at(end, share_partitions.starts(&group)).await;
        let Ok(Ok(starts)) = answer else { return (group, None) };
        let mut answer = Answer::new();
        for (at, start) in starts {
            Arc::make_mut(answer.entry(at.topic_id).or_default()).insert(at.partition, start);
        }
        (group, Some(answer))
    }
}

impl Queue {
    fn note(&mut self, group: &GroupId, answer: Option<Answer>, newest_backup: u64) {
        let now = Instant::now();
        self.asked_at = Some(now);
        if let Some(answer) = answer {
            let before = self.answer.replace(answer);
            if std::mem::replace(&mut self.backup, newest_backup) != newest_backup {
                self.before_backup = before.unwrap_or_default();
            }
            self.quiet_since = None;
        } else if self.quiet_since.get_or_insert(now).elapsed() >= WARNING_INTERVAL {
            self.quiet_since = Some(now);
            tracing::warn!(%group, "a queue's coordinator does not answer; retention by age waits for it");
        }
    }
}

impl Holds {
    /// No record of the partition at or after this offset may be deleted for its age.
    pub(crate) fn kept_from(&self, at: TopicIdPartition) -> Offset {
        self.slowest(at).map_or(Offset::MAX, |(start, _)| start)
    }

    /// The same for a partition of a tiered topic.
    pub(crate) fn kept_remotely_from(&self, at: TopicIdPartition) -> Offset {
        if self.awaits_restore { Offset::ZERO } else { self.kept_from(at) }
    }

    /// The oldest offset of the partition that a queue may need, and that queue.
    pub(crate) fn slowest(&self, at: TopicIdPartition) -> Option<(Offset, &GroupId)> {
        let starts = self.topics.get(&at.topic_id).into_iter().flatten().map(|(group, starts)| {
            (starts.get(&at.partition).copied().unwrap_or(Offset::ZERO), group)
        });
        starts.chain(self.unknown.iter().map(|group| (Offset::ZERO, group))).min()
    }

    /// A running backup has read the queue before it takes the remote logs. It needs the jobs that were unfinished then, because it may lack
    /// their dead letters.
    fn add(&mut self, group: &GroupId, queue: &Queue, image: &Image, is_ahead_of_backup: bool) {
        if queue.answer.is_none() {
            self.unknown = Some(group.clone());
        }
        for (topic, starts) in queue.answer.iter().flatten() {
            let held = self.topics.entry(*topic).or_default();
            held.push((group.clone(), Arc::clone(starts)));
            if is_ahead_of_backup && image.is_tiered(*topic) {
                let before = queue.before_backup.get(topic).cloned().unwrap_or_default();
                held.push((group.clone(), before));
            }
        }
    }
}

pub(crate) fn groups_with_dead_letters(image: &Image) -> BTreeSet<GroupId> {
    let has_dead_letters = |group: &&GroupId| {
        let topic = image.config(&ConfigResource::Group((*group).clone()), LETTERS_CONFIG);
        topic.is_some_and(|topic| !topic.is_empty())
    };
    image.configured_groups().filter(has_dead_letters).cloned().collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::Uuid;

    use super::*;

    fn at(topic: u8, partition: i32) -> TopicIdPartition {
        let topic_id = TopicId(Uuid::from_bytes([topic; 16]));
        TopicIdPartition { topic_id, partition: PartitionIndex(partition) }
    }

    /// A position in partition 0 of topic 1.
    fn answer(start: i64) -> Option<Answer> {
        let starts = BTreeMap::from([(PartitionIndex(0), Offset(start))]);
        Some(Answer::from([(at(1, 0).topic_id, Arc::new(starts))]))
    }

    fn kept_from(queues: &[Queue]) -> [i64; 3] {
        let mut holds = Holds::default();
        queues.iter().for_each(|queue| holds.add(&"g".into(), queue, &Image::default(), false));
        [at(1, 0), at(1, 1), at(2, 0)].map(|at| holds.kept_from(at).0)
    }

    #[test]
    fn the_slowest_queue_decides_and_one_that_has_never_answered_holds_all_topics() {
        let (mut queues, group) = ([Queue::default(), Queue::default()], GroupId::from("g"));
        queues[0].note(&group, answer(7), 0);
        queues[1].note(&group, None, 0);
        assert_eq!(kept_from(&queues), [0; 3]);
        queues[1].note(&group, answer(5), 0);
        queues[1].note(&group, None, 0);
        assert_eq!(kept_from(&queues), [5, 0, i64::MAX]);
    }

    #[test]
    fn the_last_answer_from_before_a_backup_is_remembered_until_the_next_backup() {
        let (mut queue, group) = (Queue::default(), GroupId::from("g"));
        for (start, backup) in [(1, 1), (2, 1), (3, 2), (4, 2)] {
            queue.note(&group, answer(start), backup);
        }
        assert_eq!((Some(queue.before_backup), queue.answer), (answer(2), answer(4)));
    }
}
