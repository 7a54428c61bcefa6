//! Bytes and records in and out, by topic. A topic's partitions share its counters, which end with the last of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use thalweg_proto::admin::v1::TopicTraffic;
use thalweg_types::TopicName;

/// Topics with series of their own. Each has four.
const TOPICS_MAX: usize = 200;

/// Name, help and value.
type Figure = (&'static str, &'static str, fn(&TopicTraffic) -> u64);

const FIGURES: [Figure; 4] = [
    ("topic_in_bytes", "Bytes of record batches appended to a topic", |it| it.bytes_in),
    ("topic_records_in", "Records appended to a topic", |it| it.records_in),
    ("topic_out_bytes", "Bytes of a topic's batches returned to consumers", |it| it.bytes_out),
    ("topic_records_out", "Records of a topic returned to consumers", |it| it.records_out),
];

/// Clones hold the same topics.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicMetrics(Arc<Mutex<BTreeMap<TopicName, Weak<TopicCounters>>>>);

#[derive(Debug, Default)]
pub(crate) struct TopicCounters {
    bytes_in: AtomicU64,
    records_in: AtomicU64,
    bytes_out: AtomicU64,
    records_out: AtomicU64,
    /// In and out together, at the last scrape.
    scraped_bytes: AtomicU64,
}

impl TopicMetrics {
    pub(crate) fn of(&self, topic: &TopicName) -> Arc<TopicCounters> {
        let mut topics = self.0.lock();
        topics.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Seldom enough to cost nothing, and often enough to keep deleted topics from piling up.
            if topics.len().is_power_of_two() {
                topics.retain(|_, counters| counters.strong_count() > 0);
            }
            let counters = Arc::default();
            topics.insert(topic.clone(), Arc::downgrade(&counters));
            counters
        })
    }

    /// The topics with any traffic, by name.
    pub(crate) fn traffic(&self) -> Vec<TopicTraffic> {
        let all = self.all().into_iter().map(|(traffic, _)| traffic);
        all.filter(|traffic| traffic.bytes_in + traffic.bytes_out > 0).collect()
    }

    fn all(&self) -> Vec<(TopicTraffic, Arc<TopicCounters>)> {
        let read = |(topic, counters): (&TopicName, &Weak<TopicCounters>)| {
            let counters = counters.upgrade()?;
            let traffic = TopicTraffic {
                topic: topic.to_string(),
                bytes_in: counters.bytes_in.load(Relaxed),
                records_in: counters.records_in.load(Relaxed),
                bytes_out: counters.bytes_out.load(Relaxed),
                records_out: counters.records_out.load(Relaxed),
            };
            Some((traffic, counters))
        };
        self.0.lock().iter().filter_map(read).collect()
    }
}

impl TopicCounters {
    pub(crate) fn count_in(&self, bytes: u64, records: u64) {
        self.bytes_in.fetch_add(bytes, Relaxed);
        self.records_in.fetch_add(records, Relaxed);
    }

    pub(crate) fn count_out(&self, bytes: u64, records: u64) {
        self.bytes_out.fetch_add(bytes, Relaxed);
        self.records_out.fetch_add(records, Relaxed);
    }
}

impl Collector for TopicMetrics {
    /// Exports the topics that have moved most bytes since the last scrape, and then those that have moved most in all.
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut topics = self.all();
        topics.sort_by_cached_key(|(traffic, counters)| {
            let bytes = traffic.bytes_in + traffic.bytes_out;
            Reverse((bytes.saturating_sub(counters.scraped_bytes.swap(bytes, Relaxed)), bytes))
        });
        let left_out = topics.len().saturating_sub(TOPICS_MAX) as i64;
        let help = "Topics on this broker without series of their own";
        encoder.encode_descriptor("topics_left_out", help, None, Gauge)?.encode_gauge(&left_out)?;
        for (metric, help, value) in FIGURES {
            let mut family = encoder.encode_descriptor(metric, help, None, Counter)?;
            for (traffic, _) in topics.iter().take(TOPICS_MAX) {
                let labels = [("topic", traffic.topic.as_str())];
                ConstCounter::new(value(traffic)).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn the_topics_that_are_busy_now_are_exported_and_deleted_ones_leave_nothing() {
        let (metrics, mut registry) = (TopicMetrics::default(), Registry::default());
        registry.register_collector(Box::new(metrics.clone()));
        let scrape = || {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            text
        };
        let topic = |number| metrics.of(&TopicName::new(&format!("t{number}")).unwrap());
        let held: Vec<_> = (0..300).map(topic).collect();
        held.iter().skip(1).for_each(|counters| counters.count_in(1000, 1));
        assert!(!scrape().contains("\"t0\""));
        topic(0).count_in(70, 2);
        let text = scrape();
        assert!(text.contains("topic_records_in_total{topic=\"t0\"} 2\n"), "{text}");
        assert!(text.contains("topics_left_out 100\n") && text.matches("topic=").count() == 800);

        drop(held);
        (300..5000).map(topic).for_each(drop);
        assert!(metrics.0.lock().len() <= 2 && !scrape().contains("topic="));
    }
}
