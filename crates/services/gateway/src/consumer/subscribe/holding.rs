//! Ties a member to this gateway's registration with the controllers (G6).
//!
//! Coordinators give the member's partitions away soon after that registration ends, so the stream ends with it. Records are sent only
//! while that cannot have happened unnoticed: under the registration's lease, or shortly after a heartbeat of the member. The second
//! way keeps records flowing while the controllers hold an election.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_controller_client::{NodeSession, Standing};
use thalweg_env::{OsRandom, Random as _};
use thalweg_rpc::Error;
use thalweg_types::{Claim, ErrorCode, HOLDER_SILENCE_MS, Holder, MemberId, Uuid};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Shorter than the time that the coordinator guarantees, to allow for clock drift.
const HEARTBEAT_TRUSTED: Duration = Duration::from_millis(HOLDER_SILENCE_MS / 4 * 3);

/// Shared by a stream's session and its membership.
#[derive(Debug)]
pub(super) struct Holding {
    /// `None` in a gateway that is no node of a cluster: its members live by their sessions alone.
    registration: Option<(Arc<NodeSession>, Holder)>,
    confirmed_until: Mutex<Instant>,
    heartbeat_wanted: Notify,
}

impl Holding {
    pub(super) fn begin(session: Option<&Arc<NodeSession>>) -> Result<Arc<Self>, Error> {
        let registration = session.map(|session| {
            let holder = holder(&session.standing().borrow()).ok_or_else(unregistered)?;
            Ok::<_, Error>((Arc::clone(session), holder))
        });
        Ok(Arc::new(Self {
            registration: registration.transpose()?,
            confirmed_until: Mutex::new(Instant::now()),
            heartbeat_wanted: Notify::new(),
        }))
    }

    /// A new member id, and the member whose place it takes.
    pub(super) fn claim(&self, resumes: Option<MemberId>) -> Claim {
        let unique = Uuid::from_random_bits(OsRandom.next_u128());
        let member = match &self.registration {
            Some((_, holder)) => holder.member_id(unique),
            None => unique.to_string().into(),
        };
        Claim { member, resumes }
    }

    /// Whether records may be sent now. If not, the membership is asked for a heartbeat.
    pub(super) fn may_send(&self) -> bool {
        let Some((session, own)) = &self.registration else { return true };
        // In this order: a later registration brings a new lease.
        let has_lease = session.has_lease() && holder(&session.standing().borrow()) == Some(*own);
        let may_send = has_lease || Instant::now() < *self.confirmed_until.lock();
        if !may_send {
            self.want_heartbeat();
        }
        may_send
    }

    pub(super) fn want_heartbeat(&self) {
        self.heartbeat_wanted.notify_one();
    }

    pub(super) async fn heartbeat_wanted(&self) {
        self.heartbeat_wanted.notified().await;
    }

    /// The coordinator has accepted a heartbeat that was sent at this time.
    pub(super) fn confirm(&self, sent_at: Instant) {
        *self.confirmed_until.lock() = sent_at + HEARTBEAT_TRUSTED;
    }

    /// Resolves when the registration has ended.
    pub(super) async fn ended(&self) -> Error {
        let Some((session, own)) = &self.registration else { return std::future::pending().await };
        // A session that is dropped has ended too.
        let _ = session.standing().wait_for(|now| holder(now) != Some(*own)).await;
        unregistered()
    }
}

fn holder(standing: &Standing) -> Option<Holder> {
    match standing {
        Standing::Held(held) => Some(Holder { node: held.node_id, epoch: held.broker_epoch }),
        _ => None,
    }
}

fn unregistered() -> Error {
    let message = "this gateway's session with the controllers has ended; subscribe again";
    Error { retriable: true, ..Error::new(ErrorCode::BrokerNotAvailable, message).not_applied() }
}
