//! When a member commits, and how it gives partitions up.

use thalweg_types::{Moment, TopicPartition};

use super::{Member, Revocation};
use crate::cluster::millis;
use crate::listener::Ack;
use crate::{Error, ErrorKind};

impl Member {
    pub(super) fn commit_if_due(&mut self, now: Moment) {
        let count = self.uncommitted_count;
        let is_due = match self.plan.ack {
            Ack::Record | Ack::ManualImmediate => count > 0,
            Ack::Batch | Ack::Manual => {
                count >= self.plan.settings.poll_records_max
                    || (count > 0 && self.tasks.busy_count() == 0)
            }
            Ack::Count(wanted) => count >= wanted,
            Ack::Time(_) => false,
        };
        // The timer also commits where a partition starts, and moves past offsets that have no record.
        if self.commits.is_empty() && (is_due || now >= self.commit_due) {
            let interval = match self.plan.ack {
                Ack::Time(interval) => interval,
                _ => self.plan.settings.commit_interval,
            };
            self.commit_due = now.saturating_add_ms(millis(interval).max(1));
            let commit = self.commit(&[]);
            self.commits.push(Box::pin(commit));
        }
    }

    /// Commits the partitions that have moved, and also those in `leaving`, whose last commit may still fail.
    pub(super) fn commit(
        &mut self,
        leaving: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.uncommitted_count = 0;
        let mut progress = self.progress.clone();
        for (name, partition) in &mut self.partitions {
            let Some(window) = &partition.window else { continue };
            let committable = window.committable();
            if partition.committed.as_ref() != Some(&committable) || leaving.contains(name) {
                progress.set(name.clone(), committable.0, &committable.1);
                partition.committed = Some(committable);
            }
        }
        self.session.commit(progress)
    }

    pub(super) fn on_committed(&mut self, result: Result<(), Error>) {
        let Err(error) = result else { return };
        self.partitions.values_mut().for_each(|partition| partition.committed = None);
        if error.kind != ErrorKind::NotAssigned {
            self.plan.board.judge(error);
        }
    }

    /// Once the work on revoked partitions has ended, or its time is up: commits them, then releases them.
    pub(super) fn advance_revocation(&mut self, now: Moment) {
        let is_ready = |revocation: &mut Revocation| {
            now >= revocation.deadline
                || !self.tasks.has_any(|one| revocation.partitions.contains(one))
        };
        let Some(Revocation { number, partitions, .. }) = self.revocation.take_if(is_ready) else {
            return;
        };
        let (commit, shared) = (self.commit(&partitions), std::sync::Arc::clone(&self.session));
        self.forget(&partitions);
        self.commits.push(Box::pin(async move {
            let result = commit.await;
            shared.release(number, &partitions);
            result
        }));
    }
}
