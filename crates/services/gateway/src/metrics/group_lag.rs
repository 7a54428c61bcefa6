//! Metrics of the groups' lag, which `groups::lag_monitor` updates.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_proto::admin::v1::PartitionLag;
use thalweg_telemetry::Handles as _;

/// The name and the help of a metric for each state of a job.
const JOB_STATES: [(&str, &str); 5] = [
    ("queue_waiting_jobs", "Jobs of a queue that are due, and that a worker could take now"),
    ("queue_held_jobs", "Jobs of a queue that workers have acquired"),
    ("queue_delayed_jobs", "Jobs of a queue that wait for a retry or for their delivery time"),
    ("queue_blocked_jobs", "Jobs of a queue that wait for an earlier one with their key"),
    ("queue_dying_jobs", "Jobs of a queue that wait for their dead letter to be written"),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, EncodeLabelSet)]
pub(crate) struct Labels {
    pub(crate) group: String,
    pub(crate) topic: String,
}

#[derive(Debug)]
pub(crate) struct LagMetrics {
    records: Family<Labels, Gauge>,
    seconds: Family<Labels, Gauge<f64, AtomicU64>>,
    jobs: [Family<Labels, Gauge>; JOB_STATES.len()],
    left_out: Gauge,
    shown: parking_lot::Mutex<Vec<Labels>>,
}

/// The lag of one group in one topic.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct TopicLag {
    pub(crate) records: i64,
    /// Of the partition that is behind the longest; `None`: not known.
    pub(crate) ms: Option<i64>,
    /// `None` for a consumer group.
    pub(crate) jobs: Option<Jobs>,
}

/// The unfinished jobs of a queue, in the order of [`JOB_STATES`].
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Jobs([i64; JOB_STATES.len()]);

impl Jobs {
    pub(crate) fn add(&mut self, row: &PartitionLag) {
        let window = row.queue.clone().unwrap_or_default();
        let counts = [
            row.waiting_records(),
            window.held_records,
            window.delayed_records,
            window.blocked_records,
            window.dying_records,
        ];
        self.0.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
}

impl LagMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        Self {
            records: registry.add(
                "group_lag_records",
                "Lag of a group on a topic: records after its committed offsets",
            ),
            seconds: registry.add(
                "group_lag_seconds",
                "Age of the oldest record of a topic that a group has not committed",
            ),
            left_out: registry.add(
                "group_lag_left_out",
                "Groups whose lag is not reported because there are too many groups or the lookup \
             failed",
            ),
            jobs: JOB_STATES.map(|(name, help)| registry.add(name, help)),
            shown: parking_lot::Mutex::default(),
        }
    }

    /// Replaces all published values with `found`.
    pub(crate) fn show(&self, found: BTreeMap<Labels, TopicLag>, left_out: usize) {
        let mut shown = self.shown.lock();
        for labels in shown.iter().filter(|labels| !found.contains_key(*labels)) {
            self.records.remove(labels);
            self.seconds.remove(labels);
        }
        for labels in shown.iter().filter(|it| found.get(it).is_none_or(|lag| lag.jobs.is_none())) {
            for family in &self.jobs {
                family.remove(labels);
            }
        }
        for (labels, lag) in &found {
            for (family, count) in self.jobs.iter().zip(lag.jobs.into_iter().flat_map(|it| it.0)) {
                family.get_or_create(labels).set(count);
            }
            self.records.get_or_create(labels).set(lag.records);
            if let Some(ms) = lag.ms {
                self.seconds.get_or_create(labels).set(ms as f64 / 1_000.0);
            } else {
                self.seconds.remove(labels);
            }
        }
        self.left_out.set(i64::try_from(left_out).unwrap_or(i64::MAX));
        *shown = found.into_keys().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(topic: &str) -> Labels {
        Labels { group: "g".to_owned(), topic: topic.to_owned() }
    }

    fn text(registry: &Registry) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
        text
    }

    #[test]
    fn metrics_of_topics_that_are_gone_are_not_shown_any_more() {
        let mut registry = Registry::default();
        let metrics = LagMetrics::register(&mut registry);
        let lag = |records, ms| TopicLag { records, ms, jobs: None };
        let found =
            [(labels("a"), lag(3, Some(1_500))), (labels("b"), lag(0, None))].into_iter().collect();
        metrics.show(found, 2);
        let shown = text(&registry);
        assert!(shown.contains(r#"group_lag_records{group="g",topic="a"} 3"#), "{shown}");
        assert!(shown.contains(r#"group_lag_seconds{group="g",topic="a"} 1.5"#), "{shown}");
        assert!(!shown.contains(r#"group_lag_seconds{group="g",topic="b"}"#), "{shown}");
        assert!(shown.contains("group_lag_left_out 2"), "{shown}");
        metrics.show([(labels("b"), lag(1, None))].into_iter().collect(), 0);
        let shown = text(&registry);
        assert!(!shown.contains(r#"topic="a""#), "{shown}");
        assert!(shown.contains(r#"group_lag_records{group="g",topic="b"} 1"#), "{shown}");
    }
}
