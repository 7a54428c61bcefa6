//! The broker's on-disk copy of the metadata. It reveals controllers that have lost recent metadata (C6), and they recover from it (C7).
//!
//! A change is written down before the broker acts on it. The first entry of the note is a whole image and each later one the records of one
//! change, both as `internal.metadata.v1.Facts`.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Change;
use thalweg_metadata_feed::codec::{apply_facts, facts_to_proto};
use thalweg_proto::internal::metadata::v1::Facts;
use thalweg_storage::{LogDir, Note, StorageError};

use crate::log_events::LogEvents;

/// The image is rewritten once the appended changes exceed both this size and the size of the image.
const CHANGES_BYTES_MIN: usize = 256 * 1024;

#[derive(Debug)]
pub(crate) struct MetadataCopy {
    log_dir: Arc<LogDir>,
    events: Arc<LogEvents>,
    /// Bytes left for further changes. `None`: the file lacks a change, or was not written yet.
    room_bytes: Option<usize>,
    has_failed: bool,
}

impl MetadataCopy {
    /// Reads the stored image, or the default if there is none. Waits for the disk.
    pub(crate) fn read(log_dir: &LogDir) -> Result<Image, StorageError> {
        let mut image = Image::default();
        if !Self::replay(log_dir.read_note(Note::Metadata)?, &mut image) {
            tracing::warn!("this release cannot read all of the broker's copy of the metadata");
        }
        Ok(image)
    }

    /// Applies the entries of the note. Returns whether all of them could be read.
    pub(crate) fn replay(entries: Vec<Bytes>, image: &mut Image) -> bool {
        let mut entries = entries.into_iter().map(Facts::decode);
        entries.all(|facts| facts.is_ok_and(|facts| apply_facts(image, facts).is_ok()))
    }

    pub(crate) fn new(log_dir: Arc<LogDir>, events: Arc<LogEvents>) -> Self {
        Self { log_dir, events, room_bytes: None, has_failed: false }
    }

    /// Whether [`Self::catch_up`] has something to do.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Waits for the disk. A lack of space or descriptors does not stop the broker, which must still delete topics. Any other failure
    /// fails the log dir.
    pub(crate) fn record(&mut self, change: &Change) {
        if let (Change::Applied { image, records }, Some(room_bytes)) = (change, self.room_bytes) {
            let entry = facts_to_proto(image.position(), records).encode_to_vec();
            self.room_bytes = room_bytes.checked_sub(entry.len());
            let _waiting = self.events.wait_for_disk();
            if self.room_bytes.is_some() && self.log_dir.append_note(Note::Metadata, &entry).is_ok()
            {
                return;
            }
        }
        self.replace(change.image());
    }

    /// Tries again after a failure. `image` is that of the last change.
    pub(crate) fn catch_up(&mut self, image: &Image) {
        if self.has_failed {
            self.replace(image);
        }
    }

    fn replace(&mut self, image: &Image) {
        let entry = facts_to_proto(image.position(), &image.to_records()).encode_to_vec();
        let _waiting = self.events.wait_for_disk();
        let replaced = self.log_dir.replace_note(Note::Metadata, &entry);
        if let (Err(error), false) = (&replaced, self.has_failed) {
            tracing::warn!(%error, "cannot write the broker's copy of the metadata; will retry");
        }
        self.has_failed = replaced.is_err();
        self.room_bytes = replaced.ok().map(|()| entry.len().max(CHANGES_BYTES_MIN));
    }
}
