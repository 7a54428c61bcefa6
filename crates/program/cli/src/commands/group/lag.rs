//! `thalweg group lag`.

use serde_json::json;
use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;

use super::names;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server, all_coordinators_listed};
use crate::commands::txn::blocking;
use crate::output;

/// The server's limit.
const GROUPS_PER_CALL: usize = 100;

/// Of all groups if `ids` is empty.
pub(super) async fn run(
    server: &Server,
    ids: Vec<String>,
    by_member: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    if !ids.is_empty() {
        return show(server, ids, by_member, format).await;
    }
    let listed = super::listed(server, &[], &[]).await?;
    server.tell_gap(View::of(listed.filtered), "groups");
    // Old clients commit under the empty name, which this call cannot ask for.
    let ids = listed.groups.iter().map(|group| group.group_id.clone()).filter(|id| !id.is_empty());
    show(server, ids.collect(), by_member, format).await?;
    all_coordinators_listed("groups", &listed.unreached)
}

pub(crate) async fn of(
    server: &Server,
    ids: &[String],
    records_only: bool,
) -> Result<Vec<proto::GroupLag>, Failure> {
    let mut lags = Vec::new();
    for some in ids.chunks(GROUPS_PER_CALL) {
        let request = proto::GroupLagRequest { group_ids: some.to_vec(), records_only };
        lags.extend(server.answer(server.admin().group_lag(request).await)?.groups);
    }
    Ok(lags)
}

/// Says which of these lags may be too low, because they omit topics.
pub(crate) fn tell_gaps(lags: &[proto::GroupLag]) {
    let known = || lags.iter().filter(|lag| lag.error.is_none());
    let partial = known().filter(|lag| lag.filtered()).map(|lag| names::shown(&lag.group_id));
    let things = match Vec::from_iter(partial).as_slice() {
        [] => "topics of the groups".to_owned(),
        [one] => format!("topics of group {one}"),
        several => format!("topics of the groups {}", several.join(", ")),
    };
    let view = known().map(|lag| View::of(lag.filtered)).max().unwrap_or_default();
    if let Some(gap) = view.gap(&things) {
        eprintln!("thalweg: not all lag is counted: {gap}");
    }
}

async fn show(
    server: &Server,
    ids: Vec<String>,
    by_member: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let asked = of(server, &ids, false).await?;
    tell_gaps(&asked);
    let count = asked.len();
    let known = super::answered(asked, |group| (group.group_id.clone(), group.error.take()));
    let facts: Vec<_> = known.iter().map(facts).collect();
    let (heading, rows): (&[&str], Vec<_>) = match by_member {
        true => (
            &["group", "member", "client", "host", "partitions", "lag", "behind"],
            known.iter().flat_map(member_rows).collect(),
        ),
        false if known.iter().any(|group| group.r#type() == proto::GroupType::Share) => (
            &[
                "group",
                "topic",
                "partition",
                "committed",
                "end",
                "lag",
                "behind",
                "member",
                "held",
                "delayed",
                "blocked",
                "dying",
            ],
            known.iter().flat_map(queue_rows).collect(),
        ),
        false => (
            &["group", "topic", "partition", "committed", "end", "lag", "behind", "member"],
            known.iter().flat_map(partition_rows).collect(),
        ),
    };
    if !known.is_empty() || count == 0 {
        output::write(format, &facts, heading, rows)?;
    }
    known.iter().for_each(|group| names::tell_not_ready(&group.group_id, &group.not_ready_reason));
    let mut failed = 0;
    for partition in known.iter().flat_map(|group| &group.partitions) {
        if let Some(held_by) = &partition.held_by
            && format == OutputFormat::Table
        {
            eprintln!(
                "note: {}-{}: {} behind {}, open for {}",
                partition.topic,
                partition.partition,
                output::counted(partition.held_records, "more offset"),
                blocking::name(held_by),
                output::age(held_by.open_ms),
            );
        }
        if let Some(error) = partition.error.clone() {
            failed += 1;
            let error = Error::from_detail(error);
            eprintln!("thalweg: {}-{}: {error}", partition.topic, partition.partition);
        }
    }
    super::all_answered(known.len(), count)?;
    match failed {
        0 => Ok(()),
        _ => Err(Failure::Partly {
            failed,
            asked: known.iter().map(|group| group.partitions.len()).sum(),
        }),
    }
}

pub(super) fn facts(lag: &proto::GroupLag) -> serde_json::Value {
    let partitions: Vec<_> = lag
        .partitions
        .iter()
        .map(|row| {
            let mut facts = json!({
                "topic": row.topic,
                "partition": row.partition,
                "committed_offset": row.committed_offset,
                "log_start_offset": row.log_start_offset,
                "log_end_offset": row.log_end_offset,
                "lag_records": row.lag_records,
                "lag_ms": row.lag_ms,
                "held_records": row.held_records,
                "held_by": row.held_by.as_ref().map(blocking::facts),
                "member": names::absent_if_empty(&row.member_id),
                "error": row.error.clone().map(|error| Error::from_detail(error).to_string()),
            });
            if let Some(window) = &row.queue {
                facts["queue"] = json!({
                    "held_records": window.held_records,
                    "delayed_records": window.delayed_records,
                    "blocked_records": window.blocked_records,
                    "dying_records": window.dying_records,
                    "is_full": window.is_full,
                });
            }
            facts
        })
        .collect();
    let members: Vec<_> = lag
        .members
        .iter()
        .map(|member| {
            json!({
                "member": member.member_id,
                "instance": names::absent_if_empty(&member.instance_id),
                "client": member.client_id,
                "host": member.client_host,
                "partitions": member.partition_count,
                "lag_records": member.lag_records,
                "lag_ms": member.lag_ms,
            })
        })
        .collect();
    json!({
        "group": lag.group_id,
        "state": names::state(lag.state()),
        "lag_records": lag.lag_records,
        "lag_ms": lag.lag_ms,
        "filtered": lag.filtered,
        "partitions": partitions,
        "members": members,
    })
}

fn partition_rows(lag: &proto::GroupLag) -> Vec<Vec<String>> {
    let row = |row: &proto::PartitionLag| {
        vec![
            names::shown(&lag.group_id),
            row.topic.clone(),
            row.partition.to_string(),
            names::number(row.committed_offset),
            names::number(row.log_end_offset),
            names::number(row.lag_records),
            output::age(row.lag_ms),
            names::or_dash(&row.member_id),
        ]
    };
    lag.partitions.iter().map(row).collect()
}

fn queue_rows(lag: &proto::GroupLag) -> Vec<Vec<String>> {
    let mut rows = partition_rows(lag);
    for (row, partition) in rows.iter_mut().zip(&lag.partitions) {
        let counts = partition
            .queue
            .as_ref()
            .map(|it| [it.held_records, it.delayed_records, it.blocked_records, it.dying_records]);
        row.extend(counts.map_or([None; 4], |counts| counts.map(Some)).map(names::number));
    }
    rows
}

fn member_rows(lag: &proto::GroupLag) -> Vec<Vec<String>> {
    let row = |member: &proto::MemberLag| {
        vec![
            names::shown(&lag.group_id),
            names::shown(&member.member_id),
            names::or_dash(&member.client_id),
            names::or_dash(&member.client_host),
            member.partition_count.to_string(),
            member.lag_records.to_string(),
            output::age(member.lag_ms),
        ]
    };
    lag.members.iter().map(row).collect()
}
