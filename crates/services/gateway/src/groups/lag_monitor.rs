//! Looks up the lag of groups at an interval, for the metrics. The number of groups and topics is limited.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_panics::contained;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Deadline, Error};
use thalweg_types::Caller;
use tokio::time::{Instant, sleep};

use super::{describe, lag};
use crate::metrics::group_lag::{Labels, TopicLag};
use crate::shared::Shared;

/// The most groups, in the order of their ids, and the most pairs of a group and a topic.
const GROUPS_MAX: usize = 200;
const TOPICS_MAX: usize = 1_000;

const LOOKS_IN_FLIGHT_MAX: usize = 4;
const LOOK_TIME_MAX: Duration = Duration::from_secs(30);

/// Looks every `interval` until the gateway stops.
pub(crate) async fn run(shared: Arc<Shared>, interval: Duration) {
    loop {
        tokio::select! {
            () = shared.stopped() => return,
            () = sleep(interval) => {}
        }
        let deadline = Deadline::at(Instant::now() + LOOK_TIME_MAX);
        let context = CallContext::new(Arc::new(Caller::local()), deadline);
        // A look decodes what the groups' members have sent, which must not be able to end the node.
        let Ok(looked) = contained(Box::pin(look(&shared, &context))).await else { continue };
        match looked {
            Ok((found, left_out)) => shared.metrics.lag.show(found, left_out),
            Err(error) => tracing::debug!(%error, "failed to look up consumer group lag"),
        }
    }
}

/// The lag of the first groups, and how many others there are.
async fn look(
    shared: &Shared,
    context: &CallContext,
) -> Result<(BTreeMap<Labels, TopicLag>, usize), Error> {
    let listed = describe::list(shared, context).await?;
    let ids: Vec<_> = listed.groups.into_iter().map(|group| group.group_id).collect();
    let mut left_out = ids.len().saturating_sub(GROUPS_MAX);
    let looks: Vec<_> = ids
        .into_iter()
        .take(GROUPS_MAX)
        .map(|id| async move { lag::lag(shared, &id, true, |_| true, context).await })
        .collect();
    let mut found = BTreeMap::new();
    let mut looks = stream::iter(looks).buffered(LOOKS_IN_FLIGHT_MAX);
    while let Some(looked) = looks.next().await {
        let topics = looked.map(|lag| by_topic(&lag)).unwrap_or_default();
        match topics.len() {
            count if count > 0 && found.len() + count <= TOPICS_MAX => found.extend(topics),
            _ => left_out += 1,
        }
    }
    Ok((found, left_out))
}

fn by_topic(lag: &proto::GroupLag) -> BTreeMap<Labels, TopicLag> {
    let mut topics: BTreeMap<Labels, TopicLag> = BTreeMap::new();
    for row in &lag.partitions {
        let Some(records) = row.lag_records else { continue };
        let labels = Labels { group: lag.group_id.clone(), topic: row.topic.clone() };
        let topic = topics.entry(labels).or_default();
        topic.records = topic.records.saturating_add(records);
        topic.ms = topic.ms.max(row.lag_ms);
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
        let expected = TopicLag { records: 7, ms: Some(70) };
        assert_eq!(by_topic(&lag), BTreeMap::from([(labels("a"), expected)]));
    }
}
