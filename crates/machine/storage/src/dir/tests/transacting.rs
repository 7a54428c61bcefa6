//! A log with transactions beside a model of it: the list of all that was written, searched whenever the log is asked.

use std::collections::BTreeSet;

use thalweg_log_core::compaction::Adoption;
use thalweg_record::{BatchHeader, DecompressLimits, records};
use thalweg_types::{
    AbortedRange, CoordinatorEpoch, Marker, TransactionProtocol, TransactionResult,
};

use super::keyed::Keyed;
use super::*;
use crate::ReadError;

/// One offset of the model.
#[derive(Debug, Clone)]
pub(super) enum Written {
    /// A record of this transactional producer, or of none.
    Record {
        id: Option<i64>,
        key: String,
        has_value: bool,
    },
    Marker {
        id: i64,
        result: TransactionResult,
    },
}

pub(super) struct Transacting {
    pub(super) keyed: Keyed,
    pub(super) model: Vec<Written>,
    /// Of a producer that the log does not know. A real one never uses an epoch's sequences twice.
    pub(super) first_epoch: ProducerEpoch,
}

/// Even producers speak protocol 2.
fn protocol_of(id: i64) -> TransactionProtocol {
    if id % 2 == 0 { TransactionProtocol::V2 } else { TransactionProtocol::V1 }
}

impl Transacting {
    pub(super) fn new(seed: u64) -> Self {
        Self::on(Bench::new(seed))
    }

    pub(super) fn on(bench: Bench) -> Self {
        Self { keyed: Keyed::on(bench), model: Vec::new(), first_epoch: ProducerEpoch(0) }
    }

    pub(super) fn log(&self) -> &Arc<Log> {
        &self.keyed.log
    }

    /// Steps that `|` separates: `7:a b-` is a batch of producer 7 with a value and a tombstone, `a b-` the same without a transaction,
    /// `7+` commits and `7!` aborts. All is flushed and committed then.
    pub(super) fn play(&mut self, steps: &str) {
        for step in steps.split('|') {
            match (step.split_once(':'), step.strip_suffix('+'), step.strip_suffix('!')) {
                (Some((id, keys)), ..) => self.append(id.parse().ok(), keys),
                (_, Some(id), _) => self.end(id.parse().unwrap(), TransactionResult::Commit),
                (.., Some(id)) => self.end(id.parse().unwrap(), TransactionResult::Abort),
                _ => self.append(None, step),
            }
        }
        self.commit();
    }

    pub(super) fn append(&mut self, id: Option<i64>, keys: &str) {
        let mut builder = BatchBuilder::new(self.keyed.codec);
        if let Some(id) = id {
            let (epoch, sequence) = self.position_of(id);
            builder = builder.producer(ProducerId(id), epoch, sequence).transactional();
        }
        let mut written = Vec::new();
        for key in keys.split(' ') {
            let (key, has_value) = key.strip_suffix('-').map_or((key, true), |key| (key, false));
            let stored_key = (!key.is_empty()).then_some(key.as_bytes());
            let value = has_value.then_some(&b"value"[..]);
            builder.push(self.keyed.bench.clock.now(), stored_key, value, &[]).unwrap();
            written.push(Written::Record { id, key: key.to_owned(), has_value });
        }
        let batch = builder.finish().unwrap();
        let produced = check_produced(&batch, &ProduceLimits::default()).unwrap();
        let (epoch, protocol) = (self.log().leader_epoch(), protocol_of(id.unwrap_or(0)));
        self.with_room(|log| {
            log.append_in_transaction(batch.clone(), &produced, epoch, protocol, true)
        });
        self.model.extend(written);
    }

