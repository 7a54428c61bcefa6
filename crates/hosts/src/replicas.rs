//! The logs of all brokers, held against each other from outside.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_metadata_core::Image;
use thalweg_record::Batches;
use thalweg_storage::{Chunk, Log, LogDir};
use thalweg_types::{NodeId, Offset, TopicIdPartition};

use crate::brokers::Logs;
use crate::topics;

/// Bytes compared at a time.
const BYTES_MAX: usize = 1 << 20;

/// The logs of everyone who lives, by node.
fn dirs(logs: &Logs) -> BTreeMap<NodeId, Arc<LogDir>> {
    let logs = logs.lock();
    logs.values().filter_map(|(node, dir)| Some((*node, dir.upgrade()?))).collect()
}

/// Where the logs of every broker end, to be noted.
pub(crate) fn ends(logs: &Logs) -> String {
    let ends = dirs(logs).into_iter().map(|(node, dir)| {
        let ends: Vec<_> = dir.logs().iter().map(|log| log.offsets().log_end().0).collect();
        format!("{node}: {ends:?}")
    });
    ends.collect::<Vec<_>>().join(", ")
}

/// The first partition that is not as it should be when nobody writes any more: led, every replica in sync and at the same end.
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
    }
    None
}

/// I2: below the high watermark all replicas have the same bytes. Says how many records were compared.
pub(crate) fn compare(image: &Image, logs: &Logs) -> Result<u64, String> {
    let dirs = dirs(logs);
    let mut compared = 0;
    for (name, id, partition) in partitions(image) {
        let replicas = partition.replicas.iter();
        let logs: Vec<_> = replicas.filter_map(|node| dirs.get(node)?.log(&id)).collect();
        let Some((first, others)) = logs.split_first() else { continue };
        let expected = batches(first)?;
        for other in others {
            let found = batches(other)?;
            let parted = expected.iter().zip(&found).find(|(one, other)| one != other);
            if parted.is_some() || expected.len() != found.len() {
                let at = parted.map(|((at, _), _)| at);
                return Err(format!("I2: replicas of {name} differ at {at:?}"));
            }
        }
        let records = first.offsets().high_watermark().records_since(first.offsets().log_start());
        compared += u64::try_from(records).unwrap_or(0);
    }
    Ok(compared)
}

/// What is below the high watermark: every batch with the offset it begins at.
fn batches(log: &Log) -> Result<Vec<(Offset, Vec<u8>)>, String> {
    let (mut next, end) = (log.offsets().log_start(), log.offsets().high_watermark());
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
    let topics = topics::with_offsets().filter_map(|topic| image.topic(topic.name));
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|(index, partition)| {
            let id = TopicIdPartition { topic_id: topic.id, partition: *index };
            (format!("{}/{index}", topic.name), id, partition)
        })
    });
    partitions.collect()
}
