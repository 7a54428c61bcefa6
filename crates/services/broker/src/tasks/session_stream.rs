//! Keeps a session stream open to the active controller, besides the heartbeats. When this process dies the stream ends, so the controller
//! need not wait for the session timeout.
//!
//! If only the connection broke, an immediate heartbeat shows that the broker is alive. A broker that reaches no controller must expect to
//! be fenced within the return timeout, so it doubts its lease. A broker that still receives metadata need not, because it would learn of a
//! new leader.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use thalweg_controller_client::Registered;
use thalweg_replication_core::ControllerLease;

use super::ControllerSession;

/// How often to check for contact with a controller while the session is not held.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Also keeps the reserve of producer ids. Runs until it is aborted.
pub(super) async fn hold_session(session: ControllerSession, registered: Registered) {
    let (held, is_held) = watch::channel(false);
    tokio::select! {
        never = session.controller.hold_session(registered, held) => never,
        never = session.controller.keep_producer_ids((session.node_id, session.broker_epoch)) => never,
        () = doubt_while_alone(&session, is_held) => {}
    }
}

async fn doubt_while_alone(session: &ControllerSession, mut held: watch::Receiver<bool>) {
    let trouble = session.feed.trouble();
    let (mut was_held, mut lost_at) = (false, None);
    loop {
        let is_held = *held.borrow_and_update();
        if was_held && !is_held {
            lost_at = Some(session.hub.now());
            session.beat_now.notify_one();
        }
        // The session counts as lost only between the end of one stream and the start of the next.
        lost_at = lost_at.filter(|_| !is_held);
        was_held = is_held;
        let is_alone = trouble.borrow().is_some();
        match lost_at.filter(|_| is_alone) {
            Some(at) => {
                session.hub.lease.change(|rule| rule.doubt(at));
                session.pings.hurry();
            }
            None => session.hub.lease.change(ControllerLease::reassure),
        }
        tokio::select! {
            changed = held.changed() => if changed.is_err() { return },
            () = sleep(CHECK_INTERVAL), if lost_at.is_some() => {}
        }
    }
}