    pub(super) fn end(&mut self, id: i64, result: TransactionResult) {
        let (protocol, (epoch, _)) = (protocol_of(id), self.position_of(id));
        let marker = Marker {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch.0 + i16::from(protocol == TransactionProtocol::V2)),
            coordinator_epoch: CoordinatorEpoch(1),
            result,
            protocol,
        };
        self.with_room(|log| log.append_marker(&marker, log.leader_epoch()));
        self.model.push(Written::Marker { id, result });
    }

    fn position_of(&self, id: i64) -> (ProducerEpoch, Sequence) {
        let state = self.log().inspect(|core| core.producers().get(ProducerId(id)).cloned());
        state.map_or((self.first_epoch, Sequence::ZERO), |it| (it.epoch, it.next_sequence()))
    }

    fn with_room<T>(&self, append: impl Fn(&Log) -> Result<T, AppendError>) {
        if let Err(error) = append(self.log()) {
            assert!(matches!(error, AppendError::Throttled), "{error}");
            self.keyed.dir.write_all_behind().unwrap();
            append(self.log()).unwrap();
        }
    }

    pub(super) fn commit(&self) {
        assert_eq!(self.log().offsets().log_end().0, self.model.len() as i64);
        self.keyed.dir.step_flush().unwrap();
        self.log().advance_high_watermark(self.log().offsets().durable_end());
    }

    /// Readers must turn to the files.
    pub(super) fn cool(&self) {
        self.keyed.dir.write_all_behind().unwrap();
        self.log().evict(u64::MAX);
    }

    pub(super) fn reopen(&mut self, crash: impl FnOnce(&SimFs)) {
        self.keyed.reopen(crash);
        self.follow_log_end();
    }

    /// The model loses what the log has lost, and a new leader begins.
    pub(super) fn follow_log_end(&mut self) {
        self.model.truncate(self.log().offsets().log_end().0 as usize);
        self.log().begin_leader_epoch(LeaderEpoch(self.log().leader_epoch().0 + 1)).unwrap();
    }

    pub(super) fn paths(&self, extension: &str) -> Vec<PathBuf> {
        let names = self.keyed.file_names().into_iter().filter(|name| name.ends_with(extension));
        names.map(|name| self.log().folder().join(name)).collect()
    }

    /// A replica that begins at the log start and copies all there is.
    pub(super) fn copy(&self, seed: u64) -> Self {
        let copy = Self { model: self.model.clone(), ..Self::new(seed) };
        let batches = read_all(self.log(), self.log().offsets().log_start());
        let at = batches.first().map_or_else(|| self.log().offsets().log_end(), |first| first.0);
        let marks = self.log().compaction().marks;
        copy.log().adopt(Adoption::Restart { at, marks }).unwrap();
        batches.iter().for_each(|(_, batch)| copy.with_room(|log| log.append_as_follower(batch)));
        copy.keyed.dir.step_flush().unwrap();
        copy.log().follow_high_watermark(self.log().offsets().high_watermark());
        copy.log().move_log_start(self.log().offsets().log_start()).unwrap();
        copy
    }
}

// ---- Reading and checking ----

/// One read of a `read_committed` consumer.
pub(super) fn fetch(
    log: &Log,
    from: Offset,
    bytes_max: usize,
) -> Result<Vec<bytes::Bytes>, ReadError> {
    let slice = log.read_records(from, log.offsets().last_stable(), bytes_max, true)?;
    match slice.chunks.first() {
        Some(Chunk::File(range)) => log.load_records(range.clone()),
        _ => slice.load(),
    }
}

impl Transacting {
    pub(super) fn fetch(&self, from: Offset, bytes_max: usize) -> Vec<bytes::Bytes> {
        fetch(self.log(), from, bytes_max).unwrap()
    }

    /// The offsets that a `read_committed` consumer delivers. It skips records as Kafka's clients do, without a range's last offset.
    pub(super) fn consume(&self, bytes_max: usize) -> Result<Vec<i64>, ReadError> {
        let offsets = self.log().offsets();
        let (mut from, mut found) = (offsets.log_start(), Vec::new());
        while from < offsets.last_stable() {
            let fetched = self.fetch(from, bytes_max);
            // Until it is raised again, a high watermark that a crash has set back may lie behind erased records.
            if fetched.is_empty()
                && offsets.high_watermark() < offsets.log_end()
                && offsets.last_stable() <= self.log().compaction().marks.cleaned.end_offset
            {
                break;
            }
            let ranges = self.log().aborted_ranges(&fetched)?;
            let cached = self.log().aborted_ranges_cached(&fetched)?;
            assert!(cached.is_none_or(|cached| cached == ranges));
            assert!(ranges.is_sorted_by_key(|range| range.first_offset));
            let (start, bytes) = (from, fetched.concat());
            let (mut ranges, mut skipped) = (&ranges[..], BTreeSet::new());
            for (header, batch) in Batches::new(&bytes).map(Result::unwrap) {
                let has_begun = |range: &AbortedRange| range.first_offset <= header.last_offset();
                let begun = ranges.split_off(..ranges.partition_point(has_begun)).unwrap();
                skipped.extend(begun.iter().map(|range| range.producer_id));
                if header.attributes.is_control() {
                    skipped.remove(&header.producer_id);
                } else if !(header.attributes.is_transactional()
                    && skipped.contains(&header.producer_id))
                {
                    let records = records(batch, &DecompressLimits::default()).unwrap();
                    found.extend(
                        records.iter().map(|it| it.unwrap().offset.0).filter(|it| *it >= start.0),
                    );
                }
                from = header.next_offset();
            }
            assert!(ranges.is_empty() && from > start, "at {start}: {ranges:?}, {offsets:?}");
        }
        Ok(found)
    }

