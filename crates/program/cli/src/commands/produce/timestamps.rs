//! Warns of imported timestamps that the topic replaces, or that seem to be in seconds.

use std::ops::Range;

use thalweg_types::Timestamp;

use super::TopicConfigs;
use super::warnings::Warnings;

/// As seconds, these are the years from 1973 on. As milliseconds, they are the first months of 1970.
const LIKELY_SECONDS: Range<i64> = 100_000_000..10_000_000_000;

const IN_SECONDS: &str = "has a timestamp that looks like seconds; it is sent as a time in 1970";

const REPLACED: &str = "has a timestamp, which the topic replaces with the time of the import, because its \
                        message.timestamp.type is LogAppendTime";

/// The default knows nothing of the topic.
#[derive(Debug, Default)]
pub(super) struct Timestamps {
    are_replaced: bool,
}

impl Timestamps {
    pub(super) fn of(configs: Option<&TopicConfigs>) -> Self {
        let kind = configs.and_then(|configs| configs.get("message.timestamp.type"));
        Self { are_replaced: kind.is_some_and(|it| it == "LogAppendTime") }
    }

    pub(super) fn check(&self, line_number: u64, time: Timestamp, warnings: &mut Warnings) {
        if time.0 >= 0 && self.are_replaced {
            warnings.give(line_number, REPLACED);
        } else if LIKELY_SECONDS.contains(&time.0) {
            warnings.give(line_number, IN_SECONDS);
        }
    }
}
