//! `thalweg cluster`: nodes, quorum, and where replicas are.

pub(crate) mod arguments;
mod balance;
mod clients;
mod decommission;
mod features;
mod fit;
mod log_dirs;
mod nodes;
mod reassign;
mod rebalance;
mod recover;
mod replace;
mod restore;
mod stop;
mod test;
mod unclean;
mod voters;
mod wait;

use std::time::Duration;

use serde::Serialize;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use tokio::time::{Instant, sleep};

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use arguments::{Cluster, Partition};

/// The pause between two polls while a command waits for the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(bootstrap: &Bootstrap, command: Cluster) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Cluster::Status { output } => nodes::status(&server, output.format).await,
        Cluster::Wait { timeout } => wait::run(&server, timeout.0).await,
        Cluster::Test(arguments) => test::run(&server, bootstrap, arguments).await,
        Cluster::Nodes { output } => nodes::list(&server, output.format).await,
        Cluster::Clients { contains, limit, output } => {
            clients::run(&server, contains, limit, output.format).await
        }
        Cluster::LogDirs { output } => log_dirs::run(&server, output.format).await,
        Cluster::Quorum { output } => nodes::quorum(&server, output.format).await,
        Cluster::AddVoter { controller_id, address, output } => {
            voters::add(&server, (controller_id, address), output.format).await
        }
        Cluster::RemoveVoter { controller_id, output } => {
            voters::remove(&server, controller_id, output.format).await
        }
        Cluster::Recover(arguments) => recover::run(&server, arguments).await,
        Cluster::Restore(arguments) => restore::run(&server, arguments).await,
        Cluster::Rebalance(arguments) => rebalance::run(&server, arguments).await,
        Cluster::Reassign(arguments) => reassign::run(&server, arguments).await,
        Cluster::Reassignments { output } => reassign::list(&server, output.format).await,
        Cluster::Elect(arguments) if arguments.unclean => unclean::elect(&server, &arguments).await,
        Cluster::Elect(arguments) => {
            elect(&server, &arguments.partitions, arguments.output.format).await
        }
        Cluster::Decommission(arguments) => decommission::run(&server, arguments).await,
        Cluster::Fit(arguments) => fit::run(&server, arguments).await,
        Cluster::ReplaceBroker { node_id, timeout, output } => {
            replace::run(&server, node_id, timeout, output).await
        }
        Cluster::Features { latest: true, dry_run, output, .. } => {
            features::raise_all(&server, dry_run, output.format).await
        }
        Cluster::Features { levels, latest: false, downgrade, dry_run, output } => {
            features::run(&server, levels, downgrade, dry_run, output.format).await
        }
        Cluster::ShutdownBroker { node_id, timeout, output } => {
            stop::shut_down(&server, node_id, timeout.0, output.format).await
        }
        Cluster::UnregisterBroker { node_id, disk_gone, output } => {
            stop::unregister(&server, node_id, disk_gone, output.format).await
        }
    }
}

async fn elect(
    server: &Server,
    partitions: &[Partition],
    format: OutputFormat,
) -> Result<(), Failure> {
    let partitions = partitions.iter().map(named).collect();
    let request = proto::ElectPreferredLeadersRequest { partitions };
    let response = server.answer(server.admin().elect_preferred_leaders(request).await)?;
    write_results(format, "led by its preferred leader", response.results)
}

fn named(partition: &Partition) -> proto::TopicPartition {
    proto::TopicPartition { topic: partition.topic.to_string(), partition: partition.index }
}

async fn describe(server: &Server) -> Result<proto::DescribeClusterResponse, Failure> {
    let request = proto::DescribeClusterRequest {};
    server.answer(server.admin().describe_cluster(request).await)
}

async fn brokers(server: &Server) -> Result<Vec<proto::Node>, Failure> {
    let nodes = describe(server).await?.nodes.into_iter();
    Ok(nodes.filter(|node| node.role == "broker").collect())
}

