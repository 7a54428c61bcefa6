//! A broker's report on its log directory and its host, for operators and for planning moves.

use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use thalweg_routes::{BrokerStorage, ReplicaUsage};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::disk_usage;

/// Most entries in a list of problems. Topics that cannot be hosted usually share one reason.
const PROBLEMS_MAX: usize = 20;

impl Broker {
    /// Reports on the log directory; with `sizes`, also on the usage of each replica and the traffic of each topic.
    pub async fn storage_report(&self, sizes: bool) -> BrokerStorage {
        // The thread holds the turn even if its caller gives up, so a disk that hangs blocks one thread, however often it is asked.
        let turn = Arc::clone(&self.report_turn).lock_owned().await;
        let stray_count = u32::try_from(self.metrics.stray_replicas.get()).unwrap_or(u32::MAX);
        let stray_bytes = self.metrics.stray_bytes.get().unsigned_abs();
        let (log_dir, hosted) = (Arc::clone(&self.log_dir), Arc::clone(&self.hosted));
        let (now, maintained) = (self.clock.machine_now(), self.replicas());
        let topics = if sizes { self.metrics.topics.traffic() } else { Vec::new() };
        // Asking the file system may block.
        let look = move || {
            let _turn = turn;
            let failed = log_dir.failure().is_some();
            let (total_bytes, usable_bytes) = match disk_usage::room(log_dir.path()) {
                Some((total, usable)) if !failed => (known(total), known(usable)),
                _ => (None, None),
            };
            let mut replicas = Vec::new();
            if sizes && !failed {
                let served = hosted.all();
                let served = served.iter();
                replicas.extend(served.map(|partition| (partition.name(), partition.usage())));
                replicas.extend(disk_usage::set_aside(&log_dir).into_iter().map(
                    |(name, size_bytes)| (name, ReplicaUsage { size_bytes, ..Default::default() }),
                ));
                replicas.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            }
            let unhosted = hosted.unhosted_topics().into_values().take(PROBLEMS_MAX);
            let problems = match log_dir.failure() {
                Some(failure) => vec![failure.to_string()],
                None => unhosted.map(|reason| reason.to_string()).collect(),
            };
            let halted = hosted.all().into_iter().filter(|partition| partition.has_halted());
            let halted = halted.map(|it| format!("{}:{}", it.name().topic, it.name().partition));
            let (troubled_replicas, troubled_replicas_left_out) = maintained.troubled();
            BrokerStorage {
                log_dir: disk_usage::absolute(log_dir.path()),
                failed,
                problems,
                halted: halted.take(PROBLEMS_MAX).collect(),
                troubled_replicas,
                troubled_replicas_left_out,
                total_bytes,
                usable_bytes,
                reserve_bytes: Some(log_dir.disk_space().reserve_bytes),
                file_system: disk_usage::file_system(log_dir.path()),
                replicas,
                stray_count,
                stray_bytes,
                topics,
                version: thalweg_telemetry::VERSION.to_owned(),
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
