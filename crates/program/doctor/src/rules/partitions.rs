//! Partitions that cannot be read or written, or that one more failure would lose.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use thalweg_notation::amounts::counted;
use thalweg_notation::{balance, nodes};
use thalweg_proto::admin::v1 as proto;

use super::{agreeing, ids, named};
use crate::facts::{Facts, Watched};
use crate::finding::Finding;
use crate::view::View;

const HIDDEN_ADVICE: &str = "a user with Describe on every topic is told which they are";

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let before = findings.len();
    let health = facts.cluster.partitions.unwrap_or_default();
    let offline = named_partitions(facts, |one| one.leader < 0);
    if !offline.is_empty() {
        findings.push(
            Finding::error(
                "offline",
                format!("{} no leader: {}", having(&offline, "partition"), named(&offline)),
                "start the brokers that hold them; if their disks are lost or were restored from \
             copies, see `thalweg cluster elect --unclean --all`",
            )
            .naming(&offline),
        );
    }
    let below = health.below_minimum.saturating_sub(health.without_leader);
    if below > 0 {
        findings.push(Finding::error(
            "min.insync.replicas",
            format!(
                "{below} online {} fewer in-sync replicas than min.insync.replicas: writes with \
                 acks=all are rejected",
                if below == 1 { "partition has" } else { "partitions have" }
            ),
            "bring back the brokers that hold the other replicas",
        ));
    }
    let short = named_partitions(facts, |one| one.leader >= 0 && one.missing_count() > 0);
    if !short.is_empty() {
        findings.push(Finding::warning(
            "under-replicated",
            format!("{} replicas out of sync: {}", having(&short, "partition"), named(&short)),
            "this is normal shortly after a broker restarts; if it persists, check that broker's \
             disk, network and log",
        ).naming(&short));
    }
    // The cluster's counts cover the topics that the caller may not describe, too.
    let is_partial = facts.view != View::Whole;
    if is_partial && health.without_leader as usize > offline.len() {
        let what = "partitions of topics that you may not describe have no leader";
        findings.push(Finding::error("offline", what, HIDDEN_ADVICE));
    }
    let seen_short = named_partitions(facts, |one| one.missing_count() > 0).len();
    if is_partial && health.under_replicated as usize > seen_short {
        let what = "partitions of topics that you may not describe have replicas out of sync";
        findings.push(Finding::warning("under-replicated", what, HIDDEN_ADVICE));
    }
    moves(facts, findings);
    if findings.len() == before {
        findings.push(Finding::ok(
            "partitions",
            format!("all {} have a leader and are in sync", health.total),
        ));
    }
    one_replica(facts, findings);
    shared_hosts(facts, findings);
}

/// `1 topic has` or `2 topics have`.
fn having<T>(all: &[T], noun: &str) -> String {
    format!("{} {}", counted(all.len(), noun), agreeing(all, "has", "have"))
}

fn named_partitions(
    facts: &Facts,
    is_meant: impl Fn(&proto::PartitionDescription) -> bool,
) -> Vec<String> {
    let mut names = Vec::new();
    for topic in &facts.topics {
        let meant = topic.partitions.iter().filter(|partition| is_meant(partition));
        names.extend(meant.map(|one| format!("{}:{}", topic.name, one.partition)));
    }
    names
}

/// Topics with a partition that only one broker holds, although there are others.
fn one_replica(facts: &Facts, findings: &mut Vec<Finding>) {
    let brokers = facts.cluster.nodes.iter().filter(|node| node.role == "broker" && !node.fenced);
    if brokers.count() < 2 {
        return;
    }
    let topics = |internal: bool| -> Vec<&str> {
        let of_kind = facts.topics.iter().filter(|topic| topic.internal == internal);
        let alone = of_kind
            .filter(|topic| topic.partitions.iter().any(|one| one.replication_factor() == 1));
        alone.map(|topic| topic.name.as_str()).collect()
    };
    let (internal, others) = (topics(true), topics(false));
    if !internal.is_empty() {
        findings.push(Finding::warning(
            "internal topics",
            format!(
                "{} has one replica: losing a broker loses offsets, transactions or audit events",
                named(&internal)
            ),
            "after an upgrade, run `thalweg cluster features --latest`; if the controller does not \
             add replicas by itself, run `thalweg cluster rebalance --execute`; a number of replicas \
             that was asked for changes only with `thalweg cluster reassign`",
        ).naming(&internal));
    }
    if !others.is_empty() {
        let count = having(&others, "topic");
        findings.push(Finding::warning(
            "one replica",
            format!("{count} one replica, so losing a disk loses records: {}", named(&others)),
            "if `thalweg cluster rebalance` plans no more replicas, add them with `thalweg cluster \
             reassign TOPIC:PARTITION=BROKER,BROKER,...`, and set broker.default_replication_factor \
             for new topics; if MirrorMaker made the topic, check its configs too",
        ).naming(&others));
    }
}

