//! The bucket, backups and restores. Only brokers have the bucket, so this node checks the rights, passes the call on, and audits it.

use std::time::Duration;

use futures_util::future::join_all;
use thalweg_env::{OsRandom, Random as _};
use thalweg_metadata_core::access::Mode;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::broker::v1::broker_client::BrokerClient;
use thalweg_proto::internal::broker::v1::{ProbeBucketRequest, ProbeStep};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ClusterId, ErrorCode, NodeId, Outcome};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::shared::{OWN_CHANGE_WAIT_MAX, Shared};

/// A broker gives a bucket that hangs up after two calls of ten seconds.
const PROBE_TIME_MAX: Duration = Duration::from_secs(25);
/// A change goes on when its client is gone, so that the audit log gets its outcome.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(320);

pub(super) async fn check(
    shared: &Shared,
    _: proto::CheckBucketRequest,
    _: &CallContext,
) -> Result<proto::CheckBucketResponse, Error> {
    let (ids, random) = (live_brokers(shared), OsRandom.next_u64());
    let step = |step: ProbeStep, ids: Vec<NodeId>, writers: &[NodeId]| {
        let writers = writers.iter().map(|id| id.0).collect();
        let request = ProbeBucketRequest { step: step.into(), random, writers };
        join_all(ids.into_iter().map(move |id| {
            let request = request.clone();
            let probed =
                ask(shared, id, |mut client| async move { client.probe_bucket(request).await });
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
    shared: &Shared,
    request: proto::DescribeBucketRequest,
    _: &CallContext,
) -> Result<proto::DescribeBucketResponse, Error> {
    let (image, mut all) = (shared.feed.image(), proto::DescribeBucketResponse::default());
    if !image.has_tiered_storage() || !image.topics().any(|topic| image.is_tiered(topic.id)) {
        return Ok(all);
    }
    let ids = live_brokers(shared);
    let asked = ids.iter().map(|id| {
        ask(shared, *id, |mut client| async move { client.describe_bucket(request).await })
    });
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
    shared: &Shared,
    request: proto::ListBackupsRequest,
    _: &CallContext,
) -> Result<proto::ListBackupsResponse, Error> {
    Ok(backup_broker(shared)?.list_backups(request).await?.into_inner())
}

pub(super) async fn create(
    shared: &Shared,
    request: proto::CreateBackupRequest,
    context: &CallContext,
) -> Result<proto::CreateBackupResponse, Error> {
    let mut backup_broker = backup_broker(shared)?;
    let call = async move { backup_broker.create_backup(request).await };
    audited(shared, context, "create-backup", "on request".to_owned(), call).await
}

pub(super) async fn verify(
    shared: &Shared,
    request: proto::VerifyBackupsRequest,
    context: &CallContext,
) -> Result<proto::VerifyBackupsResponse, Error> {
    let mut backup_broker = backup_broker(shared)?;
    if !request.accept_data_loss {
        return Ok(backup_broker.verify_backups(request).await?.into_inner());
    }
    let call = async move { backup_broker.verify_backups(request).await };
    audited(shared, context, "verify-backups", "accepting data loss".to_owned(), call).await
}

pub(super) async fn remove(
    shared: &Shared,
    request: proto::RemoveFolderRequest,
    context: &CallContext,
) -> Result<proto::RemoveFolderResponse, Error> {
    let cluster = cluster_id(&request.cluster_id)?;
    // A right on this cluster is none on another.
    shared.rights(context)?.check_admin("remove another cluster's folder")?;
    let mut backup_broker = backup_broker(shared)?;
    if !request.accept_data_loss {
        return Ok(backup_broker.remove_folder(request).await?.into_inner());
    }
    let call = async move { backup_broker.remove_folder(request).await };
    audited(shared, context, "remove-folder", format!("of cluster {cluster}"), call).await
}

pub(super) async fn restore(
    shared: &Shared,
    request: proto::RestoreClusterRequest,
    context: &CallContext,
) -> Result<proto::RestoreClusterResponse, Error> {
    let source = cluster_id(&request.cluster_id)?;
    // It adds users and admins, and even its plan shows what another cluster had.
    shared.rights(context)?.check_admin("restore a cluster")?;
    let mut backup_broker = backup_broker(shared)?;
    if !request.execute {
        return Ok(backup_broker.restore_cluster(request).await?.into_inner());
    }
    let call = async move { backup_broker.restore_cluster(request).await };
    let restored =
        audited(shared, context, "restore-cluster", format!("from cluster {source}"), call).await?;
    // The caller's next call looks for the topics here.
    let mut changes = shared.feed.changed();
    let is_seen = |_: &_| shared.feed.image().restoration().is_some_and(|it| it.is_finished);
    let _ = timeout(OWN_CHANGE_WAIT_MAX, changes.wait_for(is_seen)).await;
    Ok(restored)
}

pub(super) async fn release(
    shared: &Shared,
    request: proto::ReleaseHoldRequest,
    context: &CallContext,
) -> Result<proto::ReleaseHoldResponse, Error> {
    let (holder, mut backup_broker) = (cluster_id(&request.cluster_id)?, backup_broker(shared)?);
    let call = async move { backup_broker.release_hold(request).await };
    audited(shared, context, "release-hold", format!("of cluster {holder}"), call).await
}

pub(super) async fn adopt(
    shared: &Shared,
    request: proto::AdoptSourceRequest,
    context: &CallContext,
) -> Result<proto::AdoptSourceResponse, Error> {
    let (source, mut backup_broker) = (cluster_id(&request.cluster_id)?, backup_broker(shared)?);
    let call = async move { backup_broker.adopt_source(request).await };
    audited(shared, context, "adopt-source", format!("cluster {source}"), call).await
}

/// Records a change unless it surely changed nothing.
pub(crate) async fn audited<T: Send + 'static>(
    shared: &Shared,
    context: &CallContext,
    action: &'static str,
    detail: String,
    call: impl Future<Output = Result<Response<T>, Status>> + Send + 'static,
) -> Result<T, Error> {
    let (audit, caller) = (shared.audit.clone(), context.caller.clone());
    let has_rules = shared.feed.with_image(|image| image.access().mode() != Mode::Off);
    let task = tokio::spawn(async move {
        let result = within(CHANGE_TIME_MAX, call).await;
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

async fn ask<T, F: Future<Output = Result<Response<T>, Status>>>(
    shared: &Shared,
    broker: NodeId,
    call: impl FnOnce(BrokerClient<Channel>) -> F,
) -> Result<T, Error> {
    within(PROBE_TIME_MAX, call(shared.broker.routed().client(broker)?)).await
}

async fn within<T>(
    time_max: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    Ok(timeout(time_max, call).await.map_err(|_| Error::timed_out(time_max))??.into_inner())
}

pub(super) fn backup_broker(shared: &Shared) -> Result<BrokerClient<Channel>, Error> {
    let nobody = || Error::new(ErrorCode::BrokerNotAvailable, "no broker is live").not_applied();
    shared.broker.routed().client(*live_brokers(shared).first().ok_or_else(nobody)?)
}

/// In the order of their ids.
fn live_brokers(shared: &Shared) -> Vec<NodeId> {
    shared.feed.image().live_brokers().map(|node| node.id).collect()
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
