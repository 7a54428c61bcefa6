//! Mirror topics as messages. Their fact and the public service share these.

use std::collections::BTreeMap;

use thalweg_metadata_core::{
    AlterMirror, Halt, HaltCause, Mirror, MirrorChange, MirrorSource, MirrorState, Owned, Owner,
    Ownership,
};
use thalweg_proto::mirror::v1::mirror_change::Change;
use thalweg_proto::mirror::v1::{self as proto, OwnedKind, Step};
use thalweg_types::{Offset, PartitionIndex, Timestamp, TopicId};

use super::DecodeError;
use super::decode::{invalid, partition_index};

/// Of a halt's reason, and of a copier's problem.
pub const TEXT_BYTES_MAX: usize = 1024;

const CLUSTER_ID_BYTES_MAX: usize = 255;
const CONFIGS_BYTES_MAX: usize = 16 * 1024;

const OWNERS: [(Option<Owner>, proto::Owner); 3] = [
    (None, proto::Owner::Unspecified),
    (Some(Owner::Source), proto::Owner::Source),
    (Some(Owner::Here), proto::Owner::Here),
];

const STATES: [(MirrorState, proto::State); 4] = [
    (MirrorState::Mirroring, proto::State::Mirroring),
    (MirrorState::Draining, proto::State::Draining),
    (MirrorState::Promoted, proto::State::Promoted),
    (MirrorState::Demoted, proto::State::Demoted),
];

const CAUSES: [(HaltCause, proto::HaltCause); 3] = [
    (HaltCause::Diverged, proto::HaltCause::Diverged),
    (HaltCause::Stale, proto::HaltCause::Stale),
    (HaltCause::Unreadable, proto::HaltCause::Unreadable),
];

pub fn link_to_proto(mirror: &Mirror) -> proto::Link {
    let halt = |(cause, halt): (&HaltCause, &Halt)| {
        halt_to_proto(*cause, halt.partitions.iter(), &halt.reason)
    };
    proto::Link {
        source: Some(source_to_proto(&mirror.source)),
        state: number(&STATES, &mirror.state),
        epoch: mirror.epoch,
        writes_back: mirror.writes_back,
        forced: mirror.is_forced,
        since_ms: mirror.since.0,
        current_at_ms: mirror.current_at.0,
        recovery_point_ms: mirror.recovery_point.map(|point| point.0),
        halts: mirror.halts.iter().map(halt).collect(),
        source_ends: Some(&mirror.source_ends).filter(|it| !it.is_empty()).map(ends_to_proto),
        followed_configs: mirror.followed_configs.as_ref().map(configs_to_proto),
        keeps_history: mirror.keeps_history,
    }
}

pub fn link_from_proto(link: Option<proto::Link>) -> Result<Mirror, DecodeError> {
    let link = link.ok_or(DecodeError::Missing { field: "link" })?;
    let halt = |halt| {
        let (cause, partitions, reason) = halt_from_proto(halt)?;
        Ok((cause, Halt { partitions: partitions.into_iter().collect(), reason }))
    };
    Ok(Mirror {
        source: source_from_proto(link.source)?,
        state: value(&STATES, link.state).ok_or_else(|| invalid("state", link.state))?,
        epoch: link.epoch,
        writes_back: link.writes_back,
        is_forced: link.forced,
        since: Timestamp(link.since_ms),
        current_at: Timestamp(link.current_at_ms),
        recovery_point: link.recovery_point_ms.map(Timestamp),
        halts: link.halts.into_iter().map(halt).collect::<Result<_, DecodeError>>()?,
        source_ends: link.source_ends.map(ends_from_proto).unwrap_or_default(),
        followed_configs: link.followed_configs.map(configs_from_proto).transpose()?,
        keeps_history: link.keeps_history,
    })
}

pub fn source_to_proto(MirrorSource { cluster_id, topic_id }: &MirrorSource) -> proto::Source {
    let topic_id = if topic_id.is_zero() { String::new() } else { topic_id.to_string() };
    proto::Source { cluster_id: cluster_id.clone(), topic_id }
}

pub fn source_from_proto(source: Option<proto::Source>) -> Result<MirrorSource, DecodeError> {
    let proto::Source { cluster_id, topic_id } =
        source.ok_or(DecodeError::Missing { field: "source" })?;
    let cluster_id = sized("cluster_id", cluster_id, CLUSTER_ID_BYTES_MAX)?;
    let topic_id = if topic_id.is_empty() { TopicId::ZERO } else { topic_id_from_text(&topic_id)? };
    Ok(MirrorSource { cluster_id, topic_id })
}

