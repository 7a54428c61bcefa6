//! The topics in the order of each column. An order is worked out once in a round, for the first page that needs it.

use std::sync::OnceLock;

use super::rates::{TopicTraffic, Traffic};

type Figure = fn(&TopicTraffic) -> Option<f64>;

/// The first is the order by name.
const FIGURES: [(&str, Figure); 8] = [
    ("Topic", |_| None),
    ("Partitions", |topic| Some(topic.partitions.len() as f64)),
    ("Replicas", |topic| Some(topic.replica_count as f64)),
    ("Records", |topic| Some(topic.record_count? as f64)),
    ("Size", |topic| Some(topic.size_bytes? as f64)),
    ("Record rate", |topic| Some(topic.rates?.records)),
    ("Byte rate", |topic| Some(topic.rates?.bytes)),
    ("Read rate", |topic| Some(topic.read_rates?.bytes)),
];

/// Each topic's name, and the same in lower case.
#[derive(Default)]
pub(crate) struct Orders([OnceLock<Vec<(String, String)>>; FIGURES.len()]);

impl Orders {
    /// The largest first, and then by name.
    pub(crate) fn by(&self, column: &str, traffic: &Traffic) -> &[(String, String)] {
        let index = FIGURES.iter().position(|(name, _)| *name == column).unwrap_or(0);
        self.0[index].get_or_init(|| {
            let figure = |topic| FIGURES[index].1(topic).unwrap_or(-1.0);
            let mut all: Vec<_> =
                traffic.topics.iter().map(|(name, it)| (figure(it), name)).collect();
            all.sort_unstable_by(|one, other| other.0.total_cmp(&one.0).then(one.1.cmp(other.1)));
            all.into_iter().map(|(_, name)| (name.clone(), name.to_lowercase())).collect()
        })
    }
}
