//! `thalweg cluster rebalance`: shows the controller's plan, or requests a rebalance and watches it.

mod report;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use super::arguments::Rebalance;
use super::balance::{self, Look, Watch};
use super::decommission::CORDON_CONFIG;
use super::{reassign, warn_of_gone_brokers, write_results};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use report::{Layout, Report};

const SEQUEL: &str = "the moves go on without this command; `thalweg cluster reassignments` shows \
                      them, and `thalweg cluster rebalance --cancel` ends them";

const UNLISTED: &str = "topics, whose moves are neither listed nor counted";

pub(super) async fn run(server: &Server, arguments: Rebalance) -> Result<(), Failure> {
    if arguments.cancel {
        return cancel(server, arguments.output.format).await;
    }
    warn_of_gone_brokers(server, &[]).await?;
    let plan = balance::plan(server, &[], arguments.moves.unwrap_or_default()).await?;
    if arguments.execute {
        return execute(server, &arguments, plan).await;
    }
    let report = match plan.effects {
        Some(effects) => Report::of_plan(plan.reassignments, effects),
        None => {
            let (before, view) = Layout::read(server).await?;
            server.tell_gap(view, UNLISTED);
            Report::between(&before, &before.after(plan.reassignments))
        }
    };
    report.write(&arguments, reassign::ongoing(server).await?.len())
}

/// The controller plans again as it goes, so the report compares the cluster before and after.
async fn execute(
    server: &Server,
    arguments: &Rebalance,
    plan: proto::PlanReassignmentResponse,
) -> Result<(), Failure> {
    let (before, _) = Layout::read(server).await?;
    // People run the command again to go on watching, and that must not lift the throttle.
    let throttle = balance::describe(server, false).await?.throttle_bytes_per_second;
    let request = proto::RebalanceRequest {
        cancel: false,
        throttle_bytes_per_second: arguments.throttle.map(|rate| rate.0).or(throttle),
        moves_max: arguments.moves.unwrap_or_default(),
        at_once: arguments.at_once.unwrap_or_default(),
    };
    server.answer(server.admin().rebalance(request).await)?;
    let end = balance::within(arguments.timeout.0, SEQUEL, watch(server)).await?;
    if let Some(stuck) = stuck_moves(&end) {
        return Err(Failure::Incomplete(format!("the other moves have ended, but {stuck}")));
    }
    let is_cut_short = arguments.moves.is_none() && balance::is_uneven(&end);
    // The controller reuses its advice for a while, but never a plan.
    if is_cut_short && !balance::plan(server, &[], 1).await?.reassignments.is_empty() {
        return Err(Failure::Incomplete(
            "the rebalance has ended, but the brokers are not even: it was cancelled, or the \
             cluster has changed; `thalweg cluster rebalance` shows what is left"
                .to_owned(),
        ));
    }
    let (after, view) = Layout::read(server).await?;
    server.tell_gap(view, UNLISTED);
    let mut report = Report::between(&before, &after);
    report.explain(plan, Some(end));
    report.write(arguments, reassign::ongoing(server).await?.len())
}

/// A rebalance ends without waiting for its stuck moves. An operator's own are no part of it.
fn stuck_moves(end: &proto::DescribeBalanceResponse) -> Option<&str> {
    let stuck = end.obstacles.iter().find(|it| it.kind == "stuck move")?;
    end.moves.iter().any(|it| it.reason != "manual").then_some(&stuck.message)
}

/// Returns the state after the rebalance, with the planner's advice.
async fn watch(server: &Server) -> Result<proto::DescribeBalanceResponse, Failure> {
    let mut watch = Watch::new(server);
    while watch.next(false).await?.balance.rebalancing {}
    loop {
        let Look { balance, cluster } = watch.next(true).await?;
        let is_gateway_current =
            cluster.partitions.unwrap_or_default().reassigning == 0 || !balance.moves.is_empty();
        if is_gateway_current {
            return Ok(balance);
        }
    }
}

/// Ends the rebalance first, because the controller would replace the cancelled moves.
async fn cancel(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let request = proto::RebalanceRequest { cancel: true, ..Default::default() };
    server.answer(server.admin().rebalance(request).await)?;
    let ongoing = reassign::ongoing(server).await?.into_iter();
    let back =
        ongoing.map(|one| proto::Reassignment { partition: one.partition, replicas: Vec::new() });
    let mut results = reassign::begin(server, &back.collect::<Vec<_>>()).await?;
    let code =
        |result: &proto::PartitionResult| Some(Error::from_detail(result.error.clone()?).code);
    results.retain(|result| code(result) != Some(ErrorCode::NoReassignmentInProgress));
    if results.iter().any(|result| code(result) == Some(ErrorCode::InvalidReplicaAssignment)) {
        eprintln!(
            "thalweg: the rebalance is cancelled, but a move whose new replica is needed goes on; run \
             this again when the partition's other brokers are back, or keep that replica with \
             `thalweg cluster reassign TOPIC:PARTITION=BROKER,BROKER,...`"
        );
    }
    let state = balance::glance(server).await.unwrap_or_default();
    for id in state.brokers.iter().filter(|it| it.decommissioning).map(|it| it.node_id) {
        eprintln!(
            "thalweg: broker {id} is being decommissioned, so its moves will start again; to cancel \
             that, run `thalweg config unset broker {id} {CORDON_CONFIG}`"
        );
    }
    if state.automatic {
        eprintln!(
            "thalweg: controller.balance.replicas is on, so repairs go on, and balancing resumes \
             within an hour"
        );
    }
    write_results(format, "taken back", results)
}
