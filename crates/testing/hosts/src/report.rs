//! What a run came to.

use std::fmt;
use std::time::Duration;

use crate::trace;

#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    pub trace: Vec<String>,
    pub trace_hash: u64,
    pub faults: usize,
    pub simulated: Duration,
    /// What was done, in numbers.
    pub figures: String,
    /// What was not as it must be.
    pub violation: Option<String>,
}

/// What every run has.
pub(crate) struct Ended {
    pub(crate) seed: u64,
    pub(crate) trace: Vec<String>,
    pub(crate) faults: usize,
    pub(crate) simulated: Duration,
    pub(crate) violation: Option<String>,
}

impl Ended {
    pub(crate) fn with(self, figures: String) -> Report {
        let Self { seed, trace, faults, simulated, violation } = self;
        let trace_hash = trace::hash(&trace);
        Report { seed, trace, trace_hash, faults, simulated, figures, violation }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, trace_hash, faults, figures, .. } = self;
        let seconds = self.simulated.as_secs();
        if let Some(violation) = &self.violation {
            writeln!(f, "{violation}")?;
        }
        write!(f, "seed {seed}: trace {trace_hash:016x}, {seconds} seconds, {faults} faults, ")?;
        write!(f, "{figures}")
    }
}
