//! Checks the workers' requests and the answers that they get.

use std::ops::RangeInclusive;

use thalweg_share_core::{AckType, FetchBudget, SessionEnd, ShareMemberId};

use super::{Call, Checker, History, LoadId, Lock, Owed, Release};
use crate::log::{Log, Written};

impl Checker {
    /// A leader has looked at the partition for a worker, so the group has a position from now on.
    pub(crate) fn served(&mut self, partition: usize, next_id: usize) {
        let owed = &mut self.partitions[partition].owed;
        if *owed == Owed::NotYet {
            *owed = Owed::FromId(next_id);
        }
    }

    pub(super) fn has_acquired(&self, member_id: ShareMemberId, record: &Written) -> bool {
        self.known(record).is_some_and(|it| it.locks.iter().any(|lock| lock.member_id == member_id))
    }

    /// An acknowledgement may take effect from now on.
    pub(super) fn sent(&mut self, member_id: ShareMemberId, record: &Written, kind: &AckType) {
        let history = self.history(record);
        history.acceptances += u32::from(*kind == AckType::Accept);
        history.rejections += u32::from(matches!(kind, AckType::Reject { .. }));
        if *kind != AckType::Renew {
            history.give_back(member_id);
        }
    }

    /// The acknowledgement was refused, so it has had no effect.
    pub(super) fn refused(&mut self, record: &Written, kind: &AckType) {
        let history = self.history(record);
        history.acceptances -= u32::from(*kind == AckType::Accept);
        history.rejections -= u32::from(matches!(kind, AckType::Reject { .. }));
    }

    pub(super) fn session_ended(&mut self, member_id: ShareMemberId, session_end: SessionEnd) {
        if session_end == SessionEnd::Closed || !self.config.is_ordered {
            let histories = self.partitions.iter_mut().flat_map(|it| it.histories.values_mut());
            histories.for_each(|history| history.give_back(member_id));
        }
    }

    /// An acknowledgement has succeeded under one of `load_ids`.
    pub(super) fn acknowledged(
        &mut self,
        call: Call,
        load_ids: &RangeInclusive<LoadId>,
        record: &Written,
        kind: &AckType,
    ) {
        let (config, load_id) = (&self.config, *load_ids.end());
        let history = self.partitions[record.partition].histories.entry(record.id).or_default();
        // Only with order by key does a lock survive a new load.
        let is_here = |lock: &Lock| config.is_ordered || *load_ids == (lock.load_id..=lock.load_id);
        let rival = history.locks.iter().copied().find(|lock| {
            lock.member_id != call.member_id
                && is_here(lock)
                && lock.since < call.began
                && lock.lasts(call.ended)
        });
        let own = history.locks.iter_mut().find(|it| it.member_id == call.member_id && is_here(it));
        match (kind, own) {
            (AckType::Accept, _) => history.accepted_by = Some(load_id),
            (AckType::Renew, Some(lock)) => lock.until = call.began + config.lock_ms as i64,
            (AckType::Release { delay_ms, .. }, Some(&mut Lock { deliveries, .. })) => {
                let backoff = config.backoff_ms.iter().take(deliveries.into()).next_back();
                let due = call.began + delay_ms.or_else(|| backoff.copied()).unwrap_or(0) as i64;
                history.releases.push(Release { load_id, deliveries, due });
            }
            _ => {}
        }
        if let Some(rival) = rival {
            self.fail(format!("Q2: {kind:?} by {call:?} counts despite {rival:?}: {record:?}"));
        }
    }

    /// A renewal must fail after a later load, whose lock would expire before the one that the worker now relies on.
    pub(super) fn renewed(&mut self, load_id: LoadId, writer_before: LoadId) {
        if self.config.is_ordered && load_id < writer_before {
            self.fail(format!(
                "Q3: {load_id:?} renews a lock that {writer_before:?} has taken over"
            ));
        }
    }

    pub(crate) fn filled(&mut self, budget: FetchBudget, count: u32) {
        if (budget.is_exact || self.config.is_ordered) && count > budget.records_max {
            self.fail(format!("Q7: {count} records are acquired for {budget:?}"));
        }
    }

