//! Why a share group is behind. Each cause is told once, for the partition in which it is worst.

use thalweg_proto::admin::v1 as proto;

use super::{
    Kind, Watched, at, before, is_behind, keeps_up, nobody, place, seconds, told, transactions,
    trend,
};

type Row = proto::PartitionLag;

pub(super) fn judge(watched: &Watched) -> Vec<proto::Diagnosis> {
    let last = &watched.last;
    let mut found: Vec<_> = [stuck_letters, full_window, blocked_key, expiring_locks]
        .iter()
        .filter_map(|rule| rule(watched))
        .collect();
    found.extend(transactions::open_transaction(watched));
    // Workers that call Take are no members, but they keep the windows live.
    let is_worked_on = !last.members.is_empty()
        || super::committed(watched) > 0
        || windows(watched).any(|(_, it)| it.held_records > 0);
    if !is_worked_on {
        found.push(nobody(last));
    } else if found.is_empty()
        && last.partitions.iter().any(|row| is_behind(row, watched) && row.waiting_records() > 0)
    {
        let finding = format!("{} records are due. {}.", last.lag_records, trend(watched));
        found.push(told(
            Kind::TooFewMembers,
            finding,
            "Start more workers. A share group can use more of them than it has partitions.",
        ));
    }
    if found.is_empty() {
        found.push(keeps_up(watched));
    }
    found
}

fn stuck_letters(watched: &Watched) -> Option<proto::Diagnosis> {
    let (row, window) = windows(watched)
        .filter(|(_, it)| !it.dead_letter_failure.is_empty())
        .max_by_key(|(_, it)| it.dying_records)?;
    let finding = format!(
        "{} records of {} wait for their dead letters: {}.",
        window.dying_records,
        place(row),
        window.dead_letter_failure
    );
    let advice = "Fix that cause, and the dead letters will be written. Until then, each of these records takes one of the partition's acquisition locks.";
    Some(at(row, told(Kind::StuckDeadLetters, finding, advice)))
}

fn full_window(watched: &Watched) -> Option<proto::Diagnosis> {
    let (row, window) = windows(watched).find(|(_, it)| it.is_full)?;
    let finding = format!(
        "{} has the most unfinished records that a share-partition can have ({} delayed, {} behind their key), so no newer record is delivered.",
        place(row),
        window.delayed_records,
        window.blocked_records,
    );
    let advice = "Put records with long delays into a topic of their own, or use more partitions.";
    Some(at(row, told(Kind::FullWindow, finding, advice)))
}

fn blocked_key(watched: &Watched) -> Option<proto::Diagnosis> {
    let stands_still = |(row, window): &(&Row, &proto::QueueWindow)| {
        window.blocking_offset.is_some()
            && window_before(row, watched)
                .is_some_and(|it| it.blocking_offset == window.blocking_offset)
    };
    let (row, window) =
        windows(watched).filter(stands_still).max_by_key(|(_, it)| it.blocking_records)?;
    let finding = format!(
        "The record at offset {} of {} was not finished in {}, and {} records with its key wait for it.",
        window.blocking_offset?,
        place(row),
        seconds(watched.time),
        window.blocking_records,
    );
    let advice = "Look at that record. It ends when a worker accepts or rejects it, or after its last delivery. Other keys go on.";
    Some(at(row, told(Kind::BlockedKey, finding, advice)))
}

fn expiring_locks(watched: &Watched) -> Option<proto::Diagnosis> {
    let expired = windows(watched).map(|(row, now)| {
        now.expired_locks
            .saturating_sub(window_before(row, watched).map_or(0, |it| it.expired_locks))
    });
    let count = Some(expired.sum::<u64>()).filter(|count| *count > 0)?;
    let finding = format!(
        "{count} locks ended without an acknowledgement in {}, so those records are delivered again.",
        seconds(watched.time)
    );
    Some(told(
        Kind::ExpiringLocks,
        finding,
        "Take fewer records at a time, renew their locks, or raise share.record.lock.duration.ms.",
    ))
}

fn windows(watched: &Watched) -> impl Iterator<Item = (&Row, &proto::QueueWindow)> {
    watched.last.partitions.iter().filter_map(|row| Some((row, row.queue.as_ref()?)))
}

fn window_before<'a>(row: &Row, watched: &'a Watched) -> Option<&'a proto::QueueWindow> {
    before(row, watched)?.queue.as_ref()
}
