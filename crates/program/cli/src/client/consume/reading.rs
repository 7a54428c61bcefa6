//! Reads a range of offsets in each of some partitions, and notices when all are done.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use thalweg_client::{Client, Consumer, Position, Record};
use thalweg_types::{Offset, TopicPartition};
use tokio::time::timeout;

use crate::arguments::Consume;
use crate::client::Failure;

/// A range may end in markers or gaps, which no poll returns. After this long without records, the positions are checked.
const QUIET: Duration = Duration::from_millis(20);

/// A range that ends at [`Offset::MAX`] goes on for ever.
pub(super) type Ranges = BTreeMap<TopicPartition, Range<Offset>>;

/// The cluster, as the command's arguments want it read.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) client: &'a Client,
    pub(super) arguments: &'a Consume,
}

pub(super) struct Reading {
    consumer: Consumer,
    /// The partitions that are not done.
    ends: BTreeMap<TopicPartition, Offset>,
}

impl Reading {
    /// At least one range must not be empty.
    pub(super) async fn open(source: Source<'_>, ranges: Ranges) -> Result<Self, Failure> {
        let open = ranges.into_iter().filter(|(_, range)| !range.is_empty());
        let (from, ends): (Vec<_>, BTreeMap<_, _>) = open
            .map(|(at, range)| ((at.clone(), Position::Offset(range.start)), (at, range.end)))
            .unzip();
        let reader = super::configured(source.client.reader(), source.arguments)?;
        let consumer = reader.set("auto.offset.reset", "none")?.partitions(&from).build().await?;
        Ok(Self { consumer, ends })
    }

    /// The next records within their ranges. `None` when every range is done.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Record>>, Failure> {
        while !self.ends.is_empty() {
            if self.ends.values().all(|end| *end == Offset::MAX) {
                let records = self.consumer.poll().await?;
                return Ok(Some(self.within_ranges(records)));
            }
            match timeout(QUIET, self.consumer.poll()).await {
                Ok(records) => return Ok(Some(self.within_ranges(records?))),
                Err(_) => self.check_positions().await?,
            }
        }
        Ok(None)
    }

    fn within_ranges(&mut self, records: impl IntoIterator<Item = Record>) -> Vec<Record> {
        let wanted = records.into_iter().filter(|record| {
            let Some(&end) = self.ends.get(&record.partition) else { return false };
            if record.offset.0 + 1 >= end.0 {
                self.finish(&record.partition);
            }
            record.offset < end
        });
        wanted.collect()
    }

    async fn check_positions(&mut self) -> Result<(), Failure> {
        for (partition, end) in self.ends.clone() {
            if self.consumer.control().position(&partition).await? >= end {
                self.finish(&partition);
            }
        }
        Ok(())
    }

    fn finish(&mut self, partition: &TopicPartition) {
        self.ends.remove(partition);
        self.consumer.control().pause(std::slice::from_ref(partition));
    }
}