/// Partitions with several replicas on one machine or in one container, as when stand-ins serve them.
fn shared_hosts(facts: &Facts, findings: &mut Vec<Finding>) {
    let mut by_host = BTreeMap::<_, BTreeSet<_>>::new();
    for node in facts.cluster.nodes.iter().filter(|node| node.role == "broker" && !node.fenced) {
        // Whoever runs brokers on loopback knows that they share a machine.
        if let Some(host) = nodes::host(node).filter(|host| !is_loopback(host)) {
            by_host.entry(host).or_default().insert(node.node_id);
        }
    }
    for (host, brokers) in by_host.into_iter().filter(|(_, brokers)| brokers.len() > 1) {
        let crowded = named_partitions(facts, |one| {
            let staying = one.replicas.iter().filter(|id| !one.removing_replicas.contains(id));
            staying.filter(|id| brokers.contains(id)).count() > 1
        });
        if crowded.is_empty() {
            continue;
        }
        let (count, brokers) = (having(&crowded, "partition"), Vec::from_iter(brokers));
        let what = format!(
            "{count} several replicas on {host}, whose {} would fail together: {}",
            ids("broker", &brokers),
            named(&crowded)
        );
        let advice = "in Compose, start more brokers, which take over from the stand-ins; elsewhere, \
                      give each broker a machine of its own, or each machine a broker.rack";
        findings.push(Finding::warning("shared host", what, advice).naming(&crowded));
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn moves(facts: &Facts, findings: &mut Vec<Finding>) {
    let is_gone =
        |id: &i32| !facts.cluster.nodes.iter().any(|node| node.node_id == *id && !node.fenced);
    let (mut waiting, mut standing) = (Vec::new(), Vec::new());
    for watched in &facts.moves {
        if watched.missing().any(is_gone) {
            waiting.push(watched.name());
        } else if watched.stands_still() {
            standing.push(watched.name());
        }
    }
    if !waiting.is_empty() {
        findings.push(
            Finding::error(
                "moves",
                format!(
                    "offline brokers hold up {}: {}",
                    counted(waiting.len(), "move"),
                    named(&waiting)
                ),
                "start those brokers, or cancel the moves: `thalweg cluster reassign --cancel \
             TOPIC:PARTITION`",
            )
            .naming(&waiting),
        );
    }
    if !standing.is_empty() {
        let seconds = facts.watched_for.as_secs_f64();
        findings.push(Finding::warning(
            "moves",
            format!(
                "{} made no progress in {seconds} s: {}",
                counted(standing.len(), "move"),
                named(&standing)
            ),
            "check leader.replication.throttled.rate and the disks of the target brokers, or watch \
             longer with --watch",
        ).naming(&standing));
    }
    let watched = (!facts.moves.is_empty()).then(|| format!("{} in progress", facts.moves.len()));
    let progress = facts.known_balance().and_then(balance::progress).or(watched);
    if let Some(progress) = progress.filter(|_| waiting.is_empty() && standing.is_empty()) {
        findings.push(Finding::note("moves", progress, ""));
    }
}

impl Watched {
    fn name(&self) -> String {
        let partition = self.second.partition.clone().unwrap_or_default();
        format!("{}:{}", partition.topic, partition.partition)
    }

    /// Brokers that the move waits for: those of its new replicas, or else those that are to keep theirs.
    fn missing(&self) -> impl Iterator<Item = &i32> {
        let proto::OngoingReassignment { replicas, adding, removing, in_sync_replicas, .. } =
            &self.second;
        let is_missing = |id: &&i32| !in_sync_replicas.contains(id) && !removing.contains(id);
        let is_copying = adding.iter().any(|id| is_missing(&id));
        (if is_copying { adding } else { replicas }).iter().filter(is_missing)
    }

    /// Whether the reassignment made no progress between the two samples. Unknown sizes do not count as a stall.
    pub fn stands_still(&self) -> bool {
        let has_grown = match (self.first_bytes, self.second_bytes) {
            (Some(first), Some(second)) => second > first,
            _ => true,
        };
        let has_joined = self.second.in_sync_replicas.len() > self.first.in_sync_replicas.len();
        self.missing().any(|id| self.second.adding.contains(id)) && !has_grown && !has_joined
    }
}
