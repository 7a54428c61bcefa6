//! What the copier cannot do at present. Each problem is logged once, and reported until it has passed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Of one activity. A thousand partitions usually share one cause.
const OF_ONE_MAX: usize = 5;

/// The cluster takes no more.
const REPORTED_MAX: usize = 100;

/// How long a loss is reported, which nothing can mend.
const LOSS_SHOWN: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Problems {
    /// By activity.
    present: Mutex<BTreeMap<String, Vec<String>>>,
    losses: Mutex<BTreeMap<String, (Instant, String)>>,
}

impl Problems {
    /// Replaces the problems of one activity.
    pub(super) fn set(&self, activity: &str, found: impl IntoIterator<Item = String>) {
        let mut found = found.into_iter();
        let mut kept: Vec<_> = found.by_ref().take(OF_ONE_MAX).collect();
        let more = found.count();
        if let Some(last) = kept.last_mut().filter(|_| more > 0) {
            *last += &format!(" (and {more} more)");
        }
        let mut present = self.present.lock();
        let before = present.remove(activity).unwrap_or_default();
        kept.iter()
            .filter(|it| !before.contains(it))
            .for_each(|problem| tracing::warn!("{problem}"));
        if !kept.is_empty() {
            present.insert(activity.to_owned(), kept);
        }
    }

    /// Notes that records of a topic were deleted before they were copied. Only the topic's latest loss is reported.
    pub(super) fn loss(&self, topic: &str, text: String) {
        tracing::warn!("{text}");
        self.losses.lock().insert(topic.to_owned(), (Instant::now(), text));
    }

    pub(super) fn all(&self) -> Vec<String> {
        let mut losses = self.losses.lock();
        losses.retain(|_, (at, _)| at.elapsed() < LOSS_SHOWN);
        let present: BTreeSet<_> = self.present.lock().values().flatten().cloned().collect();
        present
            .into_iter()
            .chain(losses.values().map(|(_, text)| text.clone()))
            .take(REPORTED_MAX)
            .collect()
    }
}
