//! A compacted log beside the full history of what was written to it.

use std::collections::BTreeSet;

use thalweg_log_core::{CleanupPolicy, CompactionConfig, ProducerStates, Request};
use thalweg_record::RequestId;
use thalweg_record::{BatchHeader, DecompressLimits, records};

use super::*;
use crate::inspect::{DurableMarks, Severity, verify_folder};
use crate::{Activity, CleanerConfig};

pub(super) const DELETE_RETENTION_MS: i64 = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    timestamp: Timestamp,
    epoch: LeaderEpoch,
}

pub(super) struct Keyed {
    pub(super) bench: Bench,
    pub(super) dir: LogDir,
    pub(super) log: Arc<Log>,
    pub(super) config: LogConfig,
    pub(super) cleaner: CleanerConfig,
    pub(super) codec: CompressionType,
    pub(super) producer: Option<ProducerId>,
    /// Each batch without a producer gets a request id that lasts so long.
    pub(super) request_window_ms: Option<i64>,
    pub(super) history: BTreeMap<Offset, Entry>,
}

impl Keyed {
    pub(super) fn new(seed: u64) -> Self {
        Self::on(Bench::new(seed))
    }

    pub(super) fn on(bench: Bench) -> Self {
        let dir = bench.open();
        let log = new_log(&dir, 0);
        let config = LogConfig {
            segment_bytes: 1_000,
            index_interval_bytes: 200,
            cleanup_policy: CleanupPolicy { delete: false, compact: true },
            compaction: CompactionConfig {
                delete_retention_ms: DELETE_RETENTION_MS,
                ..CompactionConfig::default()
            },
            ..LogConfig::default()
        };
        let cleaner = CleanerConfig { threads: 1, piece_bytes: 0, ..CleanerConfig::default() };
        let (codec, history) = (CompressionType::None, BTreeMap::new());
        let keyed = Self {
            bench,
            dir,
            log,
            config,
            cleaner,
            codec,
            producer: None,
            request_window_ms: None,
            history,
        };
        keyed.configure();
        keyed
    }

    pub(super) fn configure(&self) {
        self.log.configure(self.config.clone());
        self.dir.configure_cleaner(self.cleaner);
    }

    /// Appends and flushes one batch of entries like `key=value`. `key` alone is a tombstone, and `=value` has no key.
    pub(super) fn append(&mut self, entries: &str) {
        let mut builder = BatchBuilder::new(self.codec);
        if let Some(id) = self.producer {
            let next = |core: &PartitionLog| core.producers().get(id).map(|it| it.next_sequence());
            builder = builder.producer(
                id,
                ProducerEpoch(0),
                self.log.inspect(next).unwrap_or(Sequence::ZERO),
            );
        } else if let Some(window_ms) = self.request_window_ms {
            let now = self.bench.clock.now();
            let request = RequestId::new(now.0.cast_unsigned(), now.saturating_add_ms(window_ms));
            let (id, epoch, sequence) = request.to_producer();
            builder = builder.producer(id, epoch, sequence);
        }
        for (entry, offset) in entries.split(' ').zip(self.log.offsets().log_end().0..) {
            let (key, value) =
                entry.split_once('=').map_or((entry, None), |(k, v)| (k, Some(v.into())));
            let key = (!key.is_empty()).then(|| key.into());
            let entry = Entry {
                key,
                value,
                timestamp: self.bench.clock.now(),
                epoch: self.log.leader_epoch(),
            };
            builder
                .push(entry.timestamp, entry.key.as_deref(), entry.value.as_deref(), &[])
                .unwrap();
            self.history.insert(Offset(offset), entry);
        }
        append(&self.log, builder.finish().unwrap()).unwrap();
        self.dir.step_flush().unwrap();
        self.dir.step_write_behind().unwrap();
        self.wait(1);
    }

    /// Appends and commits batches, which `|` separates.
    pub(super) fn write(&mut self, batches: &str) {
        batches.split('|').for_each(|entries| self.append(entries));
        self.log.advance_high_watermark(self.log.offsets().log_end());
    }

    /// Writes one batch for each number, with one of `key_count` keys.
    pub(super) fn fill(&mut self, numbers: std::ops::Range<usize>, key_count: usize) {
        numbers.for_each(|number| self.write(&format!("{:03}={number:029}", number % key_count)));
    }

    pub(super) fn wait(&self, ms: i64) {
        self.bench.clock.advance_ms(ms.try_into().unwrap());
    }

    /// Compacts all that is committed, and returns the number of rounds.
    pub(super) fn compact(&self) -> usize {
        self.log.request_compaction();
        let rounds = (0..10_000).take_while(|_| self.dir.step_clean()).count();
        assert!(rounds < 10_000, "the rounds do not end");
        rounds
    }

    pub(super) fn activity(&self) -> Activity {
        self.log.compaction_status().unwrap().activity
    }

    /// Opens the dir again after `crash`.
    pub(super) fn reopen(&mut self, crash: impl FnOnce(&SimFs)) {
        self.bench.fs.clear_faults();
        crash(&self.bench.fs);
        self.dir = self.bench.open();
        assert_eq!(self.dir.suspects(), []);
        self.log = self.dir.log(&id(0)).unwrap();
        self.configure();
    }

