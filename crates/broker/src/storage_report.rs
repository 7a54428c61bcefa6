//! What a broker says of its log directory and of what it runs on, for operators and for who plans moves.

use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use thalweg_types::{Timestamp, TopicPartition};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::kafka::log_dirs;

/// Topics that are not hosted mostly share their reason.
const PROBLEMS_MAX: usize = 20;

/// A log directory at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageReport {
    /// Absolute, on this machine.
    pub log_dir: String,
    /// It could not be written to; nothing is acknowledged until a restart, and nothing more is said of it.
    pub failed: bool,
    /// Why it failed, or why some topics are not hosted.
    pub problems: Vec<String>,
    /// Of the file system; `None`: not known.
    pub total_bytes: Option<u64>,
    /// Of those, what this process may still write.
    pub usable_bytes: Option<u64>,
    /// Empty unless asked for. Those found damaged are among them.
    pub replicas: Vec<(TopicPartition, u64)>,
    pub version: &'static str,
    /// This broker's clock.
    pub now: Timestamp,
    /// Files and connections this process may have open; `None`: any number, or not known.
    pub open_files_max: Option<u64>,
}

impl Broker {
    /// Looks at the log directory; with `sizes` also at what each replica takes.
    pub async fn storage_report(&self, sizes: bool) -> StorageReport {
        let (log_dir, hosted) = (Arc::clone(&self.log_dir), Arc::clone(&self.hosted));
        let now = self.clock.now();
        // The file system may take its time.
        let look = move || {
            let failed = log_dir.failure().is_some();
            let (total_bytes, usable_bytes) = match log_dirs::room(log_dir.path()) {
                Some((total, usable)) if !failed => (known(total), known(usable)),
                _ => (None, None),
            };
            let mut replicas = Vec::new();
            if sizes && !failed {
                let served = hosted.all();
                let served = served.iter();
                replicas.extend(
                    served
                        .map(|partition| (partition.name().clone(), partition.log().size_bytes())),
                );
                replicas.extend(log_dirs::set_aside(&log_dir));
                replicas.sort_unstable();
            }
            let unhosted = hosted.unhosted_topics().into_values().take(PROBLEMS_MAX);
            let problems = match log_dir.failure() {
                Some(failure) => vec![failure.to_string()],
                None => unhosted.map(|reason| reason.to_string()).collect(),
            };
            StorageReport {
                log_dir: log_dirs::absolute(log_dir.path()),
                failed,
                problems,
                total_bytes,
                usable_bytes,
                replicas,
                version: env!("CARGO_PKG_VERSION"),
                now,
                open_files_max: getrlimit(Resource::Nofile).current,
            }
        };
        blocking(look).await
    }
}

fn known(bytes: i64) -> Option<u64> {
    u64::try_from(bytes).ok()
}
