//! Finds the values that a topic's tombstones were meant to delete, and that can still be read.

use std::collections::HashMap;

use bytes::Bytes;
use thalweg_proto::consumer::v1::SearchRange;
use thalweg_types::TopicName;

use super::matching::Keys;
use super::reading::{self, Keyed, Tally};
use crate::client::{Failure, Server};

/// The keys are held in memory, with a few hundred bytes each.
const KEYS_MAX: usize = 2_000_000;

pub(crate) struct Tombstones {
    topic: TopicName,
    keys: Keys,
    /// The last tombstone of each of `keys`.
    last: Vec<Tombstone>,
    /// The numbers of `keys`, by partition and bytes.
    numbers: HashMap<(i32, Bytes), usize>,
}

struct Tombstone {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
}

impl Tombstones {
    /// Without `ranges`, it reads the whole topic.
    pub(crate) async fn read(
        server: &Server,
        topic: &TopicName,
        ranges: Vec<SearchRange>,
    ) -> Result<Self, Failure> {
        let mut all = Self {
            topic: topic.clone(),
            keys: Keys::default(),
            last: Vec::new(),
            numbers: HashMap::new(),
        };
        reading::each(server, topic, (ranges, "value == null"), |it| all.add(&it)).await?;
        Ok(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Describes the values that are older than a tombstone of their key. Until compaction `has_run`, those that it will remove do not count.
    pub(crate) async fn missed(
        mut self,
        server: &Server,
        has_run: bool,
    ) -> Result<Option<String>, Failure> {
        if self.is_empty() {
            return Ok(None);
        }
        let mut missed = HashMap::<(i32, Bytes), Tally>::new();
        let take = |it: Keyed| {
            if it.record.value.is_some() {
                let mut numbers = self.keys.same(&it.key, it.text(), None);
                numbers.extend(self.keys.alike(&it.key, it.text(), None));
                if numbers.into_iter().any(|number| self.last[number].follows(&it)) {
                    missed.entry((it.partition, it.key.clone())).or_default().add(&it);
                }
            } else if !has_run {
                missed.remove(&(it.partition, it.key));
            }
            Ok(())
        };
        let topic = &self.topic;
        reading::each(server, topic, (Vec::new(), ""), take).await?;
        Ok(Tally::sum(missed.into_values()).in_words().map(|records| {
            format!(
                "tombstones have missed {records}. A tombstone removes only a key with the same \
                 bytes, in the same partition of a compacted topic. `thalweg erase --topic {topic} \
                 --record-key KEY` finds a key anywhere in such a topic"
            )
        }))
    }

    fn add(&mut self, keyed: &Keyed) -> Result<(), Failure> {
        let Keyed { partition, ref key, ref record, .. } = *keyed;
        // A schema can also decode a value to null.
        if record.value.is_some() {
            return Ok(());
        }
        let tombstone =
            Tombstone { partition, offset: record.offset, timestamp_ms: record.timestamp_ms };
        let number = *self.numbers.entry((partition, key.clone())).or_insert(self.last.len());
        if let Some(earlier) = self.last.get_mut(number) {
            *earlier = tombstone;
        } else if number < KEYS_MAX {
            self.keys.add(key.clone(), keyed.text());
            self.last.push(tombstone);
        } else {
            return Err(Failure::Incomplete(format!("over {KEYS_MAX} keys have tombstones")));
        }
        Ok(())
    }
}

impl Tombstone {
    /// Only their timestamps order the records of two partitions.
    fn follows(&self, value: &Keyed) -> bool {
        if self.partition == value.partition {
            self.offset > value.record.offset
        } else {
            self.timestamp_ms >= value.record.timestamp_ms
        }
    }
}
