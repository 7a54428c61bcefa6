//! The logs of all brokers, held against each other from outside.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_metadata_core::Image;
use thalweg_record::{BatchError, Batches, DecompressLimits, records};
use thalweg_storage::{Chunk, Log, LogDir};
use thalweg_types::{LeaderEpoch, NodeId, Offset, ProducerId, Sequence, TopicIdPartition};

use crate::brokers::Logs;
use crate::table::Table;
use crate::topics;

/// Bytes compared at a time.
const BYTES_MAX: usize = 1 << 20;

/// What the last comparison covered.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Compared {
    /// Byte for byte.
    pub(crate) records: u64,
    /// By compaction, from all replicas of the clients' topic and of the offsets topic.
    pub(crate) removed: i64,
    pub(crate) removed_commits: i64,
    /// Replicas that lack tombstones.
    pub(crate) erasing: u64,
    /// Offsets that are compacted in remote logs.
    pub(crate) cleaned_in_bucket: i64,
}

/// What the replicas of a compacted log have in common, however far each is cleaned.
#[derive(Debug, Default, PartialEq, Eq)]
struct Summary {
    table: Table,
    epoch_starts: BTreeMap<LeaderEpoch, Offset>,
    /// Of each producer's last batch.
    sequences: BTreeMap<ProducerId, (Offset, Sequence)>,
}

/// The logs of everyone who lives, by node.
fn dirs(logs: &Logs) -> BTreeMap<NodeId, Arc<LogDir>> {
    let logs = logs.lock();
    logs.values().filter_map(|(node, dir)| Some((*node, dir.upgrade()?))).collect()
}

/// Where the logs of every broker end, how far they are cleaned and erased, and where they are known to be damaged. For the trace.
pub(crate) fn ends(logs: &Logs) -> String {
    let ends = dirs(logs).into_iter().map(|(node, dir)| {
        let ends: Vec<_> = dir.logs().iter().map(|log| log.offsets().log_end().0).collect();
        let (mut cleaned, mut damaged) = (Vec::new(), Vec::new());
        for log in dir.logs() {
            let state = log.compaction();
            if log.config().cleanup_policy.compact {
                cleaned.push((state.clean_end.0, state.marks.erased_to.0));
            }
            damaged
                .extend(log.damaged_ranges().iter().map(|it| it.offsets.start.0..it.offsets.end.0));
        }
        format!("{node}: {ends:?} cleaned {cleaned:?} damaged {damaged:?}")
    });
    ends.collect::<Vec<_>>().join(", ")
}

/// The first partition that is not as it should be when nobody writes any more: led, every replica in sync and at the same end,
/// and its remote log too.
pub(crate) fn unsettled(image: &Image, logs: &Logs) -> Option<String> {
    let dirs = dirs(logs);
    for (name, id, partition) in partitions(image) {
        if partition.leader.is_none() || partition.isr.len() < partition.replicas.len() {
            let (leader, isr) = (partition.leader, &partition.isr);
            return Some(format!("{name}: leader {leader:?}, in sync {isr:?}"));
        }
        let replicas = partition.replicas.iter().map(|node| dirs.get(node)?.log(&id));
        let positions: Vec<_> = replicas
            .map(|log| log.map(|log| (log.offsets().log_end(), log.offsets().high_watermark())))
            .collect();
        let is_settled = positions.iter().all(|at| {
            at.is_some_and(|(end, high_watermark)| end == high_watermark) && *at == positions[0]
        });
        if !is_settled {
            return Some(format!("{name}: {positions:?}"));
        }
        let remote_end = image.remote_log(id).map(|remote_log| remote_log.end);
        if image.is_tiered(id.topic_id) && remote_end != positions[0].map(|(end, _)| end) {
            return Some(format!("{name}: {positions:?}, uploaded to {remote_end:?}"));
        }
    }
    None
}

