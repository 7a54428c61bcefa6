//! Metrics of the cleaner and the scrubber. They are read from the logs at each scrape, so a series ends with its partition.

use std::cmp::Reverse;
use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use thalweg_env::Clock;
use thalweg_proto::admin::v1::{CompactionState, CompactionStatus};
use thalweg_proto::compaction::{has_failed, state_name};
use thalweg_storage::{LogDir, ScrubStatus};
use thalweg_telemetry::Scrape as _;
use thalweg_types::TopicPartition;

use crate::compaction_report::compaction_report;
use crate::hosting::Hosted;

/// Partitions with series of their own. Each has up to eight.
const PARTITIONS_MAX: usize = 100;

/// Name, help and value. `None` leaves the series out.
type Figure = (&'static str, &'static str, fn(&CompactionStatus) -> Option<f64>);

const FIGURES: [Figure; 7] = [
    ("compaction_dirty_bytes", "Bytes not yet compacted", |it| Some(it.dirty_bytes as f64)),
    ("compaction_dirty_ratio", "Share of the log not yet compacted", |it| Some(it.dirty_ratio)),
    ("compaction_oldest_dirty_seconds", "Age of the oldest record not yet compacted", |it| {
        Some(seconds(it.oldest_dirty_age_ms.unwrap_or(0)))
    }),
    ("compaction_last_round_before_bytes", "Size of the last round's segments before it", |it| {
        Some(it.last_round?.bytes_before as f64)
    }),
    ("compaction_last_round_after_bytes", "Size of the last round's segments after it", |it| {
        Some(it.last_round?.bytes_after as f64)
    }),
    ("compaction_last_round_seconds", "Duration of the last round", |it| {
        Some(seconds(it.last_round?.duration_ms))
    }),
    ("compaction_keyless_records", "Records without a key that the last round kept", |it| {
        Some(it.last_round?.keyless_records as f64)
    }),
];

/// Exports nothing until it observes a log dir. Clones observe the same one.
#[derive(Debug, Clone, Default)]
pub(crate) struct MaintenanceMetrics(Arc<Mutex<Option<Observed>>>);

#[derive(Debug, Clone)]
struct Observed {
    /// The registry outlives the broker, and must not keep the dir open.
    log_dir: Weak<LogDir>,
    hosted: Weak<Hosted>,
    clock: Arc<dyn Clock>,
}

impl MaintenanceMetrics {
    pub(crate) fn observe(
        &self,
        log_dir: &Arc<LogDir>,
        hosted: &Arc<Hosted>,
        clock: Arc<dyn Clock>,
    ) {
        let (log_dir, hosted) = (Arc::downgrade(log_dir), Arc::downgrade(hosted));
        *self.0.lock() = Some(Observed { log_dir, hosted, clock });
    }
}

impl Collector for MaintenanceMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(Observed { log_dir, hosted, clock }) = self.0.lock().clone() else {
            return Ok(());
        };
        let Some((log_dir, hosted)) = log_dir.upgrade().zip(hosted.upgrade()) else {
            return Ok(());
        };
        let now = clock.now();
        // A log does not know that its topic was restored under another name.
        let mut logs: Vec<_> = hosted
            .all()
            .iter()
            .filter_map(|it| Some((it.name(), compaction_report(it, now)?)))
            .collect();
        encode_counts(&mut encoder, &logs)?;
        logs.sort_by_key(|(_, it)| Reverse((has_failed(it.state()), it.dirty_bytes)));
        logs.truncate(PARTITIONS_MAX);
        encode_partitions(&mut encoder, &logs)?;
        encode_scrubber(&mut encoder, log_dir.scrub_status())
    }
}

fn encode_counts(
    encoder: &mut DescriptorEncoder<'_>,
    logs: &[(TopicPartition, CompactionStatus)],
) -> fmt::Result {
    let help = "Replicas of compacted topics, by whether they are being compacted or why not";
    let mut family = encoder.encode_descriptor("compaction_partitions", help, None, Gauge)?;
    for state in (1..).map_while(|number| CompactionState::try_from(number).ok()) {
        let count = logs.iter().filter(|(_, status)| status.state() == state).count();
        family.encode_family(&[("state", state_name(state))])?.encode_gauge(&(count as i64))?;
    }
    let help = "Replicas of compacted topics without series of their own";
    let left_out = logs.len().saturating_sub(PARTITIONS_MAX) as i64;
    encoder.encode_descriptor("compaction_left_out", help, None, Gauge)?.encode_gauge(&left_out)
}

fn encode_partitions(
    encoder: &mut DescriptorEncoder<'_>,
    logs: &[(TopicPartition, CompactionStatus)],
) -> fmt::Result {
    let labels = |name: &TopicPartition| {
        vec![("topic", name.topic.to_string()), ("partition", name.partition.to_string())]
    };
    let help = "1, with a label that says whether the replica is being compacted or why not";
    let mut family = encoder.encode_descriptor("compaction_state", help, None, Gauge)?;
    for (name, status) in logs {
        let mut labels = labels(name);
        labels.push(("state", state_name(status.state())));
        family.encode_family(&labels)?.encode_gauge(&1_i64)?;
    }
    for (metric, help, value) in FIGURES {
        let mut family = encoder.encode_descriptor(metric, help, None, Gauge)?;
        for (name, status) in logs {
            if let Some(value) = value(status) {
                family.encode_family(&labels(name))?.encode_gauge(&value)?;
            }
        }
    }
    Ok(())
}

fn encode_scrubber(encoder: &mut DescriptorEncoder<'_>, status: ScrubStatus) -> fmt::Result {
    let help = "Bytes that the scrubber has read and verified";
    encoder.counter("scrub_read_bytes", help, status.read_bytes)?;
    let help = "End of the scrubber's last complete pass, since the Unix epoch; 0 before the first";
    let completed = seconds(status.completed_at.map_or(0, |time| time.0));
    encoder.gauge("scrub_completed_timestamp_seconds", help, completed)
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1_000.0
}
