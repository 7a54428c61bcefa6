//! Makes a session void at its logout, and a form at its first use.
//!
//! The controller commits both to the metadata. So they hold at every gateway and after a restart, and of two requests with the same form
//! only one wins. Before [`PASS_LEVEL`] the metadata cannot hold them.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use thalweg_metadata_core::access::{Pass, PassHolder, PassKind, SecurityChange};
use thalweg_metadata_core::{PASS_LEVEL, THALWEG_VERSION};
use thalweg_rpc::Error;
use thalweg_types::{LogIndex, Timestamp};
use tokio::time::{sleep, timeout};

use crate::identity::Credential;
use crate::problem::Problem;
use crate::visit::Visit;
use crate::{Shared, cookies};

pub(crate) const FORM_FIELD: &str = "pass";

/// An older form is shown again with its values.
const FORM_MS: i64 = 24 * 3_600_000;

/// No honest pass ends later. One that does would stay in the metadata, and could make all of its holder's later passes void.
const AHEAD_MS_MAX: i64 = FORM_MS + 600_000;

/// Long enough for the election of another controller.
const CONTROLLER_WAIT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The value of [`FORM_FIELD`] for a new form.
pub(crate) fn of_new_form(visit: &Visit) -> String {
    format!("{}.{}", visit.now_ms().saturating_add(FORM_MS), u64::from_be_bytes(cookies::random()))
}

/// Succeeds at most once for each form.
pub(crate) async fn use_form(visit: &Visit) -> Result<(), Problem> {
    let pass = visit.text(FORM_FIELD).split_once('.').and_then(|(end, number)| {
        Some(Pass { end: Timestamp(end.parse().ok()?), number: number.parse().ok()? })
    });
    let Some(pass) = pass.filter(|pass| is_current(visit, *pass)) else {
        let advice = "Check its values, and send it again.";
        let what = "nothing was changed, because the form is too old";
        return Err(Problem::new(StatusCode::CONFLICT, what, advice));
    };
    if !has_level(visit) {
        return Ok(());
    }
    match make_void(visit, PassKind::Form, pass).await {
        Ok((_, true)) => Ok(()),
        Ok((_, false)) => Err(Problem::new(
            StatusCode::CONFLICT,
            "nothing was changed this time, because the form was already sent",
            "Check what it did the first time before you send it again.",
        )),
        Err(problem) => {
            Err(Problem { what: format!("nothing was changed: {}", problem.what), ..problem })
        }
    }
}

/// Ends the visit's session everywhere. An error tells the user where the session goes on.
pub(crate) async fn end_session(visit: &Visit) -> Result<(), String> {
    const ONLY_HERE: &str = "You are logged out only in this browser";
    let Some(pass) = session(visit).filter(|pass| is_current(visit, *pass)) else { return Ok(()) };
    if !has_level(visit) {
        return Err(format!("{ONLY_HERE}, because the cluster's upgrade is not finished."));
    }
    // The browser forgets the session in any case, so only this task can try again.
    let permit = Arc::clone(&visit.shared.logouts).try_acquire_owned().ok();
    let (visit, is_kept_up) = (visit.clone(), permit.is_some());
    let ending = tokio::spawn(async move {
        loop {
            let problem = match make_void(&visit, PassKind::Session, pass).await {
                Ok((index, _)) => {
                    let _ = visit.shared.parts.feed.wait_for(index).await;
                    return Ok(());
                }
                Err(problem) => problem,
            };
            if permit.is_none() || !problem.status.is_server_error() || !is_current(&visit, pass) {
                return Err(problem);
            }
            tokio::select! {
                () = sleep(RETRY_PAUSE) => {}
                () = visit.shared.stopped() => return Err(problem),
            }
        }
    });
    match timeout(CONTROLLER_WAIT, ending).await {
        Ok(Ok(ended)) => ended.map_err(|problem| format!("{ONLY_HERE}: {}.", problem.what)),
        Err(_) if is_kept_up => Err(format!("{ONLY_HERE} until a controller answers.")),
        _ => Err(format!("{ONLY_HERE}, because no controller answers.")),
    }
}

pub(crate) fn is_session_void(shared: &Shared, principal: &str, end: Timestamp) -> bool {
    let holder = PassHolder { kind: PassKind::Session, principal: principal.to_owned() };
    shared.parts.feed.with_image(|image| image.is_void(&holder, of_session(end)))
}

/// Whether the session has been ended since the request came.
pub(crate) fn is_logged_out(visit: &Visit) -> bool {
    let principal = &visit.caller.identity.principal;
    session(visit).is_some_and(|pass| is_session_void(&visit.shared, principal, pass.end))
}

/// Returns once [`is_logged_out`] holds, or the node stops.
pub(crate) async fn logged_out(visit: Visit) {
    let mut metadata = visit.shared.parts.feed.changed();
    while !is_logged_out(&visit) && metadata.changed().await.is_ok() {}
}

fn session(visit: &Visit) -> Option<Pass> {
    match visit.credential {
        Credential::Session(end) => Some(of_session(end)),
        _ => None,
    }
}

/// A session is known by its user and its end, so the sessions of release 0.6.0 can be ended too.
fn of_session(end: Timestamp) -> Pass {
    Pass { end, number: 0 }
}

fn is_current(visit: &Visit, pass: Pass) -> bool {
    (1..=AHEAD_MS_MAX).contains(&pass.end.ms_since(Timestamp(visit.now_ms())))
}

pub(crate) fn has_level(visit: &Visit) -> bool {
    visit.shared.parts.feed.with_image(|image| image.feature_level(THALWEG_VERSION) >= PASS_LEVEL)
}

/// Returns where the metadata has it, and whether the pass was valid until now.
async fn make_void(visit: &Visit, kind: PassKind, pass: Pass) -> Result<(LogIndex, bool), Problem> {
    let holder = PassHolder { kind, principal: visit.caller.identity.principal.to_string() };
    let changes = vec![SecurityChange::VoidPass(holder, pass)];
    let call = visit.shared.parts.controller.alter_security(&visit.caller, changes);
    let answer = timeout(CONTROLLER_WAIT, Box::pin(call))
        .await
        .map_err(|_| Error::timed_out(CONTROLLER_WAIT))??;
    Ok((answer.index, Problem::first(answer.items)??.is_changed))
}
