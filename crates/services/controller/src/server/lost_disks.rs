//! Lets controllers with new disks into the quorum (C2), if their program supports the cluster's feature versions.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_feed::codec::features_from_proto;
use thalweg_proto::internal::metadata::v1::SupportedFeature;
use thalweg_raft::ChangeError;

use super::Server;

/// Nothing is sent while all voters respond.
const INTERVAL: Duration = Duration::from_secs(1);

impl Server {
    /// Runs until the quorum is dropped.
    pub(crate) fn replace_lost_disks(&self) -> impl Future<Output = ()> + use<> {
        let (quorum, feed) = (Arc::downgrade(&self.quorum), self.feed());
        let compatibility = Arc::clone(&self.compatibility);
        let admit = move |features: &[SupportedFeature]| {
            let refused = |cause: String| ChangeError::Refused { cause };
            let exclusive = Arc::clone(&compatibility).try_lock_owned();
            let exclusive = exclusive.map_err(|_| ChangeError::UnderWay)?;
            let build = features_from_proto(features).map_err(|it| refused(it.to_string()))?;
            feed.image().check_build(&build).map_err(|it| refused(it.to_string()))?;
            Ok(exclusive)
        };
        async move {
            let mut logged = None;
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(quorum) = quorum.upgrade() else { return };
                let failure = quorum.replace_lost_disks(&admit).await.err();
                let failure = failure.filter(|error| *error != ChangeError::UnderWay);
                if let Some(error) = failure.as_ref().filter(|_| failure != logged) {
                    tracing::warn!(%error, "cannot replace a controller's disk; retrying");
                }
                logged = failure;
            }
        }
    }
}
