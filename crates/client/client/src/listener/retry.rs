//! What happens to a record whose work has failed.

use std::time::Duration;

/// How a listener retries, and where a record goes in the end.
///
/// When the retries are used up, the record goes to the dead-letter topic. Without one, the listener stops with an error and the record
/// stays uncommitted; a queue rejects it. The default retries in place after 0.1, 1 and 10 seconds.
///
/// A record's offset is committed only after its copy in a retry or dead-letter topic is acknowledged, so a crash can write the copy
/// twice. Missing topics are created with the cluster's defaults. Retries in place are counted from zero again after a rebalance.
///
/// A copy keeps the record's key, value and headers. The headers `__dlq.errors.topic`, `.partition`, `.offset` and `.group` name its
/// origin, and the last `.delivery.count` and `.message` give the number of attempts and the cause.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Retry {
    way: Way,
    pub(super) delays: Vec<Duration>,
    pub(super) dead_letter: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    InPlace,
    Forever,
    Topics,
    Server,
}

/// What comes after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Wait(Duration),
    /// To the retry topic with this index.
    Topic(usize),
    Release,
    GiveUp,
}

impl Retry {
    /// One retry after each of these delays. Meanwhile the record holds up only the records that must come after it.
    pub fn in_place(delays: &[Duration]) -> Self {
        Self::new(Way::InPlace, delays)
    }

    /// Like [`in_place`](Self::in_place), but the last delay repeats until the work succeeds or fails permanently.
    pub fn forever(delays: &[Duration]) -> Self {
        Self::new(Way::Forever, delays)
    }

    /// One retry after each of these delays, through the topics `TOPIC-GROUP-retry-1`, `-2` and so on.
    /// The records behind the failed one go on at once, so their order is lost.
    ///
    /// It cannot be combined with `Order::Key`.
    pub fn topics(delays: &[Duration]) -> Self {
        Self::new(Way::Topics, delays)
    }

    /// For queues: the record is released, and the broker hands it out again up to the group's delivery limit.
    /// Only records that fail permanently reach this client's dead-letter topic.
    pub fn server() -> Self {
        Self::new(Way::Server, &[])
    }

    /// The topic for records that are given up. It is created if it is missing.
    pub fn dead_letter(self, topic: &str) -> Self {
        Self { dead_letter: Some(topic.to_owned()), ..self }
    }

    fn new(way: Way, delays: &[Duration]) -> Self {
        Self { way, delays: delays.to_vec(), dead_letter: None }
    }

    /// `earlier` counts the record's failures before this one.
    pub(super) fn after(&self, earlier: usize) -> Step {
        match (self.way, self.delays.get(earlier)) {
            (Way::Server, _) => Step::Release,
            (Way::Topics, Some(_)) => Step::Topic(earlier),
            (Way::InPlace | Way::Forever, Some(delay)) => Step::Wait(*delay),
            (Way::Forever, None) => {
                Step::Wait(self.delays.last().copied().unwrap_or(Duration::from_secs(1)))
            }
            (Way::InPlace | Way::Topics, None) => Step::GiveUp,
        }
    }

    pub(super) fn has_topics(&self) -> bool {
        self.way == Way::Topics
    }

    pub(super) fn is_by_server(&self) -> bool {
        self.way == Way::Server
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self::in_place(&[100, 1_000, 10_000].map(Duration::from_millis))
    }
}
