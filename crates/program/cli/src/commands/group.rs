//! `thalweg group`: list, describe, lag, offsets, reset, delete, delete-offsets, diagnose.

pub(crate) mod arguments;
mod delete;
pub(super) mod lag;
pub(super) mod names;
mod offsets;
pub(super) mod reset;

use std::collections::BTreeSet;
use std::io::Write as _;

use serde_json::json;
use thalweg_doctor::View;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::output;
use crate::pipes::Stdout;
use arguments::{Group, State, Type};

/// Groups asked for at a time when listing.
const PAGE: u32 = 1_000;

/// Longest watch the server accepts.
const WATCH_MS_MAX: u32 = 60_000;

pub(crate) async fn run(bootstrap: &Bootstrap, command: Group) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Group::List { states, types, output } => {
            list(&server, &states, &types, output.format).await
        }
        Group::Describe { groups, output } => describe(&server, groups.ids, output.format).await,
        Group::Lag { groups, members, output } => {
            lag::run(&server, groups, members, output.format).await
        }
        Group::Offsets { group } => offsets::print(&server, &group).await,
        Group::Reset(arguments) => reset::run(&server, arguments).await,
        Group::Delete { groups, output } => {
            delete::groups(&server, groups.ids, output.format).await
        }
        Group::DeleteOffsets { group, topic, partitions, output } => {
            let request = proto::DeleteGroupOffsetsRequest {
                group_id: group,
                topic: topic.to_string(),
                partitions,
            };
            delete::offsets(&server, request, output.format).await
        }
        Group::Diagnose { group, watch, output } => {
            let watch_ms = u32::try_from(watch.0.as_millis()).unwrap_or(u32::MAX);
            if watch_ms == 0 || watch_ms > WATCH_MS_MAX {
                return Err(Failure::Usage("--watch must be from 1ms to 60s".to_owned()));
            }
            diagnose(&server, group, watch_ms, output.format).await
        }
    }
}

// ------------------------------------------------------------------- List

