//! `thalweg cluster recover`: shows what a recovery would do, or starts it.

use std::io::Write as _;

use serde_json::{Value, json};
use thalweg_proto::admin::v1 as proto;

use super::arguments::Recover;
use super::ids;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;
use crate::output::counted;
use crate::pipes::Stdout;

pub(super) async fn run(server: &Server, arguments: Recover) -> Result<(), Failure> {
    let Recover { execute, without, accept_data_loss, output } = arguments;
    let request = proto::RecoverRequest { execute, without, accept_data_loss };
    let response = server.answer(server.admin().recover(request).await)?;
    let recovery = response.recovery;
    if output.format == OutputFormat::Json {
        let executed = execute && recovery.is_some();
        let facts = json!({ "executed": executed, "recovery": recovery.as_ref().map(facts) });
        return Ok(output::write_json(&facts)?);
    }
    let text = match &recovery {
        Some(recovery) => told(recovery, execute),
        None => {
            "Nothing to recover: no waiting broker has later metadata than the controllers.".into()
        }
    };
    Ok(writeln!(Stdout, "{text}")?)
}

fn told(recovery: &proto::Recovery, is_done: bool) -> String {
    let proto::Recovery { source, brokers, topics_restored, topics_removed, doubtful, .. } =
        recovery;
    let complete =
        recovery.partition_count - doubtful.iter().filter(|it| !it.complete).count() as u64;
    let mut lines = vec![
        format!("metadata from:     broker {source}"),
        format!("brokers:           {}", ids(brokers)),
        format!("topics taken back: {}", output::listed(topics_restored)),
        format!("topics removed:    {}", output::listed(topics_removed)),
        format!("settings changed:  {}", recovery.settings_changed),
        format!(
            "complete:          {complete} of {}",
            counted(recovery.partition_count, "partition")
        ),
    ];
    if !doubtful.is_empty() {
        let heading = ["topic", "partition", "goes on from", "moved aside"];
        lines.extend([String::new(), output::table(&heading, doubtful.iter().map(row).collect())]);
    }
    lines.push(String::new());
    if !recovery.displaced.is_empty() {
        let nodes = ids(&recovery.displaced);
        lines.push(format!("Nodes {nodes} have the ids of brokers. They exit; start them again."));
    }
    let moves_records = doubtful.iter().any(|it| !it.moved_aside.is_empty());
    lines.push(String::from(match (is_done, moves_records) {
        (true, _) => "Recovered the metadata. The brokers start now, and `thalweg cluster wait` returns when they serve.",
        (false, false) => "Nothing was changed. Add --execute to recover.",
        (false, true) => {
            "Nothing was changed. Add --execute --accept-data-loss to recover. The logs that are \
             moved aside stay on their disks, but records that only they have leave their topics."
        }
    }));
    lines.join("\n")
}

fn row(outcome: &proto::RecoveredPartition) -> Vec<String> {
    let proto::TopicPartition { topic, partition } = outcome.partition.clone().unwrap_or_default();
    let log = |log: &proto::LogEnd| format!("broker {} (ends at {})", log.node_id, log.log_end);
    let leader = match (&outcome.leader, outcome.complete) {
        (Some(leader), true) => log(leader),
        (Some(leader), false) => format!("{}, may lack records", log(leader)),
        (None, _) => "no intact log: stays without a leader".to_owned(),
    };
    let aside: Vec<_> = outcome.moved_aside.iter().map(log).collect();
    vec![topic, partition.to_string(), leader, output::listed(&aside)]
}

fn facts(recovery: &proto::Recovery) -> Value {
    let log = |log: &proto::LogEnd| json!({ "node_id": log.node_id, "log_end": log.log_end });
    let partition = |outcome: &proto::RecoveredPartition| {
        let name = outcome.partition.clone().unwrap_or_default();
        json!({
            "topic": name.topic,
            "partition": name.partition,
            "leader": outcome.leader.as_ref().map(log),
            "complete": outcome.complete,
            "moved_aside": outcome.moved_aside.iter().map(log).collect::<Vec<_>>(),
        })
    };
    json!({
        "source": recovery.source,
        "brokers": recovery.brokers,
        "topics_restored": recovery.topics_restored,
        "topics_removed": recovery.topics_removed,
        "settings_changed": recovery.settings_changed,
        "partition_count": recovery.partition_count,
        "doubtful": recovery.doubtful.iter().map(partition).collect::<Vec<_>>(),
        "displaced": recovery.displaced,
    })
}
