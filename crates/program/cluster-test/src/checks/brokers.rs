//! Each broker leads two partitions. One is written by gRPC and read by Kafka's protocol, and the other the reverse.

use futures_util::FutureExt as _;
use thalweg_checker::history::Place;

use super::Pending;
use crate::log::timed;
use crate::names::Part;
use crate::records::{Protocol, Sample, read};
use crate::run::Run;
use crate::step::{BROKER, Fault, GATEWAY, Problem};
use crate::survey::{self, Survey};
use crate::topics;

const WRITERS: [Protocol; 2] = [Protocol::Grpc, Protocol::Kafka];

/// The replicas of each partition, with the leader first.
pub(crate) fn assignments(cluster: &Survey) -> Vec<Vec<i32>> {
    let indexes = 0..cluster.brokers().len();
    indexes.flat_map(|index| WRITERS.map(|_| cluster.replicas(index))).collect()
}

pub(super) fn checks<'a>(run: &'a Run<'_>) -> Vec<Pending<'a>> {
    let mut checks = Vec::new();
    let partitions = (0..).zip(assignments(run.cluster));
    for ((partition, replicas), writer) in partitions.zip(WRITERS.into_iter().cycle()) {
        let (leader, place) = (replicas[0], run.names.place(Part::Brokers, partition));
        let name = format!("{writer} to {}, {}", writer.other(), named(leader));
        let services = [GATEWAY.to_owned()].into_iter().chain(replicas.into_iter().map(named));
        checks.push(timed(name, services, check(run, writer, leader, place)).boxed_local());
    }
    for broker in survey::live(&run.cluster.nodes, BROKER) {
        if let Some(reason) = survey::exemption(broker) {
            let skipped = std::future::ready(Err(Problem::Skipped(reason.to_owned())));
            checks
                .push(timed(named(broker.node_id), [named(broker.node_id)], skipped).boxed_local());
        }
    }
    checks
}

async fn check(run: &Run<'_>, writer: Protocol, leader: i32, place: Place) -> Result<(), Problem> {
    let service = named(leader);
    let lead = async || leader_epoch(run, leader, &place).await;
    let epoch = run.steps.retried(&service, "make it the leader", lead).await?;
    let sample = Sample::write(run, writer, &service, &place).await?;
    let fetched = read::all(run, writer.other(), &service, &place).await?;
    sample.expect(&service, &fetched)?;
    // An epoch has one leader, so the records' epoch shows who has appended them.
    if fetched.iter().all(|record| record.leader_epoch == epoch) {
        Ok(())
    } else {
        Err(Problem::of(&service, "it stopped leading before it had appended the records"))
    }
}

/// Fails unless `leader` leads the partition.
async fn leader_epoch(run: &Run<'_>, leader: i32, place: &Place) -> Result<i32, Fault> {
    let partitions = topics::describe(run, vec![place.topic.clone()]).await?;
    let found = partitions.iter().find(|it| it.partition == place.partition && it.leader == leader);
    if let Some(partition) = found {
        return Ok(partition.leader_epoch);
    }
    let nodes = survey::describe(run.gateway).await?.nodes;
    Err(Fault::not_yet(match nodes.iter().find(|node| node.node_id == leader && !node.fenced) {
        None => "it is down".to_owned(),
        Some(node) if node.degraded.is_empty() => "another replica leads".to_owned(),
        Some(node) => format!("it is degraded: {}", node.degraded),
    }))
}

fn named(broker: i32) -> String {
    format!("{BROKER} {broker}")
}
