//! Warns of imported records that are already older than the topic keeps records.

use thalweg_env::{Clock as _, SystemClock};
use thalweg_types::Timestamp;

use super::TopicConfigs;
use super::warnings::Warnings;
use crate::output;

/// The default of `retention.ms`. It stands in for a value that cannot be read.
const USUAL_MS: i64 = 7 * 86_400_000;

const TOO_OLD: &str = "has an old timestamp, so retention";

/// The default never warns.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// Records before this time have expired.
    start: Option<Timestamp>,
    sequel: String,
}

impl Retention {
    pub(super) fn of(topic: &str, configs: Option<&TopicConfigs>) -> Self {
        let kept_ms = configs.map_or(Some(USUAL_MS), kept_ms);
        let (fate, why) = match configs {
            Some(_) => ("will", format!("the topic keeps records for {}", output::age(kept_ms))),
            None => ("may", "the topic's retention.ms could not be read".to_owned()),
        };
        Self {
            start: kept_ms.map(|ms| Timestamp(SystemClock::new().now().0.saturating_sub(ms))),
            sequel: format!(
                " {fate} soon delete this record and others of its age: {why}. To keep them, run \
                 `thalweg config set topic {topic} retention.ms=-1` before you import"
            ),
        }
    }

    pub(super) fn check(&self, line_number: u64, time: Timestamp, warnings: &mut Warnings) {
        if time.0 >= 0 && self.start.is_some_and(|start| time < start) {
            warnings.give_with(line_number, TOO_OLD, &self.sequel);
        }
    }
}

/// `None` if the timestamps of imported records cannot make them expire.
fn kept_ms(configs: &TopicConfigs) -> Option<i64> {
    let has = |name: &str, part: &str| configs.get(name).is_some_and(|it| it.contains(part));
    let expires =
        has("cleanup.policy", "delete") && !has("message.timestamp.type", "LogAppendTime");
    configs.get("retention.ms")?.parse().ok().filter(|ms| expires && *ms >= 0)
}
