//! Holding the session with the active controller by a stream beside the heartbeats: when this process dies the stream ends, and the
//! controller need not wait until it misses them.
//!
//! When only the connection broke, a heartbeat says so at once. A broker that reaches no controller any more must expect to be given up
//! within the time that the controller waits for it to come back, so it doubts its lease. A broker that still receives metadata need not: it
//! learns of its successor.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use thalweg_controller_client::Registered;

use super::Session;

/// How often to check for contact with a controller while the session is not held.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Until it is aborted.
pub(super) async fn hold_session(session: Session, registered: Registered) {
    let (held, is_held) = watch::channel(false);
    tokio::select! {
        never = session.controller.hold_session(registered, held) => match never {},
        () = doubt_while_alone(&session, is_held) => {}
    }
}

async fn doubt_while_alone(session: &Session, mut held: watch::Receiver<bool>) {
    let trouble = session.feed.trouble();
    let (mut was_held, mut lost_at) = (false, None);
    loop {
        let is_held = *held.borrow_and_update();
        if was_held && !is_held {
            lost_at = Some(session.hub.now());
            session.beat_now.notify_one();
        }
        // Nothing is lost before there was a stream.
        lost_at = lost_at.filter(|_| !is_held);
        was_held = is_held;
        let is_alone = trouble.borrow().is_some();
        match lost_at.filter(|_| is_alone) {
            Some(at) => session.hub.lease.doubt(at),
            None => session.hub.lease.reassure(),
        }
        tokio::select! {
            changed = held.changed() => if changed.is_err() { return },
            () = sleep(LOOK_INTERVAL), if lost_at.is_some() => {}
        }
    }
}
