//! What the metadata says about a bucket: each partition's remote log, and the backups.

use std::fmt;
use std::str::FromStr;

use crate::{ClusterId, LeaderEpoch, Offset, Timestamp};

/// The name of an object within its partition's folder. No name is used twice (O2).
///
/// A leader numbers the objects of its epoch, so names sort by age. The random part keeps those of a cloned cluster apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{:010}-{number:012}-{random:016x}", self.epoch.0)]
pub struct ObjectName {
    pub epoch: LeaderEpoch,
    pub number: u64,
    pub random: u64,
}

/// An object of a partition. A restored cluster reads objects in the folder of the cluster that wrote them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    pub cluster: ClusterId,
    pub name: ObjectName,
}

/// One partition's remote log, as the controllers have committed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RemoteLog {
    /// Raised by one with every change.
    pub revision: u64,
    /// The log start that clients see. DeleteRecords may move it into a batch, or past `end`.
    pub start: Offset,
    /// The offset after the last uploaded batch.
    pub end: Offset,
    /// The leader epoch of that batch.
    pub end_epoch: LeaderEpoch,
    /// Below this offset the remote log is compacted, and no local log is read (O10). Never above `end`.
    pub cleaned_end: Offset,
    /// The manifest's clean end: no record is left that a tombstone below it deletes. It is lower than `cleaned_end` after a first upload.
    pub clean_to: Offset,
    /// Tombstones and markers below this offset may be missing, also those that a local log had erased before its upload.
    pub erased_to: Offset,
    /// How often compaction has replaced objects. Records that were cached before are stale.
    pub rewrite_count: u64,
    /// Of the batches in the objects that the manifest lists.
    pub bytes: u64,
    /// `None` before the first upload, and after the remote log was switched off.
    pub manifest: Option<ObjectId>,
    /// The lowest name that the leader may still commit (O6).
    pub settled: ObjectName,
}

/// The name of a backup. The controllers give out the numbers, and the random part reveals a clone (O7).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{number:012}-{random:016x}")]
pub struct BackupName {
    pub number: u64,
    pub random: u64,
}

/// A backup of the metadata and the groups' offsets, with the remote logs that they lead to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Backup {
    pub name: BackupName,
    /// The recovery point, if the backup is complete (O9).
    pub began_at: Timestamp,
    pub stage: BackupStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BackupStage {
    /// The backup task reads the groups' offsets and the high watermarks.
    Begun,
    /// Leaders upload what they have committed.
    Uploading,
    /// It is in the bucket. An incomplete one gave up waiting for some remote log.
    Stored { at: Timestamp, is_complete: bool },
}

/// The text is not the name of an object or a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a name that Thalweg gives to objects")]
pub struct ForeignName;

impl ObjectName {
    /// Above every name that is given out.
    pub const MAX: Self = Self { epoch: LeaderEpoch(i32::MAX), number: u64::MAX, random: u64::MAX };

    /// Above the names of earlier epochs, and at or below those of `epoch`.
    pub const fn first_of(epoch: LeaderEpoch) -> Self {
        Self { epoch, number: 0, random: 0 }
    }
}

impl RemoteLog {
    /// Before the first fact.
    pub const NONE: Self = Self {
        revision: 0,
        start: Offset::ZERO,
        end: Offset::ZERO,
        end_epoch: LeaderEpoch::NONE,
        cleaned_end: Offset::ZERO,
        clean_to: Offset::ZERO,
        erased_to: Offset::ZERO,
        rewrite_count: 0,
        bytes: 0,
        manifest: None,
        settled: ObjectName::first_of(LeaderEpoch(0)),
    };

    pub fn has_records(&self) -> bool {
        self.manifest.is_some() && self.start < self.end
    }

    /// Where the next upload begins.
    pub fn next_offset(&self) -> Offset {
        self.start.max(self.end)
    }
}

impl FromStr for ObjectName {
    type Err = ForeignName;

    fn from_str(text: &str) -> Result<Self, ForeignName> {
        let (epoch, rest) = text.split_once('-').ok_or(ForeignName)?;
        let (epoch, BackupName { number, random }) = (epoch.parse(), rest.parse()?);
        as_written(Self { epoch: LeaderEpoch(epoch.or(Err(ForeignName))?), number, random }, text)
    }
}

impl FromStr for BackupName {
    type Err = ForeignName;

    fn from_str(text: &str) -> Result<Self, ForeignName> {
        let (number, random) = text.split_once('-').ok_or(ForeignName)?;
        let (number, random) = (number.parse(), u64::from_str_radix(random, 16));
        let name =
            Self { number: number.or(Err(ForeignName))?, random: random.or(Err(ForeignName))? };
        as_written(name, text)
    }
}

/// Another spelling is somebody else's file, which garbage collection must leave alone.
fn as_written<T: fmt::Display>(name: T, text: &str) -> Result<T, ForeignName> {
    if name.to_string() == text { Ok(name) } else { Err(ForeignName) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_only_as_it_is_written() {
        let name = ObjectName { epoch: LeaderEpoch(3), number: 17, random: 0xab };
        let text = "0000000003-000000000017-00000000000000ab";
        assert_eq!((name.to_string().as_str(), text.parse()), (text, Ok(name)));
        for other in ["3-17-ab", &text.to_uppercase(), &text[1..], "", "--", &format!("{text}~")] {
            assert_eq!(other.parse::<ObjectName>(), Err(ForeignName), "{other}");
        }
    }
}
