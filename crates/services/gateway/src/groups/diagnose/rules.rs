//! Diagnoses why a group is behind, from samples taken while it was watched. The rules are pure, and the most important cause comes first.
//!
//! | cause | symptom |
//! |---|---|
//! | poison record | members keep joining and leaving, and a committed offset does not move |
//! | no members | the group has lag but no members |
//! | rebalance storm | the group rebalances repeatedly, or is rebalancing in most samples |
//! | open transaction | records wait behind a last stable offset that has not moved |
//! | unfinished record | a gRPC subscriber has not acknowledged the record at the committed offset, which has not moved |
//! | stuck member | its partitions have lag, and it has committed nothing for longer than the usual commit interval |
//! | hot partition | one partition has most of the lag |
//! | unread partition | an unassigned partition has lag, an added one has no commit yet, or records were deleted before they were read |
//! | too few members, or as many as partitions | the remaining lag does not shrink, although the assignment was stable throughout |
//! | watch longer | the lag does not shrink, but the group has just rebalanced, or the watch was too short to see a commit |
//! | idle member | a member has no partition |

mod poison;
mod queues;
mod records;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_proto::admin::v1 as proto;

use super::Watched;
use proto::DiagnosisKind as Kind;

/// This many changes within one watch are a storm. One change is a normal rebalance, and two are a member that leaves and rejoins.
const STORM_CHANGES_MIN: u32 = 3;

/// Kafka's consumers commit every 5 s by default. A member that has committed nothing in twice that time counts as stuck.
const SILENT_MIN: Duration = Duration::from_secs(10);
/// In a shorter watch, a member that commits nothing counts as stuck only if its oldest unread record has waited this long.
const SILENT_LAG_MS_MIN: i64 = 30_000;

/// A partition is hot if it has this percentage of the lag, and this many times the average lag of the other partitions.
const HOT_PERCENT_MIN: i64 = 50;
const HOT_TIMES_MIN: i64 = 4;

/// Recent records do not show that a group is behind. A record counts as recent for the duration of the watch, but for at least this long,
/// and for at most `SILENT_MIN`.
const FRESH_MIN: Duration = Duration::from_secs(1);

pub(super) fn judge(watched: &Watched) -> Vec<proto::Diagnosis> {
    let last = &watched.last;
    if last.r#type() == proto::GroupType::Share {
        return queues::judge(watched);
    }
    let poison = poison::poison_record(watched);
    if last.members.is_empty() {
        return vec![poison.unwrap_or_else(|| nobody(last))];
    }
    if last.state() == proto::GroupState::NotReady {
        return vec![not_ready(last)];
    }
    if let Some(poison) = poison {
        return [poison].into_iter().chain(storm(watched)).collect();
    }
    let mut found = Vec::new();
    found.extend(storm(watched));
    found.extend(transactions::open_transaction(watched));
    let committed = committed(watched);
    let held_up = records::held_up(watched);
    found.extend(records::unfinished_record(&held_up, watched));
    let held_up: BTreeSet<_> = held_up.iter().map(|row| (&row.topic, row.partition)).collect();
    let stuck = stuck_members(watched);
    found.extend(stuck.iter().map(|member| stuck_member(member, committed, watched)));
    // The lag of a stuck member's partitions, or behind an unfinished record, does not show that a partition is hot.
    let stuck: BTreeSet<_> = stuck.iter().map(|member| member.member_id.as_str()).collect();
    let is_of_stuck = |row: &proto::PartitionLag| {
        stuck.contains(row.member_id.as_str()) || held_up.contains(&(&row.topic, row.partition))
    };
    let hot = hot_partition(last)
        .filter(|hot| is_behind(hot, watched) && !is_of_stuck(hot) && !is_added(hot));
    found.extend(hot.map(|hot| hot_diagnosis(hot, last)));
    found.extend(unread_partitions(last));
    found.extend(added_partitions(watched));
    // Lag that another diagnosis explains is no reason to recommend more members.
    let is_explained = |row: &proto::PartitionLag| {
        is_of_stuck(row)
            || hot.is_some_and(|hot| hot == row)
            || row.member_id.is_empty()
            || is_added(row)
    };
    let behind: Vec<_> = last
        .partitions
        .iter()
        .filter(|row| !is_explained(row) && is_behind(row, watched))
        .collect();
    if !behind.is_empty() && found.iter().all(|one| one.kind() != Kind::RebalanceStorm) {
        found.push(if is_too_early(&behind, watched) {
            watch_longer(watched, &behind)
        } else {
            capacity(watched, &behind)
        });
    }
    found.extend(idle_members(last));
    if found.is_empty() {
        found.push(keeps_up(watched));
    }
    found
}

