//! The order of backups. Only the newest can be stored, so a stored backup has later metadata than every one before it, even if two backup tasks
//! are at work. O6 relies on that.

use thalweg_types::{Backup, BackupName, BackupStage, Timestamp, TopicIdPartition};

use super::Decision;
use crate::error::Error;
use crate::image::Image;
use crate::record::{Record, Restoration};

/// A step of a backup task, or the end of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupChange {
    /// Takes the next number, and drops a backup that was never stored.
    Begin {
        random: u64,
        at: Timestamp,
    },
    /// Leaders upload all that they have committed.
    Upload(BackupName),
    Store {
        name: BackupName,
        at: Timestamp,
        is_complete: bool,
    },
    /// Gives up the backups below this number. The newest complete one and those after it stay, and so does the newest of all.
    Forget {
        below: u64,
    },
    /// Remote logs of deleted topics, whose folders are empty.
    ForgetRemoteLogs(Vec<TopicIdPartition>),
    FinishRestore,
    /// The source of the restore is dead.
    Adopt,
}

impl BackupChange {
    /// What it does to `backups`, which are oldest first.
    pub fn facts(&self, backups: &[Backup]) -> Result<Vec<Record>, Error> {
        let removed = |it: &Backup| Record::BackupRemoved { number: it.name.number };
        let unfinished =
            backups.last().filter(|it| !matches!(it.stage, BackupStage::Stored { .. }));
        let advanced = |name: BackupName, stage| {
            let backup = unfinished.filter(|it| it.name == name);
            let backup = backup.ok_or(Error::BackupOvertaken(name.number))?;
            Ok(vec![Record::BackupChanged(Backup { stage, ..*backup })])
        };
        match *self {
            Self::Begin { random, at } => {
                let number = backups.last().map_or(1, |newest| newest.name.number + 1);
                let name = BackupName { number, random };
                let begun = Backup { name, began_at: at, stage: BackupStage::Begun };
                Ok(unfinished
                    .map(removed)
                    .into_iter()
                    .chain([Record::BackupChanged(begun)])
                    .collect())
            }
            Self::Upload(name) => advanced(name, BackupStage::Uploading),
            Self::Store { name, at, is_complete } => {
                advanced(name, BackupStage::Stored { at, is_complete })
            }
            Self::Forget { below } => {
                let is_complete = |it: &&Backup| {
                    matches!(it.stage, BackupStage::Stored { is_complete: true, .. })
                };
                let kept = backups.iter().rfind(is_complete).or_else(|| backups.last());
                let below = below.min(kept.map_or(0, |kept| kept.name.number));
                Ok(backups.iter().filter(|it| it.name.number < below).map(removed).collect())
            }
            Self::ForgetRemoteLogs(_) | Self::FinishRestore | Self::Adopt => Ok(Vec::new()),
        }
    }
}

impl Image {
    pub fn decide_change_backups(&self, change: &BackupChange) -> Result<Decision<()>, Error> {
        let restoration = self.restoration().ok_or(Error::NotRestored);
        let records = match change {
            BackupChange::ForgetRemoteLogs(ids) => {
                let deleted = ids.iter().filter(|id| self.stored_topic(id.topic_id).is_none());
                deleted.map(|id| Record::RemoteLogRemoved { id: *id }).collect()
            }
            BackupChange::FinishRestore => {
                vec![Record::RestorationChanged(Restoration { is_finished: true, ..restoration? })]
            }
            BackupChange::Adopt => {
                let finished = restoration.ok().filter(|it| it.is_finished);
                let adopted =
                    Restoration { is_adopted: true, ..finished.ok_or(Error::NotRestored)? };
                vec![Record::RestorationChanged(adopted)]
            }
            _ => change.facts(&Vec::from_iter(self.backups().copied()))?,
        };
        Ok(Decision { records, response: () })
    }
}
