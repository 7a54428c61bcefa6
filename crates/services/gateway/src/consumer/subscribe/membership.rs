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

/// Changes told and not yet worked off: the next one waits until the delivery is through with those before.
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

/// What the delivery has to do.
#[derive(Debug)]
pub(super) enum Change {
    /// In the group, under this name.
    Joined,
    /// Read these from now on.
    Assigned(BTreeSet<Name>),
    /// Give these up, and say so by this number.
    Revoke(u64, BTreeSet<Name>),
    /// Everything is somebody else's already: nothing may be committed of it. What comes after is committed in this name.
    Lost(watch::Receiver<Member>),
    /// It cannot go on.
    Failed(Error),
}

/// The delivery's end of a membership. Dropping it makes the member leave.
pub(super) struct Membership {
    pub(super) changes: mpsc::Receiver<Change>,
    /// What was asked to be given up under this number is.
    pub(super) given_up: mpsc::Sender<u64>,
    /// In whose name offsets are committed now, until everything is lost.
    pub(super) member: watch::Receiver<Member>,
    leave: Option<mpsc::Sender<()>>,
    task: tokio::task::JoinHandle<()>,
}

impl Membership {
    pub(super) fn start(shared: Arc<Shared>, joining: Joining) -> Self {
        let (changes_in, changes) = mpsc::channel(CHANGES_AHEAD_MAX);
        let (given_up, given_up_out) = mpsc::channel(1);
        let (leave, leaving) = mpsc::channel(1);
        let driver = Driver::new(shared, joining, changes_in);
        let member = driver.member.subscribe();
        let task = tokio::spawn(driver.run(given_up_out, leaving));
        Self { changes, given_up, member, leave: Some(leave), task }
    }

    /// Leaves the group, within bounds.
    pub(super) async fn leave(mut self) {
        self.leave = None;
        self.changes.close();
        // A member that could not say good-bye is missed when its session ends.
        let _ = timeout(LEAVE_WAIT_MAX, self.task).await;
    }
}
