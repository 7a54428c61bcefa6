//! `thalweg topic`: create, delete, restore, list, describe, add partitions, delete records, compact, scrub.

pub(crate) mod arguments;
pub(super) mod compact;
mod describe;
mod job;
mod scrub;
pub(super) mod trash;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;
use thalweg_doctor::readers::{NAMED_GROUPS_MAX, Readers};
use thalweg_doctor::{View, advice, growth};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::delete_records_request::Records;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicName};

use crate::arguments::OutputFormat;
use crate::arguments::values::{Bootstrap, Config};
use crate::client::{Failure, Server};
use crate::output;
use arguments::Topic;

/// Topics asked for at a time when listing.
const PAGE: u32 = 10_000;

pub(crate) async fn run(bootstrap: &Bootstrap, command: Topic) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Topic::Create { name, partitions, replication_factor, configs, if_not_exists, output } => {
            let topic = new_topic(&name, partitions, replication_factor, configs);
            create(&server, topic, if_not_exists, output.format).await
        }
        Topic::Delete { names, now, id, accept_data_loss, output } => {
            if !accept_data_loss {
                refuse_internal(&names)?;
            }
            let request = proto::DeleteTopicsRequest {
                names: names.iter().map(ToString::to_string).collect(),
                topic_ids: id.iter().map(ToString::to_string).collect(),
                now,
            };
            if !accept_data_loss && id.is_some() {
                refuse_internal(&trash::names_of(&server, &request.topic_ids).await?)?;
            }
            delete(&server, request, output.format).await
        }
        Topic::Restore { name, new_name, id, output } => {
            let request = proto::RestoreTopicRequest {
                name: name.to_string(),
                topic_id: id.map(|id| id.to_string()).unwrap_or_default(),
                new_name: new_name.map(|name| name.to_string()).unwrap_or_default(),
            };
            trash::restore(&server, request, output.format).await
        }
        Topic::DeleteRecords { name, partition, before, all, output } => {
            let records = Some(before.map_or(Records::All(all), Records::BeforeOffset));
            let request =
                proto::DeleteRecordsRequest { topic: name.to_string(), partition, records };
            delete_records(&server, request, output.format).await
        }
        Topic::List { deleted: true, output, .. } => trash::list(&server, output.format).await,
        Topic::List { internal, output, .. } => list(&server, internal, output.format).await,
        Topic::Describe { names, wide, output } => {
            describe::run(&server, &names, wide, output.format).await
        }
        Topic::Compact(arguments) => compact::run(&server, &arguments).await,
        Topic::Scrub(arguments) => scrub::run(&server, &arguments).await,
        Topic::AddPartitions { name, partitions, accept_data_loss, output } => {
            add_partitions(&server, &name, partitions, accept_data_loss, output.format).await
        }
    }
}

/// A topic with the cluster's defaults where nothing is said.
pub(crate) fn new_topic(
    name: &TopicName,
    partitions: Option<u32>,
    replication_factor: Option<u32>,
    configs: Vec<Config>,
) -> proto::NewTopic {
    proto::NewTopic {
        name: name.to_string(),
        partition_count: partitions.unwrap_or_default(),
        replication_factor: replication_factor.unwrap_or_default(),
        assignments: Vec::new(),
        configs: configs.into_iter().map(|config| (config.name, config.value)).collect(),
    }
}

/// Creates one topic. Returns `None` if it already existed and that is allowed.
pub(crate) async fn create_one(
    server: &Server,
    topic: proto::NewTopic,
    if_not_exists: bool,
) -> Result<Option<proto::CreatedTopic>, Failure> {
    let name = topic.name.clone();
    let request = proto::CreateTopicsRequest { topics: vec![topic], validate_only: false };
    let response =
        server.admin().create_topics(request).await.map_err(|status| server.failed(status))?;
    let mut created = response
        .into_inner()
        .topics
        .into_iter()
        .next()
        .ok_or_else(|| Failure::Protocol(format!("no result for topic {name}")))?;
    let Some(error) = created.error.take() else { return Ok(Some(created)) };
    let failure = Failure::refused(format!("topic {name}"), error);
    if if_not_exists && failure.is(ErrorCode::TopicAlreadyExists) {
        return Ok(None);
    }
    Err(failure)
}

async fn create(
    server: &Server,
    topic: proto::NewTopic,
    if_not_exists: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let name = topic.name.clone();
    let Some(created) = create_one(server, topic, if_not_exists).await? else {
        let facts = json!({ "name": name, "created": false });
        let row = vec![name, "exists already".to_owned()];
        return Ok(output::write(format, &facts, &["name", "result"], vec![row])?);
    };
    let facts = json!({
        "name": created.name,
        "created": true,
        "topic_id": created.topic_id,
        "partitions": created.partition_count,
        "replication_factor": created.replication_factor,
    });
    let row = vec![
        created.name,
        created.topic_id,
        created.partition_count.to_string(),
        created.replication_factor.to_string(),
    ];
    let heading = ["name", "topic id", "partitions", "replication factor"];
    Ok(output::write(format, &facts, &heading, vec![row])?)
}

/// Deleting an internal topic harms every client of the cluster, and not only the readers of that topic.
fn refuse_internal(names: &[TopicName]) -> Result<(), Failure> {
    let loss = |name: &TopicName| match name.as_str() {
        OFFSETS_TOPIC => format!("{name} holds the committed offsets of every group"),
        TRANSACTIONS_TOPIC => {
            format!("{name} holds every transactional id and its unfinished transaction")
        }
        _ => format!("{name} is an internal topic"),
    };
    let losses: Vec<_> = names.iter().filter(|name| name.is_internal()).map(loss).collect();
    if losses.is_empty() {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "nothing was deleted: {}; add --accept-data-loss to lose that permanently",
        losses.join(", and ")
    )))
}

