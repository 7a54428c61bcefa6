//! Finds every fault in a list of reassignments before any of them starts.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_text::ReadError;
use thalweg_types::TopicName;

use super::MOVES_PER_CALL;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::commands::cluster::write_results;

/// Largest file with moves: far more than a cluster has partitions.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Kafka's form of a list of moves. The entries are read one by one, so that a malformed one does not hide the next.
#[derive(Debug, Deserialize)]
struct MovesFile {
    partitions: Vec<Value>,
}

#[derive(Debug, Deserialize)]
#[serde(expecting = "an object with topic, partition and replicas")]
struct MoveEntry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
}

/// If entries are malformed, the failure also names those of the rest that the cluster would refuse.
pub(super) async fn read_file(
    server: &Server,
    path: &Path,
) -> Result<Vec<proto::Reassignment>, Failure> {
    let text = thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| match error {
        ReadError::Io(source) => Failure::File { path: path.display().to_string(), source },
        error => Failure::Usage(format!("{}: {error}", path.display())),
    })?;
    let file: MovesFile = serde_json::from_str(&text)
        .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    let (mut moves, mut lines) = (Vec::new(), Vec::new());
    for (index, entry) in file.partitions.into_iter().enumerate() {
        match read_entry(entry) {
            Ok(one) => moves.push(one),
            Err(why) => lines.push(format!("entry {}: {why}", index + 1)),
        }
    }
    if lines.is_empty() {
        return Ok(moves);
    }
    for fault in faults(server, &moves).await.unwrap_or_default() {
        let proto::TopicPartition { topic, partition } = fault.partition.unwrap_or_default();
        lines.extend(
            fault.error.map(|it| format!("{topic}:{partition}: {}", Error::from_detail(it))),
        );
    }
    let (path, lines) = (path.display(), lines.join("\n  "));
    Err(Failure::Usage(format!("{path} is faulty, so nothing was changed:\n  {lines}")))
}

fn read_entry(entry: Value) -> Result<proto::Reassignment, String> {
    let MoveEntry { topic, partition, replicas } =
        serde_json::from_value(entry).map_err(|error| error.to_string())?;
    let topic = TopicName::new(topic.trim()).map_err(|rule| format!("topic {topic:?}: {rule}"))?;
    if partition < 0 {
        return Err(format!("{partition} is not a partition number"));
    }
    if replicas.is_empty() {
        // The server would take an empty list of replicas as a cancellation.
        return Err(format!("{topic}:{partition} has no replicas"));
    }
    let partition = Some(proto::TopicPartition { topic: topic.to_string(), partition });
    Ok(proto::Reassignment { partition, replicas })
}

/// Writes the moves that the cluster would refuse, and fails if there are any.
pub(super) async fn refuse_if_faulty(
    server: &Server,
    format: OutputFormat,
    moves: &[proto::Reassignment],
) -> Result<(), Failure> {
    let faults = faults(server, moves).await?;
    if faults.is_empty() {
        return Ok(());
    }
    write_results(format, "", faults).map_err(|failure| match failure {
        Failure::Partly { failed, .. } => Failure::Found(format!(
            "{failed} of {} failed the check, so nothing was changed",
            moves.len()
        )),
        failure => failure,
    })
}

async fn faults(
    server: &Server,
    moves: &[proto::Reassignment],
) -> Result<Vec<proto::PartitionResult>, Failure> {
    // The controller notices a repeated partition only within one call.
    let mut seen = BTreeSet::new();
    let (first, repeated): (Vec<_>, Vec<_>) = moves
        .iter()
        .cloned()
        .partition(|one| seen.insert(one.partition.clone().map(|it| (it.topic, it.partition))));
    let mut faults = Vec::new();
    for some in first.chunks(MOVES_PER_CALL) {
        let request = proto::CheckReassignmentRequest { reassignments: some.to_vec() };
        let checked = server.answer(server.admin().check_reassignment(request).await)?;
        faults.extend(checked.results.into_iter().filter(|result| result.error.is_some()));
    }
    let twice = Error::invalid_request("the partition is listed more than once").not_applied();
    let fault = |one: proto::Reassignment| proto::PartitionResult {
        partition: one.partition,
        error: Some(twice.to_detail()),
    };
    faults.extend(repeated.into_iter().map(fault));
    Ok(faults)
}
