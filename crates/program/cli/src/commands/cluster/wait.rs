//! `thalweg cluster wait`: returns when the whole cluster serves.
//!
//! A node's own health check says nothing about a broker that was never started. And after a restart, the controllers list the old nodes
//! as live until their sessions expire. So this command has the brokers and the coordinators answer.

use std::io::Write as _;
use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::{POLL_INTERVAL, describe, ids};
use crate::client::{Failure, Server};
use crate::output::counted;
use crate::pipes::Stdout;

/// A call to a node that has vanished may wait for much longer.
const LOOK_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) async fn run(server: &Server, time_max: Duration) -> Result<(), Failure> {
    let (began, mut told) = (Instant::now(), String::new());
    loop {
        let what = match timeout(LOOK_TIME_MAX, missing(server)).await {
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
async fn missing(server: &Server) -> Result<Option<String>, Failure> {
    let cluster = describe(server).await?;
    let request = proto::DescribeStorageRequest { node_ids: Vec::new(), sizes: false };
    let storage = server.answer(server.admin().describe_storage(request).await)?;
    let working = storage.brokers.iter().filter(|it| it.error.is_none() && !it.failed);
    let working: Vec<_> = working.map(|broker| broker.node_id).collect();
    if let Some(what) = missing_in(&cluster, &working) {
        return Ok(Some(what));
    }
    let request = proto::ListGroupsRequest { page_size: 1, ..Default::default() };
    let groups = server.answer(server.admin().list_groups(request).await)?;
    Ok(groups.unreached.first().map(|it| format!("coordinator {} does not answer", it.node_id)))
}

/// `working` are the brokers that have answered, and whose disks have not failed.
fn missing_in(cluster: &proto::DescribeClusterResponse, working: &[i32]) -> Option<String> {
    let is_down = |node: &&proto::Node| node.fenced || !working.contains(&node.node_id);
    let holders = cluster.nodes.iter().filter(|node| node.replica_count > 0);
    let down: Vec<_> = holders.filter(is_down).map(|node| node.node_id).collect();
    let has_coordinator = cluster.nodes.iter().any(|it| it.role == "coordinator" && !it.fenced);
    let partitions = cluster.partitions.unwrap_or_default();
    let unwritable = partitions.without_leader.max(partitions.below_minimum);
    Some(if cluster.controller_id.is_none() {
        "no controller is active".to_owned()
    } else if !down.is_empty() {
        format!(
            "replicas are on brokers that are down: {}. Start {} beside the {} that run, or remove \
             them with `thalweg cluster decommission {} --wait`",
            ids(&down),
            counted(down.len(), "broker"),
            working.len(),
            ids(&down).replace(',', " ")
        )
    } else if working.is_empty() {
        "no broker runs".to_owned()
    } else if !has_coordinator {
        "no coordinator runs".to_owned()
    } else if unwritable > 0 {
        format!("{} cannot be written", counted(unwritable, "partition"))
    } else {
        return None;
    })
}
