//! What no move can mend, and what an operator can do about it (BAL7).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{NodeId, TopicIdPartition, TopicName};

use super::layout::Layout;
use super::scales::{Scales, Subject};
use super::usage::{FILLING_PERCENT, FULL_PERCENT, Usage};
use crate::image::Image;

/// Partitions that one message names.
const NAMED_MAX: usize = 10;

/// A partition that a plan leaves on brokers that should give it up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Staying {
    pub id: TopicIdPartition,
    pub topic: TopicName,
    pub brokers: Vec<NodeId>,
    /// How many of those replicas have no broker to go to.
    pub missing_count: usize,
    pub reason: StayReason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum StayReason {
    #[error(
        "every other live broker already has a replica of it; add a broker or lower its \
         replication factor"
    )]
    NoOtherBroker,
    #[error("no other broker has room for it; add disk space, or brokers on other disks")]
    NoRoom,
    #[error("it would be in fewer racks; start a broker in the same rack")]
    Racks,
    #[error("too many of its other replicas are down; start or decommission their brokers too")]
    OthersDown,
    #[error("it has no leader to be copied from")]
    NoLeader,
    #[error("it is already being reassigned; plan again when that has finished")]
    BeingMoved,
    #[error("its last move was cancelled, and is tried again within five minutes")]
    Cancelled,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    pub kind: ObstacleKind,
    pub message: String,
    /// The brokers that keep replicas which should move.
    pub brokers: Vec<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObstacleKind {
    TooFewBrokers,
    NoRoom,
    Racks,
    NoLeader,
    ManyDown,
    LargePartition,
    StuckMove,
}

impl Obstacle {
    pub(super) fn overfull(brokers: Vec<NodeId>, missing_bytes: u64) -> Self {
        let message = format!(
            "disks are over {FILLING_PERCENT} % full on {}, and no other broker can take {} more; add \
             disk space, add brokers on other disks, or lower retention",
            named_brokers(&brokers),
            amount(missing_bytes)
        );
        Self { kind: ObstacleKind::NoRoom, message, brokers }
    }

    /// Of partitions that lack a replica, and find no room for it.
    pub(super) fn of_lacking(layout: &Layout<'_>, partitions: &[usize]) -> Option<Self> {
        let lacking = || partitions.iter().map(|at| &layout.partitions[*at]);
        (!partitions.is_empty()).then(|| Self {
            kind: ObstacleKind::NoRoom,
            message: format!(
                "{} cannot get more replicas: {} find no room on a disk that stays below \
                 {FULL_PERCENT} % full; add disk space, or brokers on other disks",
                named_partitions(lacking().map(|it| (&layout.topics[it.topic].name, it.id))),
                amount(lacking().map(|it| it.usage.size_bytes).sum())
            ),
            brokers: Vec::new(),
        })
    }

    pub(crate) fn many_down(brokers: Vec<NodeId>) -> Self {
        let message = format!(
            "{} are down and are not replaced, because over a quarter of the cluster has vanished; \
             start these {} brokers again, or remove them with `thalweg cluster decommission`",
            named_brokers(&brokers),
            brokers.len()
        );
        Self { kind: ObstacleKind::ManyDown, message, brokers }
    }

    pub(crate) fn of_stuck_moves(image: &Image, usage: &Usage) -> Option<Self> {
        let (mut names, mut targets, mut brokers) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for id in usage.stuck.keys() {
            let state = image.partition_by_id(*id).filter(|state| state.is_copying());
            let Some((topic, state)) = image.stored_topic(id.topic_id).zip(state) else { continue };
            names.push((&topic.name, *id));
            targets.extend(state.unfinished_copies());
            // Otherwise the target recovers, or the move is given another.
            if state.unfinished_copies().all(|it| image.is_healthy(it)) {
                brokers.extend(&state.removing);
            }
        }
        if names.is_empty() {
            return None;
        }
        let message = format!(
            "the copy of {} to {} has not advanced for over a minute; look for the cause in the logs \
             of the target and the leader, or cancel the move with `thalweg cluster reassign \
             --cancel TOPIC:PARTITION`",
            named_partitions(names.into_iter()),
            named_brokers(&Vec::from_iter(targets))
        );
        Some(Self { kind: ObstacleKind::StuckMove, message, brokers: Vec::from_iter(brokers) })
    }
}

impl ObstacleKind {
    pub const ALL: [Self; 7] = [
        Self::TooFewBrokers,
        Self::NoRoom,
        Self::Racks,
        Self::NoLeader,
        Self::ManyDown,
        Self::LargePartition,
        Self::StuckMove,
    ];

    /// As operators read it in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::TooFewBrokers => "too few brokers",
            Self::NoRoom => "no room",
            Self::Racks => "racks",
            Self::NoLeader => "no leader",
            Self::ManyDown => "many brokers down",
            Self::LargePartition => "large partition",
            Self::StuckMove => "stuck move",
        }
    }
}

