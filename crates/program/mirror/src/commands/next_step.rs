//! The one command that an operator should type next, from what this cluster knows.

use std::collections::BTreeSet;

use thalweg_mirror_core::Direction;
use thalweg_mirror_core::round::without_way_back;
use thalweg_notation::mirror;
use thalweg_proto::mirror::v1::{
    DescribeMirrorsResponse, Link, MirrorTopic, OwnedKind, Owner, Ownership, State,
};

use crate::Cluster;
use crate::groups::{GROUPS_AT_ONCE, at_once, sync_command};

pub struct Next {
    /// When or why to run it. It is empty for at once.
    pub when: String,
    pub command: String,
}

/// `topics` are those of `found` that the operator asks about.
pub async fn next_step(
    here: &dyn Cluster,
    found: &DescribeMirrorsResponse,
    topics: &[(&MirrorTopic, &Link)],
) -> Next {
    let named = |holds: &dyn Fn(&MirrorTopic, &Link) -> bool| {
        let names = topics.iter().filter(|(topic, link)| holds(topic, link));
        let names = Vec::from_iter(names.map(|(it, _)| it.name.as_str()));
        (!names.is_empty()).then(|| names.join(" "))
    };
    let in_state = |state: State, writes_back: bool| {
        named(&|_, link| (link.state(), link.writes_back) == (state, writes_back))
    };
    // Only the copier knows which topics share a file.
    let holds_up_its_file = |topic: &MirrorTopic, link: &Link| {
        let hold = without_way_back(&topic.name);
        !mirror::is_copied(link) && found.problems.iter().any(|it| it.contains(&hold))
    };
    let is_stranded = |topic: &MirrorTopic, link: &Link| {
        let cure = format!("`{}`", mirror::cure(&topic.name, link));
        (link.state(), link.writes_back) == (State::Demoted, false)
            && found.problems.iter().any(|it| it.contains(&cure))
    };
    let finish = async |when| match left_behind(here, &found.owners, topics).await {
        Some(id) => Next {
            when: "when that group has stopped at the source, to start it here".to_owned(),
            command: sync_command(&id, Direction::Forward),
        },
        None => Next { when, command: "thalweg mirror finish FILE --all".to_owned() },
    };
    let (when, command) = if let Some(names) = named(&|topic, _| topic.late_partition_count > 0) {
        ("when their producers at the source have stopped", format!("rescue FILE {names}"))
    } else if let Some((topic, link)) = topics.iter().find(|(_, link)| !link.halts.is_empty()) {
        let when = "after reading about the halt";
        return match link.state() {
            State::Promoted => {
                finish(format!("{when}, with the file of topic {}", topic.name)).await
            }
            _ => Next { when: when.to_owned(), command: mirror::cure(&topic.name, link) },
        };
    } else if let Some(names) = named(&is_stranded) {
        ("after saving the records that only this cluster has", format!("recopy FILE {names}"))
    } else if let Some(names) = named(&holds_up_its_file) {
        ("to mend the file's way back", format!("promote FILE {names} --back"))
    } else if topics.is_empty() {
        ("", "plan FILE".to_owned())
    } else if !found.problems.is_empty() {
        ("after doing what each problem says", "plan FILE".to_owned())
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
    } else if let Some((topic, _)) = topics.iter().find(|(_, link)| link.writes_back) {
        let name = &topic.name;
        return finish(format!(
            "when you no longer need the way back of topic {name} and its file"
        ))
        .await;
    } else {
        ("before you stop the copier and the source", "rescue FILE --all --dry-run".to_owned())
    };
    Next { when: when.to_owned(), command: format!("thalweg mirror {command}") }
}

/// A group that depends on a way back, because it still belongs to the source. `status` needs no permission on groups, so one that cannot be
/// read is passed over; `finish` names it.
async fn left_behind(
    here: &dyn Cluster,
    owners: &[Ownership],
    topics: &[(&MirrorTopic, &Link)],
) -> Option<String> {
    let fed = topics.iter().filter(|(_, link)| link.writes_back);
    let fed = BTreeSet::from_iter(fed.map(|(topic, _)| topic.name.as_str()));
    let moved =
        owners.iter().filter(|it| (it.kind(), it.owner()) == (OwnedKind::Group, Owner::Here));
    let moved = BTreeSet::from_iter(moved.map(|it| (it.group_id.as_str(), it.topic.as_str())));
    // The copier names a group that runs here without a command, unless its file excludes it.
    let mut groups = here.groups().await.ok()?;
    groups.retain(|it| !it.has_members);
    for groups in groups.chunks(GROUPS_AT_ONCE) {
        let read = at_once(groups.iter().map(|it| here.offsets(it, false)).collect()).await;
        for (group, read) in groups.iter().zip(read) {
            let mut topics =
                read.iter().flat_map(|it| it.offsets.keys()).map(|at| at.topic.as_str());
            if topics.any(|it| fed.contains(it) && !moved.contains(&(group.id.as_str(), it))) {
                return Some(group.id.clone());
            }
        }
    }
    None
}
