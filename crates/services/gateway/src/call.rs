//! A unary call that is being answered.

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::{NamedTopic, Rights};
use thalweg_controller_client::ControllerClient;
use thalweg_metadata_core::Image;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::LogIndex;
use thalweg_types::access::Right;

use crate::shared::Shared;
use crate::throttle::Changing;

/// Longest time a change may take.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(30);

/// The gateway, as it works for one caller: with that caller's permissions, quotas and deadline.
pub(crate) struct Call {
    pub(crate) shared: Arc<Shared>,
    pub(crate) context: CallContext,
}

impl Call {
    pub(crate) fn image(&self) -> Arc<Image> {
        self.shared.feed.image()
    }

    pub(crate) fn rights(&self) -> Result<Rights<'_>, Error> {
        self.shared.rights(&self.context)
    }

    pub(crate) fn require(&self, right: Right<'_>) -> Result<(), Error> {
        self.shared.require(&self.context, right)
    }

    pub(crate) fn controller(&self) -> ControllerClient {
        self.controller_within(CHANGE_TIME_MAX)
    }

    pub(crate) fn controller_within(&self, time_max: Duration) -> ControllerClient {
        self.shared.controller_for(&self.context, time_max)
    }

    pub(crate) async fn see(&self, index: LogIndex) {
        self.shared.see(index, self.context.deadline).await;
    }

    /// Refuses a caller that is above its quota of mutations.
    pub(crate) fn changing<'a>(
        &self,
        topics: impl IntoIterator<Item = NamedTopic<'a>>,
    ) -> Result<Changing, Error> {
        Changing::begin(self.shared.authorizer.meters(), &self.context, topics)
    }
}