/// One obstacle for each reason, except for those that pass by themselves.
pub(super) fn of_staying(image: &Image, usage: &Usage, staying: &[Staying]) -> Vec<Obstacle> {
    let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
    staying.iter().for_each(|it| by_reason.entry(it.reason).or_default().push(it));
    let obstacles = by_reason.into_iter().filter_map(|(reason, staying)| {
        let brokers: BTreeSet<_> = staying.iter().flat_map(|it| it.brokers.clone()).collect();
        let brokers: Vec<_> = brokers.into_iter().collect();
        let partitions = named_partitions(staying.iter().map(|it| (&it.topic, it.id)));
        let stuck = format!("{partitions} cannot leave {}", named_brokers(&brokers));
        let (kind, message) = match reason {
            StayReason::BeingMoved | StayReason::Cancelled => return None,
            StayReason::NoOtherBroker => (ObstacleKind::TooFewBrokers, too_few(image, &staying)?),
            StayReason::OthersDown => (ObstacleKind::TooFewBrokers, format!("{stuck}: {reason}")),
            StayReason::Racks => (ObstacleKind::Racks, format!("{stuck}: {reason}")),
            StayReason::NoRoom => {
                let sizes = staying.iter().map(|it| usage.of(it.id).size_bytes * it.missing_count as u64);
                let message = format!(
                    "{stuck}: {} find no room on a disk that stays below {FULL_PERCENT} % full; add \
                     disk space, or brokers on other disks",
                    amount(sizes.sum())
                );
                (ObstacleKind::NoRoom, message)
            }
            StayReason::NoLeader => {
                let message = format!(
                    "{stuck}, because no live broker is known to have all records; start a broker \
                     that has them, or give the missing records up with `thalweg cluster elect \
                     --unclean --all`, or lose all their records with `thalweg topic delete --now`"
                );
                (ObstacleKind::NoLeader, message)
            }
        };
        Some(Obstacle { kind, message, brokers })
    });
    obstacles.collect()
}

/// Speaks of the topic that lacks most brokers, and of a user's topic before an internal one.
fn too_few(image: &Image, staying: &[&Staying]) -> Option<String> {
    let worst = staying.iter().max_by_key(|it| (it.missing_count, !it.topic.is_internal()))?;
    let (factor, missing) =
        (image.partition_by_id(worst.id)?.replication_factor(), worst.missing_count);
    let left = format!("{} {} would be left", factor - missing, noun(factor - missing));
    Some(match image.trashed(worst.id.topic_id) {
        Some(trashed) => format!(
            "{left}, but the deleted topic {} has replication factor {factor}; `thalweg topic delete \
             --now --id {}` erases it, so that it cannot be restored",
            trashed.name, worst.id.topic_id
        ),
        None => format!(
            "{left}, but topic {} has replication factor {factor}; start {missing} more {}",
            worst.topic,
            noun(missing)
        ),
    })
}

pub(super) fn of_large_partitions(layout: &Layout<'_>) -> Option<Obstacle> {
    let scales = Scales::new(layout, Subject::Replicas);
    let large = layout.partitions.iter().enumerate().filter(|(at, _)| scales.is_too_large(*at));
    let large: Vec<_> = large.map(|(_, it)| (&layout.topics[it.topic].name, it.id)).collect();
    (!large.is_empty()).then(|| Obstacle {
        kind: ObstacleKind::LargePartition,
        message: format!(
            "one replica of {} is more than a broker's share of bytes or writes, so the brokers \
             cannot be even; add partitions, or spread the keys",
            named_partitions(large.into_iter())
        ),
        brokers: Vec::new(),
    })
}

fn named_partitions<'a>(
    partitions: impl ExactSizeIterator<Item = (&'a TopicName, TopicIdPartition)>,
) -> String {
    let more = partitions.len().saturating_sub(NAMED_MAX);
    let names = partitions.take(NAMED_MAX).map(|(topic, id)| format!("{topic}:{}", id.partition));
    let names = names.collect::<Vec<_>>().join(", ");
    if more == 0 { names } else { format!("{names} and {more} more") }
}

fn named_brokers(brokers: &[NodeId]) -> String {
    let ids: Vec<_> = brokers.iter().map(NodeId::to_string).collect();
    format!("{} {}", noun(ids.len()), ids.join(", "))
}

fn noun(count: usize) -> &'static str {
    if count == 1 { "broker" } else { "brokers" }
}

fn amount(bytes: u64) -> String {
    match bytes.div_ceil(1_000_000) {
        megabytes @ ..10_000 => format!("{} MB", megabytes.max(1)),
        megabytes => format!("{} GB", megabytes.div_ceil(1_000)),
    }
}
