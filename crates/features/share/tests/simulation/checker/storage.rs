//! What the coordinator has committed. It is judged after every record, because a log can break off after any.

use std::collections::BTreeMap;

use thalweg_group_core::record::{Head, ShareRecord};
use thalweg_share_core::{BLOCK_OFFSETS, Block, StoredState};
use thalweg_types::{LeaderEpoch, Offset};

use super::{Checker, LoadId, Owed};
use crate::log::{Log, Written};
use crate::world::index;

#[derive(Default)]
pub(super) struct StoredSharePartition {
    head: Option<Head>,
    /// The offsets in its blocks, and whether they are waiting for their dead letter.
    unfinished: BTreeMap<i64, bool>,
}

impl StoredSharePartition {
    /// The records that are stored as waiting for their dead letter, if this load is still the current one.
    pub(super) fn dead_lettering<'a>(
        &'a self,
        load_id: LoadId,
        log: &'a Log,
    ) -> impl Iterator<Item = &'a Written> {
        let is_current = self.head.is_some_and(|head| LoadId::of(head.id) == load_id);
        let dead_lettering = self.unfinished.iter().filter(move |it| is_current && *it.1);
        dead_lettering.filter_map(|it| log.at(*it.0)).filter(|record| self.has_passed(record))
    }

    /// A leader cannot have meant a record that a later one has written.
    fn has_passed(&self, record: &Written) -> bool {
        self.head.is_some_and(|head| {
            record.offset < head.frontier.0
                && (head.frontier_epoch == LeaderEpoch::NONE || record.epoch <= head.frontier_epoch)
        })
    }

    fn is_finished(&self, record: &Written) -> bool {
        self.has_passed(record) && !self.unfinished.contains_key(&record.offset)
    }
}

impl Checker {
    pub(crate) fn expect_reset(&mut self, id: LoadId) {
        self.next_reset = Some(id);
    }

    /// The load that may store at this moment.
    pub(crate) fn writer(&self, partition: usize) -> LoadId {
        let head = self.partitions[partition].stored.head;
        head.map(|head| LoadId::of(head.id)).unwrap_or_default()
    }

    pub(crate) fn stored(&mut self, record: ShareRecord, logs: &[Log]) {
        let partition = match record {
            ShareRecord::Head(at, head) => {
                self.store_head(index(at), head);
                index(at)
            }
            ShareRecord::Block(at, number, block) => {
                self.store_block(index(at), number, &block.unwrap_or_default(), &logs[index(at)]);
                index(at)
            }
            ShareRecord::Group(_) | ShareRecord::Member(..) | ShareRecord::Topic(..) => return,
        };
        self.judge_store(partition, &logs[partition]);
    }

    /// Whether the run can end. After the deadline it always can, and any unfinished record then violates Q4.
    pub(crate) fn has_finished(&mut self, logs: &[Log], is_late: bool) -> bool {
        let left = self.partitions.iter().zip(logs).find_map(|(partition, log)| {
            let stored = &partition.stored;
            let owed =
                log.records.iter().find(|it| !stored.is_finished(it) && self.is_owed(it, log));
            let entry = || stored.unfinished.keys().next().map(|it| format!("stored offset {it}"));
            let position = || (partition.owed == Owed::NotYet).then(|| "the first fetch".into());
            owed.map(|it| format!("{it:?}")).or_else(entry).or_else(position)
        });
        match left {
            Some(_) if !is_late => return false,
            Some(left) => self.fail(format!("Q4: {left} never finishes")),
            None => logs.iter().enumerate().for_each(|(index, log)| self.judge_store(index, log)),
        }
        true
    }

    fn store_head(&mut self, partition: usize, head: Option<Head>) {
        let partition = &mut self.partitions[partition];
        partition.stored.head = head;
        let Some(head) = head else { return };
        let id = LoadId::of(head.id);
        if Some(id) == self.next_reset && id != partition.reset {
            partition.reset = id;
            partition.histories.clear();
            partition.owed = match head.frontier {
                Offset::NONE => Owed::at_first(&self.config),
                frontier => Owed::FromOffset(frontier.0),
            };
        }
    }

    fn store_block(&mut self, partition: usize, number: i64, block: &Block, log: &Log) {
        let unfinished = &mut self.partitions[partition].stored.unfinished;
        unfinished.retain(|offset, _| offset / BLOCK_OFFSETS != number);
        for run in block.runs() {
            let first = number * BLOCK_OFFSETS + i64::from(run.first);
            if run.deliveries > self.config.deliveries_max {
                self.fail(format!("Q5: {run:?} is stored at offset {first}"));
            }
            for offset in first..first + i64::from(run.count) {
                let is_dead_lettering = matches!(run.state, StoredState::DeadLettering { .. });
                self.partitions[partition].stored.unfinished.insert(offset, is_dead_lettering);
                // A stored acquisition counts although its answer may never reach the worker.
                if let (StoredState::Acquired(_), Some(record)) = (&run.state, log.at(offset)) {
                    let history = self.history(record);
                    history.deliveries = history.deliveries.max(run.deliveries);
                }
            }
        }
    }

    fn judge_store(&mut self, partition: usize, log: &Log) {
        let stored = &self.partitions[partition].stored;
        let fault = log.records.iter().find_map(|record| {
            if stored.is_finished(record) {
                self.is_open(record, log)
                    .then(|| format!("Q4: {record:?} is stored as finished without a reason"))
            } else {
                let load_id = self.known(record)?.accepted_by?;
                Some(format!(
                    "Q1: {record:?} is stored as unfinished, but {load_id:?} has accepted it"
                ))
            }
        });
        fault.into_iter().for_each(|fault| self.fail(fault));
    }
}
