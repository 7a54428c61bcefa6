//! The controllers that are down. A majority of them hides that from every check.

use thalweg_proto::admin::v1::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::gateway::Gateway;
use crate::step::{CONTROLLER, Steps};

/// The active controller normally hears from each of the others many times a second.
const SILENCE_MS_MAX: i64 = 2_000;

/// `None` if the quorum cannot be described. A run needs no permission for that, and so goes on without.
pub(crate) async fn describe(gateway: &Gateway, steps: &Steps) -> Option<DescribeQuorumResponse> {
    let call = async { gateway.admin().describe_quorum(DescribeQuorumRequest::default()).await };
    let quorum = steps.once(CONTROLLER, "describe the quorum", call).await.ok()?.into_inner();
    // Only the active controller knows about the others.
    (quorum.leader_id == Some(quorum.answering_id)).then_some(quorum)
}

/// The ids of the voters that do not answer.
pub(crate) fn silent_voters(quorum: &DescribeQuorumResponse) -> impl Iterator<Item = u64> {
    let silent = quorum.members.iter().filter(|it| {
        it.voter
            && it.controller_id != quorum.answering_id
            && it.last_heard_ms.is_none_or(|ms| ms > SILENCE_MS_MAX)
    });
    silent.map(|it| it.controller_id)
}

pub(crate) fn warning(controller_id: u64) -> String {
    format!("controller {controller_id} does not respond; see `thalweg doctor`")
}
