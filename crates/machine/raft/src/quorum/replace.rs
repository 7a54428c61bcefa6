//! C2: a member that has lost its disk is replaced by starting it.
//!
//! A new disk has forgotten the old one's votes and entries, so it must not take over its vote. The leader finds it at the silent member's
//! address, and goes through these steps. Each is in the log, so a later leader goes on from there.
//!
//! ```text
//! voter 3, disk A ──► learner 3, disk A ──► learner 3, disk B ──► voter 3, disk B
//! ```

use thalweg_proto::internal::metadata::v1::SupportedFeature;

use super::engine::Change;
use super::{ChangeError, MemberState, Quorum};

impl Quorum {
    /// If this member leads, takes the steps that are due. `admit` may refuse a new disk's program; its result is kept during the change.
    pub async fn replace_lost_disks<G>(
        &self,
        admit: impl Fn(&[SupportedFeature]) -> Result<G, ChangeError>,
    ) -> Result<(), ChangeError> {
        if self.check_leading().is_err() {
            return Ok(());
        }
        // A member that is refused must not hold up the others.
        let mut outcome = Ok(());
        for known in self.describe().members {
            let step = match (self.responds(&known), known.is_voter) {
                (true, true) => Ok(()),
                (true, false) => self.promote(known.member.node_id).await,
                (false, _) => self.adopt_new_disk(&known, &admit).await,
            };
            outcome = outcome.and(step);
        }
        outcome
    }

    async fn promote(&self, controller_id: u64) -> Result<(), ChangeError> {
        if self.has_caught_up(controller_id) {
            let _alone = self.begin_change()?;
            self.check_majority(Some(controller_id), None).await?;
            self.engine.change(Change::Promote(controller_id)).await?;
            tracing::info!(controller_id, "controller has caught up and is a voter");
        }
        Ok(())
    }

    async fn adopt_new_disk<G>(
        &self,
        MemberState { member, .. }: &MemberState,
        admit: impl Fn(&[SupportedFeature]) -> Result<G, ChangeError>,
    ) -> Result<(), ChangeError> {
        let Ok(answer) = self.ask(&member.peer.endpoint).await else { return Ok(()) };
        if answer.member.node_id != member.node_id || answer.member.has_disk_of(member) {
            return Ok(());
        }
        let _held = (admit(&answer.features)?, self.begin_change()?);
        // It may have been removed while it was asked, and the change would add it again.
        if self.describe().members.iter().any(|known| known.member == *member) {
            self.take_as_learner(member.node_id, answer).await?;
            tracing::warn!(
                controller_id = member.node_id,
                "controller has a new disk, and is catching up"
            );
        }
        Ok(())
    }
}