/// The number of records that the group committed between the first and the last sample.
pub(super) fn committed(watched: &Watched) -> i64 {
    watched.last.partitions.iter().map(|row| progress(row, watched).max(0)).sum()
}

/// How far a partition's committed offset has moved.
fn progress(row: &proto::PartitionLag, watched: &Watched) -> i64 {
    let before = before(row, watched).and_then(|before| {
        if is_added(before) { before.log_start_offset } else { before.committed_offset }
    });
    before.zip(row.committed_offset).map_or(0, |(before, now)| now - before)
}

/// Whether the partition was added after the group first used its topic, and has no committed offset yet.
fn is_added(row: &proto::PartitionLag) -> bool {
    row.committed_offset.is_none() && row.lag_records.is_some()
}

fn before<'a>(row: &proto::PartitionLag, watched: &'a Watched) -> Option<&'a proto::PartitionLag> {
    let name = (&row.topic, row.partition);
    let rows = &watched.first.partitions;
    // The rows are sorted by topic and partition.
    let at = rows.binary_search_by(|other| (&other.topic, other.partition).cmp(&name));
    rows.get(at.ok()?)
}

/// Whether the partition has unread records that are not recent, and its lag has not shrunk.
fn is_behind(row: &proto::PartitionLag, watched: &Watched) -> bool {
    let waiting = row.lag_records();
    if waiting == 0 {
        return false;
    }
    let fresh = watched.time.clamp(FRESH_MIN, SILENT_MIN).as_millis();
    let is_old = row.lag_ms.is_none_or(|age_ms| i128::from(age_ms) > fresh as i128);
    let waited = before(row, watched).and_then(|before| before.lag_records).unwrap_or(0);
    is_old && waiting >= waited
}

/// Whether it is too early to judge the members' capacity: partitions have just moved, or the watch was too short to see a commit.
fn is_too_early(behind: &[&proto::PartitionLag], watched: &Watched) -> bool {
    let has_changed = watched.changes > 0 || watched.unsettled_looks > 0;
    let has_new_reader = |row: &&proto::PartitionLag| {
        before(row, watched).is_none_or(|before| before.member_id != row.member_id)
    };
    let is_silent = committed(watched) == 0 && watched.time < SILENT_MIN;
    has_changed || is_silent || behind.iter().any(has_new_reader)
}

// ------------------------------------------------------------------- Causes

fn nobody(lag: &proto::GroupLag) -> proto::Diagnosis {
    let held: i64 = lag.partitions.iter().map(|row| row.held_records).sum();
    match lag.lag_records + held {
        0 => {
            told(Kind::KeepsUp, "The group has no members and no lag.".to_owned(), "Nothing to do.")
        }
        records => told(
            Kind::NoMembers,
            format!(
                "The group has no members, and {records} records are waiting{}.",
                age(lag.lag_ms)
            ),
            "Start the consumers, or find out why they stopped. If the group is no longer needed, \
             delete it.",
        ),
    }
}

fn not_ready(lag: &proto::GroupLag) -> proto::Diagnosis {
    let reason = match lag.not_ready_reason.as_str() {
        "" => "a topic of its topology is missing or has the wrong number of partitions",
        reason => reason,
    };
    told(
        Kind::NotReady,
        format!("No member of the group gets tasks: {reason}."),
        "Create missing source topics, and give joined topics the same number of partitions. If \
         internal topics stay missing, the application's log says why they cannot be created; its \
         user needs Create on them. If one has the wrong size because a source has grown, reset \
         the application, or run it under a new application.id.",
    )
}

