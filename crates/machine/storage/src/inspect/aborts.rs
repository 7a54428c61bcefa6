//! Checks a segment's index of aborts against its seal and the transaction markers, reading each once from front to back.
//!
//! An index without a seal is not looked at: the server does not use it, and rebuilds it when a reader needs it.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_env::fs::Fs;
use thalweg_log_core::AbortEntry;
use thalweg_record::{BatchHeader, ControlRecord};
use thalweg_types::{Offset, TransactionResult};

use super::indexes::{Entries, open};
use super::verify::Problem;
use crate::layout;
use crate::segment::Seal;

/// Give it the segment's batches in order.
pub(super) struct Aborts {
    path: PathBuf,
    /// `None` once there is nothing left to check.
    sealed: Option<(Seal, Entries<{ AbortEntry::SIZE_BYTES }>)>,
    entry_count: u64,
    checksum: u32,
    /// Damaged batches lie before the next one: they may have been markers.
    is_blind: bool,
    /// The first problem, with its file and byte. The server rebuilds the whole index after any.
    misfit: Option<(PathBuf, Option<u64>, Problem)>,
}

impl Aborts {
    pub(super) fn open(fs: &dyn Fs, folder: &Path, base_offset: Offset) -> io::Result<Self> {
        let [seal_path, path] =
            layout::ABORT_EXTENSIONS.map(|it| folder.join(layout::file_name(base_offset, it)));
        let (mut sealed, mut misfit) = (None, None);
        // The seal first: a running server writes it last.
        let has_seal = fs.kind(&seal_path)?.is_some();
        match (Seal::read(fs, &seal_path)?, open(fs, &path)?) {
            (None, _) if has_seal => misfit = Some((seal_path, None, Problem::Unreadable)),
            (Some(seal), None) if seal.entry_count > 0 => {
                misfit = Some((path.clone(), None, Problem::Missing));
            }
            (Some(seal), Some(file)) => sealed = Some((seal, Entries::new(file)?.0)),
            _ => {}
        }
        Ok(Self { path, sealed, entry_count: 0, checksum: 0, is_blind: false, misfit })
    }

    pub(super) fn batch(
        &mut self,
        header: &BatchHeader,
        control: Option<ControlRecord>,
    ) -> io::Result<()> {
        let is_abort = control.is_some_and(|it| it.result == TransactionResult::Abort);
        self.take_below(header.next_offset(), is_abort.then_some(header))
    }

    /// What follows cannot be relied on, up to the next batch.
    pub(super) fn skip(&mut self) {
        self.is_blind = true;
    }

    /// The segment ends.
    pub(super) fn end(mut self) -> io::Result<Option<(PathBuf, Option<u64>, Problem)>> {
        self.take_below(Offset::MAX, None)?;
        let found = (self.entry_count, self.checksum);
        let unsealed = self.sealed.filter(|(seal, _)| (seal.entry_count, seal.checksum) != found);
        Ok(self.misfit.or_else(|| unsealed.map(|_| (self.path, None, Problem::AbortSeal))))
    }

    /// Takes the entries whose markers lie below `end`. Only one of `abort` is expected.
    fn take_below(&mut self, end: Offset, abort: Option<&BatchHeader>) -> io::Result<()> {
        let is_blind = std::mem::take(&mut self.is_blind);
        while let Some((seal, entries)) = &mut self.sealed
            && self.entry_count < seal.entry_count
            && let Some((position, bytes)) = entries.peek()?
        {
            let problem = match AbortEntry::from_bytes(bytes).map(|entry| entry.range) {
                None => Some(Problem::Unreadable),
                Some(range) if range.last_offset >= end => break,
                Some(range) => {
                    let (producer_id, offset) = (range.producer_id, range.last_offset);
                    let fits = abort.is_some_and(|it| {
                        (it.producer_id, it.base_offset) == (producer_id, offset)
                    });
                    (!fits && !is_blind).then_some(Problem::AbortMarker { producer_id, offset })
                }
            };
            entries.skip();
            self.entry_count += 1;
            self.checksum = Seal::add_to_checksum(self.checksum, &bytes);
            if let Some(problem) = problem {
                (self.sealed, self.misfit) =
                    (None, Some((self.path.clone(), Some(position), problem)));
            }
        }
        Ok(())
    }
}
