//! The bucket, backups and restores. Only brokers have the bucket, so this node checks the rights, passes the call on, and audits it.

use std::time::Duration;

use futures_util::future::join_all;
use thalweg_env::{OsRandom, Random as _};
use thalweg_metadata_core::access::Mode;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_proto::internal::broker::v1::{ProbeBucketRequest, ProbeStep};
use thalweg_rpc::Error;
use thalweg_types::{ClusterId, ErrorCode, NodeId, Outcome};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::call::Call;
use crate::shared::OWN_CHANGE_WAIT_MAX;

/// A broker gives a bucket that hangs up after two calls of ten seconds.
const PROBE_TIME_MAX: Duration = Duration::from_secs(25);
/// A change goes on when its client is gone, so that the audit log gets its outcome.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(320);

pub(super) async fn check(
    call: &Call,
    _: proto::CheckBucketRequest,
) -> Result<proto::CheckBucketResponse, Error> {
    let (ids, random) = (live_brokers(call), OsRandom.next_u64());
    let step = |step: ProbeStep, ids: Vec<NodeId>, writers: &[NodeId]| {
        let writers = writers.iter().map(|id| id.0).collect();
        let request = ProbeBucketRequest { step: step.into(), random, writers };
        join_all(ids.into_iter().map(move |id| {
            let request = request.clone();
            let probe = |mut client: BrokerClient<Channel>| async move {
                client.probe_bucket(request).await
            };
            let probed = ask(call, id, PROBE_TIME_MAX, probe);
            async move { probed.await.unwrap_or_else(|error| unanswered(id, &error)) }
        }))
    };
    let mut brokers = step(ProbeStep::Write, ids, &[]).await;
    let have_written = brokers.iter().filter(|it| it.problem.is_empty());
    let writers: Vec<_> = have_written.map(|it| NodeId(it.node_id)).collect();
    let read = step(ProbeStep::Read, writers.clone(), &writers).await;
    let removed = step(ProbeStep::Remove, writers, &[]).await;
    let have_written = brokers.iter_mut().filter(|it| it.problem.is_empty());
    for (broker, (read, removed)) in have_written.zip(read.into_iter().zip(removed)) {
        broker.problem = if read.problem.is_empty() { removed.problem } else { read.problem };
    }
    Ok(proto::CheckBucketResponse { brokers })
}

pub(super) async fn describe(
    call: &Call,
    request: proto::DescribeBucketRequest,
) -> Result<proto::DescribeBucketResponse, Error> {
    let (image, mut all) = (call.image(), proto::DescribeBucketResponse::default());
    if !image.topics().any(|topic| image.is_tiered(topic.id)) {
        return Ok(all);
    }
    let ids = live_brokers(call);
    let describe = move |mut client: BrokerClient<Channel>| async move {
        client.describe_bucket(request).await
    };
    let asked = ids.iter().map(|id| ask(call, *id, PROBE_TIME_MAX, describe));
    for (id, answer) in ids.iter().zip(join_all(asked).await) {
        match answer {
            Ok(one) => {
                all.brokers.extend(one.brokers);
                all.backups = all.backups.or(one.backups);
            }
            Err(error) => all.brokers.push(unanswered(*id, &error)),
        }
    }
    Ok(all)
}

pub(super) async fn list(
    call: &Call,
    request: proto::ListBackupsRequest,
) -> Result<proto::ListBackupsResponse, Error> {
    Ok(backup_broker(call)?.list_backups(request).await?.into_inner())
}

pub(super) async fn create(
    call: &Call,
    request: proto::CreateBackupRequest,
) -> Result<proto::CreateBackupResponse, Error> {
    let mut backup_broker = backup_broker(call)?;
    let work = async move { backup_broker.create_backup(request).await };
    audited(call, "create-backup", "on request".to_owned(), work).await
}

pub(super) async fn verify(
    call: &Call,
    request: proto::VerifyBackupsRequest,
) -> Result<proto::VerifyBackupsResponse, Error> {
    let mut backup_broker = backup_broker(call)?;
    if !request.accept_data_loss {
        return Ok(backup_broker.verify_backups(request).await?.into_inner());
    }
    let work = async move { backup_broker.verify_backups(request).await };
    audited(call, "verify-backups", "accepting data loss".to_owned(), work).await
}

pub(super) async fn remove(
    call: &Call,
    request: proto::RemoveFolderRequest,
) -> Result<proto::RemoveFolderResponse, Error> {
    let cluster = cluster_id(&request.cluster_id)?;
    // A right on this cluster is none on another.
    call.rights()?.check_admin("remove another cluster's folder")?;
    let mut backup_broker = backup_broker(call)?;
    if !request.accept_data_loss {
        return Ok(backup_broker.remove_folder(request).await?.into_inner());
    }
    let work = async move { backup_broker.remove_folder(request).await };
    audited(call, "remove-folder", format!("of cluster {cluster}"), work).await
}

