//! The partitions that take no writes, and the brokers that they wait for.

use std::collections::BTreeSet;

use thalweg_metadata_core::{Image, Partition};
use thalweg_types::NodeId;

/// Says how many partitions take no writes, and which of their brokers are down.
pub(super) fn check_writable(image: &Image) -> Result<(), String> {
    let count = unwritable(image).count();
    if count == 0 {
        return Ok(());
    }
    let down: Vec<_> = missing_brokers(image).iter().map(NodeId::to_string).collect();
    Err(if down.is_empty() {
        format!("no writes are taken by {count} of the partitions, whose replicas are catching up")
    } else {
        let down = down.join(",");
        format!("no writes are taken by {count} of the partitions, whose brokers are down: {down}")
    })
}

/// The brokers that are down and have a replica of a partition that takes no writes.
pub(super) fn missing_brokers(image: &Image) -> BTreeSet<NodeId> {
    let replicas = unwritable(image).flat_map(|partition| &partition.replicas);
    replicas.copied().filter(|id| !image.is_live(*id)).collect()
}

fn unwritable(image: &Image) -> impl Iterator<Item = &Partition> {
    let partitions = image.topics().flat_map(|topic| topic.partitions.values());
    partitions.filter(|it| it.leader.is_none() || it.isr.len() < it.min_isr as usize)
}
