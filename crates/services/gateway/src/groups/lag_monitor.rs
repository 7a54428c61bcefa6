//! Looks up the lag of groups at an interval, for the metrics.
//!
//! The number of groups and topics is limited. Each look takes the groups that are shown and the next of the others, and keeps those that
//! matter most. So its cost is bounded, and every group gets its turn.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_panics::contained;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Deadline, Error};
use thalweg_types::Caller;
use tokio::time::{Instant, sleep};

use super::{describe, lag};
use crate::call::Call;
use crate::metrics::group_lag::{Labels, TopicLag};
use crate::shared::Shared;

/// The most groups that are shown, and the most pairs of a group and a topic.
const GROUPS_MAX: usize = 200;
const TOPICS_MAX: usize = 1_000;

const LOOKS_IN_FLIGHT_MAX: usize = 4;
const LOOK_TIME_MAX: Duration = Duration::from_secs(30);

/// What one look leaves to the next.
#[derive(Default)]
struct Rotation {
    shown: BTreeSet<String>,
    /// The last of the other groups that has had its turn.
    last: String,
}

/// One group, as a look has found it.
struct Looked {
    id: String,
    has_members: bool,
    topics: BTreeMap<Labels, TopicLag>,
}

/// The order in which groups get a place. The numbers are the age of the oldest uncommitted record.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Behind(Reverse<i64>),
    /// The consumers that have died last come first. An abandoned group falls behind for ever.
    BehindWithoutMembers(i64),
    Current,
    CurrentWithoutMembers,
}

/// Looks every `interval` until the gateway stops.
pub(crate) async fn run(shared: Arc<Shared>, interval: Duration) {
    let mut rotation = Rotation::default();
    loop {
        tokio::select! {
            () = shared.stopped() => return,
            () = sleep(interval) => {}
        }
        let deadline = Deadline::at(Instant::now() + LOOK_TIME_MAX);
        let context = CallContext::new(Arc::new(Caller::local()), deadline);
        let call = Call { shared: Arc::clone(&shared), context };
        // A look decodes what the groups' members have sent, which must not be able to end the node.
        let Ok(looked) = contained(Box::pin(look(&call, &mut rotation))).await else {
            continue;
        };
        match looked {
            Ok((found, left_out)) => shared.metrics.lag.show(found, left_out),
            Err(error) => tracing::debug!(%error, "failed to look up consumer group lag"),
        }
    }
}

/// The lag of the groups to show, and how many others there are.
async fn look(
    call: &Call,
    rotation: &mut Rotation,
) -> Result<(BTreeMap<Labels, TopicLag>, usize), Error> {
    let listed = describe::list(call, false).await?.items;
    let group_count = listed.len();
    let look_at = |group: proto::GroupListing| async move {
        let lag = lag::lag(call, &group.group_id, true, |_| true).await;
        Looked {
            has_members: group.state() != proto::GroupState::Empty,
            id: group.group_id,
            topics: lag.map(|lag| by_topic(&lag)).unwrap_or_default(),
        }
    };
    let looks: Vec<_> = rotation.due(listed).into_iter().map(look_at).collect();
    let looked = stream::iter(looks).buffered(LOOKS_IN_FLIGHT_MAX).collect().await;
    let found = rotation.choose(looked);
    Ok((found, group_count - rotation.shown.len()))
}

impl Rotation {
    /// The groups to look at. `listed` is in the order of their ids.
    fn due(&mut self, listed: Vec<proto::GroupListing>) -> Vec<proto::GroupListing> {
        let (mut due, mut others): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|group| self.shown.contains(&group.group_id));
        let first = others.partition_point(|group| group.group_id <= self.last);
        others.rotate_left(first);
        others.truncate(GROUPS_MAX);
        self.last = others.last().map(|group| group.group_id.clone()).unwrap_or_default();
        due.append(&mut others);
        due
    }

    /// Among equals, the groups that are shown keep their places.
    fn choose(&mut self, mut looked: Vec<Looked>) -> BTreeMap<Labels, TopicLag> {
        looked.sort_by_cached_key(Looked::rank);
        self.shown.clear();
        let mut found = BTreeMap::new();
        for Looked { id, topics, .. } in looked {
            let fits = self.shown.len() < GROUPS_MAX && found.len() + topics.len() <= TOPICS_MAX;
            if fits && !topics.is_empty() {
                self.shown.insert(id);
                found.extend(topics);
            }
        }
        found
    }
}