pub fn change_to_proto(
    AlterMirror { topic_id, epoch, change }: &AlterMirror,
) -> proto::MirrorChange {
    let step = |step: Step| Change::Step(step.into());
    let change = match change {
        MirrorChange::Drain => step(Step::Drain),
        MirrorChange::Undrain => step(Step::Undrain),
        MirrorChange::Promote { writes_back: false } => step(Step::Promote),
        MirrorChange::Promote { writes_back: true } => step(Step::PromoteWithWayBack),
        MirrorChange::Force => step(Step::Force),
        MirrorChange::Follow => step(Step::Follow),
        MirrorChange::Finish => step(Step::Finish),
        MirrorChange::Demote(source) => Change::Demote(source_to_proto(source)),
        MirrorChange::SourceEnds(ends) => Change::SourceEnds(ends_to_proto(ends)),
        MirrorChange::FollowedConfigs(it) => Change::FollowedConfigs(configs_to_proto(it)),
        MirrorChange::KeepsHistory(keeps) => Change::KeepsHistory(*keeps),
        MirrorChange::Halt { partitions, cause, reason } => {
            Change::Halt(halt_to_proto(*cause, partitions.iter(), reason))
        }
    };
    proto::MirrorChange { topic_id: topic_id.to_string(), epoch: *epoch, change: Some(change) }
}

pub fn change_from_proto(asked: proto::MirrorChange) -> Result<AlterMirror, DecodeError> {
    let change = match asked.change.ok_or(DecodeError::Missing { field: "change" })? {
        Change::Step(step) => match Step::try_from(step) {
            Ok(Step::Drain) => MirrorChange::Drain,
            Ok(Step::Undrain) => MirrorChange::Undrain,
            Ok(Step::Promote) => MirrorChange::Promote { writes_back: false },
            Ok(Step::PromoteWithWayBack) => MirrorChange::Promote { writes_back: true },
            Ok(Step::Force) => MirrorChange::Force,
            Ok(Step::Follow) => MirrorChange::Follow,
            Ok(Step::Finish) => MirrorChange::Finish,
            Ok(Step::Unspecified) | Err(_) => return Err(invalid("step", step)),
        },
        Change::Demote(source) => MirrorChange::Demote(source_from_proto(Some(source))?),
        Change::SourceEnds(ends) => MirrorChange::SourceEnds(ends_from_proto(ends)),
        Change::FollowedConfigs(it) => MirrorChange::FollowedConfigs(configs_from_proto(it)?),
        Change::KeepsHistory(keeps) => MirrorChange::KeepsHistory(keeps),
        Change::Halt(halt) => {
            let (cause, partitions, reason) = halt_from_proto(halt)?;
            MirrorChange::Halt { partitions, cause, reason }
        }
    };
    Ok(AlterMirror { topic_id: topic_id_from_text(&asked.topic_id)?, epoch: asked.epoch, change })
}

pub fn ownership_to_proto(Ownership { source, owned, owner }: &Ownership) -> proto::Ownership {
    let (kind, topic, group_id) = match owned {
        Owned::Topic(topic) => (OwnedKind::Topic, topic.as_str(), ""),
        Owned::Group { id, topic } => (OwnedKind::Group, topic.as_str(), id.as_str()),
        Owned::OtherGroups => (OwnedKind::OtherGroups, "", ""),
        Owned::Rights => (OwnedKind::Rights, "", ""),
        Owned::Registry => (OwnedKind::Registry, "", ""),
        Owned::Rule(_) => (OwnedKind::Rule, "", ""),
    };
    proto::Ownership {
        source_cluster_id: source.clone(),
        kind: kind.into(),
        topic: topic.to_owned(),
        group_id: group_id.to_owned(),
        owner: number(&OWNERS, owner),
        rule_hash: if let Owned::Rule(hash) = owned { *hash } else { 0 },
    }
}

