//! The checkpoint in a form that takes changes at its end, so that writing it costs what has changed (ADR 51).
//!
//! ```text
//! head      twice the same frame without payload. Its durable position is a length of the file that was synced. It is rewritten after
//!           each change, and a crash tears at most one of the two.
//! whole     the checkpoint of all logs, as in the plain form
//! change    logs 4 | their entries, as in the whole | high watermarks 4 | { topic id 16, partition 4, offset 8 } x high watermarks
//! change ...
//! ```
//!
//! A bad frame below the head's length is damage, and the whole file then counts for nothing. Beyond it, a bad frame is a write that a
//! crash has interrupted.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, BytesMut};
use thalweg_env::fs::{self, BLOCK_BYTES, File, Fs, OpenMode};
use thalweg_types::{Offset, TopicIdPartition};

use super::{
    BYTES_MAX, KIND, LogCheckpoint, get_id, get_log, get_logs, in_frame, put_id, put_log,
    take_frame,
};
use crate::frame::{HEADER_BYTES, Header};

pub(crate) const HEAD_BYTES: usize = 2 * HEADER_BYTES;
const HEAD_KIND: u8 = 4;
const CHANGE_KIND: u8 = 5;

/// Changes may take as much as the whole, and at least this. Then the file is replaced.
const CHANGE_BYTES_MIN: u64 = 256 << 10;

/// What differs from the file so far.
#[derive(Debug, Default)]
pub(crate) struct Change {
    pub(crate) logs: Vec<LogCheckpoint>,
    /// Of logs in which nothing else differs.
    pub(crate) high_watermarks: Vec<(TopicIdPartition, Offset)>,
}

/// A file that this process has written from its beginning, and without a failure.
#[derive(Debug)]
pub(crate) struct Growing {
    file: Arc<dyn File>,
    bytes: u64,
    bytes_max: u64,
}

impl Growing {
    /// Replaces the file at `path`, durably. `whole` is in the plain form.
    pub(crate) fn create(fs: &dyn Fs, path: &Path, whole: &[u8]) -> io::Result<Self> {
        let bytes = (HEAD_BYTES + whole.len()) as u64;
        fs::replace_whole(fs, path, &[&head(bytes), whole].concat())?;
        let bytes_max = (bytes + bytes.max(CHANGE_BYTES_MIN)).min(BYTES_MAX);
        let file = fs.open(path, OpenMode::ReadWrite)?;
        // The page cache holds a large write in large pieces, and each change of the head would make one of them dirty.
        file.forget(0..bytes.next_multiple_of(BLOCK_BYTES as u64));
        Ok(Self { file, bytes, bytes_max })
    }

    /// Appends durably. Returns `None`, and appends nothing, if the file should be replaced instead.
    pub(crate) fn append(self, change: &Change) -> io::Result<Option<Self>> {
        let frame = change.encode();
        let bytes = self.bytes + frame.len() as u64;
        if bytes > self.bytes_max {
            return Ok(None);
        }
        self.file.write_all_at(&frame, self.bytes)?;
        self.file.sync_data()?;
        // The next change's sync takes this along.
        self.file.write_all_at(&head(bytes), 0)?;
        Ok(Some(Self { bytes, ..self }))
    }
}

impl Change {
    fn encode(&self) -> BytesMut {
        let count = |count: usize| u32::try_from(count).expect("logs fit in memory");
        let mut payload = BytesMut::new();
        payload.put_u32_le(count(self.logs.len()));
        self.logs.iter().for_each(|log| put_log(&mut payload, log));
        payload.put_u32_le(count(self.high_watermarks.len()));
        for (id, high_watermark) in &self.high_watermarks {
            put_id(&mut payload, *id);
            payload.put_i64_le(high_watermark.0);
        }
        in_frame(CHANGE_KIND, &payload)
    }
}

fn head(synced_bytes: u64) -> Vec<u8> {
    Header::new(HEAD_KIND, 0, 0, synced_bytes, &[], 0).to_bytes().repeat(2)
}

/// `None` for a file of another form, and for a damaged one.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<LogCheckpoint>> {
    let (head, mut rest) = bytes.split_at_checked(HEAD_BYTES)?;
    let head =
        head.chunks(HEADER_BYTES).find_map(Header::parse).filter(|it| it.kind == HEAD_KIND)?;
    let whole = get_logs(take_frame(KIND, &mut rest)?)?;
    let mut logs: BTreeMap<_, _> = whole.into_iter().map(|log| (log.id, log)).collect();
    while let Some(mut change) = take_frame(CHANGE_KIND, &mut rest) {
        for _ in 0..change.try_get_u32_le().ok()? {
            let log = get_log(&mut change)?;
            logs.insert(log.id, log);
        }
        for _ in 0..change.try_get_u32_le().ok()? {
            let log = logs.get_mut(&get_id(&mut change)?)?;
            log.high_watermark = Offset(change.try_get_i64_le().ok()?);
        }
    }
    let is_whole = (bytes.len() - rest.len()) as u64 >= head.durable_position;
    is_whole.then(|| logs.into_values().collect())
}