pub(super) async fn listed(
    server: &Server,
    states: &[State],
    types: &[Type],
) -> Result<proto::ListGroupsResponse, Failure> {
    let request = proto::ListGroupsRequest {
        states: states.iter().map(|state| names::state_of(*state).into()).collect(),
        types: types.iter().map(|r#type| names::type_of(*r#type).into()).collect(),
        ..Default::default()
    };
    all_pages(server, request).await
}

/// The groups that have configs, whether or not they exist.
pub(super) async fn configured(server: &Server) -> Result<(Vec<String>, View), Failure> {
    let request = proto::ListGroupsRequest { configured: true, ..Default::default() };
    let listed = all_pages(server, request).await?;
    Ok((listed.groups.into_iter().map(|it| it.group_id).collect(), View::of(listed.filtered)))
}

async fn all_pages(
    server: &Server,
    request: proto::ListGroupsRequest,
) -> Result<proto::ListGroupsResponse, Failure> {
    server.answer(server.all_groups(proto::ListGroupsRequest { page_size: PAGE, ..request }).await)
}

/// The groups of these types that have a position or a member in one of the topics. It says on standard error if there may be others.
pub(super) async fn reading(
    server: &Server,
    types: &[Type],
    topics: &BTreeSet<String>,
) -> Result<Vec<String>, Failure> {
    let listed = listed(server, &[], types).await?;
    server.tell_gap(View::of(listed.filtered), "groups");
    let ids: Vec<_> = listed.groups.into_iter().map(|group| group.group_id).collect();
    let lags = lag::of(server, &ids, true).await?.into_iter();
    Ok(lags
        .filter(|lag| lag.partitions.iter().any(|row| topics.contains(&row.topic)))
        .map(|lag| lag.group_id)
        .collect())
}

async fn list(
    server: &Server,
    states: &[State],
    types: &[Type],
    format: OutputFormat,
) -> Result<(), Failure> {
    let listed = listed(server, states, types).await?;
    server.tell_gap(View::of(listed.filtered), "groups");
    let groups = &listed.groups;
    let facts: Vec<_> = groups
        .iter()
        .map(|group| {
            json!({
                "group": group.group_id,
                "type": names::group_type(group.r#type()),
                "state": names::state(group.state()),
                "protocol_type": group.protocol_type,
            })
        })
        .collect();
    let rows = groups.iter().map(|group| {
        vec![
            names::shown(&group.group_id),
            names::group_type(group.r#type()).to_owned(),
            names::state(group.state()).to_owned(),
        ]
    });
    output::write(format, &facts, &["group", "type", "state"], rows.collect())?;
    crate::client::all_coordinators_listed("groups", &listed.unreached)
}

// ------------------------------------------------------------------- Describe

async fn describe(server: &Server, ids: Vec<String>, format: OutputFormat) -> Result<(), Failure> {
    let request = proto::DescribeGroupsRequest { group_ids: ids };
    let response = server.answer(server.admin().describe_groups(request).await)?;
    let asked = response.groups;
    let count = asked.len();
    let known = answered(asked, |group| (group.group_id.clone(), group.error.take()));
    let facts: Vec<_> = known.iter().map(description_facts).collect();
    let rows = known.iter().flat_map(description_rows).collect();
    let heading =
        ["group", "type", "state", "assignor", "member", "client", "host", "epoch", "partitions"];
    if !known.is_empty() {
        output::write(format, &facts, &heading, rows)?;
    }
    known.iter().for_each(|group| names::tell_not_ready(&group.group_id, &group.not_ready_reason));
    all_answered(known.len(), count)
        .map_err(|failure| if count == 1 { Failure::Told } else { failure })
}

fn description_facts(group: &proto::GroupDescription) -> serde_json::Value {
    let lists = |lists: &[proto::TopicPartitionList]| -> Vec<serde_json::Value> {
        let list = |list: &proto::TopicPartitionList| json!({ "topic": list.topic, "partitions": list.partitions });
        lists.iter().map(list).collect()
    };
    let is_streams = group.r#type() == proto::GroupType::Streams;
    let members: Vec<_> = group
        .members
        .iter()
        .map(|member| {
            let mut facts = json!({
                "member": member.member_id,
                "instance": names::absent_if_empty(&member.instance_id),
                "client": member.client_id,
                "host": member.client_host,
                "epoch": member.member_epoch,
                "subscribed_topics": member.subscribed_topics,
                "subscribed_pattern": names::absent_if_empty(&member.subscribed_pattern),
                "assignment": lists(&member.assignment),
                "target_assignment": lists(&member.target_assignment),
            });
            if is_streams {
                facts["process"] = json!(member.process_id);
                facts["active_tasks"] = json!(member.active_tasks);
                facts["standby_tasks"] = json!(member.standby_tasks);
            }
            facts
        })
        .collect();
    let mut facts = json!({
        "group": group.group_id,
        "type": names::group_type(group.r#type()),
        "state": names::state(group.state()),
        "assignor": group.assignor,
        "group_epoch": group.group_epoch,
        "assignment_epoch": group.assignment_epoch,
        "members": members,
    });
    if is_streams {
        facts["topology_topics"] = json!(group.topology_topics);
        facts["not_ready_reason"] = json!(names::absent_if_empty(&group.not_ready_reason));
    }
    facts
}

/// One row for each member; a group without members has one as well.
fn description_rows(group: &proto::GroupDescription) -> Vec<Vec<String>> {
    let about_group = || {
        vec![
            names::shown(&group.group_id),
            names::group_type(group.r#type()).to_owned(),
            names::state(group.state()).to_owned(),
            names::or_dash(&group.assignor),
        ]
    };
    if group.members.is_empty() {
        let nothing = std::iter::repeat_n("-".to_owned(), 5);
        return vec![about_group().into_iter().chain(nothing).collect()];
    }
    let row = |member: &proto::GroupMember| {
        let about_member = vec![
            names::shown(&member.member_id),
            names::or_dash(&member.client_id),
            names::or_dash(&member.client_host),
            names::number(member.member_epoch.map(i64::from)),
            names::partitions(&member.assignment),
        ];
        about_group().into_iter().chain(about_member).collect()
    };
    group.members.iter().map(row).collect()
}

// ------------------------------------------------------------------- Diagnose

async fn diagnose(
    server: &Server,
    group: String,
    watch_ms: u32,
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::DiagnoseGroupRequest { group_id: group.clone(), watch_ms };
    let answer = server.answer(server.admin().diagnose_group(request).await)?;
    lag::tell_gaps(answer.lag.as_slice());
    let found: Vec<_> = answer
        .diagnoses
        .iter()
        .map(|one| {
            json!({
                "kind": names::diagnosis(one.kind()),
                "finding": one.finding,
                "advice": one.advice,
                "member": names::absent_if_empty(&one.member_id),
                "topic": names::absent_if_empty(&one.topic),
                "partition": (!one.topic.is_empty()).then_some(one.partition),
            })
        })
        .collect();
    match format {
        OutputFormat::Json => output::write_json(&json!({
            "group": group,
            "diagnoses": found,
            "watched_ms": answer.watched_ms,
            "lag_records_change": answer.lag_records_change,
            "committed_records": answer.committed_records,
            "lag": answer.lag.as_ref().map(lag::facts),
        }))?,
        OutputFormat::Table => {
            for one in &answer.diagnoses {
                writeln!(Stdout, "{}", names::diagnosis(one.kind()))?;
                writeln!(Stdout, "  {}", names::shown(&one.finding))?;
                writeln!(Stdout, "  {}", names::shown(&one.advice))?;
            }
        }
    }
    let found_something = |one: &proto::Diagnosis| {
        use proto::DiagnosisKind as Kind;
        !matches!(one.kind(), Kind::KeepsUp | Kind::IdleMember | Kind::WatchLonger)
    };
    match answer.diagnoses.iter().find(|one| found_something(one)) {
        Some(first) => Err(Failure::Found(format!(
            "group {}: {}",
            names::shown(&group),
            names::diagnosis(first.kind())
        ))),
        None => Ok(()),
    }
}

// ------------------------------------------------------------------- Several at once

/// The results without an error. Each error is printed.
fn answered<T>(
    answers: Vec<T>,
    mut part: impl FnMut(&mut T) -> (String, Option<ErrorDetail>),
) -> Vec<T> {
    let mut known = Vec::new();
    for mut answer in answers {
        match part(&mut answer) {
            (id, Some(error)) => {
                let error = Error::from_detail(error);
                match error.code {
                    // The server's message only repeats the code.
                    ErrorCode::GroupIdNotFound => {
                        eprintln!("thalweg: group {}: {}", names::shown(&id), error.code)
                    }
                    _ => eprintln!("thalweg: group {}: {error}", names::shown(&id)),
                }
            }
            (_, None) => known.push(answer),
        }
    }
    known
}

fn all_answered(known: usize, asked: usize) -> Result<(), Failure> {
    match asked - known {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked }),
    }
}
