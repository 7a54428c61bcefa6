//! Freeing the blocks of a replaced or deleted segment in small steps (K8).
//!
//! Closing a removed file frees all its blocks at once. On a file system mounted with `discard`, a segment of 1 GiB then holds up the
//! journal's flushes for most of a second.

use std::path::Path;
use std::sync::Arc;

use thalweg_env::fs::OpenMode;

use super::Segment;
use crate::dir::Throttle;
use crate::layout;

/// A disk discards this in a millisecond or two.
const STEP_BYTES: u64 = 2 << 20;

/// While no producer writes.
const IDLE_STEP_BYTES: u64 = 32 << 20;

impl Segment {
    pub(crate) fn is_slow_to_free(&self) -> bool {
        self.written_bytes() > STEP_BYTES
    }

    /// [`Segment::reclaim`] after its name was removed. A crash must not bring the name back with a shortened file.
    pub(crate) fn reclaim_deleted(self: Arc<Self>, throttle: &mut Throttle) {
        if self.fs.sync_dir(&self.folder).is_ok() {
            self.reclaim(throttle);
        }
    }

    /// Removes the file from the folder of a deleted log, and reclaims it. After a failure, it goes with the folder.
    pub(crate) fn reclaim_from(self: Arc<Self>, folder: &Path, throttle: &mut Throttle) {
        let path = folder.join(layout::file_name(self.base_offset, "log"));
        let Ok(file) = self.fs.open(&path, OpenMode::ReadWrite) else { return };
        *self.log.file.lock() = Some(file);
        if self.fs.remove_file(&path).is_ok() {
            self.reclaim(throttle);
        }
    }

    /// Shortens the file step by step and closes it. If a reader or a hard link still needs the file, it is only closed.
    pub(crate) fn reclaim(self: Arc<Self>, throttle: &mut Throttle) {
        let Some(segment) = Arc::into_inner(self) else { return };
        let Some(file) = segment.log.file.lock().take() else { return };
        let status = file.descriptor().and_then(|descriptor| rustix::fs::fstat(descriptor).ok());
        if status.is_none_or(|status| status.st_nlink > 0) {
            return;
        }
        let mut bytes = segment.written_bytes();
        while bytes > STEP_BYTES && throttle.rest(0).is_ok() {
            bytes =
                bytes.saturating_sub(if throttle.is_busy() { STEP_BYTES } else { IDLE_STEP_BYTES });
            if file.set_len(bytes).is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_env::fs::RealFs;
    use thalweg_types::Offset;

    use super::*;
    use crate::dir::tests::Bench;
    use crate::open_files::OpenFiles;

    #[test]
    fn only_a_file_without_a_name_or_a_reader_is_shortened() {
        const BYTES: u64 = 2 * IDLE_STEP_BYTES;
        let dir = Bench::new(1).open();
        for (has_name, has_reader, expected) in
            [(true, false, BYTES), (false, true, BYTES), (false, false, 0)]
        {
            let (folder, files) = (tempfile::tempdir().unwrap(), Arc::new(OpenFiles::new(1, 0)));
            let segment = Arc::new(Segment::new(
                Arc::new(RealFs),
                files,
                folder.path().into(),
                Offset(0),
                BYTES,
            ));
            segment.create_log().unwrap();
            let file = segment.log_file().unwrap();
            file.set_len(BYTES).unwrap();
            if !has_name {
                std::fs::remove_file(segment.path("log")).unwrap();
            }
            let _reader = has_reader.then(|| Arc::clone(&segment));
            segment.reclaim(&mut Throttle::unlimited(&dir.inner.shared));
            assert_eq!(file.len().unwrap(), expected);
        }
    }
}
