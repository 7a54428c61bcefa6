//! Reads a range of offsets in each of some partitions, and notices when all are done.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use thalweg_client::{Client, Consumer, Gap, Position, Record, Records};
use thalweg_types::{Offset, TopicPartition};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::arguments::Consume;
use crate::client::Failure;

/// A range may end in markers or gaps, which no poll returns. After this long without records, the positions are checked.
const QUIET: Duration = Duration::from_millis(20);

/// A range that ends at [`Offset::MAX`] has no end.
pub(super) type Ranges = BTreeMap<TopicPartition, Range<Offset>>;

/// The cluster to read from, with the command's arguments.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) client: &'a Client,
    pub(super) arguments: &'a Consume,
}

pub(super) struct Reading {
    consumer: Consumer,
    /// The remaining range of each partition that is not done.
    ranges: Ranges,
    gaps: mpsc::UnboundedReceiver<(TopicPartition, Gap)>,
}

pub(super) fn has_offsets(ranges: &Ranges) -> bool {
    ranges.values().any(|range| !range.is_empty())
}

impl Reading {
    /// At least one range must not be empty.
    pub(super) async fn open(source: Source<'_>, mut ranges: Ranges) -> Result<Self, Failure> {
        ranges.retain(|_, range| !range.is_empty());
        let from: Vec<_> =
            ranges.iter().map(|(at, range)| (at.clone(), Position::Offset(range.start))).collect();
        let reader = super::configured(source.client.reader(), source.arguments)?;
        // Unbounded, as a poll is the only sender, and each is followed by a look at the gaps.
        let (tell, gaps) = mpsc::unbounded_channel();
        let reader = reader.on_gap(move |partition, gap| _ = tell.send((partition.clone(), gap)));
        Ok(Self { consumer: reader.partitions(&from).build().await?, ranges, gaps })
    }

    /// Adds these partitions, and continues the others at their current positions.
    pub(super) async fn add(
        &mut self,
        source: Source<'_>,
        mut ranges: Ranges,
    ) -> Result<(), Failure> {
        if has_offsets(&ranges) {
            ranges.append(&mut self.ranges);
            *self = Self::open(source, ranges).await?;
        }
        Ok(())
    }

    pub(super) fn is_done(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The next records within their ranges. `None` when every range is done.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Record>>, Failure> {
        while !self.is_done() {
            if self.ranges.values().all(|range| range.end == Offset::MAX) {
                let records = self.poll().await?;
                return Ok(Some(self.within_ranges(records)));
            }
            match timeout(QUIET, self.poll()).await {
                Ok(records) => return Ok(Some(self.within_ranges(records?))),
                Err(_) => self.check_positions().await?,
            }
        }
        Ok(None)
    }

    /// The future may be dropped while it waits.
    async fn poll(&mut self) -> Result<Records, Failure> {
        loop {
            let records = tokio::select! {
                biased;
                Some((partition, gap)) = self.gaps.recv() => {
                    self.judge(&partition, gap)?;
                    continue;
                }
                records = self.consumer.poll() => records?,
            };
            while let Ok((partition, gap)) = self.gaps.try_recv() {
                self.judge(&partition, gap)?;
            }
            return Ok(records);
        }
    }

    /// After any gap but a deletion, the ranges mean nothing, and what was printed is not in the log.
    fn judge(&self, partition: &TopicPartition, gap: Gap) -> Result<(), Failure> {
        let Some(range) = self.ranges.get(partition) else { return Ok(()) };
        let Gap::Deleted { position, start } = gap else {
            return Err(Failure::Incomplete(format!("{partition}: {gap}")));
        };
        if position < range.end {
            super::tell_gap(partition, Gap::Deleted { position, start: start.min(range.end) });
        }
        Ok(())
    }

    fn within_ranges(&mut self, records: impl IntoIterator<Item = Record>) -> Vec<Record> {
        let wanted = records.into_iter().filter(|record| {
            let Some(range) = self.ranges.get_mut(&record.partition) else { return false };
            range.start = Offset(record.offset.0 + 1);
            let end = range.end;
            if range.is_empty() {
                self.finish(&record.partition);
            }
            record.offset < end
        });
        wanted.collect()
    }

    async fn check_positions(&mut self) -> Result<(), Failure> {
        for (partition, range) in self.ranges.clone() {
            if self.consumer.control().position(&partition).await? >= range.end {
                self.finish(&partition);
            }
        }
        Ok(())
    }

    fn finish(&mut self, partition: &TopicPartition) {
        self.ranges.remove(partition);
        self.consumer.control().pause(std::slice::from_ref(partition));
    }
}
