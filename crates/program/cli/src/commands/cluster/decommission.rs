//! `thalweg cluster decommission`: removes brokers permanently.
//!
//! ```text
//!   may they go? ─► cordoned: nothing new ─► emptied, move by move ─► stopped in good order ─► forgotten
//! ```
//!
//! Every step can be repeated, so an interrupted command continues where it stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use tokio::time::{Instant, sleep};

use super::arguments::Decommission;
use super::{POLL_INTERVAL, configure, describe, leaderless, reassign, stop};
use crate::client::{Failure, Server};
use crate::commands::topic::trash;
use crate::output;

/// Config that keeps new replicas off a broker (KIP-1066).
pub(super) const CORDON_CONFIG: &str = "cordoned.log.dirs";

/// The pause between checks for moves without a source. An election is faster, so two checks in a row tell a loss from a restart.
const STUCK_INTERVAL: Duration = Duration::from_secs(3);

/// Partitions that one message names.
const NAMED_MAX: usize = 10;

pub(super) async fn run(server: &Server, arguments: Decommission) -> Result<(), Failure> {
    let leaving: BTreeSet<i32> = arguments.node_ids.iter().copied().collect();
    let began = Instant::now();
    check(server, &leaving).await?;
    check_room(server, &leaving).await?;
    for node_id in &leaving {
        configure(server, *node_id, CORDON_CONFIG, Some("*")).await?;
    }
    if !arguments.wait {
        let moves = plan(server, &leaving).await?;
        let results = reassign::begin(server, &moves).await?;
        return super::write_results(arguments.output.format, "moving", results);
    }
    let left = || arguments.timeout.0.saturating_sub(began.elapsed());
    tokio::select! {
        emptied = empty(server, &arguments, &leaving, left) => emptied?,
        stuck = until_stuck(server, &leaving) => return Err(stuck?),
    }
    let mut rows = Vec::with_capacity(leaving.len());
    for node_id in leaving {
        if !arguments.keep_running {
            stop::stop(server, node_id, left().max(POLL_INTERVAL)).await?;
            stop::forget(server, node_id).await?;
        }
        let result = if arguments.keep_running { "empty" } else { "gone" };
        rows.push((node_id, result));
    }
    let facts: Vec<_> =
        rows.iter().map(|(id, result)| json!({ "node_id": id, "result": result })).collect();
    let rows = rows.iter().map(|(id, result)| vec![id.to_string(), (*result).to_owned()]);
    Ok(output::write(arguments.output.format, &facts, &["broker", "result"], rows.collect())?)
}