    /// What a consumer reads with this fetch size.
    pub(super) fn consume(&self, bytes_max: usize) -> BTreeMap<Offset, Entry> {
        let offsets = self.log.offsets();
        let (mut from, mut found) = (offsets.log_start(), BTreeMap::new());
        while from < offsets.log_end() {
            let bytes = self.fetch(from, bytes_max).unwrap();
            assert!(!bytes.is_empty(), "stuck at {from}");
            for (header, batch) in Batches::new(&bytes).map(Result::unwrap) {
                assert!(!header.is_empty(), "a consumer got {header:?}");
                for record in records(batch, &DecompressLimits::default()).unwrap().iter() {
                    let record = record.unwrap();
                    let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
                    let entry = Entry {
                        key,
                        value,
                        timestamp: record.timestamp,
                        epoch: header.leader_epoch,
                    };
                    found.insert(record.offset, entry);
                }
                from = header.next_offset();
            }
        }
        found.split_off(&offsets.log_start())
    }

    pub(super) fn fetch(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Vec<u8>, crate::ReadError> {
        let slice = self.log.read_records(from, self.log.offsets().log_end(), bytes_max, true)?;
        Ok(match slice.chunks.first() {
            Some(Chunk::File(range)) => self.log.load_records(range.clone())?.concat(),
            _ => slice.load()?.concat(),
        })
    }

    pub(super) fn offsets(&self) -> Vec<i64> {
        self.consume(1 << 20).into_keys().map(|offset| offset.0).collect()
    }

    /// K1, K2, K4 and K5, and that the files agree with each other.
    pub(super) fn check(&self) {
        let found = self.consume(100);
        self.check_records(&found);
        self.check_batches();
        for entry in self.history.values().step_by(7) {
            let expected = found.iter().find(|(_, it)| it.timestamp >= entry.timestamp);
            let timed = self.log.offset_for_timestamp(entry.timestamp).unwrap();
            assert_eq!(timed.map(|it| it.offset), expected.map(|(offset, _)| *offset));
        }
        self.check_files();
    }

    pub(super) fn check_files(&self) {
        let marks = DurableMarks::read(&self.bench.fs, self.dir.path()).unwrap();
        let mut report = |it: &crate::inspect::Finding| {
            // That file is not synced.
            let is_advisory = it.path.ends_with(layout::EPOCH_CHECKPOINT)
                || matches!(it.problem, crate::inspect::Problem::Epoch { .. });
            assert!(it.severity == Severity::Unfinished || is_advisory, "{it:?}");
        };
        verify_folder(&self.bench.fs, self.log.folder(), &marks, &mut report).unwrap();
    }

    fn check_records(&self, found: &BTreeMap<Offset, Entry>) {
        let (state, offsets) = (self.log.compaction(), self.log.offsets());
        assert!(state.marks.cleaned.end_offset <= offsets.high_watermark(), "K3");
        assert!(found.iter().all(|(offset, entry)| self.history.get(offset) == Some(entry)));
        // Keys with a later record below each of the two ends.
        let (mut may_go, mut must_go) = (BTreeSet::new(), BTreeSet::new());
        for (offset, entry) in self.history.range(offsets.log_start()..).rev() {
            let is_erasable =
                entry.key.is_some() && entry.value.is_none() && *offset < state.marks.erased_to;
            if found.contains_key(offset) {
                assert!(!must_go.contains(&entry.key), "{offset} is replaced: {state:?}");
            } else if !may_go.contains(&entry.key) {
                assert!(is_erasable, "{offset} is lost: {state:?}");
                assert!(
                    self.bench.clock.now().ms_since(entry.timestamp)
                        >= self.config.compaction.delete_retention_ms
                );
            }
            if entry.key.is_some() && *offset < state.marks.cleaned.end_offset {
                may_go.insert(&entry.key);
            }
            if entry.key.is_some() && (*offset < state.clean_end || is_erasable) {
                must_go.insert(&entry.key);
            }
        }
    }

    /// A replica that copies the log gets every offset, the same epochs and the same producer states.
    fn check_batches(&self) {
        let log_start = self.log.offsets().log_start();
        let (mut next, mut copied) = (log_start, ProducerStates::default());
        for (_, batch) in read_all(&self.log, log_start) {
            let header = BatchHeader::parse(&batch).unwrap();
            assert_eq!(header.base_offset.max(log_start), next);
            assert!(
                self.history
                    .range(next..header.next_offset())
                    .all(|(_, it)| it.epoch == header.leader_epoch)
            );
            copied.apply(&header, Timestamp(0));
            next = header.next_offset();
        }
        let sequences = |states: &ProducerStates| -> Vec<_> {
            let batches = states.iter().flat_map(|(_, state)| &state.batches);
            batches
                .filter(|it| it.last_offset >= log_start)
                .map(|it| (it.base_offset, it.last_sequence))
                .collect()
        };
        assert_eq!(sequences(&copied), self.log.inspect(|core| sequences(core.producers())), "K5");
        let requests = |states: &ProducerStates| -> Vec<_> {
            let now = self.bench.clock.now();
            let counts = |it: &&Request| it.last_offset() >= log_start && it.expiry.time() > now;
            states.requests().iter().filter(counts).copied().collect()
        };
        assert_eq!(requests(&copied), self.log.inspect(|core| requests(core.producers())), "P4");
    }

    pub(super) fn file_names(&self) -> Vec<String> {
        self.bench.fs.list(self.log.folder()).unwrap().into_iter().map(|entry| entry.name).collect()
    }

    pub(super) fn tamper(&self, base_offset: i64, change: impl FnOnce(&mut Vec<u8>)) {
        self.dir.write_all_behind().unwrap();
        self.log.evict(u64::MAX);
        let path = self.log.folder().join(layout::file_name(Offset(base_offset), "log"));
        self.bench.fs.tamper(&path, change).unwrap();
    }
}
