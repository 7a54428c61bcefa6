//! The state of a mirror topic, the same in commands, findings and pages.

use thalweg_proto::mirror::v1::{Halt, HaltCause, Link, MirrorTopic, SourceEnds, State};

use crate::amounts::{age, counted};

/// Whether a copier has records to move, in either direction.
pub fn is_copied(link: &Link) -> bool {
    link.state() != State::Promoted || link.writes_back
}

/// Whether a running copier would report its progress now.
pub fn is_flowing(link: &Link) -> bool {
    is_copied(link) && (link.state() != State::Demoted || link.writes_back)
}

pub fn state(link: &Link) -> &'static str {
    match (link.state(), link.writes_back) {
        (State::Unspecified, _) => "unknown",
        (State::Mirroring, _) => "mirroring",
        (State::Draining, _) => "draining",
        (State::Promoted, true) => "writing-back",
        (State::Promoted, false) if link.forced => "forced",
        (State::Promoted, false) => "promoted",
        (State::Demoted, true) => "returning",
        (State::Demoted, false) => "demoted",
    }
}

pub fn cause(halt: &Halt) -> &'static str {
    match halt.cause() {
        HaltCause::Unspecified => "unknown",
        HaltCause::Diverged => "diverged",
        HaltCause::Stale => "stale",
        HaltCause::Unreadable => "unreadable",
    }
}

/// `None` if no copier has measured it.
pub fn time_left(topic: &MirrorTopic) -> Option<String> {
    Some(match topic.progress?.time_left_ms {
        Some(0) => "caught up".to_owned(),
        Some(ms) => age(Some(i64::try_from(ms).unwrap_or(i64::MAX))),
        None => "not gaining".to_owned(),
    })
}

/// `None` if there is none yet, or if it no longer matters.
pub fn recovery_point(link: &Link, now_ms: i64) -> Option<String> {
    let point = link.recovery_point_ms.filter(|_| is_copied(link) || link.forced)?;
    Some(format!("{} ago", age(Some((now_ms - point).max(0)))))
}

/// The number of halted partitions.
pub fn halted(link: &Link) -> usize {
    link.halts.iter().map(|halt| halt.partitions.len()).sum()
}

/// What has happened to a topic's partitions, and the cure.
pub fn halt(topic: &str, link: &Link, halt: &Halt) -> (String, String) {
    let count = counted(halt.partitions.len(), "partition");
    let what = format!("topic {topic} has {count} halted as {} ({})", cause(halt), halt.reason);
    let command = cure(topic, link);
    let is_rescued = link.source_ends.as_ref().is_some_and(|it| *it != SourceEnds::default());
    let cure = match halt.cause() {
        _ if link.writes_back && link.state() == State::Demoted => {
            format!("the return cannot be completed; `{command}` calls it off")
        }
        HaltCause::Diverged if link.writes_back && !is_rescued => format!(
            "stop its producers at the source; `thalweg mirror rescue FILE {topic}` brings their records here, and asks first if they may be repeats. If the way back stays halted, `{command}` gives it up for the whole file"
        ),
        _ if link.writes_back => format!(
            "the source cannot get the same records any more; `{command}` gives up the way back of the whole file"
        ),
        HaltCause::Stale => {
            format!("raise delete.retention.ms at the source; then `{command}` copies it anew")
        }
        HaltCause::Unreadable => format!(
            "delete the records up to that batch at the source; then `{command}` copies it anew"
        ),
        HaltCause::Diverged | HaltCause::Unspecified => format!(
            "save any records that only this cluster has, because `{command}` deletes the topic here and copies it anew; if nobody writes to it at the source any more, `thalweg mirror promote --force FILE {topic}` keeps it as it is"
        ),
    };
    (what, cure)
}

/// The command that ends a topic's halts.
pub fn cure(topic: &str, link: &Link) -> String {
    match (link.writes_back, link.state()) {
        (true, State::Demoted) => format!("thalweg mirror promote FILE {topic} --back"),
        (true, _) => "thalweg mirror finish FILE --all".to_owned(),
        (false, _) => format!("thalweg mirror recopy FILE {topic}"),
    }
}

/// What has happened to a topic that was written at the source after its promotion, and the cure.
pub fn late(
    MirrorTopic { name, late_partition_count, .. }: &MirrorTopic,
) -> Option<(String, String)> {
    let count = (*late_partition_count > 0).then(|| counted(late_partition_count, "partition"))?;
    Some((
        format!(
            "topic {name} is promoted, but the source has records that are not here, in {count}"
        ),
        format!(
            "stop its producers there; `thalweg mirror rescue FILE {name}` brings the records here, and asks first if they may be repeats"
        ),
    ))
}