fn storm(watched: &Watched) -> Option<proto::Diagnosis> {
    let is_hardly_settled = watched.looks >= 3 && watched.unsettled_looks * 2 > watched.looks;
    if watched.changes < STORM_CHANGES_MIN && !is_hardly_settled {
        return None;
    }
    let finding = format!(
        "Members or their assignments changed {} times in {}, and the group was rebalancing in {} \
         of {} samples.",
        watched.changes,
        seconds(watched.time),
        watched.unsettled_looks,
        watched.looks,
    );
    Some(told(
        Kind::RebalanceStorm,
        finding,
        "Look for consumers that restart repeatedly or exceed max.poll.interval.ms between polls. \
         To make rebalances rarer and cheaper, lower max.poll.records, use static members \
         (group.instance.id), and use the consumer protocol or the cooperative-sticky assignor.",
    ))
}

/// Members with records to read that have committed nothing while they were watched.
fn stuck_members(watched: &Watched) -> Vec<&proto::MemberLag> {
    let mut shares: BTreeMap<&str, Vec<&proto::PartitionLag>> = BTreeMap::new();
    for row in &watched.last.partitions {
        shares.entry(&row.member_id).or_default().push(row);
    }
    let is_stuck = |member: &&proto::MemberLag| {
        let mut mine = shares.get(member.member_id.as_str()).into_iter().flatten().copied();
        let waited_all_along = |row: &proto::PartitionLag| {
            let kept_its_reader = before(row, watched).is_some_and(|before| {
                before.member_id == row.member_id && before.lag_records() > 0
            });
            // A Kafka consumer that has skipped to the end of an added partition has nothing to commit there.
            kept_its_reader && row.lag_records() > 0 && !is_added(row)
        };
        let has_silent_time = watched.time >= SILENT_MIN
            || member.lag_ms.is_some_and(|age_ms| age_ms >= SILENT_LAG_MS_MIN);
        has_silent_time
            && mine.clone().any(waited_all_along)
            && mine.all(|row| progress(row, watched) <= 0)
    };
    watched.last.members.iter().filter(is_stuck).collect()
}

fn stuck_member(member: &proto::MemberLag, committed: i64, watched: &Watched) -> proto::Diagnosis {
    let own = watched.last.partitions.iter().filter(|row| row.member_id == member.member_id);
    let oldest = own.filter(|row| row.lag_records > Some(0)).max_by_key(|row| row.lag_ms);
    let stop = oldest.and_then(|row| {
        Some(format!(" It has stopped at offset {} of {}.", row.committed_offset?, place(row)))
    });
    let others = match committed {
        0 => ", and neither has any other member".to_owned(),
        records => format!(", while the others committed {records} records"),
    };
    let finding = format!(
        "{} has committed nothing in {}{others}. {} records are waiting in its {} partitions{}.{}",
        name(member),
        seconds(watched.time),
        member.lag_records,
        member.partition_count,
        age(member.lag_ms),
        stop.unwrap_or_default(),
    );
    let told = told(
        Kind::StuckMember,
        finding,
        "Check this consumer: it sends heartbeats but makes no progress. Possible causes are a \
         record it cannot process, a call without a timeout, or a missing commit. Restarting it \
         moves its partitions to other members.",
    );
    proto::Diagnosis { member_id: member.member_id.clone(), ..told }
}

fn hot_partition(lag: &proto::GroupLag) -> Option<&proto::PartitionLag> {
    let read: Vec<_> = lag.partitions.iter().filter(|row| !row.member_id.is_empty()).collect();
    let all: i64 = read.iter().map(|row| row.lag_records()).sum();
    let hottest = read.iter().max_by_key(|row| row.lag_records())?;
    let others = i64::try_from(read.len()).ok()? - 1;
    let most = hottest.lag_records();
    let is_hot = others > 0
        && most > 0
        && most.saturating_mul(100) >= all.saturating_mul(HOT_PERCENT_MIN)
        && most.saturating_mul(others) >= (all - most).saturating_mul(HOT_TIMES_MIN);
    is_hot.then_some(*hottest)
}

