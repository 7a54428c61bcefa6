//! What a broker's disk remembers of its past (R20, C6), and copies of the whole disk.

use thalweg_metadata_core::{DiskPast, Image, LogHolding, Stock};
use thalweg_types::LeaderEpoch;

use super::{Broker, Disk};
use crate::disk::DiskLog;
use crate::env::Env;

/// As many as a real broker keeps.
const INCARNATIONS_KEPT: usize = 16;

impl Broker {
    /// Before the process asks for anything.
    pub(super) fn note_incarnation(&mut self) {
        self.disk.incarnations.insert(0, self.incarnation);
        self.disk.incarnations.truncate(INCARNATIONS_KEPT);
    }

    pub(super) fn past(&self) -> DiskPast {
        let last_in = |image: &Image| image.last_incarnation(self.disk.dir_id);
        let incarnations =
            self.disk.incarnations.iter().copied().chain(last_in(&self.disk.metadata));
        DiskPast {
            incarnations: incarnations.collect(),
            seen: self.disk.metadata.seen(),
            follows: last_in(&self.image),
        }
    }

    /// Of a process that runs and is not registered.
    pub(crate) fn stock(&self) -> Option<Stock> {
        let logs = self.stray.iter().map(|(id, (log, _))| {
            let last = log.disk.batches().last();
            let last_epoch = last.map_or(LeaderEpoch::NONE, |last| last.header.leader_epoch);
            let (durable_end, high_watermark) = (log.end(), log.high_watermark());
            (*id, LogHolding { last_epoch, durable_end, high_watermark })
        });
        (self.is_up && self.session.is_none()).then(|| Stock {
            registration: self.registration(),
            image: self.disk.metadata.clone(),
            logs: logs.collect(),
        })
    }

    /// Copies the disk, unless a process has it.
    pub(crate) fn back_up(&mut self) {
        if !self.is_up {
            let mut copy = Disk::clone(&self.disk);
            copy.logs.values_mut().for_each(DiskLog::rewrite_and_flush);
            self.backup = Some(copy);
        }
    }

    pub(crate) fn has_backup(&self) -> bool {
        self.backup
            .as_ref()
            .is_some_and(|copy| copy.dir_id == self.disk.dir_id && copy.node.is_some())
    }

    /// Ends the process, and puts the copy back.
    pub(crate) fn restore(&mut self, env: &mut Env) {
        let Some(copy) = self.backup.clone() else { return };
        let host = self.host;
        env.fault(|| format!("broker {host} is restored from a copy"));
        self.crash(env);
        self.has_ended_cleanly = copy.marker.is_some();
        self.disk = copy;
    }
}
