//! Warns of imported timestamps that the topic replaces, or by which it will soon delete their records.

use std::ops::Range;

use thalweg_env::{Clock as _, SystemClock};
use thalweg_types::Timestamp;

use super::TopicConfigs;
use super::warnings::Warnings;
use crate::output;

/// The default of `retention.ms`. It stands in for a value that cannot be read.
const USUAL_MS: i64 = 7 * 86_400_000;

/// As seconds, these are the years from 1973 on. As milliseconds, they are the first months of 1970.
const LIKELY_SECONDS: Range<i64> = 100_000_000..10_000_000_000;

const TOO_OLD: &str = "has an old timestamp, so retention";

const REPLACED: &str = "has a timestamp, which the topic replaces with the time of the import, because its \
                        message.timestamp.type is LogAppendTime";

/// The default knows nothing of the topic.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// Records before this time have expired.
    start: Option<Timestamp>,
    sequel: String,
    replaces_times: bool,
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
            replaces_times: configs.is_some_and(replaces_times),
            sequel: format!(
                " {fate} soon delete this record and others of its age: {why}. To keep them, run \
                 `thalweg config set topic {topic} retention.ms=-1` before you import"
            ),
        }
    }

    pub(super) fn check(&self, line_number: u64, time: Timestamp, warnings: &mut Warnings) {
        if time.0 >= 0 && self.replaces_times {
            warnings.give(line_number, REPLACED);
        } else if LIKELY_SECONDS.contains(&time.0) {
            let what = "has a timestamp that looks like seconds; it is sent as a time in 1970, so \
                        retention may delete the record at once";
            warnings.give(line_number, what);
        } else if time.0 >= 0 && self.start.is_some_and(|start| time < start) {
            warnings.give_with(line_number, TOO_OLD, &self.sequel);
        }
    }
}

fn replaces_times(configs: &TopicConfigs) -> bool {
    configs.get("message.timestamp.type").is_some_and(|it| it == "LogAppendTime")
}

/// `None` if records do not expire.
fn kept_ms(configs: &TopicConfigs) -> Option<i64> {
    let expires = configs.get("cleanup.policy").is_some_and(|it| it.contains("delete"));
    configs.get("retention.ms")?.parse().ok().filter(|ms| expires && *ms >= 0)
}
