//! The session's end of a group membership, by either protocol.
//!
//! The member runs in a task of its own ([`Driver`]), so that a client that reads slowly does not drop out of its group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::Pattern;
use thalweg_client_core::membership::Terms;
use thalweg_routes::ClientRef;
use thalweg_rpc::Error;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::driver::Driver;
use super::holding::Holding;
use crate::convert::Name;
use crate::groups::offsets::Member;
use crate::shared::Shared;

/// The epoch of a member that is not in its group.
pub(super) const JOINS: i32 = 0;

pub(super) const LEAVE_WAIT_MAX: Duration = Duration::from_secs(3);

/// How long a member that is handed over keeps its place for its client.
const RESUME_WAIT: Duration = Duration::from_secs(3);

/// Capacity of the channel of changes. When it is full, the driver waits until the session has handled earlier ones.
const CHANGES_AHEAD_MAX: usize = 4;

/// How the member enters its group.
#[derive(Debug, Clone)]
pub(super) struct Joining {
    pub(super) terms: Terms,
    pub(super) client: ClientRef,
    pub(super) holding: Arc<Holding>,
    /// The client's pattern as it was written, for the coordinator of the consumer protocol. Empty for none.
    pub(super) regex: String,
    /// The same for the classic protocol, in which the member finds the topics.
    pub(super) pattern: Option<Pattern>,
}

/// A change of the membership that the session must act on.
#[derive(Debug)]
pub(super) enum Change {
    /// The member has joined the group.
    Joined,
    /// Read these from now on.
    Assigned(BTreeSet<Name>),
    /// Give up these partitions, then confirm with this number.
    Revoke(u64, BTreeSet<Name>),
    /// All partitions are lost, and their offsets must not be committed. Later commits use this identity.
    Lost(watch::Receiver<Member>),
    /// The membership has ended with an error.
    Failed(Error),
}

/// The session's handle on a membership. Dropping it makes the member leave.
pub(super) struct Membership {
    pub(super) changes: mpsc::Receiver<Change>,
    /// Confirms that the revocation with this number is complete.
    pub(super) given_up: mpsc::UnboundedSender<u64>,
    /// The identity that offsets are committed with, until the next `Change::Lost`.
    pub(super) member: watch::Receiver<Member>,
    /// Ends the heartbeats. The member leaves after the delay that is sent, or at once if this is dropped.
    leave: mpsc::Sender<Duration>,
    task: tokio::task::JoinHandle<()>,
}

impl Membership {
    pub(super) fn start(shared: Arc<Shared>, joining: Joining) -> Self {
        let (changes_in, changes) = mpsc::channel(CHANGES_AHEAD_MAX);
        let (given_up, given_up_out) = mpsc::unbounded_channel();
        let (leave, leaving) = mpsc::channel(1);
        let driver = Driver::new(shared, joining, changes_in);
        let member = driver.member.subscribe();
        let task = tokio::spawn(driver.run(given_up_out, leaving));
        Self { changes, given_up, member, leave, task }
    }

    /// Leaves only after a while, so that the client can resume the member through another gateway without a rebalance. If this process
    /// ends first, the coordinator removes the member as an orphan.
    pub(super) async fn hand_over(self) {
        // A static member keeps its place anyway, and must have left before its instance id can join again.
        if self.member.borrow().instance_id.is_some() {
            return self.leave().await;
        }
        // This fails only if the driver has ended.
        let _ = self.leave.try_send(RESUME_WAIT);
    }

    /// Leaves the group, waiting at most `LEAVE_WAIT_MAX`.
    pub(super) async fn leave(mut self) {
        drop(self.leave);
        self.changes.close();
        // If the member cannot leave in time, the coordinator removes it when its session times out.
        let _ = timeout(LEAVE_WAIT_MAX, self.task).await;
    }
}
