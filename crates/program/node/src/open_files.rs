//! Divides the process's limit on open files, so that leaked connections leave enough for the logs and for the other nodes.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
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

    /// The connections that one protocol's clients may open. An eighth of the limit stays for other nodes and other files.
    pub(super) fn connections_max(self, protocol: &str, wanted: usize) -> usize {
        let room = self.limit - self.limit / 8 - 2 * self.segment_files_max();
        if room < wanted {
            tracing::info!(
                protocol,
                connections_max = room,
                open_files_max = self.limit,
                "fewer connections are allowed than configured; for more, raise the limit on open files"
            );
        }
        room.min(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_room_for_the_logs_and_the_other_nodes() {
        for (limit, has_logs, expected) in [
            (1024, true, 384),
            (1024, false, 896),
            (65_536, true, 16_384),
            (usize::MAX, true, 16_384),
        ] {
            assert_eq!(OpenFiles { limit, has_logs }.connections_max("Kafka", 16_384), expected);
        }
    }
}
