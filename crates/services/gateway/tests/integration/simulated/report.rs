//! What a run has met, and the first rule that it has broken.

use std::collections::BTreeSet;

/// These begin the last lines of a trace.
pub(super) const MET: &str = "met: ";
pub(super) const VIOLATION: &str = "violation: ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    WithinBudget,
    ServedInTime,
    NothingPassedOver,
    ExactlyOnce,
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
    Finished TimedOut AnswerLost GatewayKilled GatewayPaused ProcessorKilled
}

#[derive(Default)]
pub(super) struct Report {
    events: BTreeSet<Event>,
    pub(super) violation: Option<Violation>,
}

impl Report {
    pub(super) fn meet(&mut self, event: Event) {
        self.events.insert(event);
    }

    pub(super) fn print(&self) {
        self.events.iter().for_each(|event| println!("{MET}{event:?}"));
        if let Some((rule, what)) = &self.violation {
            println!("{VIOLATION}{rule:?}: {what}");
        }
    }
}
