//! `thalweg cluster restore`: shows what a backup holds, or fills this cluster from it.

use serde_json::{Value, json};
use thalweg_notation::hidden::escaped;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_types::{ErrorCode, Timestamp};

use super::arguments::Restore;
use crate::client::{Failure, Server};
use crate::commands::backup;
use crate::commands::consume::render::time;
use crate::output;

pub(super) async fn run(server: &Server, arguments: Restore) -> Result<(), Failure> {
    let Restore { from, at, backup: named, execute, accept_data_loss, output } = arguments;
    let choice = at.map(|at| Choice::AtMs(at.0.0)).or(named);
    let request = proto::RestoreClusterRequest {
        cluster_id: from.to_string(),
        choice,
        execute,
        accept_data_loss,
    };
    let mut answer = server.answer(server.admin().restore_cluster(request).await);
    if let Err(Failure::Refused { error, .. }) = &mut answer
        && error.code == ErrorCode::CorruptMessage
    {
        error.message += "; --backup takes another, and `thalweg backup list` shows them";
    }
    let plan = answer?;
    backup::write(output.format, &facts(&plan), &text(&plan))
}

fn text(plan: &proto::RestoreClusterResponse) -> String {
    let chosen = plan.backup.clone().unwrap_or_default();
    let (number, source) = (chosen.number, &chosen.cluster_id);
    let mut lines = vec![
        format!("backup:  {number} of cluster {source}, {}", backup::state(&chosen)),
        format!("began:   {}", time(Timestamp(chosen.began_ms))),
        format!("groups:  {}", plan.group_count),
        format!("schemas: {}", plan.schema_count),
        format!("users:   {}", plan.user_count),
        format!("ACLs:    {}", plan.rule_count),
        String::new(),
    ];
    if !plan.topics.is_empty() {
        let heading = ["topic", "partitions", "offsets", "size", "comes back"];
        lines.extend([output::table(&heading, plan.topics.iter().map(row).collect()), "".into()]);
    }
    lines.extend(backup::gap_lines(&plan.gaps));
    lines.extend(backup::loss_lines(
        "The bucket has lost these, so they are left out:",
        &plan.losses,
    ));
    lines.extend(plan.warnings.iter().map(|warning| escaped(warning, &[]).to_string()));
    if !plan.kept_users.is_empty() {
        let users = escaped(&plan.kept_users.join(", "), &[]);
        lines.push(format!("These users keep the passwords that they have here: {users}."));
    }
    if plan.rules_unenforced {
        lines.push(
            "The source enforced its ACLs, and this cluster does not: every client may do \
             everything until you run `thalweg acl mode on`."
                .to_owned(),
        );
    }
    lines.push(match plan.finished {
        true => format!(
            "Restored. The records are now copied from the folder of cluster {source}, which stays \
             as it is. `thalweg backup verify` reads them all, and finds any that are damaged."
        ),
false if !plan.losses.is_empty() => format!(
"Nothing was changed. Add --execute --accept-data-loss to restore without them. An older \
             backup may be whole: see `thalweg backup list --from {source}`, and --backup."
),
        false => "Nothing was changed. Add --execute to restore.".to_owned(),
    });
    lines.join("\n")
}

fn row(topic: &proto::RestoredTopic) -> Vec<String> {
    let how = if topic.archived { "with its remote log" } else { "empty: it is not tiered" };
    vec![
        topic.name.clone(),
        topic.partition_count.to_string(),
        topic.offset_count.to_string(),
        output::bytes(topic.size_bytes),
        how.to_owned(),
    ]
}

fn facts(plan: &proto::RestoreClusterResponse) -> Value {
    let topic = |topic: &proto::RestoredTopic| {
        json!({
            "name": topic.name,
            "partition_count": topic.partition_count,
            "archived": topic.archived,
            "offset_count": topic.offset_count,
            "size_bytes": topic.size_bytes,
        })
    };
    json!({
        "finished": plan.finished,
        "backup": plan.backup.as_ref().map(backup::facts),
        "gaps": plan.gaps,
        "losses": backup::loss_facts(&plan.losses),
        "warnings": plan.warnings,
        "topics": plan.topics.iter().map(topic).collect::<Vec<_>>(),
        "group_count": plan.group_count,
        "schema_count": plan.schema_count,
        "user_count": plan.user_count,
        "rule_count": plan.rule_count,
        "kept_users": plan.kept_users,
        "rules_unenforced": plan.rules_unenforced,
    })
}
