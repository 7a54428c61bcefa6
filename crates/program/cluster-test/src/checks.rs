//! The checks that use the run's topics. They share nothing, so they run side by side, and several failures take no longer than one.

pub(crate) mod brokers;
mod group;
mod queue;
mod schema;
pub(crate) mod transactions;

use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_checker::history::transactions::Ending;

use crate::log::{Log, Timed, timed};
use crate::run::Run;
use crate::step::{BROKER, COORDINATOR, Fault, GATEWAY, Problem};
use crate::survey;

/// Bounds the connections to a large cluster.
const AT_ONCE_MAX: usize = 32;

const COORDINATED: [&str; 3] = [GATEWAY, COORDINATOR, BROKER];

type Pending<'a> = LocalBoxFuture<'a, Timed<()>>;

pub(crate) async fn run_all(run: &Run<'_>, log: &Log<'_>) {
    let transaction = |ending| transactions::check(run, ending);
    let others = [
        timed("group with a commit", COORDINATED, group::check(run)).boxed_local(),
        timed("committed transaction", COORDINATED, transaction(Ending::Committed)).boxed_local(),
        timed("aborted transaction", COORDINATED, transaction(Ending::Aborted)).boxed_local(),
        timed("queue", COORDINATED, queue::check(run)).boxed_local(),
        timed("schema", [GATEWAY, BROKER], schema::check(run)).boxed_local(),
    ];
    let mut ended =
        stream::iter(brokers::checks(run).into_iter().chain(others)).buffered(AT_ONCE_MAX);
    while let Some(check) = ended.next().await {
        log.add(check);
    }
}

/// Comes before a group or a transaction is begun, because only a coordinator could remove it again.
async fn await_coordinator(run: &Run<'_>) -> Result<(), Problem> {
    let find = async || {
        let nodes = survey::describe(run.gateway).await?.nodes;
        let is_live = survey::live(&nodes, COORDINATOR).next().is_some();
        is_live.then_some(()).ok_or_else(|| Fault::not_yet("no coordinator is running"))
    };
    run.steps.retried(COORDINATOR, "find a coordinator", find).await
}
