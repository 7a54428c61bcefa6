//! Share groups: the guide's commands and workers, bad input over gRPC, Kafka's tools, and order through kills.

mod calls;
mod chaos;
mod commands;
mod counts;
mod due;
mod guide;
mod kills;
mod outcomes;
mod safety;
mod streams;

use thalweg_testkit::{Operator, finish};

const FEW_PARTITIONS: [(&str, &str); 2] =
    [("broker.offsets_topic_partitions", "1"), ("broker.transactions_topic_partitions", "1")];
const TAKES_LETTERS: &str = "--config errors.deadletterqueue.group.enable=true";
const NO_BACKOFF: &str = "thalweg.share.retry.backoff.ms=0";
/// With this, a queue's first worker creates no dead-letter topic.
const NO_LETTERS: &str = "errors.deadletterqueue.topic.name=";

/// Lines of `KEY:VALUE`.
fn produce(
    to: &impl Operator,
    topic: &str,
    lines: impl IntoIterator<Item = impl std::fmt::Display>,
) {
    let input: String = lines.into_iter().map(|line| format!("{line}\n")).collect();
    finish(&mut to.command_of(&format!("produce {topic} --key-separator :")), input.as_bytes())
        .expect_success();
}

/// The group begins at the earliest record, unless `configs` say otherwise. They are separated by blanks.
fn configure(at: &impl Operator, group: &str, configs: &str) {
    let start = "share.auto.offset.reset=";
    let start = if configs.contains(start) { String::new() } else { format!("{start}earliest") };
    at.ok(&format!("config set group {group} {start} {configs}"));
}

/// `None` while it cannot be told.
fn lag(at: &impl Operator, group: &str) -> Option<i64> {
    let finished = finish(&mut at.command_of(&format!("group lag {group} --output json")), b"");
    let groups: serde_json::Value =
        serde_json::from_slice(&finished.stdout).ok().filter(|_| finished.status.success())?;
    groups[0]["partitions"]
        .as_array()?
        .iter()
        .map(|partition| partition["lag_records"].as_i64())
        .sum()
}
