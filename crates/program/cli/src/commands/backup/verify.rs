//! `thalweg backup verify`.

use serde_json::json;
use thalweg_doctor::advice::FOR_LOSSES;
use thalweg_proto::admin::v1 as proto;

use super::{loss_facts, loss_lines, write};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(
    server: &Server,
    mut request: proto::VerifyBackupsRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let mut all = proto::VerifyBackupsResponse::default();
    loop {
        let page = server.answer(server.admin().verify_backups(request.clone()).await)?;
        all.problems.retain(|problem| !page.problems.contains(problem));
        all = proto::VerifyBackupsResponse {
            object_count: all.object_count + page.object_count,
            read_bytes: all.read_bytes + page.read_bytes,
            mended_count: all.mended_count + page.mended_count,
            problems: [all.problems, page.problems].concat(),
            ..page
        };
        request.page_token = std::mem::take(&mut all.next_page_token);
        if request.page_token.is_empty() {
            break;
        }
        eprintln!("thalweg: {} so far", progress(&all));
    }
    let listed = server.admin().list_backups(proto::ListBackupsRequest::default()).await;
    let newest = server.answer(listed)?.backups.pop();
    let facts = json!({
        "newest_backup": newest.as_ref().map(super::facts),
        "backup_count": all.backup_count,
        "object_count": all.object_count,
        "read_bytes": all.read_bytes,
        "mended_count": all.mended_count,
        "older_broken_count": all.older_broken_count,
        "losses": loss_facts(&all.losses),
        "dropped": loss_facts(&all.dropped),
        "problems": all.problems,
    });
    write(format, &facts, &text(&all, newest.as_ref()))?;
    match (all.losses.is_empty(), all.problems.is_empty()) {
        (false, _) => Err(Failure::Found(FOR_LOSSES.to_owned())),
        (true, false) => Err(Failure::Incomplete("not everything could be verified".to_owned())),
        (true, true) if all.dropped.is_empty() && newest.is_some_and(|it| it.damaged) => {
            Err(Failure::Told)
        }
        (true, true) => Ok(()),
    }
}

fn progress(all: &proto::VerifyBackupsResponse) -> String {
    let (objects, read) =
        (output::counted(all.object_count, "object"), output::bytes(all.read_bytes));
    format!("found {objects} and read {read}")
}

fn text(all: &proto::VerifyBackupsResponse, newest: Option<&proto::Backup>) -> String {
    let backups = output::counted(all.backup_count, "backup");
    let mut lines = vec![format!("Verified the topics and {backups}: {}.", progress(all))];
    if all.mended_count > 0 {
        lines.push(format!("Repaired {}.", output::counted(all.mended_count, "broken object")));
    }
    lines.extend(loss_lines("Dropped, so that the next backup is complete again:", &all.dropped));
    lines.extend(loss_lines("Lost, and on no replica that could be asked:", &all.losses));
    if all.older_broken_count > 0 {
        lines.push("Some older backups are damaged; `thalweg backup list` shows which.".to_owned());
    }
    lines.extend(all.problems.iter().map(|problem| format!("Problem: {problem}")));
    if let Some(newest) = newest.filter(|it| !it.complete) {
        lines.push(format!(
            "The newest backup is {}. `thalweg backup now` takes another, and says what it lacks.",
            super::state(newest)
        ));
    }
    if newest.is_none() {
        lines.push("There is no backup yet. `thalweg backup now` takes one.".to_owned());
    }
    if lines.len() == 1 {
        lines.push("Nothing is missing.".to_owned());
    }
    lines.join("\n")
}
