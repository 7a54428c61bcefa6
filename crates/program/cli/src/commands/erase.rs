//! `thalweg erase`.
//!
//! ```text
//!  list what it costs ─► erase the deleted topics ─► compact ─► EraseDeleted, until nothing is pending
//! ```

pub(crate) mod arguments;

use std::time::Duration;

use serde_json::json;
use thalweg_proto::admin::v1::{self as proto, Remainder};
use thalweg_types::Timestamp;
use tokio::time::{Instant, sleep};

use crate::arguments::OutputFormat;
use crate::arguments::values::{Bootstrap, Span};
use crate::client::{Failure, Server};
use crate::commands::backup;
use crate::commands::consume::render::time;
use crate::commands::topic::arguments::Selection;
use crate::commands::topic::{compact, trash};
use crate::output;
use arguments::Erase;

/// Each round takes a backup, so the pause doubles.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const TOPICS_PER_CALL: usize = 100;

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Erase) -> Result<(), Failure> {
    let (server, format) = (Server::at(bootstrap)?, arguments.output.format);
    let end = Instant::now() + arguments.timeout.0;
    let call = async |accept_data_loss| {
        server.answer(
            server.admin().erase_deleted(proto::EraseDeletedRequest { accept_data_loss }).await,
        )
    };
    let (plan, deleted) = (call(false).await?, trash::listed(&server).await?);
    if !arguments.accept_data_loss && (plan.backup_count > 0 || !deleted.is_empty()) {
        return refuse(&plan, &deleted, format);
    }
    for topics in deleted.chunks(TOPICS_PER_CALL) {
        let topic_ids = topics.iter().map(|topic| topic.topic_id.clone()).collect();
        // A topic that is refused stays in the trash, and is named as a remainder.
        let request = proto::DeleteTopicsRequest { names: Vec::new(), topic_ids, now: true };
        server.answer(server.admin().delete_topics(request).await)?;
    }
    let mut remainders = compact_all(&server, end).await?;
    let mut pause = PAUSE_MIN;
    loop {
        let left = call(true).await?.remainders;
        let Some(pending) = left.iter().find(|it| it.pending && Instant::now() + pause < end)
        else {
            remainders.extend(left);
            return report(&remainders, format);
        };
        eprintln!("thalweg: waiting for {}: {}", pending.place, pending.reason);
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

fn refuse(
    plan: &proto::EraseDeletedResponse,
    deleted: &[proto::RestorableTopic],
    format: OutputFormat,
) -> Result<(), Failure> {
    let names: Vec<_> = deleted.iter().map(|topic| topic.name.as_str()).collect();
    let mut lines = vec!["This would give up:".to_owned()];
    lines.extend(names.iter().map(|name| format!("  the deleted topic {name}")));
    if plan.backup_count > 0 {
        let (all, oldest) =
            (output::counted(plan.backup_count, "backup"), time(Timestamp(plan.oldest_began_ms)));
        lines.push(format!("  {all}, back to {oldest}; a new one is taken first"));
    }
    let facts = json!({ "deleted_topics": names, "backup_count": plan.backup_count });
    backup::write(format, &facts, &lines.join("\n"))?;
    Err(Failure::Usage(
        "nothing was erased: add --accept-data-loss to lose that permanently".to_owned(),
    ))
}

/// Returns the topics whose old values may be left.
async fn compact_all(server: &Server, end: Instant) -> Result<Vec<Remainder>, Failure> {
    let mut left = Vec::new();
    let topics = super::topic::listed(server, false).await?;
    for name in topics.iter().filter_map(|topic| topic.name.parse().ok()) {
        let timeout = Span(end.saturating_duration_since(Instant::now()));
        let selection = Selection { name, partition: None, timeout };
        if let Err(failure) = compact::if_compacted(server, &selection).await {
            let place = format!("the topic {}", selection.name);
            left.push(Remainder { place, reason: failure.to_string(), pending: false });
        }
    }
    Ok(left)
}

fn report(remainders: &[Remainder], format: OutputFormat) -> Result<(), Failure> {
    let fact = |it: &Remainder| json!({ "place": it.place, "reason": it.reason });
    let facts = json!({ "remainders": Vec::from_iter(remainders.iter().map(fact)) });
    if remainders.is_empty() {
        let text =
            "Erased. No file of a broker and no object in the bucket has the deleted values.";
        return backup::write(format, &facts, text);
    }
    let lines = remainders.iter().map(|it| format!("\n  {}: {}", it.place, it.reason));
    backup::write(
        format,
        &facts,
        &format!("Deleted values may remain here:{}", String::from_iter(lines)),
    )?;
    Err(Failure::Told)
}
