//! Messages and advice about damage and stopped compaction, shared by the topic commands and `thalweg doctor`.

use thalweg_proto::admin::v1::{CompactionState, DamageState, DamagedRange, Loss, ReplicaStatus};

/// How to get compaction going again. `None` if it needs no operator.
pub fn for_compaction(state: CompactionState, topic: &str) -> Option<String> {
    Some(match state {
        CompactionState::MinLag => format!(
            "wait until the records are old enough, or run `thalweg config set topic {topic} \
             min.compaction.lag.ms=0`"
        ),
        CompactionState::Uncommitted => format!(
            "look for an open transaction with `thalweg txn list --blocking --topic {topic}`, and \
             for replicas that are out of sync with `thalweg topic describe {topic}`"
        ),
        CompactionState::Disabled => "set the broker config log.cleaner.threads to 1 or more, and \
                                      leave the setting broker.cleaner.enable on"
            .to_owned(),
        CompactionState::Damaged => format!("run `thalweg topic scrub {topic}`"),
        CompactionState::DiskFull => {
            "free disk space on the broker: compaction needs room for one more segment".to_owned()
        }
        CompactionState::Failed => {
            format!("check the broker's log, then retry with `thalweg topic compact {topic}`")
        }
        _ => return None,
    })
}

/// Such as "offsets 100 to 199 of orders-0".
pub fn lost_offsets(loss: &Loss) -> String {
    let Loss { topic, partition, start_offset, end_offset, .. } = loss;
    format!("offsets {start_offset} to {} of {topic}-{partition}", end_offset - 1)
}

/// For records that the bucket has lost, and that no replica has supplied.
pub const FOR_LOSSES: &str = "consumers stop at these records. Get the objects back from the bucket's versions or a copy, \
                              and run `thalweg backup verify`. To drop the records permanently instead, add \
                              --accept-data-loss";

/// The next step for a replica with a range in this state.
pub fn for_damage(state: DamageState, replica: &ReplicaStatus) -> String {
    let scrub = format!("thalweg topic scrub {} --partition {}", replica.topic, replica.partition);
    match state {
        DamageState::Lost => format!(
            "consumers stop at the lost records; restore a backup, or drop them with `{scrub} \
             --accept-data-loss`"
        ),
        DamageState::Blocked => format!("fix what blocks the repair, then run `{scrub}`"),
        DamageState::Repairing => format!("`{scrub}` waits for the repair"),
        _ => format!("check the disk of broker {}", replica.node_id),
    }
}

/// `offsets 10 to 19 (10 records)`. Compaction may have removed some of the records before.
pub fn offsets(range: &DamagedRange, replica: &ReplicaStatus) -> String {
    let (first, last) = (range.start_offset, range.end_offset - 1);
    let bound = if replica.compaction.is_some() { "up to " } else { "" };
    match range.end_offset - first {
        0 => format!("bytes before offset {first} (no records)"),
        1 => format!("offset {first} ({bound}1 record)"),
        count => format!("offsets {first} to {last} ({bound}{count} records)"),
    }
}

/// Describes what happened to a damaged range, and why.
pub fn fate(range: &DamagedRange) -> String {
    match range.state() {
        DamageState::Repairing => "being repaired".to_owned(),
        DamageState::Blocked => format!("not repaired: {}", range.repair_error),
        DamageState::Lost => format!("lost: {}", range.repair_error),
        DamageState::Repaired => "repaired".to_owned(),
        DamageState::ReplicaReplaced => "the replica is copied again from the leader".to_owned(),
        DamageState::Dropped => "dropped".to_owned(),
        DamageState::Unspecified => "damaged".to_owned(),
    }
}
