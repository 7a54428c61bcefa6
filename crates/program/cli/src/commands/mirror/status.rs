//! `thalweg mirror status`: what the cluster knows of its mirror topics. It needs neither the file nor the source.

use std::collections::BTreeSet;
use std::io::Write as _;

use serde_json::{Value, json};
use thalweg_doctor::View;
use thalweg_env::{Clock as _, SystemClock};
use thalweg_mirror::Next;
use thalweg_notation::{hidden, mirror};
use thalweg_proto::mirror::v1::{
    DescribeMirrorsRequest, Link, MirrorTopic, OwnedKind, Owner, Ownership,
};
use thalweg_types::TopicName;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;

const HEADING: [&str; 6] = ["TOPIC", "STATE", "LAG", "TIME LEFT", "RECOVERY POINT", "SOURCE"];

pub(super) async fn run(
    server: &Server,
    only: &[TopicName],
    format: OutputFormat,
) -> Result<(), Failure> {
    let found = server.answer(server.mirror().describe_mirrors(DescribeMirrorsRequest {}).await)?;
    server.tell_gap(View::of(found.filtered), "mirror topics");
    if let Some(name) =
        only.iter().find(|name| !found.topics.iter().any(|it| it.name == name.as_str()))
    {
        return Err(Failure::Found(format!("{name} is not a mirror topic")));
    }
    let shown = found
        .topics
        .iter()
        .filter(|it| only.is_empty() || only.iter().any(|name| name.as_str() == it.name));
    let topics: Vec<_> = shown.filter_map(|topic| Some((topic, topic.link.as_ref()?))).collect();
    let now_ms = if found.now_ms > 0 { found.now_ms } else { SystemClock::new().now().0 };
    let (Next { when, command: next }, ours) = (
        thalweg_mirror::next_step(&super::gateway(server.clone(), None), &found, &topics).await,
        owned_here(&found.owners, &found.topics),
    );
    if format == OutputFormat::Json {
        let topics: Vec<_> =
            topics.iter().map(|(topic, link)| facts(topic, link, now_ms)).collect();
        return Ok(output::write_json(
            &json!({ "topics": topics, "problems": found.problems, "owned_here": ours, "next": next, "filtered": found.filtered }),
        )?);
    }
    let first = format!("next{}{when}: {next}", if when.is_empty() { "" } else { ", " });
    writeln!(Stdout, "{}", hidden::escaped(&first, &[]))?;
    let table = output::table(
        &HEADING,
        topics.iter().map(|(topic, link)| row(topic, link, now_ms)).collect(),
    );
    writeln!(Stdout, "{}", if topics.is_empty() { "no mirror topics" } else { &table })?;
    let halts = topics
        .iter()
        .flat_map(|(topic, link)| link.halts.iter().map(|it| mirror::halt(&topic.name, link, it)));
    let mut notes =
        Vec::from_iter((!ours.is_empty()).then(|| format!("owned here: {}", ours.join(", "))));
    notes.extend(halts.map(|(what, cure)| format!("halted: {what}; {cure}")));
    notes.extend(
        topics
            .iter()
            .filter_map(|(it, _)| mirror::late(it))
            .map(|(what, cure)| format!("late: {what}; {cure}")),
    );
    notes.extend(found.problems.iter().map(|problem| format!("problem: {problem}")));
    if topics.iter().any(|(topic, link)| {
        mirror::is_flowing(link) && topic.progress.is_none() && link.halts.is_empty()
    }) {
        notes.push("note: where the lag is unknown, the state has just changed, or no copier runs; see `thalweg mirror run`".to_owned());
    }
    Ok(notes.iter().try_for_each(|note| writeln!(Stdout, "{}", hidden::escaped(note, &[])))?)
}

/// What has changed sides, apart from the topics that the table shows.
fn owned_here(owners: &[Ownership], topics: &[MirrorTopic]) -> Vec<String> {
    let named =
        owners.iter().filter(|it| it.owner() == Owner::Here).filter_map(|it| match it.kind() {
            OwnedKind::Group => Some(format!("group {}", it.group_id)),
            OwnedKind::Topic => topics
                .binary_search_by(|topic| topic.name.cmp(&it.topic))
                .is_err()
                .then(|| format!("deleted topic {}", it.topic)),
            OwnedKind::Rights => Some("ACLs".to_owned()),
            OwnedKind::Registry => Some("schemas".to_owned()),
            OwnedKind::OtherGroups | OwnedKind::Rule | OwnedKind::Unspecified => None,
        });
    BTreeSet::from_iter(named).into_iter().collect()
}

fn row(topic: &MirrorTopic, link: &Link, now_ms: i64) -> Vec<String> {
    let state = match mirror::halted(link) {
        0 => mirror::state(link).to_owned(),
        count => format!("{}, {count} of {} halted", mirror::state(link), topic.partition_count),
    };
    vec![
        topic.name.clone(),
        state,
        output::known(topic.progress.map(|it| output::count(it.lag))),
        output::known(mirror::time_left(topic)),
        output::known(mirror::recovery_point(link, now_ms)),
        link.source.as_ref().map(|source| source.cluster_id.clone()).unwrap_or_default(),
    ]
}

fn facts(topic: &MirrorTopic, link: &Link, now_ms: i64) -> Value {
    let halts = link.halts.iter().map(|halt| {
        let (_, cure) = mirror::halt(&topic.name, link, halt);
        json!({ "cause": mirror::cause(halt), "partitions": halt.partitions, "reason": halt.reason, "cure": cure })
    });
    json!({
        "topic": topic.name,
        "state": mirror::state(link),
        "since_ms": link.since_ms,
        "source_cluster_id": link.source.as_ref().map(|source| &source.cluster_id),
        "partitions": topic.partition_count,
        "lag": topic.progress.map(|it| it.lag),
        "time_left_ms": topic.progress.and_then(|it| it.time_left_ms),
        "recovery_point_ms": link.recovery_point_ms,
        "recovery_point_age_ms": link.recovery_point_ms.map(|point| now_ms - point),
        "late_partitions": topic.late_partition_count,
        "keeps_history": link.keeps_history,
        "halts": halts.collect::<Vec<_>>(),
    })
}
