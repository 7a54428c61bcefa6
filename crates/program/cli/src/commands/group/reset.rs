//! `thalweg group reset`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;

use super::arguments::Reset;
use super::names;
use super::offsets::{self, Offsets};
use crate::arguments::values::StartAt;
use crate::client::{Failure, Server};
use crate::output;
use proto::reset_group_offsets_request::To;

/// Partitions by topic. An empty set means the whole topic, and an empty map means all partitions that have an offset.
type Scopes = BTreeMap<String, BTreeSet<i32>>;

pub(super) async fn run(server: &Server, arguments: Reset) -> Result<(), Failure> {
    let Reset { group, to, shift, to_file, to_group, topics, partitions, running, dry_run, output } =
        arguments;
    let mut scopes = Scopes::new();
    for one in partitions {
        scopes.entry(one.topic.to_string()).or_default().insert(one.index);
    }
    for topic in topics {
        // The whole topic, even if single partitions of it are named too.
        scopes.insert(topic.to_string(), BTreeSet::new());
    }
    let (to, scopes) = match (to, shift, to_file, to_group) {
        (Some(to), ..) => (target(to)?, whole(scopes)),
        (_, Some(records), ..) => (To::Shift(records), whole(scopes)),
        (.., Some(file), _) => (To::Given(true), given(offsets::of_file(&file)?, &scopes)?),
        (.., other) => {
            let other = other.unwrap_or_default();
            let (offsets, view) = offsets::of_group(server, &other).await?;
            if scopes.is_empty() {
                check_view(view, &other)?;
            }
            (To::Given(true), given(offsets, &scopes)?)
        }
    };
    if scopes.is_empty() {
        check_all_topics(server, &group, to, running).await?;
    }
    let reset = async |dry_run| {
        let (group_id, scopes, to) = (group.clone(), scopes.clone(), Some(to));
        let request = proto::ResetGroupOffsetsRequest {
            group_id,
            scopes,
            to,
            dry_run,
            running,
            share_group: false,
        };
        server.answer(server.admin().reset_group_offsets(request).await).map(|it| it.partitions)
    };
    // Given offsets are tried first, so that a partition that fails leaves the others as they are.
    let mut is_trial = dry_run || to == To::Given(true);
    let mut rows = reset(is_trial).await?;
    if is_trial && !dry_run && rows.iter().all(|row| row.error.is_none()) {
        (rows, is_trial) = (reset(false).await?, false);
    }
    if rows.is_empty() {
        let group = names::shown(&group);
        let message =
            format!("group {group} has no committed offsets: specify topics with --topic");
        return Err(Failure::Usage(message));
    }
    let result = |row: &proto::ResetPartition| match &row.error {
        Some(error) => Error::from_detail(error.clone()).to_string(),
        None if is_trial => "would be set".to_owned(),
        None => "set".to_owned(),
    };
    let facts: Vec<_> = rows
        .iter()
        .map(|row| {
            json!({
                "topic": row.topic,
                "partition": row.partition,
                "ok": row.error.is_none(),
                "previous_offset": row.previous_offset,
                "offset": row.error.is_none().then_some(row.offset),
                "dry_run": is_trial,
                "result": result(row),
            })
        })
        .collect();
    let table = rows.iter().map(|row| {
        vec![
            row.topic.clone(),
            row.partition.to_string(),
            names::number(row.previous_offset),
            names::number(row.error.is_none().then_some(row.offset)),
            result(row),
        ]
    });
    let heading = ["topic", "partition", "previous", "offset", "result"];
    output::write(output.format, &facts, &heading, table.collect())?;
    let failed = rows.iter().filter(|row| row.error.is_some()).count();
    super::all_answered(rows.len() - failed, rows.len())
}

/// A reset of only some of a group's topics must be asked for by their names.
fn check_view(view: View, group: &str) -> Result<(), Failure> {
    let Some(gap) = view.gap(&offsets::topics_of(group)) else { return Ok(()) };
    Err(Failure::Incomplete(format!(
        "nothing was changed: {gap}; to reset only the others, name them with --topic"
    )))
}

/// Fails unless the caller may reset every topic in which the group has an offset.
async fn check_all_topics(
    server: &Server,
    group: &str,
    to: To,
    running: bool,
) -> Result<(), Failure> {
    if server.is_unlimited().await {
        return Ok(());
    }
    let (group_id, to) = (group.to_owned(), Some(to));
    let request = proto::ResetGroupOffsetsRequest {
        group_id,
        to,
        dry_run: true,
        running,
        ..Default::default()
    };
    let trial = server.answer(server.admin().reset_group_offsets(request).await)?;
    check_view(View::of(trial.filtered), group)?;
    for topic in BTreeSet::from_iter(trial.partitions.iter().map(|row| &row.topic)) {
        if let Some(why) = server.refusal(Read.on_topic(topic)).await? {
            return Err(Failure::Incomplete(format!("nothing was changed: {why}")));
        }
    }
    Ok(())
}

fn whole(scopes: Scopes) -> Vec<proto::ResetScope> {
    let scope = |(topic, partitions)| proto::ResetScope {
        topic,
        partitions: Vec::from_iter(partitions),
        offsets: Vec::new(),
    };
    scopes.into_iter().map(scope).collect()
}

fn given(offsets: Offsets, within: &Scopes) -> Result<Vec<proto::ResetScope>, Failure> {
    let is_wanted = |((topic, partition), _): &((String, i32), i64)| {
        let has_it = |named: &BTreeSet<i32>| named.is_empty() || named.contains(partition);
        within.is_empty() || within.get(topic).is_some_and(has_it)
    };
    let scopes = proto::ResetScope::of_offsets(offsets.into_iter().filter(is_wanted));
    if scopes.is_empty() {
        return Err(Failure::Usage("there is no offset for --topic or --partition".to_owned()));
    }
    Ok(scopes)
}

pub(crate) fn target(to: StartAt) -> Result<To, Failure> {
    Ok(match to {
        StartAt::Earliest => To::Earliest(true),
        StartAt::Latest => To::Latest(true),
        StartAt::Offset(offset) => To::Offset(offset.0),
        StartAt::Timestamp(timestamp) => To::TimestampMs(timestamp.0),
        StartAt::BeforeEnd(count) => {
            let advice = format!("reset with --to latest, and then with --shift -{count}");
            return Err(Failure::Usage(format!("--to does not count from the end: {advice}")));
        }
    })
}