pub(super) async fn restore(
    call: &Call,
    request: proto::RestoreClusterRequest,
) -> Result<proto::RestoreClusterResponse, Error> {
    let source = cluster_id(&request.cluster_id)?;
    // It adds users and admins, and even its plan shows what another cluster had.
    call.rights()?.check_admin("restore a cluster")?;
    let mut backup_broker = backup_broker(call)?;
    if !request.execute {
        return Ok(backup_broker.restore_cluster(request).await?.into_inner());
    }
    let work = async move { backup_broker.restore_cluster(request).await };
    let restored = audited(call, "restore-cluster", format!("from cluster {source}"), work).await?;
    // The caller's next call looks for the topics here.
    let mut changes = call.shared.feed.changed();
    let is_seen = |_: &_| call.image().restoration().is_some_and(|it| it.is_finished);
    let _ = timeout(OWN_CHANGE_WAIT_MAX, changes.wait_for(is_seen)).await;
    Ok(restored)
}

pub(super) async fn release(
    call: &Call,
    request: proto::ReleaseHoldRequest,
) -> Result<proto::ReleaseHoldResponse, Error> {
    let (holder, mut backup_broker) = (cluster_id(&request.cluster_id)?, backup_broker(call)?);
    let work = async move { backup_broker.release_hold(request).await };
    audited(call, "release-hold", format!("of cluster {holder}"), work).await
}

pub(super) async fn adopt(
    call: &Call,
    request: proto::AdoptSourceRequest,
) -> Result<proto::AdoptSourceResponse, Error> {
    let (source, mut backup_broker) = (cluster_id(&request.cluster_id)?, backup_broker(call)?);
    let work = async move { backup_broker.adopt_source(request).await };
    audited(call, "adopt-source", format!("cluster {source}"), work).await
}

/// Records a change unless it surely changed nothing.
pub(crate) async fn audited<T: Send + 'static>(
    call: &Call,
    action: &'static str,
    detail: String,
    work: impl Future<Output = Result<Response<T>, Status>> + Send + 'static,
) -> Result<T, Error> {
    let (audit, caller) = (call.shared.audit.clone(), call.context.caller.clone());
    let has_rules = call.shared.feed.with_image(|image| image.access().mode() != Mode::Off);
    let task = tokio::spawn(async move {
        let result = within(CHANGE_TIME_MAX, work).await;
        let doubt = match &result {
            Ok(_) => "",
            Err(error) if error.outcome == Outcome::Unknown => "outcome unknown: ",
            Err(_) => return result,
        };
        audit.record_change_if_secured(&caller, has_rules, action, &format!("{doubt}{detail}"));
        result
    });
    task.await.map_err(|error| Error::new(ErrorCode::UnknownServerError, error.to_string()))?
}

pub(super) async fn ask<T, F: Future<Output = Result<Response<T>, Status>>>(
    call: &Call,
    broker: NodeId,
    time_max: Duration,
    send: impl FnOnce(BrokerClient<Channel>) -> F,
) -> Result<T, Error> {
    within(time_max, send(call.shared.broker.routed().client(broker)?)).await
}

async fn within<T>(
    time_max: Duration,
    work: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    Ok(timeout(time_max, work).await.map_err(|_| Error::timed_out(time_max))??.into_inner())
}

pub(super) fn backup_broker(call: &Call) -> Result<BrokerClient<Channel>, Error> {
    let nobody = || Error::new(ErrorCode::BrokerNotAvailable, "no broker is live").not_applied();
    call.shared.broker.routed().client(*live_brokers(call).first().ok_or_else(nobody)?)
}

/// In the order of their ids.
pub(super) fn live_brokers(call: &Call) -> Vec<NodeId> {
    call.image().live_brokers().map(|node| node.id).collect()
}

fn unanswered(broker: NodeId, error: &Error) -> proto::BrokerBucket {
    let problem = match error.message.strip_prefix(&format!("broker {broker} ")) {
        Some(problem) => problem.to_owned(),
        None => format!("did not answer: {error}"),
    };
    proto::BrokerBucket { node_id: broker.0, problem, ..Default::default() }
}

fn cluster_id(text: &str) -> Result<ClusterId, Error> {
    text.parse().map_err(|_| Error::invalid_request("cluster_id is not the id of a cluster"))
}