/// Polls the brokers until `missing` returns nothing, and prints what it is waiting for. It also waits for a gateway that restarts.
async fn wait_for_brokers(
    server: &Server,
    time_max: Duration,
    missing: impl Fn(&[proto::Node]) -> Option<String>,
) -> Result<Vec<proto::Node>, Failure> {
    let (began, mut told) = (Instant::now(), String::new());
    loop {
        let what = match brokers(server).await {
            Ok(brokers) => match missing(&brokers) {
                Some(what) => what,
                None => return Ok(brokers),
            },
            Err(failure @ Failure::Unreachable { .. }) => format!("a gateway: {failure}"),
            Err(failure) => return Err(failure),
        };
        if began.elapsed() > time_max {
            return Err(Failure::TimedOut(format!("timed out waiting for {what}")));
        }
        if what != told {
            eprintln!("thalweg: waiting for {what}");
            told = what;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Sets a config of one broker, or unsets it.
async fn configure(
    server: &Server,
    node_id: i32,
    name: &str,
    value: Option<&str>,
) -> Result<(), Failure> {
    use proto::config_change::Change;
    let kind = proto::config_resource::Resource::Broker(node_id);
    let change = value
        .map_or_else(|| Change::Unset(Default::default()), |value| Change::Set(value.to_owned()));
    let alteration = proto::ConfigAlteration {
        resource: Some(proto::ConfigResource { resource: Some(kind) }),
        changes: vec![proto::ConfigChange { name: name.to_owned(), change: Some(change) }],
    };
    let request =
        proto::AlterConfigsRequest { alterations: vec![alteration], ..Default::default() };
    let response = server.answer(server.admin().alter_configs(request).await)?;
    match response.resources.into_iter().find_map(|resource| resource.error) {
        Some(error) => Err(Failure::refused(format!("broker {node_id}"), error)),
        None => Ok(()),
    }
}

/// For a command that succeeds with the id of a removed broker, so that it can be repeated.
fn warn_of_unregistered(node_id: i32) {
    eprintln!(
        "thalweg: {node_id} is not a registered broker, so there was nothing to do for it; \
         `thalweg cluster nodes` lists the ids"
    );
}

fn unknown_broker(node_id: i32) -> Failure {
    Failure::Usage(format!("there is no broker {node_id}; `thalweg cluster nodes` lists them"))
}

/// The address that a broker advertises to Kafka clients.
fn kafka_endpoint(broker: &proto::Node) -> Option<&proto::Endpoint> {
    broker.endpoints.iter().find(|endpoint| endpoint.listener == "kafka")
}

/// The partitions that have no leader. Fails if the caller cannot see them all.
async fn leaderless(server: &Server) -> Result<Vec<proto::TopicPartition>, Failure> {
    let topics = thalweg_doctor::topics(&mut server.admin()).await;
    let (topics, view) = topics.map_err(|status| server.failed(status))?;
    let mut found = Vec::new();
    for topic in topics {
        for one in topic.partitions.into_iter().filter(|one| one.leader < 0) {
            found.push(proto::TopicPartition {
                topic: topic.name.clone(),
                partition: one.partition,
            });
        }
    }
    if let Some(gap) = view.gap("topics")
        && describe(server).await?.partitions.unwrap_or_default().without_leader as usize
            > found.len()
    {
        return Err(Failure::Incomplete(format!(
            "nothing was changed: more partitions have no leader than you see, because {gap}; name the partitions instead of --all"
        )));
    }
    Ok(found)
}

/// A plan may leave the replicas of dead brokers where they are, unless those are `leaving`.
async fn warn_of_gone_brokers(server: &Server, leaving: &[i32]) -> Result<(), Failure> {
    for proto::Node { node_id, fenced, replica_count, .. } in describe(server).await?.nodes {
        if fenced && replica_count > 0 && !leaving.contains(&node_id) {
            eprintln!(
                "thalweg: broker {node_id} is offline and holds {replica_count} replicas. Restart \
                 it, or remove it: `thalweg cluster decommission {node_id} --wait`"
            );
        }
    }
    Ok(())
}

/// The result for one partition in a call about several.
#[derive(Debug, Serialize)]
struct Answer {
    topic: String,
    partition: i32,
    ok: bool,
    result: String,
}

/// Writes every result, and fails if any of them is an error.
fn write_results(
    format: OutputFormat,
    done: &str,
    results: Vec<proto::PartitionResult>,
) -> Result<(), Failure> {
    let answer = |result: proto::PartitionResult| {
        let proto::TopicPartition { topic, partition } = result.partition.unwrap_or_default();
        let (ok, result) = match result.error {
            None => (true, done.to_owned()),
            Some(error) => (false, Error::from_detail(error).to_string()),
        };
        Answer { topic, partition, ok, result }
    };
    let answers: Vec<_> = results.into_iter().map(answer).collect();
    let rows = answers.iter().map(|answer| {
        vec![answer.topic.clone(), answer.partition.to_string(), answer.result.clone()]
    });
    output::write(format, &answers, &["topic", "partition", "result"], rows.collect())?;
    match answers.iter().filter(|answer| !answer.ok).count() {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked: answers.len() }),
    }
}

fn ids(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