    pub(crate) fn acquired(
        &mut self,
        call: Call,
        load_id: LoadId,
        record: &Written,
        deliveries: u8,
        logs: &[Log],
    ) {
        let log = &logs[record.partition];
        self.history(record);
        let fault = self
            .fault_of_acquisition(call.ended, load_id, record, deliveries)
            .or_else(|| self.fault_of_order(call.ended, record, log))
            .or_else(|| self.fault_of_bound(call.ended, load_id, log, record.partition));
        if let Some(fault) = fault {
            self.fail(format!("{fault}: {record:?} by {load_id:?} at {} ms", call.ended));
        }
        let (member_id, until) = (call.member_id, call.began + self.config.lock_ms as i64);
        let history = self.history(record);
        history.acquisitions.insert(load_id, deliveries);
        history.deliveries = history.deliveries.max(deliveries);
        let lock =
            Lock { member_id, load_id, deliveries, since: call.ended, until, is_given_back: false };
        history.locks.insert(0, lock);
    }

    fn fault_of_acquisition(
        &self,
        now: i64,
        load_id: LoadId,
        record: &Written,
        deliveries: u8,
    ) -> Option<&'static str> {
        let history = self.known(record)?;
        let releases = || history.releases.iter().filter(|it| it.load_id <= load_id);
        let counted =
            releases().map(|it| &it.deliveries).chain(history.acquisitions.get(&load_id)).max();
        let is_early = self.config.is_scheduled && record.due.is_some_and(|due| now < due.0);
        let faults = [
            (
                load_id < self.partitions[record.partition].reset,
                "a new member is served as if there had been no reset",
            ),
            (self.is_hidden(record), "an aborted record is acquired"),
            (
                history.accepted_by.is_some_and(|it| it <= load_id),
                "Q1: an accepted record is acquired",
            ),
            (
                history.locks.iter().any(|it| it.load_id == load_id && it.lasts(now)),
                "Q2: a locked record is acquired",
            ),
            (deliveries > self.config.deliveries_max, "Q5: a delivery is beyond the limit"),
            (deliveries <= counted.copied().unwrap_or(0), "Q5: a delivery was not counted"),
            (is_early, "Q6: a scheduled record is acquired early"),
            (releases().any(|it| now < it.due), "Q6: a released record is acquired early"),
        ];
        faults.into_iter().find(|it| it.0).map(|it| it.1)
    }

    /// A record that an unclean leader election has removed from the log is exempt from the order.
    fn fault_of_order(&self, now: i64, record: &Written, log: &Log) -> Option<&'static str> {
        let key = record.key.filter(|_| self.config.is_ordered)?;
        log.at(record.offset).filter(|it| it.id == record.id)?;
        log.records.iter().filter(|it| it.key == Some(key)).find_map(|other| {
            let history = self.known(other);
            if history.is_some_and(|it| it.locks.iter().any(|lock| lock.lasts(now))) {
                Some("Q3: a record is acquired while its key is in flight")
            } else if other.offset < record.offset && self.is_open(other, log) {
                Some("Q3: a record is acquired before an earlier one of its key is finished")
            } else if other.offset > record.offset
                && history.is_some_and(|it| !it.acquisitions.is_empty())
            {
                Some("Q3: a record is acquired after a later one of its key")
            } else {
                None
            }
        })
    }

    fn fault_of_bound(
        &self,
        now: i64,
        load_id: LoadId,
        log: &Log,
        partition: usize,
    ) -> Option<&'static str> {
        let partition = &self.partitions[partition];
        let locks = partition.histories.values().flat_map(|history| &history.locks);
        let acquired = locks.filter(|lock| lock.load_id == load_id && lock.lasts(now)).count();
        let dead_lettering = partition.stored.dead_lettering(load_id, log).filter(|record| {
            record.offset >= log.start && self.known(record).is_none_or(|it| !it.has_dead_letter)
        });
        (acquired + dead_lettering.count() >= self.config.locks_max)
            .then_some("Q7: a record is acquired without a free lock")
    }
}

impl History {
    fn give_back(&mut self, member_id: ShareMemberId) {
        self.locks.iter_mut().for_each(|lock| lock.is_given_back |= lock.member_id == member_id);
    }
}
