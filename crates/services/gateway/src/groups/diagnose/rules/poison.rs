//! Finds the record on which a group's members keep crashing.
//!
//! A gateway notes where its subscriber has gone, and narrows that down to one record. Of Kafka's
//! clients, only their coming and going shows.

use thalweg_proto::admin::v1 as proto;

use super::{
    Kind, SILENT_MIN, STORM_CHANGES_MIN, Watched, at, before, is_behind, place, seconds, told,
};
use crate::groups::abandoned::Abandoned;

/// Fewer members may just have been restarted in the middle of their work.
const CRASHES_MIN: u32 = 3;

/// Shown of a range in which the record is not known.
const SHOWN_COUNT: u32 = 10;

pub(super) fn poison_record(watched: &Watched) -> Option<proto::Diagnosis> {
    let has_stood = |row: &&proto::PartitionLag| {
        row.lag_records() > 0
            && before(row, watched).is_some_and(|it| it.committed_offset == row.committed_offset)
    };
    // A note goes when the offset passes it, so the offset need not have stood for the whole watch.
    let noted =
        watched.last.partitions.iter().filter(|row| row.lag_records() > 0).filter_map(|row| {
            let note = watched.abandoned.get(&(row.topic.clone(), row.partition))?;
            (note.count >= CRASHES_MIN).then_some((row, *note))
        });
    if let Some((row, note)) = noted.max_by_key(|(_, note)| (note.is_alone, note.count)) {
        let Abandoned { count, first, end, is_alone } = note;
        let finding = if is_alone {
            format!(
                "{count} members in a row have ended without finishing the record at offset \
                 {first} of {}. The last one held no other record.",
                place(row)
            )
        } else {
            format!(
                "{count} members in a row have ended without finishing the record at offset \
                 {first} of {}. They also held others, here up to offset {}.",
                place(row),
                end - 1
            )
        };
        return Some(diagnosis(&watched.last.group_id, row, (first, is_alone), finding));
    }
    if watched.departures < STORM_CHANGES_MIN || watched.time < SILENT_MIN {
        return None;
    }
    let rows: Vec<_> = watched
        .last
        .partitions
        .iter()
        .filter(has_stood)
        .filter(|row| is_behind(row, watched))
        .collect();
    let row = rows.iter().max_by_key(|row| row.lag_ms)?;
    let offset = row.committed_offset?;
    let others = match rows.len() - 1 {
        0 => String::new(),
        count => format!(" {count} other partitions stand still too, and may have the record."),
    };
    let finding = format!(
        "{} members came and went in {}, and {} stayed at offset {offset}.{others}",
        watched.departures,
        seconds(watched.time),
        place(row),
    );
    Some(diagnosis(&watched.last.group_id, row, (offset, false), finding))
}

/// `is_exact`: the record is the one at `offset`, and not one after it.
fn diagnosis(
    group: &str,
    row: &proto::PartitionLag,
    (offset, is_exact): (i64, bool),
    finding: String,
) -> proto::Diagnosis {
    let (topic, partition) = (&row.topic, row.partition);
    let count = if is_exact { 1 } else { SHOWN_COUNT };
    let show = format!(
        "thalweg consume --partition {partition} --from {offset} --count {count} --decode --output json {}",
        operand(topic)
    );
    let skip = format!(
        "thalweg group reset --running --partition={topic}:{partition} --to {} {}",
        offset + 1,
        operand(group)
    );
    let advice = if is_exact {
        format!("Look at it with `{show}`. Mend the consumer, or skip the record with `{skip}`.")
    } else {
        format!(
            "The consumer's log may name the record. Look at those from here with `{show}`. Mend \
             the consumer, or skip the first record with `{skip}`."
        )
    };
    at(row, told(Kind::PoisonRecord, finding, &advice))
}

/// As a shell must be given it, at the end of a command.
fn operand(name: &str) -> String {
    let is_plain = !name.contains(|it: char| it.is_control() || it == '`');
    let quoted = shlex::try_quote(name).ok().filter(|_| is_plain);
    let end_of_options = if name.starts_with('-') { "-- " } else { "" };
    format!("{end_of_options}{}", quoted.as_deref().unwrap_or("NAME"))
}
