//! Metrics of the mirror topics, which `mirror::monitor` updates. Every gateway shows the same ones.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_proto::mirror::v1::{DescribeMirrorsResponse, State};
use thalweg_telemetry::Handles as _;
use thalweg_types::Timestamp;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    topic: String,
}

#[derive(Debug)]
pub(crate) struct MirrorMetrics {
    lag: Family<Labels, Gauge>,
    time_left: Family<Labels, Gauge>,
    recovery_point_age: Family<Labels, Gauge>,
    halted: Family<Labels, Gauge>,
    late: Gauge,
    problems: Gauge,
    shown: parking_lot::Mutex<Vec<Labels>>,
}

impl MirrorMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("mirror");
        Self {
            lag: registry.add("lag_records", "Offsets of a topic that are not copied yet"),
            time_left: registry.add(
                "time_left_seconds",
                "Time until a mirror topic has caught up, at the recent pace",
            ),
            recovery_point_age: registry.add(
                "recovery_point_age_seconds",
                "Age of the newest moment as of which a topic's records and offsets are copied",
            ),
            halted: registry
                .add("halted_partitions", "Partitions of a topic that are no longer copied"),
            late: registry.add(
                "late_partitions",
                "Partitions of promoted topics that have records at the source which are not here",
            ),
            problems: registry.add("problems", "Things that the running copiers could not do"),
            shown: parking_lot::Mutex::default(),
        }
    }

    /// Replaces all published values. A promoted topic has none, unless it is written back.
    pub(crate) fn show(&self, found: &DescribeMirrorsResponse, now: Timestamp) {
        let mut current = Vec::new();
        for topic in &found.topics {
            let link = topic.link.as_ref();
            let Some(link) = link.filter(|it| it.state() != State::Promoted || it.writes_back)
            else {
                continue;
            };
            let point = Timestamp(link.recovery_point_ms.unwrap_or(link.since_ms));
            let halted: usize = link.halts.iter().map(|halt| halt.partitions.len()).sum();
            let time_left_ms = topic.progress.and_then(|it| it.time_left_ms);
            let values = [
                topic.progress.map(|it| it.lag),
                time_left_ms.map(|ms| ms.div_ceil(1_000)),
                Some(now.ms_since(point).max(0).unsigned_abs() / 1_000),
                Some(halted as u64),
            ];
            let labels = Labels { topic: topic.name.clone() };
            for (family, value) in self.families().into_iter().zip(values) {
                if let Some(value) = value {
                    family.get_or_create(&labels).set(i64::try_from(value).unwrap_or(i64::MAX));
                } else {
                    family.remove(&labels);
                }
            }
            current.push(labels);
        }
        let mut shown = self.shown.lock();
        // The topics come sorted by name.
        let is_gone =
            |old: &&Labels| current.binary_search_by(|it| it.topic.cmp(&old.topic)).is_err();
        for labels in shown.iter().filter(is_gone) {
            for family in self.families() {
                family.remove(labels);
            }
        }
        *shown = current;
        self.late.set(found.topics.iter().map(|it| i64::from(it.late_partition_count)).sum());
        self.problems.set(i64::try_from(found.problems.len()).unwrap_or(i64::MAX));
    }

    fn families(&self) -> [&Family<Labels, Gauge>; 4] {
        [&self.lag, &self.time_left, &self.recovery_point_age, &self.halted]
    }
}
