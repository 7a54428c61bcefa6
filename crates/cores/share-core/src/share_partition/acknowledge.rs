//! The ends of a delivery: an acknowledgement, the end of its lock, and the end of its holder's session.

use std::sync::Arc;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::coordination::Now;
use thalweg_types::{ErrorCode, Offset};

use super::{Held, Progress, Window};
use crate::block::Holder;
use crate::config::{DELAY_MS_MAX, ShareConfig};

/// A longer cause is cut.
pub const CAUSE_BYTES_MAX: usize = 256;

/// What a holder says about the records from `first` to `last`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    pub first: Offset,
    pub last: Offset,
    pub kind: AckKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AckKind {
    Accept,
    /// Without a delay of its own, the group's backoff applies.
    Release {
        delay_ms: Option<u64>,
    },
    Reject {
        cause: Option<Arc<str>>,
    },
    Renew,
    /// The records never reached their holder, so this delivery does not count.
    Withdraw,
}

/// How a holder's session has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parting {
    Closed,
    /// Its connection is gone. It may still be working.
    Broken,
}

/// Why acknowledgements are refused. None of them is applied then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unacknowledged {
    Disordered,
    NotHeld,
    RenewalsOff,
}

impl Unacknowledged {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Disordered => ErrorCode::InvalidRequest,
            Self::NotHeld | Self::RenewalsOff => ErrorCode::InvalidRecordState,
        }
    }

    pub fn message(self) -> &'static str {
        match self {
            Self::Disordered => {
                "acknowledged offsets must ascend, and must not overlap or be negative"
            }
            Self::NotHeld => {
                "this worker does not hold the record: it is settled already, its lock has ended, or the partition has a new leader"
            }
            Self::RenewalsOff => "the group has share.renew.acknowledge.enable=false",
        }
    }
}

impl Window {
    /// Applies all of `acks`, or none.
    pub fn acknowledge(
        &mut self,
        holder: Holder,
        acks: &[Ack],
        config: &ShareConfig,
        now: Now,
    ) -> Result<(), Unacknowledged> {
        self.check(holder, acks, config)?;
        for Ack { first, last, kind } in acks {
            for offset in first.0..=last.0 {
                if let Some(held) = self.held.remove(&offset) {
                    self.settle(offset, held, kind, config, now);
                }
            }
        }
        Ok(())
    }

    /// Frees what the holder has. With order by key, a holder that may still be working keeps it until its lock ends (Q3).
    pub fn part(&mut self, holder: Holder, parting: Parting, config: &ShareConfig, now: Now) {
        if parting == Parting::Broken && config.is_ordered && !mutant!(Mutant::M64) {
            return;
        }
        let left: Vec<_> = self.held.extract_if(.., |_, held| held.holder == holder).collect();
        for (offset, mut held) in left {
            held.progress.deliveries -= u8::from(mutant!(Mutant::M59));
            self.tally.released += 1;
            self.retry(offset, held.progress, None, "its worker left", config, now);
        }
    }

    pub(super) fn expire_locks(&mut self, config: &ShareConfig, now: Now) {
        if self.lock_alarm.is_none_or(|alarm| alarm > now.moment) {
            return;
        }
        let is_over = |_: &i64, held: &mut Held| held.until <= now.moment || mutant!(Mutant::M57);
        let over: Vec<_> = self.held.extract_if(.., is_over).collect();
        self.lock_alarm = self.held.values().map(|held| held.until).min();
        for (offset, held) in over {
            self.tally.expired += 1;
            self.retry(offset, held.progress, None, "its lock ended", config, now);
        }
    }

    fn check(
        &self,
        holder: Holder,
        acks: &[Ack],
        config: &ShareConfig,
    ) -> Result<(), Unacknowledged> {
        let is_ordered = acks.iter().all(|ack| Offset::ZERO <= ack.first && ack.first <= ack.last)
            && acks.is_sorted_by(|one, next| one.last < next.first);
        if !is_ordered {
            return Err(Unacknowledged::Disordered);
        }
        for Ack { first, last, kind } in acks {
            let held = self.held.range(first.0..=last.0);
            let own =
                held.filter(|(_, held)| held.holder == holder || mutant!(Mutant::M58)).count();
            if own as i64 - 1 != last.0 - first.0 {
                return Err(Unacknowledged::NotHeld);
            }
            if *kind == AckKind::Renew && !config.may_renew {
                return Err(Unacknowledged::RenewalsOff);
            }
        }
        Ok(())
    }

    fn settle(
        &mut self,
        offset: i64,
        Held { progress, holder, .. }: Held,
        kind: &AckKind,
        config: &ShareConfig,
        now: Now,
    ) {
        match kind {
            AckKind::Accept => {
                self.tally.accepted += 1;
                self.finish(offset, progress);
            }
            AckKind::Release { delay_ms } => {
                self.tally.released += 1;
                self.retry(offset, progress, *delay_ms, "it was released", config, now);
            }
            AckKind::Reject { cause } => {
                self.tally.rejected += 1;
                self.give_up(
                    offset,
                    progress,
                    cause.as_deref().unwrap_or("rejected by its worker"),
                    config,
                );
            }
            AckKind::Renew => {
                self.hold(offset, progress, holder, now.moment.saturating_add_ms(config.lock_ms))
            }
            AckKind::Withdraw => {
                self.wait(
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
        end: &str,
        config: &ShareConfig,
        now: Now,
    ) {
        if progress.deliveries >= config.deliveries_max {
            return self.give_up(
                offset,
                progress,
                &format!("the delivery limit was reached, and {end}"),
                config,
            );
        }
        let delay_ms =
            delay_ms.unwrap_or_else(|| config.backoff_after(progress.deliveries)).min(DELAY_MS_MAX);
        let due = (delay_ms > 0).then(|| now.wall.saturating_add_ms(delay_ms.cast_signed()));
        self.wait(offset, progress, due);
    }

    pub(super) fn give_up(
        &mut self,
        offset: i64,
        progress: Progress,
        cause: &str,
        config: &ShareConfig,
    ) {
        if config.dead_letters.is_none() {
            self.tally.given_up += 1;
            return self.finish(offset, progress);
        }
        let cause = &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)];
        self.dying.insert(offset, (progress, cause.into()));
        self.touch(offset);
    }
}
