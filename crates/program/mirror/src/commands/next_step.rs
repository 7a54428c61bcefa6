//! The command that an operator should type next, from what the cluster knows of its mirror topics.

use thalweg_notation::mirror;
use thalweg_proto::mirror::v1::{Link, MirrorTopic, State};

/// When to run it, which is empty for at once, and the command.
pub fn next_step(topics: &[(&MirrorTopic, &Link)], problems: &[String]) -> (&'static str, String) {
    let named = |holds: &dyn Fn(&MirrorTopic, &Link) -> bool| {
        let names = Vec::from_iter(
            topics
                .iter()
                .filter(|(topic, link)| holds(topic, link))
                .map(|(it, _)| it.name.as_str()),
        );
        (!names.is_empty()).then(|| names.join(" "))
    };
    let in_state = |state: State, writes_back: bool| {
        named(&|_, link| (link.state(), link.writes_back) == (state, writes_back))
    };
    let (when, command) = if let Some(names) = named(&|topic, _| topic.late_partition_count > 0) {
        ("when their producers at the source have stopped", format!("rescue FILE {names}"))
    } else if let Some((topic, link)) = topics.iter().find(|(_, link)| !link.halts.is_empty()) {
        return ("after reading about the halt", mirror::cure(&topic.name, link));
    } else if topics.is_empty() || !problems.is_empty() {
        (
            if problems.is_empty() { "" } else { "after doing what each problem says" },
            "plan FILE".to_owned(),
        )
    } else if named(&|topic, link| mirror::is_flowing(link) && topic.progress.is_none())
        .or_else(|| in_state(State::Demoted, false))
        .is_some()
    {
        ("unless a copier has just started", "run FILE".to_owned())
    } else if let Some(names) = in_state(State::Demoted, true) {
        ("", format!("demote FILE {names}"))
    } else if let Some(names) = in_state(State::Draining, false) {
        ("with --back if you want a way back", format!("promote FILE {names}"))
    } else if named(&|topic, link| {
        mirror::is_flowing(link)
            && (link.recovery_point_ms.is_none()
                || topic.progress.is_some_and(|it| it.time_left_ms != Some(0)))
    })
    .is_some()
    {
        ("until the copy has caught up", "status".to_owned())
    } else if let Some(names) = in_state(State::Mirroring, false) {
        (
            "to see what a move needs, with --back for a way back",
            format!("promote FILE {names} --dry-run"),
        )
    } else if let Some(names) = in_state(State::Promoted, true) {
        ("when you no longer need the way back", format!("finish FILE {names}"))
    } else {
        ("before you stop the copier and the source", "rescue FILE --all --dry-run".to_owned())
    };
    (when, format!("thalweg mirror {command}"))
}
