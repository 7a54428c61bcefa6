//! Finds the records that an acknowledgement means. It names offsets, and an unclean election puts other records there.
//!
//! It means the records that its node has when the call begins. Only if that node is elected during the call, and then loads the
//! share-partition, can it also mean a record of the new log that its member has acquired.

use std::ops::RangeInclusive;

use thalweg_share_core::{Ack, AckType, Acknowledgements, ShareError, ShareMemberId};
use thalweg_types::{ErrorCode, LeaderEpoch};

use super::{Call, Checker, LoadId};
use crate::log::{Log, Written};
use crate::world::index;

/// One partition as one node has it now.
#[derive(Clone, Copy)]
pub(crate) struct Replica<'a> {
    pub(crate) node: usize,
    /// `None` unless the node believes to lead.
    pub(crate) leading: Option<(LeaderEpoch, &'a Log)>,
    pub(crate) load_id: LoadId,
}

/// One entry of acknowledgements in a call that has not ended.
pub(super) struct Unanswered {
    entry: Acknowledgements,
    node: usize,
    /// The node's epoch when the call began. `writer` is the load that the coordinator had then.
    epoch: Option<LeaderEpoch>,
    writer: LoadId,
    /// The loads that the node has had during the call.
    load_ids: RangeInclusive<LoadId>,
    records: Vec<(Written, AckType)>,
}

impl Checker {
    pub(crate) fn entry_sent(&mut self, entry: &Acknowledgements, to: Replica<'_>) {
        let (epoch, log) = to.leading.unzip();
        let records = log.map(|log| records_named(&entry.acks, log)).unwrap_or_default();
        records.iter().for_each(|(record, kind)| self.sent(entry.member_id, record, kind));
        entry.session_end.iter().for_each(|it| self.session_ended(entry.member_id, *it));
        self.unanswered.push(Unanswered {
            entry: entry.clone(),
            node: to.node,
            epoch,
            writer: self.writer(index(entry.at)),
            load_ids: to.load_id..=to.load_id,
            records,
        });
    }

    pub(crate) fn loaded(&mut self, partition: usize, by: Replica<'_>) {
        let mut all = std::mem::take(&mut self.unanswered);
        for open in
            all.iter_mut().filter(|it| (it.node, index(it.entry.at)) == (by.node, partition))
        {
            open.load_ids = *open.load_ids.start()..=by.load_id;
            let elected = by.leading.filter(|(epoch, _)| Some(*epoch) != open.epoch);
            let Some((_, log)) = elected else { continue };
            for (record, kind) in records_named(&open.entry.acks, log) {
                let is_new = open.records.iter().all(|it| it.0.id != record.id);
                if is_new && self.has_acquired(open.entry.member_id, &record) {
                    self.sent(open.entry.member_id, &record, &kind);
                    open.records.push((record, kind));
                }
            }
        }
        self.unanswered = all;
    }

    /// Judges the result of the member's first unanswered entry. Returns the records that the entry may have meant.
    pub(crate) fn entry_answered(
        &mut self,
        call: Call,
        result: &Result<(), ShareError>,
    ) -> Vec<(Written, AckType)> {
        let first = self.unanswered.iter().position(|it| it.entry.member_id == call.member_id);
        let Unanswered { writer, load_ids, records, .. } =
            self.unanswered.remove(first.expect("the entry was sent"));
        for (record, kind) in &records {
            match result {
                Ok(()) => {
                    if *kind == AckType::Renew {
                        self.renewed(*load_ids.end(), writer);
                    }
                    let may_mean_another = records.iter().any(|(other, _)| {
                        other.offset == record.offset
                            && other.id != record.id
                            && self.has_acquired(call.member_id, other)
                    });
                    if !may_mean_another {
                        self.acknowledged(call, &load_ids, record, kind);
                    }
                }
                Err(error) if error.code == ErrorCode::InvalidRecordState => {
                    self.refused(record, kind)
                }
                // The outcome is unknown.
                Err(_) => {}
            }
        }
        records
    }

    /// The member's call was answered or cancelled, so no later election concerns it.
    pub(crate) fn call_ended(&mut self, member_id: ShareMemberId) {
        self.unanswered.retain(|it| it.entry.member_id != member_id);
    }
}

fn records_named(acks: &[Ack], log: &Log) -> Vec<(Written, AckType)> {
    let named = acks.iter().flat_map(|ack| {
        (ack.first.0..=ack.last.0).filter_map(|it| Some((*log.at(it)?, ack.kind.clone())))
    });
    named.collect()
}

#[cfg(test)]
mod tests;
