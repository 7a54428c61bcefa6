//! Turns a series of images into events. Whatever many partitions do together is one event. The actions are stored, so they must not change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_metadata_core::{Degradation, Image, Node, NodeRole, Partition, Position};
use thalweg_types::{NodeId, PartitionIndex, Timestamp, TopicId};

use crate::event::{Event, Kind};
use crate::record::Counted;

/// Shorter periods are ordinary elections of leaders and of controllers.
const NO_WRITES_MS_MIN: i64 = 1_000;
const NO_QUORUM_MS_MIN: i64 = 5_000;

/// A period that was under way when this node joined is the start of the cluster, unless it lasts this long.
const START_MS_MAX: i64 = 60_000;

/// The balancer moves a few partitions at a time. Moves with shorter pauses between them are one event.
const MOVES_PAUSE_MS_MAX: i64 = 15_000;

#[derive(Debug)]
pub(super) struct Observer {
    position: Position,
    nodes: BTreeMap<NodeId, Arc<Node>>,
    /// Since when, and the brokers that have not responded meanwhile.
    no_quorum: Option<(Timestamp, BTreeSet<NodeId>)>,
    no_writes: Option<NoWrites>,
    moves: Option<Moves>,
    events: Vec<Counted>,
}

#[derive(Debug)]
struct NoWrites {
    since: Timestamp,
    /// It is an outage if it lasts this long.
    ms_min: i64,
    count_max: usize,
    down: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Moves {
    since: Timestamp,
    /// `None` while a partition moves.
    paused_at: Option<Timestamp>,
    partitions: BTreeSet<(TopicId, PartitionIndex)>,
}

impl Observer {
    pub(super) fn new(image: &Image, now: Timestamp) -> Self {
        let mut observer = Self {
            position: image.position(),
            nodes: nodes(image),
            no_quorum: None,
            no_writes: None,
            moves: None,
            events: Vec::new(),
        };
        observer.look_at_writes(image, now, START_MS_MAX);
        observer
    }

    /// Whether a broker is live, and every partition takes writes.
    pub(super) fn is_calm(&self) -> bool {
        self.no_writes.is_none()
            && self.nodes.values().any(|it| it.role == NodeRole::Broker && it.is_live())
    }

    pub(super) fn look(
        &mut self,
        image: &Image,
        outage: Option<BTreeSet<NodeId>>,
        now: Timestamp,
    ) -> Vec<Counted> {
        if let Some(silent) = outage {
            self.no_quorum.get_or_insert((now, BTreeSet::new())).1.extend(silent);
        } else if let Some((since, silent)) = self.no_quorum.take()
            && now.0 - since.0 >= NO_QUORUM_MS_MIN
        {
            let mut detail = format!("the controllers had no quorum for {}", seconds(since, now));
            if !silent.is_empty() {
                detail += &format!("; writes also lacked {}", brokers(&silent));
            }
            self.note(Kind::Outage, since, "no-quorum", &detail);
        }
        let before = std::mem::replace(&mut self.position, image.position());
        if before.controller_epoch != self.position.controller_epoch {
            let detail =
                format!("a controller has taken over in epoch {}", self.position.controller_epoch);
            self.note(Kind::Cluster, now, "controller-elected", &detail);
        }
        if before != self.position {
            self.look_at_nodes(image, now);
            self.look_at_writes(image, now, NO_WRITES_MS_MIN);
            self.look_at_moves(image, now);
        }
        let is_over =
            |it: &mut Moves| it.paused_at.is_some_and(|at| now.0 - at.0 >= MOVES_PAUSE_MS_MAX);
        if let Some(Moves { since, paused_at: Some(end), partitions }) = self.moves.take_if(is_over)
        {
            let detail = format!(
                "moves of {} ended after {}",
                partitions_counted(partitions.len()),
                seconds(since, end)
            );
            self.note(Kind::Cluster, end, "moves-ended", &detail);
        }
        std::mem::take(&mut self.events)
    }

    fn look_at_nodes(&mut self, image: &Image, now: Timestamp) {
        let before = std::mem::replace(&mut self.nodes, nodes(image));
        let gone = before.values().filter(|node| image.node(node.id).is_none());
        for node in image.nodes().chain(gone) {
            if let Some((action, what)) =
                change(before.get(&node.id).map(Arc::as_ref), image.node(node.id).map(Arc::as_ref))
            {
                self.note(Kind::Cluster, now, action, &format!("{} {} {what}", node.role, node.id));
            }
        }
    }

