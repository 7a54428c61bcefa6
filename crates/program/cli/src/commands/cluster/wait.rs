//! `thalweg cluster wait`: returns when the whole cluster serves.
//!
//! A node's own health check says nothing about a broker that was never started. And after a restart, the controllers list the old nodes
//! as live until their sessions expire. So this command has the brokers and the coordinators answer.

use std::io::Write as _;
use std::time::Duration;

use thalweg_notation::nodes::{full_leaders, id_and_host};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::{POLL_INTERVAL, balance, describe};
use crate::client::{Failure, Server};
use crate::output::counted;
use crate::pipes::Stdout;

/// A call to a node that has vanished may wait for much longer.
const LOOK_TIME_MAX: Duration = Duration::from_secs(10);

/// How long the controller may take for a plan, and how long that plan is believed.
const PLAN_TIME_MAX: Duration = Duration::from_secs(3);
const PLAN_PAUSE: Duration = Duration::from_secs(10);

/// How the replicas of brokers that are down can get to other brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// Also if the controller does not say.
    Impossible,
    OnRequest,
    Automatic,
}

/// What the controller has last said about removing these brokers.
struct Way {
    brokers: Vec<i32>,
    removal: Removal,
    asked: Instant,
}

pub(super) async fn run(server: &Server, time_max: Duration) -> Result<(), Failure> {
    let (began, mut told, mut way) = (Instant::now(), String::new(), None);
    loop {
        let what = match timeout(LOOK_TIME_MAX, Box::pin(missing(server, &mut way))).await {
            Ok(Ok(None)) => return Ok(writeln!(Stdout, "ready")?),
            Ok(Ok(Some(what))) => what,
            Ok(Err(failure)) if is_final(&failure) => return Err(failure),
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => "a node does not answer".to_owned(),
        };
        if began.elapsed() >= time_max {
            return Err(Failure::TimedOut(format!("not ready: {what}")));
        }
        if what != told {
            eprintln!("thalweg: waiting: {what}");
            told = what;
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn is_final(failure: &Failure) -> bool {
    [ErrorCode::SaslAuthenticationFailed, ErrorCode::ClusterAuthorizationFailed]
        .into_iter()
        .any(|code| failure.is(code))
}

/// The first reason why the cluster is not ready.
async fn missing(server: &Server, known: &mut Option<Way>) -> Result<Option<String>, Failure> {
    let cluster = describe(server).await?;
    if cluster.controller_id.is_none() {
        return Ok(Some("no controller is active".to_owned()));
    }
    let request = proto::DescribeStorageRequest { node_ids: Vec::new(), sizes: false };
    let storage = server.answer(server.admin().describe_storage(request).await)?.brokers;
    let down = down(&cluster, &storage);
    if !down.is_empty() {
        let removal = match unwritable(&cluster) {
            0 => removal(server, &down, known).await,
            _ => Removal::Impossible,
        };
        return Ok(Some(advice(&cluster, &down, removal)));
    }
    if let Some(what) = missing_in(&cluster, &storage) {
        return Ok(Some(what));
    }
    let request = proto::ListGroupsRequest { page_size: 1, ..Default::default() };
    let groups = server.answer(server.admin().list_groups(request).await)?;
    Ok(groups.unreached.first().map(|unreached| {
        let node = cluster.nodes.iter().find(|node| node.node_id == unreached.node_id);
        let name = node.map_or_else(|| unreached.node_id.to_string(), id_and_host);
        format!("coordinator {name} does not answer")
    }))
}

/// Whether it has answered, and its disk has not failed.
fn works(broker: &proto::BrokerStorage) -> bool {
    broker.error.is_none() && !broker.failed
}

/// The brokers that hold replicas and do not work.
fn down<'a>(
    cluster: &'a proto::DescribeClusterResponse,
    storage: &[proto::BrokerStorage],
) -> Vec<&'a proto::Node> {
    let is_down = |node: &&proto::Node| {
        node.fenced || !storage.iter().any(|it| it.node_id == node.node_id && works(it))
    };
    cluster.nodes.iter().filter(|node| node.replica_count > 0).filter(is_down).collect()
}

fn unwritable(cluster: &proto::DescribeClusterResponse) -> u32 {
    let partitions = cluster.partitions.unwrap_or_default();
    partitions.without_leader.max(partitions.below_minimum)
}

/// Asks the controller whether the cluster can do without these brokers. A plan is costly, so the answer is kept in `known` for a while.
async fn removal(server: &Server, down: &[&proto::Node], known: &mut Option<Way>) -> Removal {
    let brokers: Vec<_> = down.iter().map(|node| node.node_id).collect();
    let is_valid = |way: &&Way| way.brokers == brokers && way.asked.elapsed() < PLAN_PAUSE;
    if let Some(way) = known.as_ref().filter(is_valid) {
        return way.removal;
    }
    let asking = async {
        let plan = balance::plan(server, &brokers, 0).await.ok()?;
        let has_obstacle = plan.effects.is_some_and(|effects| !effects.obstacles.is_empty());
        if has_obstacle || !plan.staying.is_empty() {
            return None;
        }
        let request = proto::DescribeBalanceRequest { advise: false };
        let described = server.admin().describe_balance(request).await;
        let is_automatic = described.is_ok_and(|it| it.get_ref().automatic);
        Some(if is_automatic { Removal::Automatic } else { Removal::OnRequest })
    };
    let removal =
        timeout(PLAN_TIME_MAX, asking).await.ok().flatten().unwrap_or(Removal::Impossible);
    *known = Some(Way { brokers, removal, asked: Instant::now() });
    removal
}

/// It does not count the brokers that run, because a stand-in among them is no container that an operator could count.
fn advice(
    cluster: &proto::DescribeClusterResponse,
    down: &[&proto::Node],
    removal: Removal,
) -> String {
    let names: Vec<_> = down.iter().map(|node| id_and_host(node)).collect();
    let ids: Vec<_> = down.iter().map(|node| node.node_id.to_string()).collect();
    let decommission = format!("`thalweg cluster decommission {} --wait`", ids.join(" "));
    let start = format!("Start {}", counted(down.len(), "more broker"));
    let were_stopped = down.iter().all(|node| node.fenced && node.shutting_down);
    let next = match (unwritable(cluster), removal) {
        (0, Removal::Automatic) if were_stopped => format!(
            "They were stopped, and every partition takes writes. After a scale-down, wait until \
             the controller has replaced those replicas, or run {decommission} to do that now"
        ),
        (0, Removal::Impossible) => start,
        (0, _) => format!("{start}, or remove them with {decommission}"),
        (count, _) => format!("{start}, because {} cannot be written", counted(count, "partition")),
    };
    format!("replicas are on brokers that are down: {}. {next}", names.join(", "))
}

fn missing_in(
    cluster: &proto::DescribeClusterResponse,
    storage: &[proto::BrokerStorage],
) -> Option<String> {
    let has_coordinator = cluster.nodes.iter().any(|it| it.role == "coordinator" && !it.fenced);
    let full = full_leaders(&cluster.nodes, storage);
    Some(if !storage.iter().any(works) {
        "no broker runs".to_owned()
    } else if !has_coordinator {
        "no coordinator runs".to_owned()
    } else if unwritable(cluster) > 0 {
        format!("{} cannot be written", counted(unwritable(cluster), "partition"))
    } else if !full.is_empty() {
        full.join("; ")
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_neither_undoes_a_scale_down_nor_names_a_command_that_would_be_refused() {
        let advise = |shutting_down, without_leader, removal| {
            let node =
                proto::Node { node_id: 4, fenced: true, shutting_down, ..Default::default() };
            let partitions = Some(proto::PartitionHealth { without_leader, ..Default::default() });
            let cluster = proto::DescribeClusterResponse { partitions, ..Default::default() };
            let said = advice(&cluster, &[&node], removal);
            (said.contains("Start 1 more broker"), said.contains("decommission 4 --wait"))
        };
        assert_eq!(advise(true, 0, Removal::Automatic), (false, true));
        assert_eq!(advise(true, 0, Removal::OnRequest), (true, true));
        assert_eq!(advise(false, 0, Removal::Automatic), (true, true));
        assert_eq!(advise(true, 0, Removal::Impossible), (true, false));
        assert_eq!(advise(true, 1, Removal::Automatic), (true, false));
    }
}