impl Looked {
    fn rank(&self) -> Rank {
        let behind = self.topics.values().filter(|lag| lag.records > 0);
        match (behind.map(|lag| lag.ms.unwrap_or(0)).max(), self.has_members) {
            (Some(ms), true) => Rank::Behind(Reverse(ms)),
            (Some(ms), false) => Rank::BehindWithoutMembers(ms),
            (None, true) => Rank::Current,
            (None, false) => Rank::CurrentWithoutMembers,
        }
    }
}

fn by_topic(lag: &proto::GroupLag) -> BTreeMap<Labels, TopicLag> {
    let mut topics: BTreeMap<Labels, TopicLag> = BTreeMap::new();
    for row in &lag.partitions {
        let Some(records) = row.lag_records else { continue };
        let labels = Labels { group: lag.group_id.clone(), topic: row.topic.clone() };
        let topic = topics.entry(labels).or_default();
        topic.records = topic.records.saturating_add(records);
        topic.ms = topic.ms.max(row.lag_ms);
        if lag.r#type() == proto::GroupType::Share {
            topic.jobs.get_or_insert_default().add(row);
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(topic: &str) -> Labels {
        Labels { group: "g".to_owned(), topic: topic.to_owned() }
    }

    #[test]
    fn no_number_of_idle_or_abandoned_groups_hides_one_that_has_fallen_behind() {
        const HOUR_MS: i64 = 3_600_000;
        let crowd = (0..900).map(|number| {
            let (has_members, ms) = [(false, 0), (true, 0), (false, 99 * HOUR_MS)][number % 3];
            (format!("console-{number:03}"), (has_members, ms))
        });
        let behind = [("payments", (true, HOUR_MS)), ("shipping", (false, HOUR_MS))];
        let groups: BTreeMap<_, _> =
            crowd.chain(behind.map(|(id, it)| (id.to_owned(), it))).collect();
        let listing =
            |id: &String| proto::GroupListing { group_id: id.clone(), ..Default::default() };
        let look_at = |proto::GroupListing { group_id: id, .. }| {
            let (has_members, ms) = groups[&id];
            let labels = Labels { group: id.clone(), topic: "t".to_owned() };
            Looked {
                id,
                has_members,
                topics: [(labels, TopicLag { records: ms, ms: Some(ms), jobs: None })].into(),
            }
        };
        let mut rotation = Rotation::default();
        for round in 1..20 {
            let due = rotation.due(groups.keys().map(listing).collect());
            assert!(due.len() <= 2 * GROUPS_MAX);
            assert_eq!(rotation.choose(due.into_iter().map(look_at).collect()).len(), GROUPS_MAX);
            let are_shown = behind.map(|(id, _)| rotation.shown.contains(id));
            assert_eq!(are_shown, [round * GROUPS_MAX > groups.len(); 2], "{round}");
        }
    }

    #[test]
    fn partitions_of_a_topic_are_added_up_and_the_oldest_counts() {
        let row = |topic: &str, lag_records, lag_ms| proto::PartitionLag {
            topic: topic.to_owned(),
            lag_records,
            lag_ms,
            ..Default::default()
        };
        let lag = proto::GroupLag {
            group_id: "g".to_owned(),
            partitions: vec![
                row("a", Some(3), Some(10)),
                row("a", Some(4), Some(70)),
                row("a", None, None),
                row("b", None, None),
            ],
            ..Default::default()
        };
        let expected = TopicLag { records: 7, ms: Some(70), jobs: None };
        assert_eq!(by_topic(&lag), BTreeMap::from([(labels("a"), expected)]));
    }
}
