//! What workers say and hear.

use std::ops::RangeInclusive;

use thalweg_share_core::{AckKind, Holder, Parting, Room};

use super::{Call, Checker, History, Hold, Owed, Release, WindowId};
use crate::log::{Log, Written};

impl Checker {
    /// A leader has looked at the partition for a worker, so the group has a position from now on.
    pub(crate) fn served(&mut self, partition: usize, next_id: usize) {
        let owed = &mut self.partitions[partition].owed;
        if *owed == Owed::NotYet {
            *owed = Owed::FromId(next_id);
        }
    }

    /// An acknowledgement may take effect from now on.
    pub(crate) fn sent(&mut self, holder: Holder, record: &Written, kind: &AckKind) {
        let history = self.history(record);
        history.acceptances += u32::from(*kind == AckKind::Accept);
        history.rejections += u32::from(matches!(kind, AckKind::Reject { .. }));
        if *kind != AckKind::Renew {
            history.give_back(holder);
        }
    }

    /// It has had no effect.
    pub(crate) fn refused(&mut self, record: &Written, kind: &AckKind) {
        let history = self.history(record);
        history.acceptances -= u32::from(*kind == AckKind::Accept);
        history.rejections -= u32::from(matches!(kind, AckKind::Reject { .. }));
    }

    pub(crate) fn parted(&mut self, holder: Holder, parting: Parting) {
        if parting == Parting::Closed || !self.config.is_ordered {
            let histories = self.partitions.iter_mut().flat_map(|it| it.histories.values_mut());
            histories.for_each(|history| history.give_back(holder));
        }
    }

    /// One of `windows` has agreed to an acknowledgement.
    pub(crate) fn settled(
        &mut self,
        call: Call,
        windows: &RangeInclusive<WindowId>,
        record: &Written,
        kind: &AckKind,
    ) {
        let (config, window) = (&self.config, *windows.end());
        let history = self.partitions[record.partition].histories.entry(record.id).or_default();
        // Only with order by key does a hold outlive its window.
        let is_here = |hold: &Hold| config.is_ordered || *windows == (hold.window..=hold.window);
        let rival = history.holds.iter().copied().find(|hold| {
            hold.holder != call.holder
                && is_here(hold)
                && hold.since < call.began
                && hold.lasts(call.ended)
        });
        let own = history.holds.iter_mut().find(|it| it.holder == call.holder && is_here(it));
        match (kind, own) {
            (AckKind::Accept, _) => history.accepted_by = Some(window),
            (AckKind::Renew, Some(hold)) => hold.until = call.began + config.lock_ms as i64,
            (AckKind::Release { delay_ms }, Some(&mut Hold { deliveries, .. })) => {
                let backoff = config.backoff_ms.iter().take(deliveries.into()).next_back();
                let due = call.began + delay_ms.or_else(|| backoff.copied()).unwrap_or(0) as i64;
                history.releases.push(Release { window, deliveries, due });
            }
            _ => {}
        }
        if let Some(rival) = rival {
            self.fail(format!("Q2: {kind:?} by {call:?} counts despite {rival:?}: {record:?}"));
        }
    }

    /// The lock that a later window has loaded would end before the one that the worker now relies on.
    pub(crate) fn renewed(&mut self, window: WindowId, writer_before: WindowId) {
        if self.config.is_ordered && window < writer_before {
            self.fail(format!(
                "Q3: {window:?} renews a hold that {writer_before:?} has taken over"
            ));
        }
    }

    pub(crate) fn filled(&mut self, room: Room, count: u32) {
        if (room.is_exact || self.config.is_ordered) && count > room.records_max {
            self.fail(format!("Q7: {count} records are granted for {room:?}"));
        }
    }

    pub(crate) fn granted(
        &mut self,
        call: Call,
        window: WindowId,
        record: &Written,
        deliveries: u8,
        logs: &[Log],
    ) {
        let log = &logs[record.partition];
        self.history(record);
        let fault = self
            .fault_of_grant(call.ended, window, record, deliveries)
            .or_else(|| self.fault_of_order(call.ended, record, log))
            .or_else(|| self.fault_of_bound(call.ended, window, log, record.partition));
        if let Some(fault) = fault {
            self.fail(format!("{fault}: {record:?} by {window:?} at {} ms", call.ended));
        }
        let (holder, until) = (call.holder, call.began + self.config.lock_ms as i64);
        let history = self.history(record);
        history.grants.insert(window, deliveries);
        history.deliveries = history.deliveries.max(deliveries);
        let hold =
            Hold { holder, window, deliveries, since: call.ended, until, is_given_back: false };
        history.holds.insert(0, hold);
    }

    fn fault_of_grant(
        &self,
        now: i64,
        window: WindowId,
        record: &Written,
        deliveries: u8,
    ) -> Option<&'static str> {
        let history = self.known(record)?;
        let releases = || history.releases.iter().filter(|it| it.window <= window);
        let counted = releases().map(|it| &it.deliveries).chain(history.grants.get(&window)).max();
        let is_early = self.config.is_scheduled && record.due.is_some_and(|due| now < due.0);
        let faults = [
            (
                window < self.partitions[record.partition].reset,
                "a new member is served as if there had been no reset",
            ),
            (self.is_hidden(record), "an aborted record is granted"),
            (
                history.accepted_by.is_some_and(|it| it <= window),
                "Q1: an accepted record is granted",
            ),
            (
                history.holds.iter().any(|it| it.window == window && it.lasts(now)),
                "Q2: a held record is granted",
            ),
            (deliveries > self.config.deliveries_max, "Q5: a delivery is beyond the limit"),
            (deliveries <= counted.copied().unwrap_or(0), "Q5: a delivery was not counted"),
            (is_early, "Q6: a scheduled record is granted early"),
            (releases().any(|it| now < it.due), "Q6: a released record is granted early"),
        ];
        faults.into_iter().find(|it| it.0).map(|it| it.1)
    }

    /// What an unclean election has taken out of the log has no place in any order.
    fn fault_of_order(&self, now: i64, record: &Written, log: &Log) -> Option<&'static str> {
        let key = record.key.filter(|_| self.config.is_ordered)?;
        log.at(record.offset).filter(|it| it.id == record.id)?;
        log.records.iter().filter(|it| it.key == Some(key)).find_map(|other| {
            let history = self.known(other);
            if history.is_some_and(|it| it.holds.iter().any(|hold| hold.lasts(now))) {
                Some("Q3: a record is granted while its key is held")
            } else if other.offset < record.offset && self.is_open(other, log) {
                Some("Q3: a record is granted before an earlier one of its key is finished")
            } else if other.offset > record.offset
                && history.is_some_and(|it| !it.grants.is_empty())
            {
                Some("Q3: a record is granted after a later one of its key")
            } else {
                None
            }
        })
    }

    fn fault_of_bound(
        &self,
        now: i64,
        window: WindowId,
        log: &Log,
        partition: usize,
    ) -> Option<&'static str> {
        let partition = &self.partitions[partition];
        let holds = partition.histories.values().flat_map(|history| &history.holds);
        let held = holds.filter(|hold| hold.window == window && hold.lasts(now)).count();
        let dying = partition.stored.dying(window, log).filter(|record| {
            record.offset >= log.start && self.known(record).is_none_or(|it| !it.has_letter)
        });
        (held + dying.count() >= self.config.locks_max)
            .then_some("Q7: a record is granted without a free lock")
    }
}

impl History {
    fn give_back(&mut self, holder: Holder) {
        self.holds.iter_mut().for_each(|hold| hold.is_given_back |= hold.holder == holder);
    }
}
