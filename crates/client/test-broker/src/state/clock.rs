//! The monotonic clock and the wall clock of the cores, both driven by tokio's clock.

use std::time::{Duration, SystemTime};

use thalweg_types::{Moment, Timestamp};
use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    started: Instant,
    started_wall: Timestamp,
}

impl Clock {
    pub(super) fn start() -> Self {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self { started: Instant::now(), started_wall: Timestamp(since_epoch.as_millis() as i64) }
    }

    pub(super) fn moment(self) -> Moment {
        Moment(self.started.elapsed().as_millis() as u64)
    }

    pub(crate) fn wall(self) -> Timestamp {
        self.started_wall.saturating_add_ms(self.moment().0 as i64)
    }

    pub(super) fn instant(self, moment: Moment) -> Instant {
        self.started + Duration::from_millis(moment.0)
    }
}
