//! The objects of one partition, with its leaders, two backup tasks and a restore into another cluster (O2, O6, O7).
//!
//! Whoever is at work can stall between any two steps, which is also what stale metadata amounts to. Late deletes are covered by assuming
//! the worst: a deleted object is gone at once for the oracle, and stays for everybody who reads it. A late put of a partition's object
//! only makes garbage, so only those of backups are modelled.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{BackupChange, Record, RemoteLogProposal};
use thalweg_tiered_storage_core::gc;
use thalweg_types::{
    Backup, BackupName, BackupStage, LeaderEpoch, ObjectId, ObjectName, RemoteLog, Timestamp,
};

use super::scope::{BucketBounds, EXPIRED_DELETED, RESTORED_OLD, Trust, ZOMBIE_DELETED};
use super::{CLUSTER, Sight, World, require};
use crate::controller::partition_id;
use crate::oracle::Broken;
use crate::shared::Shared;

const NOW: Timestamp = Timestamp(0);
const BACKUP_TASKS: usize = 2;

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) struct State {
    metadata: Metadata,
    /// All that leaders have ever put.
    passes: Shared<Vec<Pass>>,
    deleted: BTreeSet<ObjectName>,
    /// What each backup holds, by number, whether or not it is in the bucket.
    contents: Shared<BTreeMap<u64, Metadata>>,
    backups_in_bucket: BTreeSet<u64>,
    floor: u64,
    /// In order, so that it does not matter which backup task does what.
    jobs: Vec<Job>,
    restore: Restore,
    left: BucketBounds,
}

#[derive(Debug, Clone, PartialEq, Hash)]
struct Metadata {
    /// `None` once the topic is deleted.
    epoch: Option<LeaderEpoch>,
    remote_log: RemoteLog,
    backups: Vec<Backup>,
}

/// An object of records, a manifest, and the proposal, which may arrive at any time and again.
#[derive(Debug, Clone, Hash)]
struct Pass {
    epoch: LeaderEpoch,
    remote_log: RemoteLog,
    /// What the manifest leads to. The last two are the new records and the manifest itself.
    reached: Vec<ObjectName>,
}

/// What a backup task does next, with the number of its backup or of the oldest kept one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Job {
    TakeMetadata(u64),
    PutBackup(u64),
    Store(u64),
    /// The first attempt of a put that was repeated. No backup task waits for it.
    LatePut(u64),
    PutFloor(u64),
    DeleteBackups(u64),
    ListHolds(u64),
    ReadBackup(u64),
    DeleteObjects(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Hash)]
enum Restore {
    NotBegun,
    Held,
    Finished(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The leader of this epoch puts its objects. Retention may leave all earlier records out of the manifest.
    Upload {
        epoch: i32,
        expires: bool,
    },
    /// The proposal of the pass with this place arrives.
    Propose(usize),
    Elect,
    DeleteTopic,
    Begin,
    /// Garbage collection begins: it forgets the backups below this number, and takes the oldest that is left.
    Forget(u64),
    Work(Job),
    /// The backup task tries this backup's put again.
    RepeatPut(u64),
    Hold,
    Restore(u64),
}

impl World for State {
    type Bounds = BucketBounds;
    type Step = Step;

    const SIGHTS: [Sight<Self>; 3] = [
        (EXPIRED_DELETED, |state| {
            state.contents.values().any(|it| !state.is_whole(&it.remote_log))
        }),
        (ZOMBIE_DELETED, |state| {
            let settled = state.metadata.remote_log.settled;
            state.metadata.epoch.is_some() && state.deleted.iter().any(|name| *name >= settled)
        }),
        (RESTORED_OLD, |state| {
            let Restore::Finished(number) = state.restore else { return false };
            state.contents[&number].remote_log.manifest.is_some()
                && state.metadata.stored().all(|kept| kept > number)
        }),
    ];

    fn new(left: BucketBounds) -> Self {
        let epoch = Some(LeaderEpoch(0));
        Self {
            metadata: Metadata { epoch, remote_log: RemoteLog::NONE, backups: Vec::new() },
            passes: Shared::new(Vec::new()),
            deleted: BTreeSet::new(),
            contents: Shared::new(BTreeMap::new()),
            backups_in_bucket: BTreeSet::new(),
            floor: 0,
            jobs: Vec::new(),
            restore: Restore::NotBegun,
            left,
        }
    }

