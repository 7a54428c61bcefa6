//! Takes a backup.

use std::time::Duration;

use http::StatusCode;
use maud::html;
use thalweg_doctor::coverage::Coverage;
use thalweg_proto::admin::v1::CreateBackupRequest;
use thalweg_types::access::Operation;

use super::{Confirmation, Next, Plan};
use crate::command::Command;
use crate::pages::preview::Basis;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

/// A backup waits until the newest records are uploaded.
const BACKUP_TIME_MAX: Duration = Duration::from_secs(300);

pub(super) async fn take(visit: &Visit) -> Result<Plan<'_>, Problem> {
    visit.check(Operation::Alter.on_cluster())?;
    let coverage = Coverage::of(&mut visit.gateway.admin()).await;
    let (lack, has_no_records) = (coverage.lack(), coverage.has_no_records);
    Ok(Plan {
        effect: html! {
            p { "The metadata, the offsets, the schemas and the newest records of tiered topics are copied to the bucket." }
            @if let Some(lack) = &lack { p { "The backup has " (lack) "." } }
        },
        basis: Basis::of(&lack),
        confirmation: Confirmation::Button,
        command: Command::new("backup now"),
        done: match &lack {
            Some(lack) if has_no_records => {
                format!("The metadata is saved, but the backup has {lack}.")
            }
            Some(lack) => format!("The backup is complete for the tiered topics. It has {lack}."),
            None => "The backup is complete.".to_owned(),
        },
        next: Next::Back(Route::Backups.address()),
        apply: Box::pin(async move {
            let mut admin = visit.gateway.waiting(BACKUP_TIME_MAX).admin();
            let taken = admin.create_backup(CreateBackupRequest {}).await;
            let taken = taken.map_err(Problem::of_change)?.into_inner();
            if taken.backup.is_some_and(|backup| backup.complete) {
                return Ok(());
            }
            let what = format!("the backup is incomplete, and lacks: {}", taken.gaps.join("; "));
            Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                what,
                "Remove the cause, and try again.",
            ))
        }),
    })
}
