//! Carries out plans in a cluster whose gateway or controller is of release 0.4.0 or earlier. Those only plan and reassign.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_types::ErrorCode;
use tokio::time::sleep;

use super::arguments::Rebalance;
use super::decommission::CORDON_CONFIG;
use super::{POLL_INTERVAL, balance, brokers, configure, reassign, stop};
use crate::client::{Failure, Server};

/// Concurrent moves of a rebalance without `--at-once`.
const AT_ONCE: u32 = 20;

/// For [`balance::within`], which also limits the time of the functions here.
pub(super) const SEQUEL: &str =
    "the moves that have started go on; run the command again to finish";

/// `None` if the cluster lacks the call.
pub(super) fn if_supported<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(failure) if failure.is(ErrorCode::UnsupportedVersion) => Ok(None),
        answer => answer.map(Some),
    }
}

pub(super) async fn rebalance(
    server: &Server,
    arguments: &Rebalance,
    moves: &[proto::Reassignment],
) -> Result<(), Failure> {
    if let Some(rate) = arguments.throttle {
        return Err(Failure::Usage(format!(
            "--throttle needs a cluster of a release after 0.4.0; run `thalweg config set cluster \
             leader.replication.throttled.rate={}` instead, and unset it afterwards; nothing was \
             changed",
            rate.0
        )));
    }
    for some in moves.chunks(arguments.at_once.unwrap_or(AT_ONCE) as usize) {
        finish(server, reassign::begin(server, some).await?).await?;
    }
    let all = proto::ElectPreferredLeadersRequest { partitions: Vec::new() };
    server.answer(server.admin().elect_preferred_leaders(all).await).map(drop)
}

/// Cordons the brokers and starts their moves, unless the other brokers are too few.
pub(super) async fn begin_decommission(
    server: &Server,
    leaving: &[i32],
) -> Result<Vec<proto::PartitionResult>, Failure> {
    let plan = balance::plan(server, leaving, 0).await?;
    // A plan also leaves out the partitions that are moving already.
    let ongoing = reassign::ongoing(server).await?;
    let is_stuck =
        |one: &&proto::StayingPartition| ongoing.iter().all(|it| it.partition != one.partition);
    if let Some(stuck) = plan.staying.iter().find(is_stuck) {
        return Err(Failure::Usage(format!(
            "{}; nothing was changed",
            reassign::why_it_stays(stuck)
        )));
    }
    for node_id in leaving {
        configure(server, *node_id, CORDON_CONFIG, Some("*")).await?;
    }
    reassign::begin(server, &plan.reassignments).await
}

pub(super) async fn decommission(
    server: &Server,
    leaving: &[i32],
    remove: bool,
) -> Result<(), Failure> {
    finish(server, begin_decommission(server, leaving).await?).await?;
    let holds =
        |broker: &proto::Node| leaving.contains(&broker.node_id) && broker.replica_count > 0;
    while brokers(server).await?.iter().any(holds) {
        let moves = balance::plan(server, leaving, 0).await?.reassignments;
        finish(server, reassign::begin(server, &moves).await?).await?;
        sleep(POLL_INTERVAL).await;
    }
    if remove {
        for node_id in leaving {
            stop::stop(server, *node_id, Duration::MAX).await?;
            stop::forget(server, *node_id).await?;
        }
    }
    Ok(())
}

async fn finish(server: &Server, begun: Vec<proto::PartitionResult>) -> Result<(), Failure> {
    if let Some(refused) = begun.iter().find_map(|result| result.error.clone()) {
        return Err(Failure::refused("reassignment", refused));
    }
    let moving = begun.into_iter().filter_map(|result| result.partition).collect();
    reassign::wait(server, moving, Duration::MAX).await
}