    fn steps(&self, steps: &mut Vec<Step>) {
        let left = self.left;
        let mut offer = |step, is_possible: bool| steps.extend(is_possible.then_some(step));
        if let Some(current) = self.metadata.epoch {
            for epoch in (0..=current.0).filter(|_| left.passes > 0) {
                offer(Step::Upload { epoch, expires: false }, true);
                let has_manifest = self.metadata.remote_log.manifest.is_some();
                offer(Step::Upload { epoch, expires: true }, has_manifest);
            }
            (0..self.passes.len()).for_each(|at| offer(Step::Propose(at), true));
            offer(Step::Elect, left.elections > 0);
            offer(Step::DeleteTopic, left.may_delete_topic);
        }
        let busy = self.jobs.iter().filter(|job| !matches!(job, Job::LatePut(_))).count();
        offer(Step::Begin, left.backups > 0 && busy < BACKUP_TASKS);
        for number in self.metadata.stored() {
            offer(Step::Forget(number), left.gc_runs > 0 && busy < BACKUP_TASKS);
        }
        for job in &self.jobs {
            offer(Step::Work(*job), true);
            if let Job::PutBackup(number) = *job {
                offer(Step::RepeatPut(number), left.repeated_puts > 0);
            }
        }
        offer(Step::Hold, left.restore.is_some() && self.restore == Restore::NotBegun);
        for number in &self.backups_in_bucket {
            offer(Step::Restore(*number), self.restore == Restore::Held && self.trusts(*number));
        }
    }

    fn take(&mut self, step: Step) -> Result<(), Broken> {
        match step {
            Step::Upload { epoch, expires } => self.upload(LeaderEpoch(epoch), expires),
            Step::Propose(at) => {
                let Pass { epoch: leader_epoch, remote_log, .. } = self.passes[at];
                let proposal = RemoteLogProposal { id: partition_id(), leader_epoch, remote_log };
                let Metadata { epoch, remote_log: current, .. } = &mut self.metadata;
                if epoch.is_some_and(|epoch| proposal.check(current, epoch).is_ok()) {
                    *current = remote_log;
                }
            }
            Step::Elect => {
                self.left.elections -= 1;
                self.metadata.epoch = self.metadata.epoch.map(|epoch| LeaderEpoch(epoch.0 + 1));
            }
            Step::DeleteTopic => {
                (self.metadata.epoch, self.metadata.remote_log.manifest) = (None, None);
            }
            Step::Begin => {
                self.left.backups -= 1;
                self.metadata.change(&BackupChange::Begin { random: 0, at: NOW });
                let begun = self.metadata.backups.last();
                self.jobs.extend(begun.map(|backup| Job::TakeMetadata(backup.name.number)));
            }
            Step::Forget(below) => {
                self.left.gc_runs -= 1;
                self.metadata.change(&BackupChange::Forget { below });
                let has_floor = self.left.restore == Some(Trust::Floor);
                let first = if has_floor { Job::PutFloor } else { Job::DeleteBackups };
                self.jobs.extend(self.metadata.stored().next().map(first));
            }
            Step::Work(job) => {
                let at = self.jobs.iter().position(|it| *it == job).ok_or("unexpected")?;
                self.jobs.remove(at);
                let next = self.work(job);
                self.jobs.extend(next);
            }
            Step::RepeatPut(number) => {
                self.left.repeated_puts -= 1;
                self.jobs.push(Job::LatePut(number));
            }
            Step::Hold => self.restore = Restore::Held,
            Step::Restore(number) => self.restore = Restore::Finished(number),
        }
        self.jobs.sort_unstable();
        self.judge()
    }
}

impl State {
    fn upload(&mut self, epoch: LeaderEpoch, expires: bool) {
        self.left.passes -= 1;
        let used = 2 * self.passes.iter().filter(|pass| pass.epoch == epoch).count() as u64;
        let [records, name, settled] =
            [0, 1, 2].map(|ahead| ObjectName { epoch, number: used + ahead, random: 0 });
        let current = self.metadata.remote_log;
        let earlier = self.reached(&current).split_last().filter(|_| !expires);
        let reached = [earlier.map_or(&[][..], |(_, records)| records), &[records, name]].concat();
        let manifest = Some(ObjectId { cluster: CLUSTER, name });
        let remote_log = RemoteLog { revision: current.revision + 1, manifest, settled, ..current };
        self.passes.edit(|passes| passes.push(Pass { epoch, remote_log, reached }));
    }

