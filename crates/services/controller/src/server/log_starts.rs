//! The call by which a leader commits its partitions' log starts (R22).

use thalweg_metadata_core::{Image, Sender};
use thalweg_metadata_feed::codec::log_start_proposal_from_proto;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{BrokerEpoch, NodeId};
use tonic::Status;

use super::Server;
use super::translate::{ToDetail as _, check_count};
use crate::error::unreadable;

pub(super) async fn move_log_starts(
    server: &Server,
    sender: Option<Sender>,
    request: proto::MoveLogStartsRequest,
) -> Result<proto::MoveLogStartsResponse, Status> {
    check_count(request.proposals.len())?;
    let (leader, broker_epoch) = (NodeId(request.node_id), BrokerEpoch(request.broker_epoch));
    let proposals: Result<Vec<_>, _> =
        request.proposals.iter().map(log_start_proposal_from_proto).collect();
    let proposals = proposals.map_err(|error| unreadable(&error))?;
    let decide = move |image: &Image| {
        image.check_certificate(leader, sender)?;
        image.decide_move_log_starts(leader, broker_epoch, &proposals)
    };
    let (index, results) =
        server.calls.decide(decide).await.map_err(|error| server.status(error))?;
    let partitions =
        results.into_iter().map(|it| proto::AlteredResource { error: it.err().to_detail() });
    Ok(proto::MoveLogStartsResponse { partitions: partitions.collect(), index: index.0 })
}
