//! F26: bits flip in the ended segments of one running broker. By the end of the run, its files must be whole again.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_env::fs::{SimFs, read_whole};
use thalweg_env::{Random, SeededRandom};
use thalweg_record::{Batches, HEADER_BYTES, verify_crc};
use thalweg_storage::Log;
use thalweg_types::Offset;

use crate::brokers::{self, BROKERS, Seen};
use crate::nemesis::Machine;
use crate::{disk, topics};

/// Damages the same broker throughout a run, so a majority of each partition's replicas stays whole.
pub(crate) struct Rot {
    host: String,
    fs: SimFs,
    random: SeededRandom,
    next: Duration,
    pub(crate) flip_count: usize,
}

/// An ended segment whose records are committed.
struct Segment {
    log: Arc<Log>,
    base_offset: Offset,
    size_bytes: u64,
}

impl Rot {
    pub(crate) fn new(seed: u64, machines: &[Machine]) -> Self {
        let host = brokers::name(1 + seed % BROKERS);
        let fs = machines.iter().find(|it| it.name == host).and_then(|it| it.disk.clone());
        let fs = fs.expect("every broker has a disk");
        Self { host, fs, random: SeededRandom::new(!seed), next: Duration::ZERO, flip_count: 0 }
    }

    /// Flips a bit if that is due.
    pub(crate) fn act(&mut self, now: Duration, seen: &Seen) {
        if now < self.next {
            return;
        }
        self.next = now + Duration::from_millis(self.random.below(1_500));
        let segments = self.segments(seen);
        let Some(segment) = self.pick(&segments) else { return };
        let Some(position) = self.read(segment).and_then(|bytes| self.position_in(&bytes)) else {
            return;
        };
        let (path, bit) = (segment.path(), self.random.below(8));
        if self.fs.tamper(&path, |bytes| bytes[position] ^= 1 << bit).is_ok() {
            self.flip_count += 1;
            let (host, path) = (&self.host, path.display());
            seen.trace
                .note_at(now, format_args!("{host}: bit {bit} of byte {position} flips in {path}"));
        }
    }

    /// Describes the first segment that is still damaged. Reads the files, so it does not depend on the scrubber.
    pub(crate) fn unrepaired(&self, seen: &Seen) -> Option<String> {
        let is_damaged = |it: &Segment| self.read(it).is_some_and(|bytes| !it.is_whole(&bytes));
        let damaged = self.segments(seen).into_iter().find(is_damaged)?;
        Some(format!("{} of {} is not repaired", damaged.path().display(), self.host))
    }

    /// Half of all flips hit a header, because no checksum covers its first fields.
    fn position_in(&self, bytes: &[u8]) -> Option<usize> {
        let (mut batches, mut start) = (Vec::new(), 0);
        for (_, batch) in Batches::new(bytes).map_while(Result::ok) {
            batches.push((start, batch.len()));
            start += batch.len();
        }
        let (start, size_bytes) = *self.pick(&batches)?;
        let within = *self.pick(&[HEADER_BYTES, size_bytes])?;
        Some(start + self.random.below(within as u64) as usize)
    }

    fn pick<'a, T>(&self, all: &'a [T]) -> Option<&'a T> {
        all.get(self.random.below(all.len().max(1) as u64) as usize)
    }

    /// Of replicated topics. There are none while the broker is down.
    fn segments(&self, seen: &Seen) -> Vec<Segment> {
        let dir = seen.logs.lock().get(&self.host).and_then(|(_, dir)| dir.upgrade());
        let mut segments = Vec::new();
        for log in dir.iter().flat_map(|dir| dir.logs()) {
            if topics::named(log.topic_partition().topic.as_str()).replicas == 1 {
                continue;
            }
            let mut ended = log.inspect(|core| core.segments().to_vec());
            ended.pop();
            ended.retain(|facts| facts.next_offset <= log.offsets().high_watermark());
            segments.extend(ended.iter().map(|facts| Segment {
                log: Arc::clone(&log),
                base_offset: facts.base_offset,
                size_bytes: facts.size_bytes,
            }));
        }
        segments
    }

    /// `None` until all of the segment is written.
    fn read(&self, segment: &Segment) -> Option<Vec<u8>> {
        let bytes = read_whole(&self.fs, &segment.path(), segment.size_bytes).ok()??;
        (bytes.len() as u64 == segment.size_bytes).then_some(bytes)
    }
}

impl Segment {
    fn path(&self) -> PathBuf {
        let (name, base_offset) = (self.log.topic_partition(), self.base_offset.0);
        format!("{}/{}-{}/{base_offset:020}.log", disk::PLACE, name.topic, name.partition).into()
    }

    fn is_whole(&self, bytes: &[u8]) -> bool {
        let (mut next, mut whole_bytes) = (self.base_offset, 0);
        for (header, batch) in Batches::new(bytes).map_while(Result::ok) {
            if header.base_offset != next
                || self.log.epoch_at(next) != Some(header.leader_epoch)
                || verify_crc(batch, &header).is_err()
            {
                return false;
            }
            next = header.next_offset();
            whole_bytes += batch.len();
        }
        whole_bytes == bytes.len()
    }
}
