//! `thalweg bucket remove`.

use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use thalweg_types::Timestamp;

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::commands::backup::{facts, write};
use crate::commands::consume::render::time;
use crate::output;

pub(super) async fn run(
    server: &Server,
    request: proto::RemoveFolderRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let cluster = request.cluster_id.clone();
    let folder = server.answer(server.admin().remove_folder(request).await)?;
    let verb = if folder.removed { "Deleted" } else { "This would delete" };
    let mut lines = vec![
        format!("{verb} the folder of cluster {cluster}:"),
        format!(
            "  {} with {}",
            output::counted(folder.object_count, "object"),
            output::bytes(folder.size_bytes)
        ),
    ];
    if let Some(newest) = &folder.newest_backup {
        let (all, began) =
            (output::counted(folder.backup_count, "backup"), time(Timestamp(newest.began_ms)));
        lines.push(format!("  {all}; the newest, {}, began at {began}", newest.number));
    }
    if folder.own_backup_count > 0 {
        let own = output::counted(folder.own_backup_count, "older backup");
        lines.push(format!("  {own} of this cluster, whose records are in that folder"));
    }
    lines.extend(folder.warnings.iter().filter(|_| !folder.removed).cloned());
    let all = json!({
        "cluster_id": cluster,
        "removed": folder.removed,
        "object_count": folder.object_count,
        "size_bytes": folder.size_bytes,
        "backup_count": folder.backup_count,
        "newest_backup": folder.newest_backup.as_ref().map(facts),
        "own_backup_count": folder.own_backup_count,
        "warnings": folder.warnings,
    });
    write(format, &all, &lines.join("\n"))?;
    let refusal = "nothing was deleted: add --accept-data-loss to lose all of that permanently";
    if folder.removed { Ok(()) } else { Err(Failure::Usage(refusal.to_owned())) }
}
