//! The order of a run, and what its checks share.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use thalweg_client::{Client, ClientBuilder};
use tokio::sync::watch;

use crate::cleanup::{self, Remains};
use crate::gateway::Gateway;
use crate::load::{self, Load};
use crate::log::{Log, timed};
use crate::names::Names;
use crate::report::{Event, Report};
use crate::step::{BROKER, CONTROLLER, GATEWAY, Steps};
use crate::survey::{Survey, await_writable};
use crate::{checks, edges, heartbeat, kafka, leftovers, permissions, quorum, topics};

/// The cluster to test, and how.
pub struct Test<'a> {
    pub gateway: Gateway,
    /// The host of the gateway's address.
    pub host: &'a str,
    /// Puts the failure of the first call into words, with advice on the connection's settings.
    pub explain: &'a dyn Fn(tonic::Status) -> String,
    /// Where the Kafka client begins. `None` chooses among the advertised addresses.
    pub kafka_addresses: Option<&'a str>,
    /// The HTTP listeners of the edges that must be ready.
    pub edges: Vec<&'a str>,
    /// For a run in a container: where its machine publishes the gateways' main Kafka listener.
    pub published: Option<SocketAddr>,
    /// Makes a client for these Kafka addresses, with the user's credentials.
    pub kafka_client: &'a dyn Fn(&str) -> Result<ClientBuilder, String>,
    /// For each step of a check.
    pub time_max: Duration,
    pub load: Option<Load>,
    /// Counts the signals that ask the run to stop. Each ends the present stage: the checks or the load, the verdict, the cleanup.
    pub signals: watch::Receiver<usize>,
}

/// What the checks work with.
#[derive(Clone)]
pub(crate) struct Run<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) kafka: &'a Client,
    pub(crate) cluster: &'a Survey,
    pub(crate) names: &'a Names,
    pub(crate) steps: Steps,
    /// A check enters a name here before it sends the request that creates it.
    pub(crate) remains: &'a RefCell<Remains>,
}

/// Runs all checks and cleans up. It always ends with a report.
#[inline(never)]
pub fn run<'a>(test: Test<'a>, observer: &'a dyn Fn(Event<'_>)) -> LocalBoxFuture<'a, Report> {
    Box::pin(async move {
        let log = Log::new(observer);
        if prepare_and_run(&test, &log).await.is_none() {
            log.stop();
        }
        log.finish()
    })
}

/// `None` if the run ends before it has created anything.
async fn prepare_and_run(test: &Test<'_>, log: &Log<'_>) -> Option<()> {
    let steps = Steps::new(test.time_max, test.signals.clone());
    if !test.edges.is_empty() {
        log.add(edges::check(&test.edges, &steps).await)?;
    }
    let survey = Survey::take(test, &steps);
    let cluster = log.add(timed("cluster", [GATEWAY, CONTROLLER], survey).await)?;
    log.edit(|report| report.cluster_id = Some(cluster.id.clone()));
    cluster.warnings().into_iter().for_each(|warning| log.warn(warning));
    let kafka = log.add(kafka::check(test, &cluster, &steps).await)?;
    if let Some(published) = test.published {
        // The other checks do not use this address, so they run either way.
        log.add(Box::pin(kafka::check_published(test, &cluster, published, &steps)).await);
    }
    let run = Run {
        gateway: &test.gateway,
        kafka: &kafka.client,
        cluster: &cluster,
        names: &Names::new(&cluster.id),
        steps,
        remains: &RefCell::default(),
    };
    log.add(timed("permissions", [GATEWAY], permissions::check(&run, test.load.is_some())).await)?;
    if Box::pin(create_and_check(&run, test.load, log)).await.is_none() {
        log.stop();
    }
    log.add(cleanup::check(&run).await);
    if !log.has_failed() && !run.steps.is_interrupted() {
        // A broker may have gone since the survey, with the only replica of a partition that the run does not use.
        let writable = async { await_writable(run.gateway, &run.steps).await.map(drop) };
        log.add_if_failed(timed("partitions", [GATEWAY, BROKER], writable).await);
        warn_of_lost_controllers(&run, log).await;
    }
    Some(())
}

/// Those that have fallen silent since the survey.
async fn warn_of_lost_controllers(run: &Run<'_>, log: &Log<'_>) {
    let (known, now) =
        (run.cluster.silent_controllers(), quorum::describe(run.gateway, &run.steps).await);
    let lost = now.iter().flat_map(quorum::silent_voters).filter(|id| !known.contains(id));
    lost.for_each(|id| log.warn(quorum::warning(id)));
}

/// `None` if some checks have not run.
async fn create_and_check(run: &Run<'_>, load: Option<Load>, log: &Log<'_>) -> Option<()> {
    log.add(timed("topics", [GATEWAY, CONTROLLER, BROKER], topics::create_for_checks(run)).await)?;
    let work = async {
        checks::run_all(run, log).await;
        if log.has_failed() || log.is_interrupted() {
            return (load.is_none() && !log.is_interrupted()).then_some(());
        }
        leftovers::remove(run, log).await;
        if let Some(load) = load {
            Box::pin(load::run(run, load, log)).await;
        }
        (!log.is_interrupted()).then_some(())
    };
    tokio::select! {
        done = Box::pin(work) => done,
        never = heartbeat::keep_up(run) => never,
    }
}
