//! `thalweg cluster fit`: makes the cluster follow a supervisor that adds and removes brokers by their names.
//!
//! ```text
//!   fit: the others are emptied ─► the supervisor removes and adds ─► fit --finish: forgotten, uncordoned, balanced
//! ```
//!
//! The supervisor would restart a broker that this command stopped. So it stops none, and unregisters a broker only after it has gone.

use thalweg_proto::admin::v1::Node;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{Alter, AlterConfigs};

use super::arguments::{Decommission, Fit, Rebalance};
use super::decommission::{self, CORDON_CONFIG};
use super::{balance, brokers, configure, ids, kafka_endpoint, rebalance, stop, wait_for_brokers};
use crate::client::{Failure, Server};

pub(super) async fn run(server: &Server, arguments: Fit) -> Result<(), Failure> {
    if arguments.finish {
        return finish(server, arguments).await;
    }
    let (kept, others) = split(brokers(server).await?, &arguments.keep);
    // A cluster that is being installed has no brokers yet.
    if others.is_empty() {
        eprintln!("thalweg: every broker stays");
        return Ok(());
    }
    if kept.is_empty() {
        let known: Vec<_> =
            others.iter().filter_map(kafka_endpoint).map(|it| it.host.as_str()).collect();
        return Err(Failure::Usage(format!(
            "--keep names none of the brokers, which are {}; nothing was changed",
            known.join(", ")
        )));
    }
    let node_ids = others.iter().map(|broker| broker.node_id).collect();
    let Fit { timeout, output, .. } = arguments;
    decommission::run(
        server,
        Decommission { node_ids, wait: true, keep_running: true, timeout, output },
    )
    .await
}

async fn finish(server: &Server, Fit { keep, timeout, output, .. }: Fit) -> Result<(), Failure> {
    let (_, others) = split(brokers(server).await?, &keep);
    let holding: Vec<_> =
        others.iter().filter(|it| it.replica_count > 0).map(|it| it.node_id).collect();
    if !holding.is_empty() {
        let message = format!(
            "brokers {} still hold replicas; run this without --finish first",
            ids(&holding)
        );
        return Err(Failure::Usage(message));
    }
    let missing = |brokers: &[Node]| {
        let running = || brokers.iter().filter(|broker| !broker.fenced);
        let absent = keep.iter().find(|name| !running().any(|broker| is_named(broker, name)));
        let left = running().find(|broker| !keep.iter().any(|name| is_named(broker, name)));
        let starting = absent.map(|name| format!("{name} to start"));
        starting.or_else(|| Some(format!("broker {} to stop", left?.node_id)))
    };
    let (kept, others) = split(wait_for_brokers(server, timeout.0, missing).await?, &keep);
    server.check_right(Alter.on_cluster()).await?;
    if kept.iter().filter(|it| !it.fenced).chain(&others).any(|broker| broker.cordoned) {
        server.check_right(AlterConfigs.on_cluster()).await?;
    }
    for broker in others {
        match unregister(server, &broker).await {
            Ok(()) => eprintln!("thalweg: unregistered broker {}", broker.node_id),
            // The controller also unregisters an empty broker that stays away.
            Err(failure) if failure.is(ErrorCode::BrokerIdNotRegistered) => {}
            Err(failure) => return Err(failure),
        }
    }
    for broker in kept.iter().filter(|broker| broker.cordoned && !broker.fenced) {
        configure(server, broker.node_id, CORDON_CONFIG, None).await?;
        eprintln!("thalweg: uncordoned broker {}", broker.node_id);
    }
    let state = balance::describe(server, true).await?;
    let live = || kept.iter().filter(|broker| !broker.fenced).map(|broker| broker.replica_count);
    let (least, most) = (live().min().unwrap_or_default(), live().max().unwrap_or_default());
    // A new topic may have reached the new brokers first, so they need not be empty. Lesser differences are left alone, because
    // supervisors run this after every change, also where balancing is off.
    let is_uneven = state.rebalancing
        || balance::lacks_replicas(&state)
        || (least < most / 2 && balance::is_uneven(&state));
    if least > 0 && !is_uneven {
        return Ok(());
    }
    let balancing = Rebalance {
        execute: true,
        cancel: false,
        throttle: None,
        moves: None,
        at_once: None,
        timeout,
        output,
    };
    rebalance::run(server, balancing).await
}

async fn unregister(server: &Server, broker: &Node) -> Result<(), Failure> {
    // The supervisor has removed it, so it returns only as an added broker, which must take replicas.
    if broker.cordoned {
        configure(server, broker.node_id, CORDON_CONFIG, None).await?;
    }
    stop::forget(server, broker.node_id).await
}

/// Splits the brokers into those named in `keep` and the others.
fn split(brokers: Vec<Node>, keep: &[String]) -> (Vec<Node>, Vec<Node>) {
    brokers.into_iter().partition(|broker| keep.iter().any(|name| is_named(broker, name)))
}

fn is_named(broker: &Node, name: &str) -> bool {
    kafka_endpoint(broker).is_some_and(|at| {
        [&at.host, &format!("{}:{}", at.host, at.port)]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.trim()))
    })
}