/// I2: below the high watermark all replicas have the same bytes, or the same [`Summary`] if they are compacted.
pub(crate) fn compare(image: &Image, logs: &Logs) -> Result<Compared, String> {
    let dirs = dirs(logs);
    let cleaned_in_bucket =
        image.remote_logs().map(|(_, remote_log)| remote_log.cleaned_end.0.max(0)).sum();
    let mut compared = Compared { cleaned_in_bucket, ..Compared::default() };
    for (name, id, partition) in partitions(image) {
        let replicas = partition.replicas.iter();
        let logs: Vec<_> = replicas.filter_map(|node| dirs.get(node)?.log(&id)).collect();
        let Some((first, others)) = logs.split_first() else { continue };
        // Each replica drops its uploaded records by itself, so the readers judge those records.
        let starts = logs.iter().map(|log| log.offsets().log_start());
        let is_tiered = image.is_tiered(id.topic_id);
        let from = starts.max().filter(|_| is_tiered).unwrap_or(Offset::ZERO);
        if first.config().cleanup_policy.compact && !is_tiered {
            compare_compacted(&name, &logs, &mut compared)?;
            continue;
        }
        let expected = batches(first, from)?;
        for other in others {
            let found = batches(other, from)?;
            let parted = expected.iter().zip(&found).find(|(one, other)| one != other);
            if parted.is_some() || expected.len() != found.len() {
                let at = parted.map(|((at, _), _)| at);
                return Err(format!("I2: replicas of {name} differ at {at:?}"));
            }
        }
        let records = first.offsets().high_watermark().records_since(from);
        compared.records += u64::try_from(records).unwrap_or(0);
    }
    Ok(compared)
}

fn compare_compacted(name: &str, logs: &[Arc<Log>], compared: &mut Compared) -> Result<(), String> {
    let mut summaries = Vec::new();
    for log in logs {
        let (mut summary, mut removed) = (Summary::default(), 0);
        for (at, batch) in batches(log, log.offsets().log_start())? {
            removed += summary.add(&batch).map_err(|error| format!("{name} at {at}: {error}"))?;
        }
        if log.topic_partition().topic.is_internal() {
            compared.removed_commits += removed
        } else {
            compared.removed += removed
        }
        compared.erasing += u64::from(log.compaction().marks.erased_to > Offset::ZERO);
        summaries.push(summary);
    }
    summaries.dedup();
    if summaries.len() > 1 {
        return Err(format!("I2: replicas of {name} differ in last values, epochs or producers"));
    }
    Ok(())
}

impl Summary {
    /// Returns how many records the batch has lost.
    fn add(&mut self, batch: &[u8]) -> Result<i64, BatchError> {
        let records = records(batch, &DecompressLimits::default())?;
        let header = records.header();
        self.epoch_starts.entry(header.leader_epoch).or_insert(header.base_offset);
        if header.has_producer() {
            self.sequences.insert(header.producer_id, (header.base_offset, header.last_sequence()));
        }
        for record in &records {
            self.table.apply(&record?);
        }
        Ok(i64::from(header.last_offset_delta + 1 - header.record_count))
    }
}

/// Every batch from `from` to the high watermark, with the offset it begins at.
fn batches(log: &Log, from: Offset) -> Result<Vec<(Offset, Vec<u8>)>, String> {
    let (mut next, end) = (from, log.offsets().high_watermark());
    let mut found = Vec::new();
    while next < end {
        let before = next;
        let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", log.topic_partition());
        let slice = log.read(next, end, BYTES_MAX, true).map_err(|error| failed(&error))?;
        for chunk in slice.chunks {
            let bytes = match chunk {
                Chunk::Tail(bytes) => bytes,
                Chunk::File(range) => range.read().map_err(|error| failed(&error))?.bytes,
            };
            for batch in Batches::new(&bytes) {
                let (header, batch) = batch.map_err(|error| failed(&error))?;
                if header.base_offset != next {
                    return Err(format!("K1: {} has no batch at {next}", log.topic_partition()));
                }
                next = header.next_offset();
                found.push((header.base_offset, batch.to_vec()));
            }
        }
        if next == before {
            return Err(failed(&format_args!("nothing at {next}, and the log ends at {end}")));
        }
    }
    Ok(found)
}

type Found<'a> = (String, TopicIdPartition, &'a thalweg_metadata_core::Partition);

fn partitions(image: &Image) -> Vec<Found<'_>> {
    let topics = topics::every().filter_map(|topic| image.topic(topic.name));
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|(index, partition)| {
            let id = TopicIdPartition { topic_id: topic.id, partition: *index };
            (format!("{}/{index}", topic.name), id, partition)
        })
    });
    partitions.collect()
}

/// W1: no record of a run is old enough to expire, so every partition still starts at 0.
pub(crate) fn check_starts(image: &Image, logs: &Logs) -> Result<(), String> {
    for (host, (_, dir)) in logs.lock().iter() {
        for log in dir.upgrade().iter().flat_map(|dir| dir.logs()) {
            let start =
                image.remote_log(log.id()).map_or_else(|| log.offsets().log_start(), |it| it.start);
            if start > Offset::ZERO && !log.config().cleanup_policy.compact {
                return Err(format!("W1: {} starts at {start} on {host}", log.topic_partition()));
            }
        }
    }
    Ok(())
}
