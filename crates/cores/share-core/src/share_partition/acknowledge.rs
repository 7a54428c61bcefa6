//! The three ways in which a delivery ends: the member acknowledges the record, the acquisition lock expires, or the member's session ends.

use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::coordination::Now;
use thalweg_types::{ErrorCode, Offset};

use super::{AcquiredRecord, Progress, SharePartition};
use crate::block::ShareMemberId;
use crate::config::{DELAY_MS_MAX, ShareConfig};

/// A longer cause is truncated to this size.
pub const CAUSE_BYTES_MAX: usize = 256;

/// The causes for a last delivery of which the member has named none.
const RELEASED: &str = "the delivery limit was reached, and it was released";
const LOCK_ENDED: &str = "the delivery limit was reached, and its lock ended";
const WORKER_LEFT: &str = "the delivery limit was reached, and its worker left";

/// A member's acknowledgement of the records from `first` to `last`, inclusive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    pub first: Offset,
    pub last: Offset,
    pub kind: AckType,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AckType {
    Accept,
    /// Makes the record available again. If `delay_ms` is `None`, the group's backoff applies.
    Release {
        delay_ms: Option<u64>,
        /// For the dead letter, if this was the last delivery.
        cause: Option<Arc<str>>,
    },
    Reject {
        cause: Option<Arc<str>>,
    },
    Renew,
    /// Used only within the server: the records never reached the member, so this delivery does not count.
    Withdraw,
}

/// How a member's session has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionEnd {
    Closed,
    /// The connection was lost. The member may still be working on its records.
    Broken,
}

/// The reason why acknowledgements were refused. In that case none of them is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckError {
    OutOfOrder,
    NotAcquired,
    RenewalDisabled,
}

impl AckError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::OutOfOrder => ErrorCode::InvalidRequest,
            Self::NotAcquired | Self::RenewalDisabled => ErrorCode::InvalidRecordState,
        }
    }

    pub fn message(self) -> &'static str {
        match self {
            Self::OutOfOrder => {
                "acknowledged offsets must ascend, and must not overlap or be negative"
            }
            Self::NotAcquired => {
                "this member has not acquired the record: it was already acknowledged, its acquisition lock has expired, or the partition has a new leader"
            }
            Self::RenewalDisabled => "the group has share.renew.acknowledge.enable=false",
        }
    }
}

impl SharePartition {
    /// Applies all of `acks`, or none.
    pub fn acknowledge(
        &mut self,
        member_id: ShareMemberId,
        acks: &[Ack],
        config: &ShareConfig,
        now: Now,
    ) -> Result<(), AckError> {
        self.check_acks(member_id, acks, config)?;
        for Ack { first, last, kind } in acks {
            for offset in first.0..=last.0 {
                if let Some(acquired) = self.acquired.remove(&offset) {
                    self.apply_ack(offset, acquired, kind, config, now);
                }
            }
        }
        Ok(())
    }

    /// Releases the records that the member has acquired. With order by key, a member whose connection broke keeps its records until their
    /// locks expire, because it may still be working on them (Q3).
    pub fn end_session(
        &mut self,
        member_id: ShareMemberId,
        session_end: SessionEnd,
        config: &ShareConfig,
        now: Now,
    ) {
        if session_end == SessionEnd::Broken && config.is_ordered && !mutant!(Mutant::M64) {
            return;
        }
        let released: Vec<_> =
            self.acquired.extract_if(.., |_, acquired| acquired.member_id == member_id).collect();
        for (offset, mut acquired) in released {
            acquired.progress.deliveries -= u8::from(mutant!(Mutant::M59));
            self.outcomes.released += 1;
            self.retry(offset, acquired.progress, None, WORKER_LEFT, config, now);
        }
    }

    pub(super) fn expire_locks(&mut self, config: &ShareConfig, now: Now) {
        if self.next_lock_expiry.is_none_or(|expiry| expiry > now.moment) {
            return;
        }
        let is_expired = |_: &i64, acquired: &mut AcquiredRecord| {
            acquired.until <= now.moment || mutant!(Mutant::M57)
        };
        let expired: Vec<_> = self.acquired.extract_if(.., is_expired).collect();
        self.next_lock_expiry = self.acquired.values().map(|acquired| acquired.until).min();
        for (offset, acquired) in expired {
            self.outcomes.expired += 1;
            self.retry(offset, acquired.progress, None, LOCK_ENDED, config, now);
        }
    }

    fn check_acks(
        &self,
        member_id: ShareMemberId,
        acks: &[Ack],
        config: &ShareConfig,
    ) -> Result<(), AckError> {
        let is_ascending =
            acks.iter().all(|ack| Offset::ZERO <= ack.first && ack.first <= ack.last)
                && acks.is_sorted_by(|one, next| one.last < next.first);
        if !is_ascending {
            return Err(AckError::OutOfOrder);
        }
        for Ack { first, last, kind } in acks {
            let acquired = self.acquired.range(first.0..=last.0);
            let own_count = acquired
                .filter(|(_, acquired)| acquired.member_id == member_id || mutant!(Mutant::M58))
                .count();
            if own_count as i64 - 1 != last.0 - first.0 {
                return Err(AckError::NotAcquired);
            }
            if *kind == AckType::Renew && !config.may_renew {
                return Err(AckError::RenewalDisabled);
            }
        }
        Ok(())
    }

    fn apply_ack(
        &mut self,
        offset: i64,
        AcquiredRecord { progress, member_id, .. }: AcquiredRecord,
        kind: &AckType,
        config: &ShareConfig,
        now: Now,
    ) {
        match kind {
            AckType::Accept => {
                self.outcomes.accepted += 1;
                self.finish(offset, progress);
            }
            AckType::Release { delay_ms, cause } => {
                self.outcomes.released += 1;
                let cause = cause.as_deref().unwrap_or(RELEASED);
                self.retry(offset, progress, *delay_ms, cause, config, now);
            }
            AckType::Reject { cause } => {
                self.outcomes.rejected += 1;
                self.give_up(
                    offset,
                    progress,
                    cause.as_deref().unwrap_or("rejected by its worker"),
                    config,
                );
            }
            AckType::Renew => self.mark_acquired(
                offset,
                progress,
                member_id,
                now.moment.saturating_add_ms(config.lock_ms),
            ),
            AckType::Withdraw => {
                self.make_available(
                    offset,
                    Progress { deliveries: progress.deliveries.saturating_sub(1), ..progress },
                    None,
                );
            }
        }
    }

    fn retry(
        &mut self,
        offset: i64,
        progress: Progress,
        delay_ms: Option<u64>,
        cause: &str,
        config: &ShareConfig,
        now: Now,
    ) {
        if progress.deliveries >= config.deliveries_max {
            return self.give_up(offset, progress, cause, config);
        }
        let delay_ms =
            delay_ms.unwrap_or_else(|| config.backoff_after(progress.deliveries)).min(DELAY_MS_MAX);
        let due = (delay_ms > 0).then(|| now.wall.saturating_add_ms(delay_ms.cast_signed()));
        self.make_available(offset, progress, due);
    }

    pub(super) fn give_up(
        &mut self,
        offset: i64,
        progress: Progress,
        cause: &str,
        config: &ShareConfig,
    ) {
        if config.dead_letters.is_none() {
            self.outcomes.given_up += 1;
            return self.finish(offset, progress);
        }
        let cause = &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)];
        self.dead_lettering.insert(offset, (progress, cause.into()));
        self.mark_changed(offset);
    }
}
