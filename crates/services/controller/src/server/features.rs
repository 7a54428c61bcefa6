//! Keeps the feature versions and the quorum's members compatible. Controllers do not register, so they are asked what they support.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::{Decision, Image, QuorumSupport, SupportedFeatures};
use thalweg_metadata_feed::codec::features_from_proto;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_raft::{ChangeError, Member, Quorum, Transport as _, TransportError};
use tonic::Status;

use super::{Server, quorum, translate};
use crate::error::CallError;
use crate::transport::GrpcTransport;
use crate::upgrade::Upgrade;

/// How long a controller may take to report its feature versions.
const IDENTIFY_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn update(
    server: &Server,
    request: proto::UpdateFeaturesRequest,
) -> Result<proto::UpdateFeaturesResponse, Status> {
    let validate_only = request.validate_only;
    let updates = translate::feature_updates(request.updates)?;
    require_active(server).await?;
    let _exclusive = server.compatibility.lock().await;
    let mut reported = server.builds_of_other_members().await;
    let (quorum, active) = (Arc::clone(&server.quorum), server.state.features.clone());
    let (wanted, policy) = (updates.clone(), Arc::clone(&server.policy));
    let decide = move |image: &Image| {
        // List the members again, because another leader may have added one in the meantime.
        let others = others(&quorum).map(|it| (it.node_id, reported.remove(&it.node_id))).collect();
        let support = QuorumSupport { active, others };
        let mut decision = image.decide_update_features(&wanted, validate_only, &support)?;
        decision.records.extend(image.factor_ranges_after(&decision.records, &policy));
        Ok(decision)
    };
    let (index, ()) = server.calls.decide(decide).await.map_err(|error| server.status(error))?;
    for update in updates.iter().filter(|_| !validate_only) {
        tracing::info!(feature = update.name, feature_level = update.level, "feature level set");
    }
    Ok(proto::UpdateFeaturesResponse { index: index.0 })
}

/// Refuses a controller that does not support the cluster's feature versions.
pub(super) async fn check_new_voter(server: &Server, endpoint: &str) -> Result<(), Status> {
    require_active(server).await?;
    let (_, build) = identify(server, endpoint).await.map_err(|error| {
        let (endpoint, cause) = (endpoint.to_owned(), error.to_string());
        quorum::refused(ChangeError::Unreachable { endpoint, cause })
    })?;
    let checked = server.feed().image().check_build(&build);
    checked.map_err(|refusal| server.status(CallError::from(refusal)))
}

/// Redirects the caller before any time is spent on asking other controllers. On success the image holds every earlier decision.
async fn require_active(server: &Server) -> Result<(), Status> {
    let nothing = |_: &Image| Ok(Decision { records: Vec::new(), response: () });
    server.calls.decide(nothing).await.map(|_| ()).map_err(|error| server.status(error))
}

fn others(quorum: &Quorum) -> impl Iterator<Item = Member> {
    let members = quorum.describe().members.into_iter().map(|state| state.member);
    members.filter(|member| member.node_id != quorum.own().node_id)
}

impl Server {
    /// The feature versions of the other members that respond, by the id that each reports.
    pub(crate) async fn builds_of_other_members(&self) -> BTreeMap<u64, SupportedFeatures> {
        let asked = others(&self.quorum)
            .map(|member| async move { identify(self, &member.peer.endpoint).await });
        join_all(asked).await.into_iter().flatten().collect()
    }

    pub(crate) fn upgrade(&self) -> &Upgrade {
        &self.state.upgrade
    }
}

async fn identify(
    server: &Server,
    endpoint: &str,
) -> Result<(u64, SupportedFeatures), TransportError> {
    let transport = GrpcTransport::new(server.dialer.clone(), server.feed(), server.time.clone());
    let response = transport.identify(endpoint, IDENTIFY_TIME_MAX).await?;
    let features = features_from_proto(&response.features);
    Ok((response.node_id, features.map_err(|error| TransportError::Failed(error.to_string()))?))
}