    /// Returns what follows.
    fn work(&mut self, job: Job) -> Option<Job> {
        match job {
            Job::TakeMetadata(number) => {
                self.contents.edit(|contents| contents.insert(number, self.metadata.clone()));
                Some(Job::PutBackup(number))
            }
            Job::PutBackup(number) | Job::LatePut(number) => {
                self.backups_in_bucket.insert(number);
                (job == Job::PutBackup(number)).then_some(Job::Store(number))
            }
            Job::Store(number) => {
                let name = BackupName { number, random: 0 };
                self.metadata.change(&BackupChange::Store { name, at: NOW, is_complete: true });
                None
            }
            Job::PutFloor(oldest) => {
                self.floor = self.floor.max(oldest);
                Some(Job::DeleteBackups(oldest))
            }
            Job::DeleteBackups(oldest) => {
                self.backups_in_bucket.retain(|number| *number >= oldest);
                Some(Job::ListHolds(oldest))
            }
            Job::ListHolds(oldest) => {
                let hold_count = usize::from(self.restore != Restore::NotBegun);
                gc::may_delete(hold_count).then_some(Job::ReadBackup(oldest))
            }
            Job::ReadBackup(oldest) => {
                self.backups_in_bucket.contains(&oldest).then_some(Job::DeleteObjects(oldest))
            }
            Job::DeleteObjects(oldest) => {
                let Metadata { epoch, remote_log, .. } = &self.contents[&oldest];
                let (settled, reached) =
                    (gc::settled(remote_log, *epoch), self.reached(remote_log));
                let listed = self.passes.iter().flat_map(|pass| &pass.reached).copied();
                let is_garbage = |it: &_| gc::is_garbage(*it, settled, reached.contains(it));
                let garbage = Vec::from_iter(listed.filter(is_garbage));
                self.deleted.extend(garbage);
                None
            }
        }
    }

    fn trusts(&self, number: u64) -> bool {
        match self.left.restore {
            None | Some(Trust::Any) => true,
            Some(Trust::Listed) => self.backups_in_bucket.last().is_some_and(|newest| {
                *newest == number || self.contents[newest].stored().any(|it| it == number)
            }),
            Some(Trust::Floor) => number >= self.floor,
        }
    }

    fn judge(&self) -> Result<(), Broken> {
        let is_whole = |number| self.is_whole(&self.contents[&number].remote_log);
        let is_kept = |number| self.backups_in_bucket.contains(&number) && is_whole(number);
        require(
            self.is_whole(&self.metadata.remote_log) && self.metadata.stored().all(is_kept),
            "O6",
        )?;
        require(!matches!(self.restore, Restore::Finished(number) if !is_whole(number)), "O7")
    }

    fn is_whole(&self, remote_log: &RemoteLog) -> bool {
        !self.reached(remote_log).iter().any(|name| self.deleted.contains(name))
    }

    fn reached(&self, remote_log: &RemoteLog) -> &[ObjectName] {
        let pass = self.passes.iter().find(|pass| pass.remote_log.manifest == remote_log.manifest);
        pass.map_or(&[], |pass| &pass.reached)
    }
}

impl Metadata {
    /// A change that the controller refuses does nothing.
    fn change(&mut self, change: &BackupChange) {
        for fact in change.facts(&self.backups).unwrap_or_default() {
            if let Record::BackupChanged(backup) = fact {
                self.backups.retain(|it| it.name != backup.name);
                self.backups.push(backup);
            } else if let Record::BackupRemoved { number } = fact {
                self.backups.retain(|it| it.name.number != number);
            }
        }
    }

    /// The numbers of the kept backups, oldest first.
    fn stored(&self) -> impl Iterator<Item = u64> {
        let stored =
            self.backups.iter().filter(|it| matches!(it.stage, BackupStage::Stored { .. }));
        stored.map(|backup| backup.name.number)
    }
}
