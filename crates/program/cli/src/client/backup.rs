//! `thalweg bucket` and `thalweg backup`.

mod remove;
mod verify;

use std::io::Write as _;

use serde_json::{Value, json};
use thalweg_doctor::advice;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::Timestamp;

use crate::arguments::OutputFormat;
use crate::arguments::backup::{Backup, Bucket};
use crate::arguments::values::Bootstrap;
use crate::client::consume::render::time;
use crate::client::{Failure, Server, output};
use crate::pipes::Stdout;

pub(crate) async fn bucket(bootstrap: &Bootstrap, command: Bucket) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Bucket::Check { output } => check(&server, output.format).await,
        Bucket::Remove { cluster, accept_data_loss, output } => {
            let request =
                proto::RemoveFolderRequest { cluster_id: cluster.to_string(), accept_data_loss };
            remove::run(&server, request, output.format).await
        }
        Bucket::Release { holder, accept_data_loss, output } => {
            let request =
                proto::ReleaseHoldRequest { cluster_id: holder.to_string(), accept_data_loss };
            server.answer(server.admin().release_hold(request).await)?;
            let text = format!("Released the hold of cluster {holder}.");
            write(output.format, &json!({ "released": holder.to_string() }), &text)
        }
        Bucket::Adopt { source, output } => {
            let request = proto::AdoptSourceRequest { cluster_id: source.to_string() };
            server.answer(server.admin().adopt_source(request).await)?;
            let text = format!(
                "Adopted cluster {source}. Nothing is deleted: `thalweg bucket remove {source}` \
                 lists what deleting its folder would cost, and asks."
            );
            write(output.format, &json!({ "adopted": source.to_string() }), &text)
        }
    }
}

pub(crate) async fn run(bootstrap: &Bootstrap, command: Backup) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Backup::List { from, all_clusters, output } => {
            let cluster_id = from.map(|id| id.to_string()).unwrap_or_default();
            let request = proto::ListBackupsRequest { cluster_id, all_clusters };
            list(&server.answer(server.admin().list_backups(request).await)?, output.format)
        }
        Backup::Now { output } => now(&server, output.format).await,
        Backup::Verify { quick, accept_data_loss, output } => {
            let request =
                proto::VerifyBackupsRequest { quick, accept_data_loss, ..Default::default() };
            verify::run(&server, request, output.format).await
        }
    }
}

async fn check(server: &Server, format: OutputFormat) -> Result<(), Failure> {
    let checked = server.admin().check_bucket(proto::CheckBucketRequest {}).await;
    let brokers = server.answer(checked)?.brokers;
    let facts = brokers.iter().map(
        |it| json!({ "node_id": it.node_id, "url": given(&it.url), "problem": given(&it.problem) }),
    );
    let rows = brokers.iter().map(|it| {
        let result = given(&it.problem).unwrap_or("ok").to_owned();
        vec![it.node_id.to_string(), output::known(given(&it.url)), result]
    });
    let heading = ["broker", "bucket", "result"];
    output::write(format, &Vec::from_iter(facts), &heading, rows.collect())?;
    match brokers.iter().filter(|it| !it.problem.is_empty()).count() {
        _ if brokers.is_empty() => Err(Failure::Found("no broker is live".to_owned())),
        0 => Ok(()),
        failed => Err(Failure::Partly { failed, asked: brokers.len() }),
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
    let first =
        format!("Backup {} of cluster {} is {}.", backup.number, backup.cluster_id, state(&backup));
    let lines: Vec<_> = [first].into_iter().chain(gap_lines(&gaps)).collect();
    write(format, &json!({ "backup": facts(&backup), "gaps": gaps }), &lines.join("\n"))?;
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

fn given(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