    fn look_at_writes(&mut self, image: &Image, now: Timestamp, ms_min: i64) {
        let partitions = image.topics().flat_map(|topic| topic.partitions.values());
        let is_stuck =
            |id| image.node(id).is_some_and(|it| it.degraded.is_some_and(refuses_records));
        let stuck = Vec::from_iter(
            partitions.filter(|it| !it.takes_writes() || it.leader.is_some_and(is_stuck)),
        );
        if !stuck.is_empty() {
            let new = NoWrites { since: now, ms_min, count_max: 0, down: BTreeSet::new() };
            let period = self.no_writes.get_or_insert(new);
            period.count_max = period.count_max.max(stuck.len());
            let replicas = stuck.iter().flat_map(|partition| &partition.replicas);
            period.down.extend(replicas.filter(|id| has_failed(image, **id)));
        } else if let Some(NoWrites { since, ms_min, count_max, down }) = self.no_writes.take()
            && now.0 - since.0 >= ms_min
        {
            let (count, time) = (partitions_counted(count_max), seconds(since, now));
            let cause = if down.is_empty() {
                String::new()
            } else {
                format!(", without {}", brokers(&down))
            };
            self.note(
                Kind::Outage,
                since,
                "no-writes",
                &format!("{count} took no writes for {time}{cause}"),
            );
        }
    }

    fn look_at_moves(&mut self, image: &Image, now: Timestamp) {
        let all = image
            .topics()
            .flat_map(|topic| topic.partitions.iter().map(|(index, it)| ((topic.id, *index), it)));
        let moving =
            Vec::from_iter(all.filter(|(_, it)| !it.adding.is_empty() || !it.removing.is_empty()));
        if moving.is_empty() {
            if let Some(moves) = &mut self.moves {
                moves.paused_at.get_or_insert(now);
            }
            return;
        }
        if self.moves.is_none() {
            let of = |list: fn(&Partition) -> &Vec<NodeId>| {
                BTreeSet::from_iter(moving.iter().flat_map(|(_, it)| list(it)).copied())
            };
            let (to, from) = (of(|it| &it.adding), of(|it| &it.removing));
            let is_repair = from.iter().any(|id| has_failed(image, *id));
            let ends =
                [(" from", from), (" to", to)].into_iter().filter(|(_, ids)| !ids.is_empty());
            let ends: String = ends.map(|(word, ids)| [word, &brokers(&ids)].join(" ")).collect();
            let action = if is_repair { "repair-began" } else { "moves-began" };
            self.note(Kind::Cluster, now, action, &format!("replicas are moving{ends}"));
        }
        let moves = self.moves.get_or_insert(Moves {
            since: now,
            paused_at: None,
            partitions: BTreeSet::new(),
        });
        moves.paused_at = None;
        moves.partitions.extend(moving.into_iter().map(|(id, _)| id));
    }

    fn note(&mut self, kind: Kind, time: Timestamp, action: &str, detail: &str) {
        let event = Event::new(kind).doing(action).with_detail(detail);
        self.events.push(Counted { time, count: 1, event });
    }
}

/// The action, and the end of a sentence about the node.
fn change(before: Option<&Node>, now: Option<&Node>) -> Option<(&'static str, String)> {
    let said = |action, what: &str| Some((action, what.to_owned()));
    match (before.filter(|it| it.is_live()), now) {
        (None, Some(now)) if now.is_live() => said("node-up", "is up"),
        (None, None) if before?.role == NodeRole::Broker => said("node-removed", "was removed"),
        (None, _) => None,
        (Some(_), None) => said("node-down", "is gone"),
        (Some(_), Some(now)) if now.shutting_down_at.is_some() => said("node-down", "was stopped"),
        (Some(_), Some(now)) if now.fenced => said("node-down", "has stopped responding"),
        (Some(before), Some(now)) if before.broker_epoch != now.broker_epoch => {
            said("node-up", "was restarted")
        }
        (Some(before), Some(now)) if before.degraded == now.degraded => None,
        (Some(_), Some(Node { degraded: Some(cause), .. })) => {
            said("node-degraded", &format!("is degraded: {}", cause.name()))
        }
        (Some(_), Some(_)) => said("node-up", "is no longer degraded"),
    }
}

/// A broker that is degraded keeps a leadership only if no other can take it.
fn refuses_records(cause: Degradation) -> bool {
    matches!(cause, Degradation::DiskFull | Degradation::DiskHangs | Degradation::DiskDead)
}

fn has_failed(image: &Image, broker: NodeId) -> bool {
    image.node(broker).is_none_or(|it| it.fenced || it.degraded.is_some_and(refuses_records))
}

fn nodes(image: &Image) -> BTreeMap<NodeId, Arc<Node>> {
    image.nodes().map(|node| (node.id, Arc::clone(node))).collect()
}

fn seconds(from: Timestamp, to: Timestamp) -> String {
    format!("{} s", (to.0 - from.0 + 500) / 1000)
}

fn partitions_counted(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

fn brokers(ids: &BTreeSet<NodeId>) -> String {
    let names = Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ");
    format!("broker{} {names}", if ids.len() == 1 { "" } else { "s" })
}