fn hot_diagnosis(hot: &proto::PartitionLag, lag: &proto::GroupLag) -> proto::Diagnosis {
    let finding = format!(
        "{} of the {} waiting records are in {}{}.",
        hot.lag_records(),
        lag.lag_records,
        place(hot),
        age(hot.lag_ms),
    );
    let advice = "Adding members does not help with a single hot partition. Check which keys map to \
                  it: split a dominant key into several, or choose a different key.";
    about(hot, told(Kind::HotPartition, finding, advice))
}

/// Reports a partition whose records were deleted before they were read, or else one that has lag and is not assigned to any member.
fn unread_partitions(lag: &proto::GroupLag) -> Option<proto::Diagnosis> {
    let is_lost = |row: &&proto::PartitionLag| {
        row.committed_offset.zip(row.log_start_offset).is_some_and(|(at, start)| at < start)
    };
    if let Some(row) = lag.partitions.iter().find(is_lost) {
        let finding = format!(
            "Records of {} were deleted before they were read: the committed offset is {}, but \
             the log start offset is {}.",
            place(row),
            row.committed_offset.unwrap_or(0),
            row.log_start_offset.unwrap_or(0),
        );
        let advice =
            "Increase retention (retention.ms, retention.bytes) or speed up the consumers.";
        return Some(at(row, told(Kind::UnreadPartition, finding, advice)));
    }
    let abandoned: Vec<_> = lag
        .partitions
        .iter()
        .filter(|row| row.member_id.is_empty() && row.lag_records() > 0)
        .collect();
    let row = abandoned.first()?;
    let finding = format!(
        "{} partitions with unread records are not assigned to any member, including {}.",
        abandoned.len(),
        place(row),
    );
    let advice = "If no member subscribes to the topic any more, delete its offsets from the group; otherwise the group is about to assign it.";
    Some(at(row, told(Kind::UnreadPartition, finding, advice)))
}

/// Reports added partitions whose records have waited for a while, although they have a member.
fn added_partitions(watched: &Watched) -> Option<proto::Diagnosis> {
    let is_unread = |row: &&proto::PartitionLag| {
        is_added(row) && !row.member_id.is_empty() && is_behind(row, watched)
    };
    let unread: Vec<_> = watched.last.partitions.iter().filter(is_unread).collect();
    let row = unread.first()?;
    let finding = format!(
        "{} records are waiting in {} added partitions that have no committed offset yet, \
         including {}.",
        unread.iter().filter_map(|row| row.lag_records).sum::<i64>(),
        unread.len(),
        place(row),
    );
    let advice = "If this stays so, check the member. If the group has the config \
                  thalweg.read.added.partitions=false, a Kafka consumer may have skipped these \
                  records: unset it, and restart the consumer before it commits there.";
    Some(about(row, told(Kind::UnreadPartition, finding, advice)))
}

fn capacity(watched: &Watched, behind: &[&proto::PartitionLag]) -> proto::Diagnosis {
    let last = &watched.last;
    let readers = last.members.iter().filter(|member| member.partition_count > 0).count();
    let partitions = last.partitions.iter().filter(|row| !row.member_id.is_empty()).count();
    let (backlog, trend) = (backlog(behind), trend(watched));
    let finding = format!("{readers} members read {partitions} partitions; {backlog}. {trend}.");
    if last.r#type() == proto::GroupType::Streams {
        let tasks = last.task_count;
        if readers < tasks as usize {
            let advice = format!(
                "Add threads or processes: up to one thread for each of the {tasks} tasks."
            );
            return told(Kind::TooFewMembers, finding, &advice);
        }
        let advice = "Each task has its own thread, so more threads would be idle. Process records \
                      faster, or repartition the input into more partitions.";
        told(Kind::AsManyMembersAsPartitions, finding, advice)
    } else if readers < partitions {
        told(Kind::TooFewMembers, finding, "Add members: up to one for each partition.")
    } else {
        told(
            Kind::AsManyMembersAsPartitions,
            finding,
            "Additional members would be idle. Process records faster (in batches, or in parallel \
             within a member), or add partitions, which changes how keys map to partitions.",
        )
    }
}

