//! What a run has met, and the first rule that it has broken.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::LazyLock;

static IS_TRACED: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("THALWEG_GATEWAY_TRACE").is_some());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    WithinBudget,
    ServedInTime,
    NothingPassedOver,
    /// Without it, a gateway could keep the others by sending every record, or by failing every call.
    NothingUnfounded,
}

pub(super) type Violation = (Rule, String);

macro_rules! events {
    ($($name:ident)+) => {
        /// The default seeds must meet each of these, or some check would be idle.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Event { $($name),+ }

        impl Event {
            pub(super) const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

events! {
    LargeRecord CompressedBatch Aborted LeaderMoved LeaderAbsent UncleanElection Trimmed Compacted
    TombstoneErased Grown CreatedAgain
    Stalled Crawled Cancelled Refused WaitedForMemory EndedForStalling
    Read ReadFiltered ReadAddedPartition CaughtUp Fetched Streamed Searched Subscribed Sought Committed
    FailedForTrimmed FailedForReplaced FailedForErased FailedForDeleted Warned
    SkippedTrimmed SkippedReplaced SkippedErased
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Report {
    pub(super) events: BTreeMap<Event, u64>,
    pub(super) violation: Option<Violation>,
    trace_hash: u64,
}

impl Report {
    pub(super) fn count(&mut self, event: Event) {
        *self.events.entry(event).or_default() += 1;
    }

    pub(super) fn trace(&mut self, line: Arguments<'_>) {
        let (line, mut hasher) = (line.to_string(), DefaultHasher::new());
        (self.trace_hash, &line).hash(&mut hasher);
        self.trace_hash = hasher.finish();
        if *IS_TRACED {
            println!("{line}");
        }
    }
}
