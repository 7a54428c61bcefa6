//! Finds the records that gRPC subscribers leave unfinished.
//!
//! The subscriber's gateway notes such a record with the committed offset, so any gateway can tell it from a partition that waits its turn.

use thalweg_proto::admin::v1 as proto;

use super::{Kind, Watched, about, before, name, place, seconds, told};

/// The partitions whose committed offset has stood at an unfinished record throughout, the longest backlog first.
pub(super) fn held_up(watched: &Watched) -> Vec<&proto::PartitionLag> {
    let is_held_up = |row: &&proto::PartitionLag| {
        let noted = watched.unfinished.get(&(row.topic.clone(), row.partition));
        noted.is_some_and(|offset| row.committed_offset == Some(*offset))
            && !row.member_id.is_empty()
            && before(row, watched).is_some_and(|it| it.committed_offset == row.committed_offset)
    };
    let mut rows: Vec<_> = watched.last.partitions.iter().filter(is_held_up).collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.lag_records));
    rows
}

pub(super) fn unfinished_record(
    rows: &[&proto::PartitionLag],
    watched: &Watched,
) -> Option<proto::Diagnosis> {
    let (row, others) = rows.split_first()?;
    let member = watched.last.members.iter().find(|it| it.member_id == row.member_id)?;
    let others = match others.len() {
        0 => String::new(),
        count => format!(" {count} other partitions have such a record too."),
    };
    let finding = format!(
        "{} has not finished the record at offset {} of {} in at least {}. The {} records after \
         it cannot be committed until it does.{others}",
        name(member),
        row.committed_offset.unwrap_or(0),
        place(row),
        seconds(watched.time),
        (row.lag_records.unwrap_or(0) - 1).max(0),
    );
    let advice = "Check what the consumer does with this record. It must send done also for a record \
                  that fails, for example after writing it to another topic. A restart delivers \
                  this record and all later ones again.";
    Some(about(row, told(Kind::UnfinishedRecord, finding, advice)))
}
