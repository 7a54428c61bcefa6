//! A substitute for sled on a simulated disk, where sled cannot run. After a crash it is at any point that sled could have reached.
//!
//! Like sled, it keeps its latest batches in a buffer, which a kill loses. It writes the others without a flush, so a power cut loses any
//! number of them, or none. A replacement that is cut short leaves a damaged store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use thalweg_env::fs::{File, Fs, OpenMode, create_dir_all};
use thalweg_proto::internal::raft::v1 as proto;
use thalweg_storage::frame::{self, ScanOptions};

use super::{KvError, MemoryKv, MetaKv};
use crate::machine::KvChange;

const KIND_PUT: u8 = 1;
const KIND_DELETE: u8 = 2;
/// Ends a batch.
const KIND_MARK: u8 = 3;
/// Begins a replacement.
const KIND_CLEAR: u8 = 4;

pub(super) struct SimulatedKv {
    memory: MemoryKv,
    file: Arc<dyn File>,
    path: PathBuf,
    buffer: Mutex<Buffer>,
}

/// The frames that are not written yet, and where they belong.
struct Buffer {
    position: u64,
    frames: BytesMut,
}

impl SimulatedKv {
    pub(super) fn open(fs: &dyn Fs, dir: &Path) -> Result<Self, KvError> {
        let path = dir.join("batches");
        let failed = |error: io::Error| KvError::of_io(&path, &error);
        create_dir_all(fs, dir).map_err(failed)?;
        let mode =
            fs.kind(&path).map_err(failed)?.map_or(OpenMode::CreateNew, |_| OpenMode::ReadWrite);
        let file = fs.open(&path, mode).map_err(failed)?;
        fs.sync_dir(dir).map_err(failed)?;
        let mut frames = Vec::new();
        let options = ScanOptions {
            generation: 0,
            base_position: 0,
            start: 0,
            end: u64::MAX,
            durable_position: 0,
        };
        frame::scan(file.as_ref(), options, &|_| true, |frame| frames.push(frame))
            .map_err(failed)?;
        let (memory, position) = replay(frames)?;
        // Intact frames behind a tear must not come back as new ones.
        if file.len().map_err(failed)? > position {
            file.set_len(position).and_then(|()| file.sync_all()).map_err(failed)?;
        }
        let buffer = Mutex::new(Buffer { position, frames: BytesMut::new() });
        Ok(Self { memory, file, path, buffer })
    }

    fn write_buffer(&self) -> Result<(), KvError> {
        let mut buffer = self.buffer.lock();
        let frames = buffer.frames.split();
        let position = buffer.position;
        buffer.position += frames.len() as u64;
        self.file
            .write_all_at(&frames, position)
            .map_err(|error| KvError::of_io(&self.path, &error))
    }
}

/// The contents after the last whole batch, and where that batch ends.
fn replay(frames: Vec<frame::Frame>) -> Result<(MemoryKv, u64), KvError> {
    let (mut memory, mut end) = (MemoryKv::default(), 0);
    let (mut changes, mut is_replacing) = (Vec::new(), false);
    for frame::Frame { header, payload, .. } in frames {
        let frame_end = header.position + frame::frame_bytes(payload.len(), 0);
        let proto::KeyValue { key, value } =
            Message::decode(payload).map_err(|error| KvError::Damaged(error.to_string()))?;
        match header.kind {
            KIND_PUT => changes.push(KvChange::Put { key, value }),
            KIND_DELETE => changes.push(KvChange::Delete { key }),
            KIND_CLEAR => (memory, is_replacing) = (MemoryKv::default(), true),
            _ => {
                memory.write(&std::mem::take(&mut changes), &value)?;
                (end, is_replacing) = (frame_end, false);
            }
        }
    }
    if is_replacing {
        return Err(KvError::Damaged("a replacement was cut short".to_owned()));
    }
    Ok((memory, end))
}

impl Buffer {
    fn push(&mut self, kind: u8, key: &Bytes, value: &Bytes) {
        let payload = proto::KeyValue { key: key.clone(), value: value.clone() }.encode_to_vec();
        let position = self.position + self.frames.len() as u64;
        frame::encode(&mut self.frames, kind, 0, position, 0, &payload);
    }
}

impl MetaKv for SimulatedKv {
    fn mark(&self) -> Result<Option<Bytes>, KvError> {
        self.memory.mark()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.memory.get(key)
    }

    fn scan(&self) -> Result<Vec<(Bytes, Bytes)>, KvError> {
        self.memory.scan()
    }

    fn write(&self, changes: &[KvChange], mark: &Bytes) -> Result<(), KvError> {
        self.memory.write(changes, mark)?;
        let mut buffer = self.buffer.lock();
        for change in changes {
            match change {
                KvChange::Put { key, value } => buffer.push(KIND_PUT, key, value),
                KvChange::Delete { key } => buffer.push(KIND_DELETE, key, &Bytes::new()),
            }
        }
        buffer.push(KIND_MARK, &Bytes::new(), mark);
        drop(buffer);
        // The checksum stands in for chance, so that the same batches always make the same writes.
        let stays = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, mark).is_multiple_of(3);
        if stays { Ok(()) } else { self.write_buffer() }
    }

    fn replace_all(&self, entries: &[(Bytes, Bytes)], mark: &Bytes) -> Result<(), KvError> {
        self.memory.replace_all(entries, mark)?;
        self.buffer.lock().push(KIND_CLEAR, &Bytes::new(), &Bytes::new());
        self.write_buffer()?;
        entries.iter().for_each(|(key, value)| self.buffer.lock().push(KIND_PUT, key, value));
        self.write(&[], mark)
    }

    fn flush(&self) -> Result<(), KvError> {
        self.write_buffer()?;
        self.file.sync_data().map_err(|error| KvError::of_io(&self.path, &error))
    }
}
