//! The folders of logs that were moved aside. The owner of the log dir decides which of them may go. All calls wait for the disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_env::fs::{self, EntryKind, OpenMode};

use super::LogDir;
use crate::layout::{self, STRAY_FOLDER_SUFFIX};
use crate::segment::Segment;

impl LogDir {
    /// Their names.
    pub fn stray_folders(&self) -> io::Result<Vec<String>> {
        self.names_in(self.path(), STRAY_FOLDER_SUFFIX)
    }

    /// The size of the files in one of [`LogDir::stray_folders`].
    pub fn stray_bytes(&self, name: &str) -> io::Result<u64> {
        Ok(self.file_sizes(&self.path().join(name))?.iter().map(|(_, bytes)| bytes).sum())
    }

    /// Deletes one of [`LogDir::stray_folders`]. It is not renamed first, so this works on a full disk, and a crash leaves a smaller stray.
    pub fn delete_stray(&self, name: &str) -> io::Result<()> {
        if !name.ends_with(STRAY_FOLDER_SUFFIX) || name.contains('/') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not the name of a stray"));
        }
        let (shared, folder) = (&self.inner.shared, self.path().join(name));
        let throttle = &mut self.inner.reclaim_throttle();
        for (file, bytes) in self.file_sizes(&folder)? {
            if shared.is_stopping() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let Some(base_offset) = layout::parse_file_name(&file, "log") else { continue };
            let (fs, files) = (Arc::clone(&shared.fs), Arc::clone(&shared.open_files));
            let segment = Segment::new(fs, files, folder.as_path().into(), base_offset, bytes);
            if shared.has_threads && segment.is_slow_to_free() {
                Arc::new(segment).reclaim_from(&folder, throttle);
            }
        }
        fs::remove_dir_all(&*shared.fs, &folder)?;
        shared.fs.sync_dir(&shared.path)
    }

    fn file_sizes(&self, folder: &Path) -> io::Result<Vec<(String, u64)>> {
        let fs = &self.inner.shared.fs;
        let files = fs.list(folder)?.into_iter().filter(|entry| entry.kind == EntryKind::File);
        let size = |name: &str| fs.open(&folder.join(name), OpenMode::Read)?.len();
        files.map(|file| size(&file.name).map(|bytes| (file.name, bytes))).collect()
    }
}