async fn delete(
    server: &Server,
    request: proto::DeleteTopicsRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let response =
        server.admin().delete_topics(request).await.map_err(|status| server.failed(status))?;
    let answers: Vec<Answer> = response
        .into_inner()
        .topics
        .into_iter()
        .map(|topic| {
            let name = if topic.name.is_empty() { topic.topic_id } else { topic.name };
            Answer::new(name, "deleted", topic.error)
        })
        .collect();
    write_answers(format, &answers)
}

async fn delete_records(
    server: &Server,
    request: proto::DeleteRecordsRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let topic = request.topic.clone();
    let readers = Readers::of(&mut server.admin(), &topic).await;
    let response = server.answer(server.admin().delete_records(request).await)?;
    warn_of_losses(&readers, &response.partitions);
    let answers = response.partitions.into_iter().map(|deleted| {
        let result = format!("begins at offset {}", deleted.log_start_offset());
        Answer::new(format!("{topic}:{}", deleted.partition), &result, deleted.error)
    });
    write_answers(format, &answers.collect::<Vec<_>>())
}

/// `readers` is from before the deletion.
fn warn_of_losses(readers: &Readers, deleted: &[proto::DeletedRecords]) {
    let starts: BTreeMap<_, _> =
        deleted.iter().filter_map(|it| Some((it.partition, it.log_start_offset?))).collect();
    let losses = readers.losses(|partition| starts.get(&partition).copied());
    for (group, count) in losses.iter().take(NAMED_GROUPS_MAX) {
        let (group, records) =
            (super::group::names::shown(group), output::counted(*count, "record"));
        eprintln!("warning: The group {group} loses up to {records} that it had not read.");
    }
    if losses.len() > NAMED_GROUPS_MAX {
        let groups = output::counted(losses.len() - NAMED_GROUPS_MAX, "more group");
        eprintln!("warning: Unread records are also gone for {groups}.");
    }
    if !readers.is_complete && !starts.is_empty() {
        eprintln!("warning: Not all groups could be checked for records that they had not read.");
    }
}

async fn add_partitions(
    server: &Server,
    name: &TopicName,
    partitions: u32,
    accept_data_loss: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let topic = proto::NewPartitions {
        topic: name.to_string(),
        partition_count: partitions,
        assignments: Vec::new(),
    };
    let request = proto::CreatePartitionsRequest {
        topics: vec![topic],
        validate_only: false,
        accept_data_loss,
    };
    let response =
        server.admin().create_partitions(request).await.map_err(|status| server.failed(status))?;
    let result = format!("{partitions} partitions");
    let answers: Vec<Answer> = response
        .into_inner()
        .topics
        .into_iter()
        .map(|topic| Answer::new(topic.topic, &result, topic.error))
        .collect();
    write_answers(format, &answers)?;
    eprintln!("warning: {}", growth::KEYS_MOVE);
    let risks = growth::Risks::of(&mut server.admin(), name.as_str()).await;
    for warning in risks.warnings(super::group::names::shown) {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

/// All pages as one.
pub(crate) async fn listed(
    server: &Server,
    internal: bool,
) -> Result<(Vec<proto::TopicListing>, View), Failure> {
    let request = proto::ListTopicsRequest {
        include_internal: internal,
        page_size: PAGE,
        page_token: String::new(),
    };
    let all = server.answer(server.all_topics(request).await)?;
    Ok((all.topics, View::of(all.filtered)))
}

async fn list(server: &Server, internal: bool, format: OutputFormat) -> Result<(), Failure> {
    let (topics, view) = listed(server, internal).await?;
    server.tell_gap(view, "topics");
    let facts: Vec<_> = topics
        .iter()
        .map(|topic| {
            json!({
                "name": topic.name,
                "topic_id": topic.topic_id,
                "partitions": topic.partition_count,
                "replication_factor": topic.replication_factor,
                "internal": topic.internal,
            })
        })
        .collect();
    let rows = topics
        .into_iter()
        .map(|topic| {
            vec![
                topic.name,
                topic.partition_count.to_string(),
                topic.replication_factor.to_string(),
                topic.topic_id,
            ]
        })
        .collect();
    let heading = ["name", "partitions", "replication factor", "topic id"];
    Ok(output::write(format, &facts, &heading, rows)?)
}

/// The result for one topic in a call about several.
#[derive(Debug, Serialize)]
struct Answer {
    name: String,
    ok: bool,
    result: String,
}

impl Answer {
    fn new(
        name: String,
        done: &str,
        error: Option<thalweg_proto::common::v1::ErrorDetail>,
    ) -> Self {
        match error {
            None => Self { name, ok: true, result: done.to_owned() },
            Some(error) => Self { name, ok: false, result: Error::from_detail(error).to_string() },
        }
    }
}

/// Writes every result, and fails if any of them is an error.
fn write_answers(format: OutputFormat, answers: &[Answer]) -> Result<(), Failure> {
    let rows = answers.iter().map(|answer| vec![answer.name.clone(), answer.result.clone()]);
    output::write(format, &answers, &["name", "result"], rows.collect())?;
    match answers.iter().filter(|answer| !answer.ok).count() {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked: answers.len() }),
    }
}