    /// The offset and result of the marker that ends the transaction of the record at `offset`. A record without one is its own commit.
    fn outcome(&self, offset: usize) -> Option<(usize, TransactionResult)> {
        let Written::Record { id: Some(own), .. } = self.model[offset] else {
            return Some((offset, TransactionResult::Commit));
        };
        self.model.iter().enumerate().skip(offset).find_map(|(at, written)| match written {
            Written::Marker { id, result } if *id == own => Some((at, *result)),
            _ => None,
        })
    }

    /// X6 and X7, and that a consumer gets the committed records, but for those that compaction may remove.
    pub(super) fn check(&self) {
        self.check_state();
        let (offsets, state) = (self.log().offsets(), self.log().compaction());
        let found = self.consume(1 << 20).unwrap();
        assert_eq!(self.consume(150).unwrap(), found);
        let (mut found, mut may_go, mut must_go) = (&found[..], BTreeSet::new(), BTreeSet::new());
        for offset in (offsets.log_start().0..self.model.len() as i64).rev() {
            let is_found = found.last() == Some(&offset) && found.split_off_last().is_some();
            let (Written::Record { key, has_value, .. }, Some((_, TransactionResult::Commit))) =
                (&self.model[offset as usize], self.outcome(offset as usize))
            else {
                assert!(!is_found, "{offset} is not committed");
                continue;
            };
            let is_erased = !has_value && offset < state.marks.erased_to.0;
            let may_lack = may_go.contains(key) || is_erased || offset >= offsets.last_stable().0;
            assert!(
                if is_found { !must_go.contains(key) } else { may_lack },
                "{offset}: {state:?}"
            );
            if !key.is_empty() && offset < state.marks.cleaned.end_offset.0 {
                may_go.insert(key);
            }
            if !key.is_empty() && offset < state.clean_end.0 {
                must_go.insert(key);
            }
        }
        self.keyed.check_files();
    }

    /// Below the log start, a replica may or may not know a transaction.
    fn check_state(&self) {
        let offsets = self.log().offsets();
        let (start, high_watermark) = (offsets.log_start().0 as usize, offsets.high_watermark().0);
        let is_unstable =
            |at: &usize| self.outcome(*at).is_none_or(|(end, _)| end as i64 >= high_watermark);
        let expected =
            |from| (from..self.model.len()).find(is_unstable).unwrap_or(self.model.len());
        let last_stable = offsets.last_stable().0 as usize;
        assert!(
            last_stable == expected(start) || (last_stable == start && expected(0) < start),
            "X6: {offsets:?}"
        );

        let mut open = BTreeMap::new();
        for (at, written) in self.model.iter().enumerate() {
            if let (Written::Record { id: Some(id), .. }, None) = (written, self.outcome(at)) {
                open.entry(*id).or_insert(at);
            }
        }
        let states = self.log().inspect(|core| core.producers().clone());
        let mut found: BTreeMap<_, _> =
            states.open_transactions().map(|(id, it)| (id.0, it.first_offset.0 as usize)).collect();
        for (id, _) in open.extract_if(.., |_, first| *first < start) {
            found.remove(&id);
        }
        assert_eq!(found, open, "X7");
    }

    pub(super) fn headers(&self) -> Vec<BatchHeader> {
        let batches = read_all(self.log(), self.log().offsets().log_start());
        batches.iter().map(|(_, batch)| BatchHeader::parse(batch).unwrap()).collect()
    }
}
