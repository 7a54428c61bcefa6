//! What a check has counted, and each promise that it found broken.

use std::fmt;

/// What is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    InconsistentOffset,
    Duplicate,
    FailedRead,
    Phantom,
    Lost,
    SendOrder,
    RealTimeOrder,
    StaleEnd,
    PollBack,
    PollSkip,
    CrossTopic,
    Damaged,
    AbortedRead,
    PrecommittedRead,
    TornTransaction,
    /// An input with no output or several, as when offsets and records do not commit together. The caller finds it.
    NotOnce,
    /// Accounts whose total has changed. The caller finds it.
    WrongTotal,
}

/// One break, in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub kind: Kind,
    pub what: String,
}

/// The judgement.
#[derive(Debug, Clone, Default)]
pub struct Verdict {
    pub acknowledged: usize,
    pub failed: usize,
    pub unknown: usize,
    /// Of the unknown ones, how many are in the log.
    pub unknown_applied: usize,
    /// Records that fresh consumers read in the end, each place once.
    pub drained: usize,
    pub violations: Vec<Violation>,
}

impl Verdict {
    pub fn count(&self, kinds: &[Kind]) -> usize {
        self.violations.iter().filter(|violation| kinds.contains(&violation.kind)).count()
    }

    /// # Panics
    /// When anything is broken; shows the first of it.
    pub fn expect_sound(&self) {
        let shown: Vec<_> = self.violations.iter().take(20).map(ToString::to_string).collect();
        assert!(
            self.violations.is_empty(),
            "a promise was broken {} times:\n{}",
            self.violations.len(),
            shown.join("\n")
        );
    }

    pub fn add(&mut self, kind: Kind, what: impl Into<String>) {
        self.violations.push(Violation { kind, what: what.into() });
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |kinds: &[Kind]| self.count(kinds);
        let reordered = [Kind::SendOrder, Kind::RealTimeOrder, Kind::PollBack, Kind::PollSkip];
        let others = [
            Kind::InconsistentOffset,
            Kind::FailedRead,
            Kind::Phantom,
            Kind::StaleEnd,
            Kind::CrossTopic,
            Kind::Damaged,
        ];
        writeln!(f, "acknowledged  {}", self.acknowledged)?;
        writeln!(f, "unknown       {} ({} applied)", self.unknown, self.unknown_applied)?;
        writeln!(f, "failed        {}", self.failed)?;
        writeln!(f, "drained       {} (the same over Kafka and gRPC)", self.drained)?;
        writeln!(f, "lost          {}", count(&[Kind::Lost]))?;
        writeln!(f, "duplicated    {}", count(&[Kind::Duplicate]))?;
        writeln!(f, "reordered     {}", count(&reordered))?;
        writeln!(f, "otherwise     {}", count(&others))?;
        self.violations.iter().take(20).try_for_each(|violation| writeln!(f, "{violation}"))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.what)
    }
}
