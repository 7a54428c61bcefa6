//! States, types, times and partitions in words.

use thalweg_proto::admin::v1 as proto;

use super::arguments::{State, Type};
use crate::commands::consume::render;

pub(super) use thalweg_notation::names::{group_state as state, group_type};

pub(super) fn state_of(state: State) -> proto::GroupState {
    match state {
        State::Empty => proto::GroupState::Empty,
        State::PreparingRebalance => proto::GroupState::PreparingRebalance,
        State::CompletingRebalance => proto::GroupState::CompletingRebalance,
        State::Assigning => proto::GroupState::Assigning,
        State::Reconciling => proto::GroupState::Reconciling,
        State::Stable => proto::GroupState::Stable,
        State::Dead => proto::GroupState::Dead,
        State::NotReady => proto::GroupState::NotReady,
    }
}

pub(super) fn type_of(r#type: Type) -> proto::GroupType {
    match r#type {
        Type::Classic => proto::GroupType::Classic,
        Type::Consumer => proto::GroupType::Consumer,
        Type::Share => proto::GroupType::Share,
        Type::Streams => proto::GroupType::Streams,
    }
}

/// As they are typed on the command line.
pub(super) fn diagnosis(kind: proto::DiagnosisKind) -> &'static str {
    use proto::DiagnosisKind as Kind;
    match kind {
        Kind::Unspecified => "unknown",
        Kind::KeepsUp => "keeps-up",
        Kind::NoMembers => "no-members",
        Kind::TooFewMembers => "too-few-members",
        Kind::AsManyMembersAsPartitions => "as-many-members-as-partitions",
        Kind::IdleMember => "idle-member",
        Kind::StuckMember => "stuck-member",
        Kind::UnfinishedRecord => "unfinished-record",
        Kind::PoisonRecord => "poison-record",
        Kind::HotPartition => "hot-partition",
        Kind::RebalanceStorm => "rebalance-storm",
        Kind::UnreadPartition => "unread-partition",
        Kind::WatchLonger => "watch-longer",
        Kind::OpenTransaction => "open-transaction",
        Kind::ExpiringLocks => "expiring-locks",
        Kind::BlockedKey => "blocked-key",
        Kind::FullWindow => "full-window",
        Kind::StuckDeadLetters => "stuck-dead-letters",
        Kind::NotReady => "not-ready",
    }
}

/// `orders:0,2 returns:1`
pub(super) fn partitions(lists: &[proto::TopicPartitionList]) -> String {
    let one = |list: &proto::TopicPartitionList| {
        let partitions: Vec<_> = list.partitions.iter().map(ToString::to_string).collect();
        format!("{}:{}", list.topic, partitions.join(","))
    };
    let all: Vec<_> = lists.iter().map(one).collect();
    or_dash(&all.join(" "))
}

/// Says why a streams group gives out no tasks.
pub(super) fn tell_not_ready(group: &str, reason: &str) {
    if !reason.is_empty() {
        eprintln!("note: group {} is not ready: {}", shown(group), shown(reason));
    }
}

/// Escapes text from other clients, so that it cannot control the terminal.
pub(crate) fn shown(text: &str) -> String {
    render::text(Some(text.as_bytes()))
}

pub(super) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { shown(text) }
}

pub(super) fn number(value: Option<i64>) -> String {
    crate::output::known(value)
}

pub(super) fn absent_if_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_told_by_topic() {
        let list = |topic: &str, partitions: &[i32]| proto::TopicPartitionList {
            topic: topic.to_owned(),
            partitions: partitions.to_vec(),
        };
        assert_eq!(partitions(&[list("a", &[0, 2]), list("b", &[1])]), "a:0,2 b:1");
        assert_eq!(partitions(&[]), "-");
    }

    #[test]
    fn what_others_have_named_cannot_upset_a_terminal() {
        assert_eq!(shown("a\x1b[2J"), "a\\u{1b}[2J");
    }
}
