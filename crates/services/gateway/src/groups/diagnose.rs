//! Watches a group for a while and says why it is behind.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use tokio::time::{Instant, sleep_until};

use super::abandoned::Abandoned;
use super::offsets::{self, UNFINISHED_NOTE};
use super::{describe, lag};
use crate::call::Call;
use crate::convert::Name;

/// Pause between two samples of the members.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// The observations of a group during one watch.
#[derive(Debug, Clone, Default)]
struct Watched {
    /// As it was at the beginning and at the end.
    first: proto::GroupLag,
    last: proto::GroupLag,
    /// The number of samples, and the number in which the group was rebalancing.
    looks: u32,
    unsettled_looks: u32,
    /// The number of rebalances that began.
    changes: u32,
    /// The number of members that have gone, including those that no sample has seen.
    departures: u32,
    time: Duration,
    /// At the end: the committed offsets that were noted as those of unfinished records.
    unfinished: BTreeMap<Name, i64>,
    /// The same for those at which a subscriber has gone.
    abandoned: BTreeMap<Name, Abandoned>,
}

pub(crate) async fn diagnose(
    call: &Call,
    group: &str,
    time: Duration,
) -> Result<proto::DiagnoseGroupResponse, Error> {
    let start = Instant::now();
    let first = lag::visible_lag(call, group, true).await?;
    let mut watched = Watched { first, ..Watched::default() };
    let mut changes = Changes::default();
    let end = start + time;
    while Instant::now() < end {
        let seen = describe::describe(call, group).await?;
        watched.looks += 1;
        watched.unsettled_looks += u32::from(is_unsettled(&seen));
        changes.see(seen);
        sleep_until(end.min(Instant::now() + LOOK_PAUSE)).await;
    }
    watched.last = lag::lag_with_holders(call, group, true).await?;
    (watched.time, watched.changes) = (start.elapsed(), changes.count);
    watched.departures = changes.departures;
    if watched.last.r#type() != proto::GroupType::Share {
        read_notes(call, group, &mut watched).await?;
    }
    let diagnoses = rules::judge(&watched);
    Ok(proto::DiagnoseGroupResponse {
        diagnoses,
        lag_records_change: watched.last.lag_records - watched.first.lag_records,
        committed_records: rules::committed(&watched),
        watched_ms: u32::try_from(watched.time.as_millis()).unwrap_or(u32::MAX),
        lag: Some(watched.last),
    })
}

async fn read_notes(call: &Call, group: &str, watched: &mut Watched) -> Result<(), Error> {
    for (name, kept) in offsets::all_starts(call, group).await?.kept {
        let Ok(Some(position)) = kept else { continue };
        if let Some(abandoned) = Abandoned::parse(&position.metadata) {
            watched.abandoned.insert(name, abandoned);
        } else if position.metadata == UNFINISHED_NOTE {
            watched.unfinished.insert(name, position.offset);
        }
    }
    Ok(())
}

fn is_unsettled(group: &proto::GroupDescription) -> bool {
    matches!(
        group.state(),
        proto::GroupState::PreparingRebalance
            | proto::GroupState::CompletingRebalance
            | proto::GroupState::Assigning
            | proto::GroupState::Reconciling
    )
}

/// Counts rebalances by comparing samples. Partitions may keep moving for several samples after one cause, which counts as one change.
#[derive(Debug, Default)]
struct Changes {
    before: Option<proto::GroupDescription>,
    is_moving: bool,
    count: u32,
    departures: u32,
}

impl Changes {
    fn see(&mut self, now: proto::GroupDescription) {
        if let Some(before) = &self.before {
            let shares = |group: &proto::GroupDescription| -> BTreeMap<String, _> {
                let share = |member: &proto::GroupMember| {
                    (member.member_id.clone(), member.assignment.clone())
                };
                group.members.iter().map(share).collect()
            };
            let (old, new) = (shares(before), shares(&now));
            let has_cause = before.group_epoch != now.group_epoch || !old.keys().eq(new.keys());
            let gone_count = old.keys().filter(|id| !new.contains_key(*id)).count() as i32;
            // A member that joins and leaves between two samples raises the epoch twice.
            let seen_count = 2 * gone_count + new.len() as i32 - old.len() as i32;
            let unseen_count = (now.group_epoch() - before.group_epoch() - seen_count).max(0) / 2;
            self.departures += (gone_count + unseen_count).unsigned_abs();
            let has_moved = old != new;
            self.count += u32::from(has_cause || (has_moved && !self.is_moving));
            self.is_moving = has_cause || has_moved;
        }
        self.before = Some(now);
    }
}
