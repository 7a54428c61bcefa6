//! `thalweg topic list --deleted` and `thalweg topic restore`.

use serde_json::json;
use thalweg_doctor::View;
use thalweg_env::{Clock as _, SystemClock};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::{ErrorCode, Timestamp, TopicName};

use super::PAGE;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

/// All pages as one: by name, and the last deleted first.
pub(crate) async fn listed(
    server: &Server,
) -> Result<(Vec<proto::RestorableTopic>, View), Failure> {
    let request = proto::ListDeletedTopicsRequest { page_size: PAGE, page_token: String::new() };
    let all = server.answer(server.all_deleted_topics(request).await)?;
    let (mut topics, view) = (all.topics, View::of(all.filtered));
    topics.sort_by(|one, other| {
        one.name.cmp(&other.name).then(other.deleted_at_ms.cmp(&one.deleted_at_ms))
    });
    Ok((topics, view))
}

pub(super) async fn list(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let ((topics, view), now) = (listed(server).await?, SystemClock::new().now());
    server.tell_gap(view, "deleted topics");
    let fact = |topic: &proto::RestorableTopic| {
        json!({
            "name": topic.name,
            "topic_id": topic.topic_id,
            "partitions": topic.partition_count,
            "replication_factor": topic.replication_factor,
            "deleted_at_ms": topic.deleted_at_ms,
        })
    };
    let facts: Vec<_> = topics.iter().map(fact).collect();
    let row = |topic: proto::RestorableTopic| {
        let age = output::age(Some(now.ms_since(Timestamp(topic.deleted_at_ms)).max(0)));
        vec![topic.name, topic.partition_count.to_string(), format!("{age} ago"), topic.topic_id]
    };
    let heading = ["name", "partitions", "deleted", "topic id"];
    Ok(output::write(format, &facts, &heading, topics.into_iter().map(row).collect())?)
}

pub(super) async fn restore(
    server: &Server,
    request: proto::RestoreTopicRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let proto::RestoreTopicResponse { name, topic_id } =
        server.answer(server.admin().restore_topic(request).await)?;
    let partitions = match server.describe_led_topic(&name).await {
        // Restoring does not need the permission to describe.
        Err(failure) if failure.is(ErrorCode::TopicAuthorizationFailed) => {
            eprintln!(
                "thalweg: you may not describe topic {name}, so its leaders were not checked"
            );
            Vec::new()
        }
        described => described?.partitions,
    };
    let leaderless = partitions.iter().filter(|it| it.leader < 0).count();
    if leaderless > 0 {
        let count = output::counted(leaderless, "partition");
        return Err(Failure::Incomplete(format!(
            "topic {name} is back, but has {count} without a leader; see `thalweg doctor`"
        )));
    }
    let facts = json!({ "name": name, "topic_id": topic_id });
    let row = vec![name, topic_id, "restored".to_owned()];
    Ok(output::write(format, &facts, &["name", "topic id", "result"], vec![row])?)
}

/// The names of those topics that are not deleted.
pub(super) async fn names_of(server: &Server, ids: &[String]) -> Result<Vec<TopicName>, Failure> {
    let request = proto::DescribeTopicsRequest { names: Vec::new(), topic_ids: ids.to_vec() };
    let topics = server.answer(server.admin().describe_topics(request).await)?.topics;
    Ok(topics.iter().filter_map(|topic| topic.name.parse().ok()).collect())
}
