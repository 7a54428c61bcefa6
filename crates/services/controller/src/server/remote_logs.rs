//! Calls about the bucket. The controller never touches it: it only commits what brokers have stored there (O2).

use thalweg_metadata_core::{BackupChange, Image, Sender};
use thalweg_metadata_feed::codec::{
    backup_change_from_proto, remote_log_proposal_from_proto, restore_from_proto,
};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{BrokerEpoch, NodeId};
use tonic::Status;

use super::Server;
use super::translate::{ToDetail as _, check_count};
use crate::error::unreadable;

pub(super) async fn change_remote_logs(
    server: &Server,
    sender: Option<Sender>,
    request: proto::ChangeArchivesRequest,
) -> Result<proto::ChangeArchivesResponse, Status> {
    check_count(request.proposals.len())?;
    let (leader, broker_epoch) = (NodeId(request.node_id), BrokerEpoch(request.broker_epoch));
    let proposals: Result<Vec<_>, _> =
        request.proposals.iter().map(remote_log_proposal_from_proto).collect();
    let proposals = proposals.map_err(|error| unreadable(&error))?;
    let decide = move |image: &Image| {
        image.check_certificate(leader, sender)?;
        image.decide_change_remote_logs(leader, broker_epoch, &proposals)
    };
    let (index, results) =
        server.calls.decide(decide).await.map_err(|error| server.status(error))?;
    let remote_logs = results
        .into_iter()
        .map(|result| proto::AlteredResource { error: result.err().to_detail() });
    Ok(proto::ChangeArchivesResponse { archives: remote_logs.collect(), index: index.0 })
}

pub(super) async fn change_backups(
    server: &Server,
    request: proto::ChangeBackupsRequest,
) -> Result<proto::ChangeBackupsResponse, Status> {
    let change = backup_change_from_proto(request).map_err(|error| unreadable(&error))?;
    if let BackupChange::ForgetRemoteLogs(ids) = &change {
        check_count(ids.len())?;
    }
    let decided = server.calls.decide(move |image| image.decide_change_backups(&change)).await;
    let (index, ()) = decided.map_err(|error| server.status(error))?;
    Ok(proto::ChangeBackupsResponse { index: index.0 })
}

pub(super) async fn restore(
    server: &Server,
    request: proto::RestoreRequest,
) -> Result<proto::RestoreResponse, Status> {
    let request = restore_from_proto(request).map_err(|error| unreadable(&error))?;
    let (policy, seed) = (server.placement_policy()?, server.random.next_u64());
    let (source, backup) = (request.source, request.backup.number);
    let decided =
        server.calls.decide(move |image| image.decide_restore(&request, seed, &policy)).await;
    let (index, ()) = decided.map_err(|error| server.status(error))?;
    tracing::info!(%source, backup, "metadata of a backup restored");
    Ok(proto::RestoreResponse { index: index.0 })
}
