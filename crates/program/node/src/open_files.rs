//! Divides the process's limit on open files, so that leaked connections leave enough for the logs and for the other nodes.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use thalweg_login::{Descriptors, LogLimit};
use thalweg_settings::Service;

/// macOS has no hard limit on open files, but may refuse a soft limit above its `OPEN_MAX`. Linux always has a hard limit.
const WITHOUT_HARD_LIMIT: u64 = 10_240;

/// More would bring no gain.
const SEGMENT_FILES_MOST: usize = 8_192;

#[derive(Debug, Clone, Copy)]
pub(super) struct OpenFiles {
    limit: usize,
    has_logs: bool,
}

/// The descriptors that the clients of all protocols share. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Connections {
    pub(super) total_max: usize,
    /// Each protocol may always have this many, so that a leak on one leaves room for probes and operators on the others.
    assured: usize,
    open: Arc<Mutex<HashMap<&'static str, usize>>>,
    logged: Arc<LogLimit>,
}

/// Counts one of them for as long as it lives.
#[derive(Debug)]
struct Connection {
    protocol: &'static str,
    open: Arc<Mutex<HashMap<&'static str, usize>>>,
}

impl OpenFiles {
    /// Raises the limit to its hard limit. The usual 1,024 exists only for programs that predate `poll`.
    pub(super) fn raise(service: Service) -> Self {
        let limit = getrlimit(Resource::Nofile);
        let wanted = limit.maximum.or_else(|| Some(limit.current?.max(WITHOUT_HARD_LIMIT)));
        let is_raised = setrlimit(Resource::Nofile, Rlimit { current: wanted, ..limit }).is_ok();
        let limit = if is_raised { wanted } else { limit.current };
        Self {
            limit: limit.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX),
            has_logs: matches!(service, Service::Broker | Service::Standalone),
        }
    }

    /// At worst, segments take half of the limit, with two descriptors each.
    pub(super) fn segment_files_max(self) -> usize {
        if self.has_logs { (self.limit / 4).min(SEGMENT_FILES_MOST) } else { 0 }
    }

    /// An eighth of the limit stays for other nodes and other files.
    pub(super) fn connections(self) -> Connections {
        Connections {
            total_max: self.limit - self.limit / 8 - 2 * self.segment_files_max(),
            assured: self.limit / 64,
            open: Arc::default(),
            logged: Arc::default(),
        }
    }
}

impl Descriptors for Connections {
    fn take(&self, protocol: &'static str) -> Option<Arc<dyn Debug + Send + Sync>> {
        let mut open = self.open.lock();
        let total: usize = open.values().sum();
        let own = open.entry(protocol).or_default();
        if total < self.total_max || *own < self.assured {
            *own += 1;
            return Some(Arc::new(Connection { protocol, open: Arc::clone(&self.open) }));
        }
        drop(open);
        let suppressed = self.logged.admit(Instant::now())?;
        tracing::warn!(
            suppressed,
            connections = total,
            "closing a connection, because the limit on open files has no more room for \
             {protocol}; raise it (ulimit -n, LimitNOFILE)"
        );
        None
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.open.lock().entry(self.protocol).and_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_protocols_together_leave_room_for_the_logs_and_the_other_nodes() {
        for (has_logs, expected) in [(true, [384, 16, 16]), (false, [896, 16, 16])] {
            let connections = OpenFiles { limit: 1024, has_logs }.connections();
            let leak = |protocol| Vec::from_iter(std::iter::from_fn(|| connections.take(protocol)));
            let leaks = ["Kafka", "gRPC", "HTTP"].map(leak);
            assert_eq!(leaks.each_ref().map(Vec::len), expected);
            drop(leaks);
            assert_eq!(leak("HTTP").len(), expected[0]);
        }
    }
}
