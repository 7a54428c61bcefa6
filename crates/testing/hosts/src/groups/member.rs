//! The loop of a group member, for either rebalance protocol: heartbeat, fetch offsets, commit.

use thalweg_env::simulation::entropy;
use thalweg_types::ErrorCode;

use super::link::{Link, Ownership};
use crate::pace::{LAST_TIME_MAX, WORK_TIME, is_over, now, pause_between};

/// A member leaves and joins again once in this many rounds, on average.
const ROUNDS_PER_LEAVE: u64 = 12;

/// Commits in flight on one connection. They must take effect in order.
const PIPELINED_COMMITS: usize = 2;

/// A rebalance protocol. The default value is a client that has not joined.
pub(super) trait Membership: Default {
    /// Sends a heartbeat, and joins if necessary.
    async fn poll(&mut self, link: &mut Link<'_>) -> Result<Ownership, ErrorCode>;

    async fn leave(self, link: &mut Link<'_>) -> Result<(), ErrorCode>;
}

pub(super) struct Member<'a, M> {
    link: Link<'a>,
    membership: M,
    owned: Ownership,
    /// The partitions that it lost most recently, with the epoch in which it had them.
    lost: Option<Ownership>,
}

impl<'a, M: Membership> Member<'a, M> {
    pub(super) fn new(link: Link<'a>) -> Self {
        Self { link, membership: M::default(), owned: Ownership::default(), lost: None }
    }

    /// Runs until a round that began after the faults has committed.
    pub(super) async fn run(mut self) -> Result<(), String> {
        while now() < WORK_TIME + LAST_TIME_MAX {
            let has_healed = is_over();
            match self.round().await {
                Ok(()) if has_healed && !self.owned.partitions.is_empty() => {
                    self.leave().await;
                    return Ok(());
                }
                Ok(()) if entropy().is_multiple_of(ROUNDS_PER_LEAVE) => self.leave().await,
                Ok(()) => {}
                Err(code) => self.handle_error(code),
            }
            pause_between(100, 400).await;
        }
        let Link { group, client, .. } = self.link;
        Err(format!("V6: {client} of {group} cannot join and commit after the faults"))
    }

    async fn round(&mut self) -> Result<(), ErrorCode> {
        let owned = self.membership.poll(&mut self.link).await?;
        if owned != self.owned {
            self.link.note(format_args!("owns {:?} in epoch {}", owned.partitions, owned.epoch));
            let mut lost = std::mem::replace(&mut self.owned, owned);
            lost.partitions.retain(|partition| !self.owned.partitions.contains(partition));
            if !lost.partitions.is_empty() {
                self.lost = Some(lost);
            }
        }
        // Fetch first: a new commit would hide one that a failover has lost.
        self.link.fetch_offsets().await?;
        if !self.owned.partitions.is_empty() {
            self.link.commit(&self.owned, PIPELINED_COMMITS).await?;
        }
        // A commit from before a rebalance that arrives late. The history judges the result (G2).
        if let Some(lost) = self.lost.take_if(|lost| lost.epoch < self.owned.epoch) {
            let _ = self.link.commit(&lost, 1).await;
        }
        Ok(())
    }

    async fn leave(&mut self) {
        let left = std::mem::take(&mut self.membership).leave(&mut self.link).await;
        self.link.note(format_args!("leaves: {left:?}"));
    }

    fn handle_error(&mut self, code: ErrorCode) {
        self.link.handle_error(code);
        if matches!(code, ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) {
            self.membership = M::default();
        }
    }
}