pub fn ownership_from_proto(it: proto::Ownership) -> Result<Ownership, DecodeError> {
    let topic =
        || it.topic.parse().map_err(|_| invalid("topic", format!("{:?}", shortened(&it.topic))));
    let owned = match (it.kind(), it.topic.is_empty(), it.group_id.is_empty()) {
        (OwnedKind::Topic, _, true) => Owned::Topic(topic()?),
        (OwnedKind::Group, ..) => {
            Owned::Group { topic: topic()?, id: sized("group_id", it.group_id, TEXT_BYTES_MAX)? }
        }
        (OwnedKind::OtherGroups, true, true) => Owned::OtherGroups,
        (OwnedKind::Rights, true, true) => Owned::Rights,
        (OwnedKind::Registry, true, true) => Owned::Registry,
        (OwnedKind::Rule, true, true) => Owned::Rule(it.rule_hash),
        _ => return Err(invalid("kind", format!("{}, for this topic and group_id", it.kind))),
    };
    Ok(Ownership {
        source: sized("source_cluster_id", it.source_cluster_id, CLUSTER_ID_BYTES_MAX)?,
        owned,
        owner: value(&OWNERS, it.owner).ok_or_else(|| invalid("owner", it.owner))?,
    })
}

pub fn cause_to_proto(cause: HaltCause) -> i32 {
    number(&CAUSES, &cause)
}

pub fn cause_from_proto(cause: i32) -> Option<HaltCause> {
    value(&CAUSES, cause)
}

pub fn topic_id_from_text(text: &str) -> Result<TopicId, DecodeError> {
    text.parse().map_err(|_| invalid("topic_id", format!("{:?}", shortened(text))))
}

/// `text`, cut to [`TEXT_BYTES_MAX`].
pub fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn sized(field: &'static str, text: String, bytes_max: usize) -> Result<String, DecodeError> {
    match (1..=bytes_max).contains(&text.len()) {
        true => Ok(text),
        false => Err(invalid(field, format!("{} bytes", text.len()))),
    }
}

fn ends_to_proto(ends: &BTreeMap<PartitionIndex, Offset>) -> proto::SourceEnds {
    let count = ends.last_key_value().map_or(0, |(last, _)| last.0 + 1);
    let end = |index| ends.get(&PartitionIndex(index)).unwrap_or(&Offset::NONE).0;
    proto::SourceEnds { offsets: (0..count).map(end).collect() }
}

fn ends_from_proto(ends: proto::SourceEnds) -> BTreeMap<PartitionIndex, Offset> {
    let all = (0..).map(PartitionIndex).zip(ends.offsets.into_iter().map(Offset));
    all.filter(|(_, end)| *end >= Offset::ZERO).collect()
}

fn configs_to_proto(configs: &BTreeMap<String, String>) -> proto::FollowedConfigs {
    proto::FollowedConfigs { values: configs.clone() }
}

fn configs_from_proto(
    configs: proto::FollowedConfigs,
) -> Result<BTreeMap<String, String>, DecodeError> {
    let bytes: usize = configs.values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > CONFIGS_BYTES_MAX {
        return Err(invalid("followed_configs", format!("{bytes} bytes")));
    }
    Ok(configs.values)
}

fn halt_to_proto<'a>(
    cause: HaltCause,
    partitions: impl Iterator<Item = &'a PartitionIndex>,
    reason: &str,
) -> proto::Halt {
    let partitions = partitions.map(|partition| partition.0).collect();
    proto::Halt { cause: cause_to_proto(cause), partitions, reason: shortened(reason).to_owned() }
}

fn halt_from_proto(
    proto::Halt { cause, partitions, reason }: proto::Halt,
) -> Result<(HaltCause, Vec<PartitionIndex>, String), DecodeError> {
    if reason.len() > TEXT_BYTES_MAX {
        return Err(invalid("reason", format!("{} bytes", reason.len())));
    }
    let partitions = partitions.into_iter().map(partition_index).collect::<Result<_, _>>()?;
    Ok((cause_from_proto(cause).ok_or_else(|| invalid("cause", cause))?, partitions, reason))
}

fn number<T: PartialEq, P: Copy + Into<i32>>(table: &[(T, P)], value: &T) -> i32 {
    table.iter().find(|(known, _)| known == value).map_or(0, |(_, number)| (*number).into())
}

fn value<T: Copy, P: Copy + Into<i32>>(table: &[(T, P)], number: i32) -> Option<T> {
    table.iter().find(|(_, known)| (*known).into() == number).map(|(value, _)| *value)
}
