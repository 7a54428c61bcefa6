//! Mirror topics as messages. Their fact and the public service share these.

use thalweg_metadata_core::{
    AlterMirror, Halt, HaltCause, Mirror, MirrorChange, MirrorSource, MirrorState,
};
use thalweg_proto::mirror::v1::mirror_change::Change;
use thalweg_proto::mirror::v1::{self as proto, Step};
use thalweg_types::{PartitionIndex, Timestamp, TopicId};

use super::DecodeError;
use super::decode::{invalid, partition_index};

/// Of a halt's reason, and of a copier's problem.
pub const TEXT_BYTES_MAX: usize = 1024;

const CLUSTER_ID_BYTES_MAX: usize = 255;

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
    })
}

pub fn source_to_proto(MirrorSource { cluster_id, topic_id }: &MirrorSource) -> proto::Source {
    let topic_id = if topic_id.is_zero() { String::new() } else { topic_id.to_string() };
    proto::Source { cluster_id: cluster_id.clone(), topic_id }
}

pub fn source_from_proto(source: Option<proto::Source>) -> Result<MirrorSource, DecodeError> {
    let proto::Source { cluster_id, topic_id } =
        source.ok_or(DecodeError::Missing { field: "source" })?;
    if !(1..=CLUSTER_ID_BYTES_MAX).contains(&cluster_id.len()) {
        return Err(invalid("cluster_id", format!("{} bytes", cluster_id.len())));
    }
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
        Change::Halt(halt) => {
            let (cause, partitions, reason) = halt_from_proto(halt)?;
            MirrorChange::Halt { partitions, cause, reason }
        }
    };
    Ok(AlterMirror { topic_id: topic_id_from_text(&asked.topic_id)?, epoch: asked.epoch, change })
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
