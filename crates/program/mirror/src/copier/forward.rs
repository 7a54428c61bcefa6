//! Copies the partitions of one leader of the source. Each fetch runs beside the append of what the last one brought.

use std::sync::Arc;
use std::time::Duration;

use thalweg_invariants::{Mutant, mutant};
use thalweg_mirror_core::follow::{Append, Fetched, next_append};
use thalweg_mirror_core::survey::Pair;
use thalweg_mirror_core::{Bounds, Direction, Halt};
use thalweg_types::{ErrorCode, Offset};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Copier;
use super::slots::{Job, Slots};
use crate::Error;
use crate::logs::Logs;

/// No topic is deleted, created and filled again within this time.
const UNSEEN_MAX: Duration = Duration::from_secs(2);

struct Copying {
    /// The log here, once `pending` is appended.
    copy: Bounds,
    /// Above the log's end if the source has deleted what lies between.
    from: Offset,
    pending: Option<Append>,
    /// Before the last call that showed the source's log to continue this one.
    seen_at: Instant,
}

pub(super) async fn run(copier: Arc<Copier>, name: String, jobs: watch::Receiver<Vec<Job>>) -> ! {
    let mut slots = Slots::new(copier, name, jobs);
    let mut turn = 0;
    loop {
        slots.update().await;
        check(&mut slots).await;
        turn = copy(&mut slots, turn).await;
    }
}

/// N4: a new leader of the source may have other records at offsets that were copied already.
async fn check(slots: &mut Slots<Copying>) {
    let (pairs, copier) = (slots.unchecked(), Arc::clone(&slots.copier));
    if pairs.is_empty() {
        return;
    }
    let (began, seen_at) = (copier.clusters.clock.now(), Instant::now());
    let found = match mutant!(Mutant::M93) {
        true => copier.clusters.logs(&pairs, Direction::Forward).await,
        false => copier.clusters.compared(&pairs, Direction::Forward).await,
    };
    for (pair, logs) in pairs.iter().zip(found) {
        match logs {
            Ok(Logs { ours, theirs }) if ours.end > theirs.end => {
                let reason = format!(
                    "it ends at offset {} here, but at {} at the source",
                    ours.end, theirs.end
                );
                slots.fail(pair, Halt::diverged(reason).into(), Duration::ZERO).await;
            }
            Ok(Logs { ours, theirs }) => {
                let slot = slots.get(pair);
                // A copy without records cannot have missed a tombstone, however late it begins.
                if ours.end <= ours.start.max(theirs.start) {
                    slot.job.current_at = began;
                }
                slot.state = Some(Copying {
                    copy: ours,
                    from: ours.end.max(theirs.start),
                    pending: None,
                    seen_at,
                });
            }
            Err(error) => slots.fail(pair, error, Duration::ZERO).await,
        }
    }
}

/// One fetch, and one append. Returns the next turn.
async fn copy(slots: &mut Slots<Copying>, turn: usize) -> usize {
    let (mut appends, mut wanted, mut bytes_max) = (Vec::new(), Vec::new(), 0);
    for slot in slots.all.values_mut() {
        let Some(state) = &mut slot.state else { continue };
        appends.extend(state.pending.take().map(|append| (slot.job.pair.clone(), append)));
        wanted.push((slot.job.pair.clone(), state.from));
        bytes_max = slot.job.fetch_bytes_max;
    }
    if wanted.is_empty() {
        return turn;
    }
    // The source fills its answer in the order of the request, so the first partitions would starve the others.
    let first = turn % wanted.len();
    wanted.rotate_left(first);
    let copier = Arc::clone(&slots.copier);
    let began = Instant::now();
    let appending = async {
        if appends.is_empty() { Vec::new() } else { copier.clusters.target.append(&appends).await }
    };
    let (appended, fetched) =
        tokio::join!(appending, copier.clusters.source.fetch(&wanted, bytes_max));
    for ((pair, append), result) in appends.into_iter().zip(appended) {
        take_appended(slots, &pair, append, result).await;
    }
    // Only the first partition with records gets a batch that is larger than its share, so one that was passed over goes first next.
    let is_passed_over =
        |&place: &usize| fetched[place].as_ref().is_ok_and(|it| it.is_short_of(wanted[place].1));
    let next = (1..wanted.len()).find(is_passed_over).unwrap_or(1);
    for ((pair, _), result) in wanted.iter().zip(fetched) {
        if let Err(error) = take_fetched(slots, pair, result) {
            slots.fail(pair, error, Duration::ZERO).await;
        }
    }
    check_nameless(slots, began).await;
    first + next
}

/// N4: without topic ids, a fetch cannot tell a new topic of the same name from the old one. After a break, the logs are compared again.
async fn check_nameless(slots: &mut Slots<Copying>, began: Instant) {
    let nameless = slots.all.values_mut().filter(|slot| slot.job.pair.source_topic_id.is_zero());
    let pairs = Vec::from_iter(nameless.filter_map(|slot| {
        let seen_at = std::mem::replace(&mut slot.state.as_mut()?.seen_at, began);
        (seen_at.elapsed() > UNSEEN_MAX).then(|| slot.job.pair.clone())
    }));
    if pairs.is_empty() {
        return;
    }
    let copier = Arc::clone(&slots.copier);
    for (pair, logs) in pairs.iter().zip(copier.clusters.compared(&pairs, Direction::Forward).await)
    {
        if let Err(error) = logs {
            slots.fail(pair, error, Duration::ZERO).await;
        }
    }
}

async fn take_appended(
    slots: &mut Slots<Copying>,
    pair: &Pair,
    append: Append,
    result: Result<Bounds, Error>,
) {
    match result {
        Ok(bounds) => {
            if let Some(missed) = append.missed {
                let text = format!(
                    "the source deleted offsets {} to {} of {} before they were copied",
                    missed.start,
                    missed.end.0 - 1,
                    pair.at
                );
                slots.copier.problems.loss(pair.at.topic.as_str(), text);
            }
            let slot = slots.get(pair);
            slot.succeed();
            // The end stays the one that this copier has made, even if another one has gone on from there.
            slot.state
                .iter_mut()
                .for_each(|state| state.copy = Bounds { end: append.end, ..bounds });
        }
        Err(error) if error.code == Some(ErrorCode::InvalidUpdateVersion) => {
            slots.copier.resurvey.notify_one();
            slots.get(pair).give_way();
        }
        Err(error) => slots.fail(pair, error, Duration::ZERO).await,
    }
}

fn take_fetched(
    slots: &mut Slots<Copying>,
    pair: &Pair,
    result: Result<Fetched, Error>,
) -> Result<(), Error> {
    let now = slots.copier.clusters.clock.now();
    let slot = slots.get(pair);
    let is_overdue = slot.is_overdue(now);
    // After a failed append, what was fetched does not continue the log.
    let Some(state) = &mut slot.state else { return Ok(()) };
    let fetched =
        if slot.job.keeps_history { result?.without_log_start(state.copy)? } else { result? };
    state.pending = next_append(state.copy, fetched, is_overdue)?;
    match &state.pending {
        Some(append) => state.from = state.from.max(append.end),
        None => slot.succeed(),
    }
    Ok(())
}