async fn empty(
    server: &Server,
    arguments: &Decommission,
    leaving: &BTreeSet<i32>,
    left: impl Fn() -> Duration,
) -> Result<(), Failure> {
    while replicas(server, leaving).await? > 0 {
        let moves = plan(server, leaving).await?;
        let results = reassign::begin(server, &moves).await?;
        if let Some(refused) = results.iter().find_map(|result| result.error.clone()) {
            return Err(Failure::refused("reassignment".to_owned(), refused));
        }
        if left().is_zero() {
            let what = format!(
                "timed out: brokers {} still hold replicas",
                super::ids(&arguments.node_ids)
            );
            return Err(Failure::TimedOut(what));
        }
        let moved = results.into_iter().filter_map(|result| result.partition).collect();
        reassign::wait(server, moved, left()).await?;
        if moves.is_empty() {
            // The remaining replicas are being moved by another reassignment.
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Resolves when partitions of these brokers have no leader to be copied from. The other moves go on without the command.
async fn until_stuck(server: &Server, leaving: &BTreeSet<i32>) -> Result<Failure, Failure> {
    let mut before = BTreeSet::new();
    loop {
        let theirs = leaderless(server).await?.into_iter();
        let theirs = theirs.filter(|(_, replicas)| replicas.iter().any(|id| leaving.contains(id)));
        let now: BTreeSet<_> =
            theirs.map(|(it, _)| format!("{}:{}", it.topic, it.partition)).collect();
        let stuck: Vec<_> = now.intersection(&before).map(String::as_str).collect();
        if !stuck.is_empty() {
            let more = if stuck.len() > NAMED_MAX { " and more" } else { "" };
            return Ok(Failure::Incomplete(format!(
                "{} cannot move, because no live broker is known to have all records: {}{more}. \
                 Start a broker that has them; or give the missing records up with `thalweg \
                 cluster elect --unclean --all`; or lose all their records with `thalweg topic delete --now`. Then run this command again",
                output::counted(stuck.len() as u64, "partition"),
                stuck[..stuck.len().min(NAMED_MAX)].join(", ")
            )));
        }
        before = now;
        sleep(STUCK_INTERVAL).await;
    }
}

/// Checks that the nodes are brokers, and that the others can take every replica, so that the command does not stop halfway.
async fn check(server: &Server, leaving: &BTreeSet<i32>) -> Result<(), Failure> {
    let nodes = describe(server).await?.nodes;
    let is_broker =
        |id: &&i32| nodes.iter().any(|node| node.node_id == **id && node.role == "broker");
    if let Some(unknown) = leaving.iter().find(|id| !is_broker(id)) {
        return Err(Failure::Usage(format!(
            "there is no broker {unknown}; `thalweg cluster nodes` lists them"
        )));
    }
    let staying = nodes
        .iter()
        .filter(|node| node.role == "broker" && !node.fenced && !node.shutting_down)
        .filter(|node| !node.cordoned && !leaving.contains(&node.node_id))
        .count();
    let request = proto::ListTopicsRequest { include_internal: true, ..Default::default() };
    let listed =
        server.admin().list_topics(request).await.map_err(|status| server.failed(status))?;
    let topics = listed.into_inner().topics;
    // A server of an earlier release has no such call, and no such topics.
    let deleted = trash::listed(server).await.unwrap_or_default();
    if let Some(topic) = deleted.iter().find(|topic| topic.replication_factor as usize > staying) {
        return Err(Failure::Usage(format!(
            "{staying} brokers would be left, but the deleted topic {} has replication factor {}: \
             `thalweg topic delete --now --id {}` erases it, so that it cannot be restored; nothing was changed",
            topic.name, topic.replication_factor, topic.topic_id
        )));
    }
    let widest = topics.iter().max_by_key(|topic| topic.replication_factor);
    match widest {
        Some(topic) if topic.replication_factor as usize > staying => Err(Failure::Usage(format!(
            "{staying} brokers would be left, but topic {} has replication factor {}: add brokers \
             first; nothing was changed",
            topic.name, topic.replication_factor
        ))),
        _ => Ok(()),
    }
}

/// Checks that the brokers that get the replicas have room. A broker that does not report its free space is assumed to have enough.
async fn check_room(server: &Server, leaving: &BTreeSet<i32>) -> Result<(), Failure> {
    let (moves, sizes) = (plan(server, leaving).await?, server.partition_sizes().await?);
    let name = |partition: &Option<proto::TopicPartition>| {
        let partition = partition.clone().unwrap_or_default();
        (partition.topic, partition.partition)
    };
    for broker in server.storage().await? {
        let held: BTreeSet<_> = broker.replicas.iter().map(|it| name(&it.partition)).collect();
        let arriving = moves.iter().filter(|it| it.replicas.contains(&broker.node_id));
        let arriving = arriving.map(|it| name(&it.partition)).filter(|it| !held.contains(it));
        let needed: u64 = arriving.filter_map(|it| sizes.get(&it)).sum();
        // By default, a broker's reserve is at most this.
        let reserve = broker.total_bytes.unwrap_or(0) / 20;
        let free = broker.usable_bytes.map(|usable| usable.saturating_sub(reserve));
        if let Some(free) = free.filter(|free| *free < needed) {
            return Err(Failure::Usage(format!(
                "broker {} would get {}, but has only {} to spare: add disk space or brokers first; \
                 nothing was changed",
                broker.node_id,
                output::bytes(needed),
                output::bytes(free)
            )));
        }
    }
    Ok(())
}

async fn plan(
    server: &Server,
    leaving: &BTreeSet<i32>,
) -> Result<Vec<proto::Reassignment>, Failure> {
    let leaving = leaving.iter().copied().collect();
    let request = proto::PlanReassignmentRequest { leaving, moves_max: 0 };
    let response =
        server.admin().plan_reassignment(request).await.map_err(|status| server.failed(status))?;
    Ok(response.into_inner().reassignments)
}

/// The replicas that the leaving brokers still hold in total.
async fn replicas(server: &Server, leaving: &BTreeSet<i32>) -> Result<u32, Failure> {
    let nodes = describe(server).await?.nodes;
    let leaving = nodes.iter().filter(|node| leaving.contains(&node.node_id));
    Ok(leaving.map(|node| node.replica_count).sum())
}
