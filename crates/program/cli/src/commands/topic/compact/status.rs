//! `thalweg topic compact --status`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_proto::admin::v1::{CompactionState, CompactionStatus, ReplicaStatus};
use thalweg_proto::compaction::{has_failed, is_off, state_name};

use crate::arguments::OutputFormat;
use crate::client::Failure;
use crate::commands::topic::advice;
use crate::output;

/// Fails only if the status of a replica is unknown.
pub(super) fn write(format: OutputFormat, statuses: &[ReplicaStatus]) -> Result<(), Failure> {
    let facts: Vec<_> = statuses.iter().map(facts).collect();
    let heading = ["partition", "broker", "size", "dirty", "oldest dirty", "last round", "state"];
    output::write(format, &facts, &heading, statuses.iter().map(row).collect())?;
    let hint = |status: &ReplicaStatus| {
        let state = status.compaction.as_ref()?.state();
        advice::for_compaction(state, &status.topic).filter(|_| has_failed(state) || is_off(state))
    };
    for hint in statuses.iter().filter_map(hint).collect::<BTreeSet<_>>() {
        eprintln!("compaction has stopped; {hint}");
    }
    match statuses.iter().filter(|status| status.error.is_some()).count() {
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked: statuses.len() }),
    }
}

fn facts(status: &ReplicaStatus) -> Value {
    let compaction = status.compaction.as_ref();
    let last_round = compaction.and_then(|it| it.last_round).map(|round| {
        json!({
            "age_ms": round.age_ms,
            "duration_ms": round.duration_ms,
            "bytes_before": round.bytes_before,
            "bytes_after": round.bytes_after,
            "keyless_records": round.keyless_records,
        })
    });
    json!({
        "topic": status.topic,
        "partition": status.partition,
        "node_id": status.node_id,
        "error": status.error.as_ref().map(|error| &error.message),
        "size_bytes": status.error.is_none().then_some(status.size_bytes),
        "state": compaction.map(|it| state_name(it.state())),
        "reason": compaction.map(|it| &it.reason),
        "round_progress": compaction.map(|it| it.round_progress),
        "dirty_start_offset": compaction.map(|it| it.dirty_start_offset),
        "dirty_bytes": compaction.map(|it| it.dirty_bytes),
        "dirty_ratio": compaction.map(|it| it.dirty_ratio),
        "oldest_dirty_age_ms": compaction.and_then(|it| it.oldest_dirty_age_ms),
        "last_round": last_round,
    })
}

fn row(status: &ReplicaStatus) -> Vec<String> {
    let compaction = status.compaction.as_ref();
    let last_round = compaction.and_then(|it| it.last_round).map(|round| {
        let [before, after] = [round.bytes_before, round.bytes_after].map(output::bytes);
        format!("{} ago, {before} -> {after}", output::age(Some(round.age_ms)))
    });
    let error = status.error.as_ref().map(|error| error.message.clone());
    vec![
        status.partition.to_string(),
        status.node_id.to_string(),
        output::known(error.is_none().then(|| output::bytes(status.size_bytes))),
        output::known(compaction.map(|it| output::percent(it.dirty_ratio))),
        output::age(compaction.and_then(|it| it.oldest_dirty_age_ms)),
        output::known(last_round),
        output::known(compaction.map(state).or(error)),
    ]
}

fn state(compaction: &CompactionStatus) -> String {
    let mut parts = vec![compaction.reason.clone()];
    if compaction.state() == CompactionState::Running {
        parts.push(output::percent(compaction.round_progress));
    }
    if let Some(round) = compaction.last_round.filter(|round| round.keyless_records > 0) {
        parts.push(format!(
            "keeps {} without a key",
            output::counted(round.keyless_records, "record")
        ));
    }
    parts.join(", ")
}
