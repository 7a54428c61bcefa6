//! What a run tells its caller: events while it works, and a report at its end. The report's fields are those of the JSON output.

use std::time::Duration;

use serde::Serialize;

#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// No check has failed.
    pub passed: bool,
    /// `None` if the cluster was not reached.
    pub cluster_id: Option<String>,
    pub time_ms: u64,
    pub checks: Vec<Check>,
    /// What is wrong with the cluster, although it fails no check.
    pub warnings: Vec<String>,
    /// `None` if no load has run.
    pub load: Option<LoadReport>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Check {
    pub name: String,
    pub status: Status,
    /// The services that the check crosses, such as `gateway` and `broker 2`.
    pub services: Vec<String>,
    pub time_ms: u64,
    /// The service whose work failed.
    pub failed_service: Option<String>,
    /// Why it failed or was skipped, or what it found. It may contain a server's text.
    pub detail: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Passed,
    Failed,
    Skipped,
}

/// All counts are of records.
#[derive(Debug, Clone, Default, Serialize)]
pub struct LoadReport {
    /// How long records were written.
    pub time_ms: u64,
    pub acknowledged: u64,
    /// Not acknowledged within the time limit. They may be stored all the same.
    pub failed: u64,
    /// The longest time from a write to the next acknowledgement in its partition.
    pub longest_pause_ms: u64,
    /// When that pause began, since the start of the load.
    pub longest_pause_at_ms: u64,
    /// `None` if the records could not be read back.
    pub violations: Option<Violations>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Violations {
    pub lost: usize,
    pub doubled: usize,
    pub reordered: usize,
    /// Such as a damaged record, or a gap in what a consumer got.
    pub other: usize,
}

#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    Checked(&'a Check),
    Warning(&'a str),
    /// Every partition has acknowledged a record, or has failed to.
    LoadBegan {
        topic: &'a str,
        partition_count: usize,
    },
    /// Once a second during the load.
    Progress(Progress),
    /// Something has happened during the load, this long after its start.
    Happened {
        at: Duration,
        what: &'a str,
    },
    /// The writers have stopped, and all records are now read again.
    Verifying {
        record_count: u64,
    },
}

/// The counts are those since the start of the load.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress {
    pub at: Duration,
    pub acknowledged: u64,
    pub read: u64,
    pub failed: u64,
    /// Partitions whose write has waited for a second or more.
    pub waiting_count: usize,
}

impl Report {
    pub fn count(&self, status: Status) -> usize {
        self.checks.iter().filter(|check| check.status == status).count()
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
