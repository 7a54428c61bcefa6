//! Asks the controller about its moves, and watches them. They go on whatever happens to the command.

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish};
use thalweg_notation::balance::progress;
use thalweg_proto::admin::v1 as proto;
use tokio::time::{Instant, sleep, timeout};

use super::POLL_INTERVAL;
use super::wait::is_final;
use crate::client::{Failure, Server};

/// Lists are needed most when the controllers are silent, so they wait only this long for optional figures.
const GLANCE_TIME_MAX: Duration = Duration::from_millis(1_500);

/// A call to a node that has vanished may wait for much longer.
const LOOK_TIME_MAX: Duration = Duration::from_secs(10);

/// The pause between two lines of progress where standard error is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Polls the cluster, and shows the progress of its moves on standard error.
pub(super) struct Watch<'a> {
    server: &'a Server,
    spinner: ProgressBar,
    last_line: Option<Instant>,
    /// The kinds of obstacles that have been printed.
    reported: BTreeSet<String>,
}

/// The controller's moves, and the cluster as the gateway knows it. The gateway may be a moment behind.
pub(super) struct Look {
    pub(super) balance: proto::DescribeBalanceResponse,
    pub(super) cluster: proto::DescribeClusterResponse,
}

pub(super) async fn describe(
    server: &Server,
    advise: bool,
) -> Result<proto::DescribeBalanceResponse, Failure> {
    server.answer(server.admin().describe_balance(proto::DescribeBalanceRequest { advise }).await)
}

/// `None` without a quorum, or without the permission.
pub(super) async fn glance(server: &Server) -> Option<proto::DescribeBalanceResponse> {
    timeout(GLANCE_TIME_MAX, describe(server, false)).await.ok()?.ok()
}

/// Whether the planner advises moves to even out the brokers.
pub(super) fn is_uneven(balance: &proto::DescribeBalanceResponse) -> bool {
    balance.advised.contains_key("balance")
}

/// Whether partitions are getting the replicas that the cluster had too few brokers for, or should get them.
pub(super) fn lacks_replicas(balance: &proto::DescribeBalanceResponse) -> bool {
    const REASON: &str = "replication factor";
    balance.advised.contains_key(REASON) || balance.moves.iter().any(|it| it.reason == REASON)
}

/// The moves that would empty the `leaving` brokers, or even out the cluster if there are none.
pub(super) async fn plan(
    server: &Server,
    leaving: &[i32],
    moves_max: u32,
) -> Result<proto::PlanReassignmentResponse, Failure> {
    let request = proto::PlanReassignmentRequest { leaving: leaving.to_vec(), moves_max };
    server.answer(server.admin().plan_reassignment(request).await)
}

/// Gives up after `time_max` or at Ctrl-C, with a message that ends in `sequel`.
pub(super) async fn within<T>(
    time_max: Duration,
    sequel: &str,
    waiting: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let ending = tokio::select! {
        outcome = Box::pin(waiting) => return outcome,
        () = sleep(time_max) => "timed out",
        Ok(()) = tokio::signal::ctrl_c() => "interrupted",
    };
    Err(Failure::TimedOut(format!("{ending}: {sequel}")))
}

impl<'a> Watch<'a> {
    pub(super) fn new(server: &'a Server) -> Self {
        let spinner = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
        Self { server, spinner, last_line: None, reported: BTreeSet::new() }
    }

    /// Pauses and looks again. It waits through a change of the active controller and a gateway's restart.
    pub(super) async fn next(&mut self, advise: bool) -> Result<Look, Failure> {
        let server = self.server;
        loop {
            sleep(POLL_INTERVAL).await;
            let look = async {
                let balance = describe(server, advise).await?;
                Ok::<_, Failure>(Look { balance, cluster: super::describe(server).await? })
            };
            match timeout(LOOK_TIME_MAX, look).await {
                Ok(Ok(look)) => {
                    self.report(&look.balance);
                    return Ok(look);
                }
                Ok(Err(failure)) if is_final(&failure) => return Err(failure),
                Ok(Err(failure)) => self.show(format!("waiting: {failure}")),
                Err(_) => self.show("waiting for an active controller".to_owned()),
            }
        }
    }

    fn report(&mut self, balance: &proto::DescribeBalanceResponse) {
        for obstacle in &balance.obstacles {
            if self.reported.insert(obstacle.kind.clone()) {
                self.spinner.suspend(|| eprintln!("thalweg: {}", obstacle.message));
            }
        }
        match progress(balance) {
            Some(progress) => self.show(progress),
            None => self.spinner.set_message("waiting for the controller"),
        }
    }

    fn show(&mut self, state: String) {
        if !self.spinner.is_hidden() {
            self.spinner.set_message(state);
            self.spinner.tick();
        } else if self.last_line.is_none_or(|at| at.elapsed() >= LINE_INTERVAL) {
            eprintln!("thalweg: {state}");
            self.last_line = Some(Instant::now());
        }
    }
}
