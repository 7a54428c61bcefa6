//! The records of one partition, in topics that each take another way to the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use thalweg_dice::Dice;
use thalweg_proto::common::v1::Header;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::producer::v1::Record;

use super::Workload;
use crate::checker::{Kind, Verdict};
use crate::history::Place;
use crate::incompressible;
use crate::operator::Operator as _;
use crate::power_loop::caller::{Caller, answer};

/// What a topic gets between two checks at most, and what it keeps after one. The drives must not run full.
const WRITTEN_BYTES_MAX: usize = 400 << 20;
const KEPT_BYTES: usize = 8 << 20;

/// Values are slices of this. An unoptimised test would make new ones too slowly.
static FILLING: LazyLock<Bytes> = LazyLock::new(|| incompressible(0, 1 << 20).into());

#[derive(Clone, Copy)]
pub(crate) struct Topic {
    name: &'static str,
    configs: &'static [&'static str],
    partitions: u8,
    value_bytes: usize,
    pause_ms: u64,
}

impl Topic {
    pub(crate) const COMPACTED: Self = Self {
        name: "compacted",
        configs: &["cleanup.policy=compact", "segment.ms=500", "min.cleanable.dirty.ratio=0.01"],
        partitions: 1,
        value_bytes: 2_000,
        pause_ms: 10,
    };
    pub(crate) const TIERED: Self = Self {
        name: "tiered",
        configs: &[
            "remote.storage.enable=true",
            "local.retention.bytes=0",
            "segment.bytes=1048576",
        ],
        partitions: 1,
        value_bytes: 40_000,
        pause_ms: 30,
    };
    /// Its flushes are large enough to bypass the journal.
    pub(crate) const LARGE: Self = Self {
        name: "large",
        configs: &["segment.bytes=16777216"],
        partitions: 2,
        value_bytes: 400_000,
        pause_ms: 10,
    };
    /// Its flushes bypass the journal only on a saturated disk.
    pub(crate) const WIDE: Self = Self {
        name: "wide",
        configs: &["segment.bytes=4194304"],
        partitions: 32,
        value_bytes: 120_000,
        pause_ms: 0,
    };
    /// Its records are acknowledged before they are flushed.
    pub(crate) const UNFLUSHED: Self = Self {
        name: "unflushed",
        configs: &["thalweg.durability=replicated"],
        partitions: 1,
        value_bytes: 100,
        pause_ms: 1,
    };

    /// The number of records in one partition that give the topic this size.
    fn record_count(self, bytes: usize) -> usize {
        bytes / usize::from(self.partitions) / self.value_bytes
    }
}

pub(crate) struct Records {
    topic: Topic,
    place: Place,
    next_number: u64,
    /// The numbers of the records that were acknowledged or read, by offset.
    promised: BTreeMap<i64, u64>,
}

impl Records {
    /// Creates the topic, and a workload for each of its partitions.
    pub(crate) fn create(caller: &Caller, topic: Topic) -> Vec<Box<dyn Workload>> {
        let Topic { name, configs, partitions, .. } = topic;
        caller.ok(&format!("topic create {name} -p {partitions} -c {}", configs.join(" -c ")));
        let workload = |partition: u8| -> Box<dyn Workload> {
            let place = Place { topic: name.to_owned(), partition: partition.into() };
            Box::new(Self { topic, place, next_number: 0, promised: BTreeMap::new() })
        };
        (0..partitions).map(workload).collect()
    }

    fn is_compacted(&self) -> bool {
        self.topic.name == Topic::COMPACTED.name
    }

    /// The number is in a header, because a tombstone has no value to carry it.
    fn record(&self, number: u64) -> Record {
        let mut dice = Dice::new(number ^ (u64::from(self.place.partition.unsigned_abs()) << 40));
        let key = self.is_compacted().then(|| Bytes::from(dice.below(100).to_string()));
        let is_tombstone = key.is_some() && dice.below(5) == 0;
        let start = dice.below(500_000) as usize;
        let end = start + self.topic.value_bytes + dice.below(1_000) as usize;
        Record {
            key,
            value: (!is_tombstone).then(|| FILLING.slice(start..end)),
            headers: vec![Header { key: number.to_string(), value: None }],
            timestamp_ms: None,
        }
    }

    /// `None` unless the record is one that was sent.
    fn number_of(&self, read: &consumer::Record) -> Option<u64> {
        let number = read.headers.first()?.key.parse().ok()?;
        let sent = self.record(number);
        (number < self.next_number && sent.key == read.key && sent.value == read.value)
            .then_some(number)
    }

    fn delete_oldest(&mut self, caller: &Caller) {
        let kept = self.topic.record_count(KEPT_BYTES);
        let Some(&start) = self.promised.keys().nth_back(kept) else { return };
        let Place { topic, partition } = &self.place;
        let line = format!("topic delete-records {topic} --partition {partition} --before {start}");
        answer(&format!("`{line}` succeeds"), || caller.attempt(&line, ""));
        self.promised = self.promised.split_off(&start);
    }
}

impl Workload for Records {
    fn name(&self) -> String {
        self.place.to_string()
    }

    fn pause(&self) -> Duration {
        Duration::from_millis(self.topic.pause_ms)
    }

    fn write(&mut self, caller: &Caller) -> Option<()> {
        if self.promised.len() > self.topic.record_count(WRITTEN_BYTES_MAX) {
            return None;
        }
        let number = self.next_number;
        self.next_number += 1;
        let offset = caller.produce(&self.place, self.record(number), None)?;
        let earlier = self.promised.insert(offset, number);
        assert_eq!(earlier, None, "{} gave offset {offset} to record {number} too", self.place);
        Some(())
    }

    fn check(&mut self, caller: &Caller, verdict: &mut Verdict) {
        let place = &self.place;
        let (mut found, mut numbers, mut last_of_key) =
            (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        for read in caller.read(place) {
            let Some(number) = self.number_of(&read) else {
                verdict.add(Kind::Damaged, format!("{place} at {}", read.offset));
                continue;
            };
            if !numbers.insert(number) {
                verdict
                    .add(Kind::Duplicate, format!("record {number} of {place} at {}", read.offset));
            }
            found.insert(read.offset, number);
            last_of_key.extend(read.key.map(|key| (key.to_vec(), read.offset)));
        }
        for (offset, number) in &self.promised {
            let last = self.record(*number).key.and_then(|key| last_of_key.get(&key[..]));
            let is_replaced = last.is_some_and(|last| last > offset);
            if !found.get(offset).map_or(is_replaced, |found| found == number) {
                verdict.add(Kind::Lost, format!("record {number} of {place} at {offset}"));
            }
        }
        self.promised = found;
        if !self.is_compacted() {
            self.delete_oldest(caller);
        }
    }
}
