//! Sends the leaders' ISR proposals to the controller, batched into one call at a time, and reports unfit replicas.
//!
//! A partition always receives the outcome of its proposal. A call without a response counts as lost, not as refused. A leader may stop
//! waiting for a replica that it has proposed only after the controller confirms that nothing was applied (R8).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::Partition;
use thalweg_replication_core::{AlterOutcome, Fitness, Proposal};
use thalweg_replication_metadata::{alteration, registration};
use thalweg_rpc::Error;
use thalweg_types::TopicIdPartition;

use crate::hosting::Hosted;
use crate::log_events::LogEvents;
use crate::partition::PartitionHub;
use thalweg_controller_client::ControllerClient;

/// Most proposals in one call.
const CALL_PROPOSALS_MAX: usize = 5_000;

/// How long a call may take. A leader whose proposal is lost asks again.
const CALL_TIME_MAX: Duration = Duration::from_secs(3);

/// Wait before a report of unfit replicas is retried.
const REPORT_RETRY_WAIT: Duration = Duration::from_millis(500);

/// Sends each proposal once, and gives its outcome to the partition.
pub(crate) async fn propose(
    hub: Arc<PartitionHub>,
    hosted: Arc<Hosted>,
    controller: ControllerClient,
) {
    loop {
        let mut newest = BTreeMap::new();
        for (id, proposal) in hub.proposals.take().await {
            // The controller accepts one proposal for each partition.
            if let Some(older) = newest.insert(id, proposal) {
                deliver_outcome(&hosted, id, &older, &AlterOutcome::Lost);
            }
        }
        let newest: Vec<_> = newest.into_iter().collect();
        for proposals in newest.chunks(CALL_PROPOSALS_MAX) {
            let outcomes = call(&hub, &controller, proposals).await;
            for ((id, proposal), outcome) in proposals.iter().zip(&outcomes) {
                tracing::debug!(
                    partition = %id, isr = ?proposal.isr, ?outcome,
                    "in-sync replica change proposed to the controller"
                );
                deliver_outcome(&hosted, *id, proposal, outcome);
            }
        }
    }
}

/// One outcome for each proposal.
async fn call(
    hub: &PartitionHub,
    controller: &ControllerClient,
    proposals: &[(TopicIdPartition, Proposal)],
) -> Vec<AlterOutcome> {
    let me = hub.me();
    let requests: Vec<_> =
        proposals.iter().map(|(id, proposal)| alteration(*id, proposal)).collect();
    let calling = controller.alter_partitions(me.node, me.broker_epoch, &requests);
    match tokio::time::timeout(CALL_TIME_MAX, calling).await {
        Ok(Ok(answers)) => {
            let outcome = |answer: Result<Partition, Error>| match answer {
                Ok(state) => AlterOutcome::Committed(registration(&state)),
                Err(error) => AlterOutcome::Refused(error.code),
            };
            answers.into_iter().map(outcome).collect()
        }
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot propose in-sync replica changes to the controller");
            vec![AlterOutcome::Lost; proposals.len()]
        }
        Err(_elapsed) => vec![AlterOutcome::Lost; proposals.len()],
    }
}

fn deliver_outcome(
    hosted: &Hosted,
    id: TopicIdPartition,
    proposal: &Proposal,
    outcome: &AlterOutcome,
) {
    if let Some(partition) = hosted.get(id) {
        partition.handle_alter_outcome(proposal.leader_epoch, proposal.attempt, outcome);
    }
}

/// Reports unfit replicas to the controller. Retries until it succeeds or the error is not retriable.
pub(crate) async fn report_unfit(
    hub: Arc<PartitionHub>,
    events: Arc<LogEvents>,
    controller: ControllerClient,
) {
    let me = hub.me();
    loop {
        let (mut unfit, mut will_discard) = (BTreeSet::new(), false);
        for (id, fitness) in hub.unfit.take().await {
            tracing::error!(
                partition = %id, ?fitness,
                "local replica may be incomplete; reporting it to the controller"
            );
            unfit.insert(id);
            will_discard |= fitness == Fitness::Suspect && !events.log_dir_failed();
        }
        loop {
            let calling =
                controller.report_unfit_replicas(me.node, me.broker_epoch, &unfit, will_discard);
            match tokio::time::timeout(CALL_TIME_MAX, calling).await {
                Ok(Ok(_index)) => break,
                Ok(Err(error)) if !error.retriable => {
                    tracing::error!(%error, "cannot report incomplete replicas to the controller");
                    break;
                }
                Ok(Err(_)) | Err(_) => tokio::time::sleep(REPORT_RETRY_WAIT).await,
            }
        }
    }
}
