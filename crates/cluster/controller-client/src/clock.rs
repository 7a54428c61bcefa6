//! Sets the node's clock by the controllers' answers (W1).

use std::sync::Arc;
use std::time::Duration;

use thalweg_env::{Clock as _, ClusterClock};
use thalweg_metadata_feed::codec::time_from_proto;
use thalweg_proto::internal::metadata::v1::ClusterTime;

use crate::ControllerClient;

/// A start waits no longer than this for the time.
const ASKING_TIME_MAX: Duration = Duration::from_secs(1);

impl ControllerClient {
    /// A client whose heartbeats report the machine's clock, and whose answers set `clock`.
    #[must_use]
    pub fn setting(self, clock: Arc<ClusterClock>) -> Self {
        Self { clock: Some(clock), ..self }
    }

    /// For a node that stamps things before it registers. If no controller answers, the registration sets the clock.
    pub async fn ask_time(&self) {
        let set_clock = self.time_call();
        if let Ok(quorum) = self.within(ASKING_TIME_MAX).describe_quorum().await {
            set_clock(quorum.time);
        }
    }

    /// Call this before a request is sent, and its result with the time in the answer.
    pub(crate) fn time_call(&self) -> impl FnOnce(Option<ClusterTime>) {
        let asked = self.clock.as_ref().map(|clock| (clock, clock.moment()));
        move |told| {
            if let Some(((clock, asked_at), time)) = asked.zip(told.and_then(time_from_proto)) {
                clock.follow(time, asked_at);
            }
        }
    }
}
