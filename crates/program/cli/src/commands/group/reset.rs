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
    let Reset { group, to, shift, to_file, to_group, topics, partitions, dry_run, output } =
        arguments;
    let mut scopes = Scopes::new();
    for one in partitions {
        scopes.entry(one.topic.to_string()).or_default().insert(one.index);
    }
    for topic in topics {
        // The whole topic, even if single partitions of it are named too.
        scopes.insert(topic.to_string(), BTreeSet::new());
    }
    let resets = match (to, shift, to_file, to_group) {
        (Some(to), ..) => vec![(target(to)?, scopes)],
        (_, Some(records), ..) => vec![(To::Shift(records), scopes)],
        (.., Some(file), _) => by_offset(offsets::of_file(&file)?, &scopes)?,
        (.., other) => {
            let other = other.unwrap_or_default();
            let (offsets, view) = offsets::of_group(server, &other).await?;
            if scopes.is_empty() {
                check_view(view, &other)?;
            }
            by_offset(offsets, &scopes)?
        }
    };
    if let [(to, scopes)] = resets.as_slice()
        && scopes.is_empty()
    {
        check_all_topics(server, &group, *to).await?;
    }
    // Several calls are first made as dry runs, so that a mistake in one line changes nothing.
    let mut is_trial = dry_run || resets.len() > 1;
    let mut rows = reset(server, &group, &resets, is_trial).await?;
    if is_trial && !dry_run && rows.iter().all(|row| row.error.is_none()) {
        (rows, is_trial) = (reset(server, &group, &resets, false).await?, false);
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
async fn check_all_topics(server: &Server, group: &str, to: To) -> Result<(), Failure> {
    if server.is_unlimited().await {
        return Ok(());
    }
    let (group_id, to) = (group.to_owned(), Some(to));
    let request =
        proto::ResetGroupOffsetsRequest { group_id, to, dry_run: true, ..Default::default() };
    let trial = server.answer(server.admin().reset_group_offsets(request).await)?;
    check_view(View::of(trial.filtered), group)?;
    for topic in BTreeSet::from_iter(trial.partitions.iter().map(|row| &row.topic)) {
        if let Some(why) = server.refusal(Read.on_topic(topic)).await? {
            return Err(Failure::Incomplete(format!("nothing was changed: {why}")));
        }
    }
    Ok(())
}

/// One call sets one offset, so partitions with the same one share it.
fn by_offset(offsets: Offsets, within: &Scopes) -> Result<Vec<(To, Scopes)>, Failure> {
    let mut resets = BTreeMap::<i64, Scopes>::new();
    for ((topic, partition), offset) in offsets {
        let has_it = |named: &BTreeSet<i32>| named.is_empty() || named.contains(&partition);
        if within.is_empty() || within.get(&topic).is_some_and(has_it) {
            resets.entry(offset).or_default().entry(topic).or_default().insert(partition);
        }
    }
    if resets.is_empty() {
        return Err(Failure::Usage("there is no offset for --topic or --partition".to_owned()));
    }
    Ok(resets.into_iter().map(|(offset, scopes)| (To::Offset(offset), scopes)).collect())
}

/// Sorted by partition.
async fn reset(
    server: &Server,
    group: &str,
    resets: &[(To, Scopes)],
    dry_run: bool,
) -> Result<Vec<proto::ResetPartition>, Failure> {
    let mut rows = Vec::new();
    for (to, scopes) in resets {
        let scopes = scopes.iter().map(|(topic, partitions)| proto::ResetScope {
            topic: topic.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        let (group_id, scopes, to) = (group.to_owned(), scopes.collect(), Some(*to));
        let request =
            proto::ResetGroupOffsetsRequest { group_id, scopes, dry_run, to, share_group: false };
        let answer = server.answer(server.admin().reset_group_offsets(request).await);
        if answer.is_err() && !dry_run && !rows.is_empty() {
            eprintln!("thalweg: {} offsets were set before the failure; run it again", rows.len());
        }
        rows.extend(answer?.partitions);
    }
    rows.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(rows)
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