fn watch_longer(watched: &Watched, behind: &[&proto::PartitionLag]) -> proto::Diagnosis {
    let finding = format!(
        "{}. In {}, members or their assignments changed {} times, and {} records were committed.",
        backlog(behind),
        seconds(watched.time),
        watched.changes,
        committed(watched),
    );
    told(
        Kind::WatchLonger,
        finding,
        "Try again once the assignment has been stable for a while, and watch for longer than the \
         consumers' commit interval.",
    )
}

fn idle_members(lag: &proto::GroupLag) -> Option<proto::Diagnosis> {
    let idle: Vec<_> = lag.members.iter().filter(|member| member.partition_count == 0).collect();
    let first = idle.first()?;
    let finding = format!(
        "{} of {} members have no partition, including {}.",
        idle.len(),
        lag.members.len(),
        name(first)
    );
    // More partitions would no longer match an application's changelogs.
    let advice = if lag.r#type() == proto::GroupType::Streams {
        "These threads have no active task. If that is not intended, lower num.stream.threads."
    } else {
        "These members are on standby. If that is not intended, stop them or add partitions."
    };
    let told = told(Kind::IdleMember, finding, advice);
    Some(proto::Diagnosis { member_id: first.member_id.clone(), ..told })
}

fn keeps_up(watched: &Watched) -> proto::Diagnosis {
    let last = &watched.last;
    let finding = format!(
        "{} records are waiting{}. {}, and {} records were committed.",
        last.lag_records,
        age(last.lag_ms),
        trend(watched),
        committed(watched),
    );
    told(Kind::KeepsUp, finding, "Nothing to do.")
}

// ------------------------------------------------------------------- Words

fn told(kind: Kind, finding: String, advice: &str) -> proto::Diagnosis {
    proto::Diagnosis { kind: kind.into(), finding, advice: advice.to_owned(), ..Default::default() }
}

fn at(row: &proto::PartitionLag, told: proto::Diagnosis) -> proto::Diagnosis {
    proto::Diagnosis { topic: row.topic.clone(), partition: row.partition, ..told }
}

/// Like [`at`], with the partition's member.
fn about(row: &proto::PartitionLag, told: proto::Diagnosis) -> proto::Diagnosis {
    proto::Diagnosis { member_id: row.member_id.clone(), ..at(row, told) }
}

fn place(row: &proto::PartitionLag) -> String {
    format!("{}-{}", row.topic, row.partition)
}

fn name(member: &proto::MemberLag) -> String {
    let id = if member.instance_id.is_empty() { &member.member_id } else { &member.instance_id };
    format!("{} ({id} at {})", member.client_id, member.client_host)
}

fn backlog(rows: &[&proto::PartitionLag]) -> String {
    let waiting: i64 = rows.iter().filter_map(|row| row.lag_records).sum();
    format!("{waiting} records are waiting{}", age(rows.iter().filter_map(|row| row.lag_ms).max()))
}

fn trend(watched: &Watched) -> String {
    let time = seconds(watched.time);
    match watched.last.lag_records - watched.first.lag_records {
        0 => format!("In {time} the lag did not change"),
        change @ 1.. => format!("In {time} the lag grew by {change}"),
        change => format!("In {time} the lag shrank by {}", change.unsigned_abs()),
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.0} s", time.as_secs_f64())
}

/// The part of a finding that says how long the oldest record has waited.
fn age(age_ms: Option<i64>) -> String {
    match age_ms {
        Some(ms) if ms > 0 => format!(", the oldest for {:.1} s", ms as f64 / 1_000.0),
        _ => String::new(),
    }
}
