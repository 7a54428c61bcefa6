//! `thalweg topic describe`: replicas and configs from the metadata, offsets and sizes from the brokers.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{ListOffsetsRequest, OffsetQuery, OffsetSpec};
use thalweg_rpc::Error;
use thalweg_types::TopicName;
use tokio::time::timeout;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

/// A topic must be described even if it has problems, so details that brokers do not report in time are left out.
const BROKERS_WAIT_MAX: Duration = Duration::from_secs(3);

/// The server's limit.
const QUERIES_PER_CALL: usize = 10_000;

const HEADING: [&str; 7] =
    ["topic", "partition", "leader", "leader epoch", "replicas", "in sync", "configs"];
const WIDE_HEADING: [&str; 10] = [
    "topic",
    "partition",
    "leader",
    "epoch",
    "replicas",
    "in sync",
    "start",
    "end",
    "size",
    "configs",
];

type ByPartition<T> = BTreeMap<(String, i32), T>;

/// What the brokers tell.
struct Logs {
    starts: ByPartition<i64>,
    ends: ByPartition<i64>,
    sizes: ByPartition<u64>,
}

pub(super) async fn run(
    server: &Server,
    names: &[TopicName],
    is_wide: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::DescribeTopicsRequest {
        names: names.iter().map(ToString::to_string).collect(),
        topic_ids: Vec::new(),
    };
    let response = server.answer(server.admin().describe_topics(request).await)?;
    let topics = response.topics;
    let asked = topics.len();
    let mut known = Vec::new();
    for mut topic in topics {
        match topic.error.take() {
            Some(error) => {
                eprintln!("thalweg: topic {}: {}", topic.name, Error::from_detail(error));
            }
            None => known.push(topic),
        }
    }
    let logs = Logs::of(server, &known).await;
    let facts: Vec<_> = known.iter().map(|topic| description_facts(topic, &logs)).collect();
    // Scripts read the columns by position, so a pipe gets those of the logs only on request.
    let shown = (is_wide || io::stdout().is_terminal()).then_some(&logs);
    let rows = known.iter().flat_map(|topic| description_rows(topic, shown)).collect();
    let heading: &[&str] = if shown.is_some() { &WIDE_HEADING } else { &HEADING };
    if !known.is_empty() {
        output::write(format, &facts, heading, rows)?;
        if shown.is_none() && format == OutputFormat::Table && io::stderr().is_terminal() {
            eprintln!("thalweg: in a pipe, offsets and sizes are shown only with --wide");
        }
    }
    match asked - known.len() {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked }),
    }
}

fn description_facts(topic: &proto::TopicDescription, logs: &Logs) -> serde_json::Value {
    let partitions: Vec<_> = topic
        .partitions
        .iter()
        .map(|partition| {
            let name = (topic.name.clone(), partition.partition);
            json!({
                "partition": partition.partition,
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "partition_epoch": partition.partition_epoch,
                "replicas": partition.replicas,
                "adding_replicas": partition.adding_replicas,
                "removing_replicas": partition.removing_replicas,
                "in_sync_replicas": partition.in_sync_replicas,
                "eligible_leader_replicas": partition.eligible_leader_replicas,
                "start_offset": logs.starts.get(&name),
                "end_offset": logs.ends.get(&name),
                "size_bytes": logs.sizes.get(&name),
                "archive_end_offset": partition.archive.map(|it| it.end_offset),
                "archive_size_bytes": partition.archive.map(|it| it.size_bytes),
            })
        })
        .collect();
    let configs: serde_json::Map<_, _> =
        topic.configs.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
    json!({
        "name": topic.name,
        "topic_id": topic.topic_id,
        "internal": topic.internal,
        "partitions": partitions,
        "configs": configs,
    })
}

/// One row for each partition; the configs stand in the first one.
fn description_rows(topic: &proto::TopicDescription, logs: Option<&Logs>) -> Vec<Vec<String>> {
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let mut configs: Vec<_> =
        topic.configs.iter().map(|(name, value)| format!("{name}={value}")).collect();
    configs.sort_unstable();
    topic
        .partitions
        .iter()
        .enumerate()
        .map(|(row, partition)| {
            let name = (topic.name.clone(), partition.partition);
            let mut cells = vec![
                topic.name.clone(),
                partition.partition.to_string(),
                if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() },
                partition.leader_epoch.to_string(),
                ids(&partition.replicas),
                ids(&partition.in_sync_replicas),
            ];
            if let Some(logs) = logs {
                let size = |bytes| output::bytes(bytes).replace(' ', "");
                let mut sizes = output::known(logs.sizes.get(&name).copied().map(size));
                sizes.extend(
                    partition.archive.map(|it| {
                        format!(", archived {} to {}", size(it.size_bytes), it.end_offset)
                    }),
                );
                cells.extend([
                    output::known(logs.starts.get(&name)),
                    output::known(logs.ends.get(&name)),
                    sizes,
                ]);
            }
            cells.push(if row == 0 { configs.join(" ") } else { String::new() });
            cells
        })
        .collect()
}

impl Logs {
    async fn of(server: &Server, topics: &[proto::TopicDescription]) -> Self {
        let (starts, ends, sizes) = tokio::join!(
            offsets(server, topics, OffsetSpec::Earliest),
            offsets(server, topics, OffsetSpec::Latest),
            timeout(BROKERS_WAIT_MAX, server.partition_sizes()),
        );
        Self { starts, ends, sizes: sizes.ok().and_then(Result::ok).unwrap_or_default() }
    }
}

/// Asks each leader separately, so that an unresponsive leader does not hide the offsets of the others.
async fn offsets(
    server: &Server,
    topics: &[proto::TopicDescription],
    spec: OffsetSpec,
) -> ByPartition<i64> {
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for topic in topics {
        for one in topic.partitions.iter().filter(|one| one.leader >= 0) {
            let query = OffsetQuery {
                topic: topic.name.clone(),
                partition: one.partition,
                spec: spec.into(),
                timestamp_ms: 0,
                ..Default::default()
            };
            by_leader.entry(one.leader).or_default().push(query);
        }
    }
    let ask = async |queries: &[OffsetQuery]| {
        let isolation_level = IsolationLevel::ReadUncommitted.into();
        let request = ListOffsetsRequest { queries: queries.to_vec(), isolation_level };
        let mut client = server.consumer();
        Some(
            timeout(BROKERS_WAIT_MAX, client.list_offsets(request))
                .await
                .ok()?
                .ok()?
                .into_inner()
                .offsets,
        )
    };
    let calls = by_leader.values().flat_map(|queries| queries.chunks(QUERIES_PER_CALL));
    let listed = join_all(calls.map(&ask)).await.into_iter().flatten().flatten();
    listed.filter_map(|one| Some(((one.topic, one.partition), one.offset?))).collect()
}
