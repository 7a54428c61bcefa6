//! `thalweg backup`.

pub(crate) mod arguments;
mod verify;

use std::io::Write as _;

use serde_json::{Value, json};
use thalweg_doctor::coverage::{Coverage, HOW_TO_TIER};
use thalweg_doctor::{View, advice};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::Timestamp;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::consume::render::time;
use crate::output;
use crate::pipes::Stdout;
use arguments::Backup;

pub(crate) async fn run(bootstrap: &Bootstrap, command: Backup) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Backup::List { from, all_clusters, output } => {
            let cluster_id = from.map(|id| id.to_string()).unwrap_or_default();
            let is_own = cluster_id.is_empty() && !all_clusters;
            let request = proto::ListBackupsRequest { cluster_id, all_clusters };
            let listed = server.answer(server.admin().list_backups(request).await)?;
            list(&listed, output.format)?;
            if is_own
                && !listed.backups.is_empty()
                && let Some(lack) = Coverage::of(&mut server.admin()).await.lack()
            {
                eprintln!("thalweg: new backups have {lack}");
            }
            Ok(())
        }
        Backup::Now { output } => now(&server, output.format).await,
        Backup::Verify { quick, accept_data_loss, output } => {
            let request =
                proto::VerifyBackupsRequest { quick, accept_data_loss, ..Default::default() };
            verify::run(&server, request, output.format).await
        }
    }
}

fn list(listed: &proto::ListBackupsResponse, format: OutputFormat) -> Result<(), Failure> {
    let is_namesake = |pair: &[proto::Backup]| {
        (&pair[0].cluster_id, pair[0].number) == (&pair[1].cluster_id, pair[1].number)
    };
    let has_copies = listed.backups.windows(2).any(is_namesake);
    let rows = listed.backups.iter().map(|it| {
        let time = |ms| output::known(it.problem.is_empty().then(|| time(Timestamp(ms))));
        let number = if has_copies { it.id.clone() } else { it.number.to_string() };
        let size = output::bytes(it.size_bytes);
        vec![
            it.cluster_id.clone(),
            number,
            time(it.began_ms),
            time(it.finished_ms),
            size,
            state(it),
        ]
    });
    let heading = ["cluster", "backup", "began", "finished", "size", "state"];
    let all: Vec<_> = listed.backups.iter().map(facts).collect();
    output::write(format, &all, &heading, rows.collect())?;
    if has_copies {
        eprintln!(
            "thalweg: several copies of this cluster have written backups; a restore asks which"
        );
    }
    if listed.older_count > 0 {
        eprintln!("thalweg: {} not shown", output::counted(listed.older_count, "older backup"));
    }
    Ok(())
}

async fn now(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let taken = server.admin().create_backup(proto::CreateBackupRequest {}).await;
    let proto::CreateBackupResponse { backup, gaps } = server.answer(taken)?;
    let backup = backup.unwrap_or_default();
    let coverage = Coverage::of(&mut server.admin()).await;
    let verdict = match coverage.lack() {
        Some(lack) if coverage.has_no_records => format!("has {lack}"),
        Some(lack) => format!("is {} for the tiered topics. It has {lack}", state(&backup)),
        None => format!("is {}", state(&backup)),
    };
    let first = format!("Backup {} of cluster {} {verdict}.", backup.number, backup.cluster_id);
    let lines: Vec<_> = [first].into_iter().chain(gap_lines(&gaps)).collect();
    let Coverage { untiered, view, has_no_records } = coverage;
    let untiered = view.map(|_| untiered);
    let facts = json!({ "backup": facts(&backup), "gaps": gaps, "untiered_topics": untiered, "filtered": view.map(View::is_filtered) });
    write(format, &facts, &lines.join("\n"))?;
    if has_no_records {
        return Err(Failure::Incomplete(format!(
            "only the metadata and the schemas were saved. {HOW_TO_TIER}"
        )));
    }
    let gap = match view {
        Some(view) => view.gap("topics"),
        None => Some("the topics could not be listed".to_owned()),
    };
    if let Some(gap) = gap {
        eprintln!(
            "thalweg: not all topics were checked for tiered storage, without which no backup has their records: {gap}"
        );
    }
    if backup.complete { Ok(()) } else { Err(Failure::Told) }
}

pub(super) fn gap_lines(gaps: &[String]) -> Vec<String> {
    let heading = (!gaps.is_empty()).then(|| "It lacks:".to_owned());
    let line = |gap: &String| format!("  {}", thalweg_notation::hidden::escaped(gap, &[]));
    heading.into_iter().chain(gaps.iter().map(line)).collect()
}

pub(super) fn loss_lines(heading: &str, losses: &[proto::Loss]) -> Vec<String> {
    let heading = (!losses.is_empty()).then(|| heading.to_owned());
    let line = |loss: &proto::Loss| format!("  {}, from {}", advice::lost_offsets(loss), loss.path);
    heading.into_iter().chain(losses.iter().map(line)).collect()
}

pub(super) fn loss_facts(losses: &[proto::Loss]) -> Vec<Value> {
    let facts = |loss: &proto::Loss| {
        json!({
            "topic": loss.topic,
            "partition": loss.partition,
            "start_offset": loss.start_offset,
            "end_offset": loss.end_offset,
            "path": loss.path,
        })
    };
    losses.iter().map(facts).collect()
}

pub(super) fn state(backup: &proto::Backup) -> String {
    match given(&backup.problem) {
        Some(problem) => format!("unreadable: {problem}"),
        None if backup.damaged => "damaged".to_owned(),
        None => if backup.complete { "complete" } else { "incomplete" }.to_owned(),
    }
}

pub(super) fn facts(backup: &proto::Backup) -> Value {
    let known = |ms| backup.problem.is_empty().then_some(ms);
    json!({
        "cluster_id": backup.cluster_id,
        "number": backup.number,
        "began_ms": known(backup.began_ms),
        "finished_ms": known(backup.finished_ms),
        "id": given(&backup.id),
        "complete": backup.complete,
        "damaged": backup.damaged,
        "size_bytes": backup.size_bytes,
        "problem": given(&backup.problem),
    })
}

pub(super) fn write(format: OutputFormat, facts: &Value, text: &str) -> Result<(), Failure> {
    match format {
        OutputFormat::Json => Ok(output::write_json(facts)?),
        OutputFormat::Table => Ok(writeln!(Stdout, "{text}")?),
    }
}

pub(super) fn given(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
