//! Notes that the owner of a log dir keeps about its cluster, in the folder `cluster`. Their entries are opaque to this crate.
//!
//! ```text
//!  file   = entry*
//!  entry  = length u32, CRC-32C of the bytes u32, bytes          (little-endian)
//! ```
//!
//! A file counts up to its first entry that is not whole. It is begun by a replacement, so only an appended entry can be torn.

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use thalweg_env::fs::{self, Fs, OpenMode};

use super::LogDir;
use crate::error::StorageError;
use crate::layout::NOTES_DIR;

/// Larger files are not ours.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// One file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Note {
    /// The processes that ran on this disk.
    Sessions,
    /// A copy of the cluster's metadata.
    Metadata,
    /// The addresses of the controllers.
    Controllers,
    /// The logs that were moved aside and may be deleted.
    Strays,
}

impl Note {
    /// The entries in the log dir at `dir`, which need not be open. None if there is no such file. Waits for the disk.
    pub fn read_in(self, fs: &dyn Fs, dir: &Path) -> Result<Vec<Bytes>, StorageError> {
        let path = self.path(dir);
        let read = fs::read_whole(fs, &path, FILE_BYTES_MAX);
        let read = read.map_err(|source| StorageError::Io { path, operation: "read", source })?;
        let mut rest = Bytes::from(read.unwrap_or_default());
        Ok(std::iter::from_fn(|| take_entry(&mut rest)).collect())
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(NOTES_DIR).join(match self {
            Self::Sessions => "sessions",
            Self::Metadata => "metadata",
            Self::Controllers => "controllers",
            Self::Strays => "strays",
        })
    }
}

impl LogDir {
    pub fn read_note(&self, note: Note) -> Result<Vec<Bytes>, StorageError> {
        note.read_in(&*self.inner.shared.fs, self.path())
    }

    /// Makes `entry` the only one; durable on return. Only the sessions may use up the ballast, because a start depends on them.
    /// If the metadata cannot be written although there are space and descriptors, the dir fails.
    pub fn replace_note(&self, note: Note, entry: &[u8]) -> Result<(), StorageError> {
        let shared = &self.inner.shared;
        let (fs, path, framed) = (&*shared.fs, note.path(self.path()), framed(entry));
        let replace = || {
            // A dir that was removed must not come back as an empty one.
            fs::check_present(fs, self.path())?;
            fs::create_dir_all(fs, &self.path().join(NOTES_DIR))?;
            fs::replace_whole(fs, &path, &framed)
        };
        let replaced = match note {
            Note::Sessions => shared.ballast.spend_on(replace),
            Note::Metadata | Note::Controllers | Note::Strays => replace(),
        };
        replaced.map_err(|source| match note {
            // Its owner must not act on metadata that the disk does not show (C6).
            Note::Metadata if !fs::is_out_of_space(&source) => {
                shared.fail("write the copy of the metadata", source).into()
            }
            _ => StorageError::Io { path, operation: "write", source },
        })
    }

    /// Adds an entry to a note that this process has replaced; durable on return. After an error, replace it again.
    pub fn append_note(&self, note: Note, entry: &[u8]) -> Result<(), StorageError> {
        let path = note.path(self.path());
        let append = || -> io::Result<()> {
            let file = self.inner.shared.fs.open(&path, OpenMode::ReadWrite)?;
            file.write_all_at(&framed(entry), file.len()?)?;
            file.sync_data()
        };
        append().map_err(|source| StorageError::Io { path, operation: "append to", source })
    }
}

fn framed(entry: &[u8]) -> Vec<u8> {
    let length = u32::try_from(entry.len()).unwrap_or(u32::MAX);
    [&length.to_le_bytes(), &crc_fast::crc32_iscsi(entry).to_le_bytes(), entry].concat()
}

/// An empty entry ends the file too: a power cut can leave zeros, and their checksum is right.
fn take_entry(rest: &mut Bytes) -> Option<Bytes> {
    let length = rest.try_get_u32_le().ok()? as usize;
    let checksum = rest.try_get_u32_le().ok()?;
    let entry = (1..=rest.len()).contains(&length).then(|| rest.split_to(length))?;
    (crc_fast::crc32_iscsi(&entry) == checksum).then_some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(file: &[u8]) -> Vec<Bytes> {
        let mut rest = Bytes::copy_from_slice(file);
        std::iter::from_fn(|| take_entry(&mut rest)).collect()
    }

    #[test]
    fn a_torn_or_damaged_entry_ends_the_file() {
        let (first, second) = (framed(b"first"), framed(b"second"));
        let file = [&first[..], &second].concat();
        assert_eq!(entries(&file), ["first", "second"]);
        for at in first.len()..file.len() {
            assert_eq!(entries(&file[..at]), ["first"], "cut at {at}");
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert_eq!(entries(&damaged), ["first"], "byte {at}");
        }
        assert_eq!(entries(&[&first[..], &[0; 64]].concat()), ["first"]);
    }
}
