//! Staged situations, and the cause that must be named first.

use super::*;
use proto::DiagnosisKind as Kind;

/// A partition at the first and the last look: committed, end of the log.
struct Row {
    partition: i32,
    member: &'static str,
    first: (i64, i64),
    last: (i64, i64),
    age_ms: i64,
}

/// Ids, and what each reads.
type Members<'a> = &'a [(&'a str, &'a [i32])];

fn row(partition: i32, member: &'static str, first: (i64, i64), last: (i64, i64)) -> Row {
    Row { partition, member, first, last, age_ms: 60_000 }
}

fn lag(rows: &[Row], members: &[&str], at: impl Fn(&Row) -> (i64, i64)) -> proto::GroupLag {
    let partitions: Vec<_> = rows
        .iter()
        .map(|row| {
            let (committed, end) = at(row);
            proto::PartitionLag {
                topic: "orders".to_owned(),
                partition: row.partition,
                committed_offset: Some(committed),
                log_start_offset: Some(0),
                log_end_offset: Some(end),
                lag_records: Some(end - committed),
                lag_ms: Some(if end == committed { 0 } else { row.age_ms }),
                member_id: row.member.to_owned(),
                ..Default::default()
            }
        })
        .collect();
    let members = members.iter().map(|id| {
        let mine = || partitions.iter().filter(|row| row.member_id == *id);
        proto::MemberLag {
            member_id: (*id).to_owned(),
            client_id: "app".to_owned(),
            client_host: "10.0.0.1".to_owned(),
            partition_count: mine().count() as u32,
            lag_records: mine().filter_map(|row| row.lag_records).sum(),
            lag_ms: mine().filter_map(|row| row.lag_ms).max(),
            ..Default::default()
        }
    });
    proto::GroupLag {
        group_id: "g".to_owned(),
        state: proto::GroupState::Stable.into(),
        members: members.collect(),
        lag_records: partitions.iter().filter_map(|row| row.lag_records).sum(),
        lag_ms: partitions.iter().filter_map(|row| row.lag_ms).max(),
        partitions,
        ..Default::default()
    }
}

fn watched(rows: &[Row], members: &[&str]) -> Watched {
    Watched {
        first: lag(rows, members, |row| row.first),
        last: lag(rows, members, |row| row.last),
        looks: 12,
        unsettled_looks: 0,
        changes: 0,
        time: Duration::from_secs(12),
        ..Watched::default()
    }
}

fn kinds(watched: &Watched) -> Vec<Kind> {
    rules::judge(watched).iter().map(proto::Diagnosis::kind).collect()
}

#[test]
fn two_members_for_four_partitions_that_fall_behind_are_too_few() {
    let rows = [
        row(0, "a", (100, 1_100), (200, 1_300)),
        row(1, "a", (100, 1_000), (190, 1_300)),
        row(2, "b", (100, 1_000), (200, 1_250)),
        row(3, "b", (100, 1_000), (180, 1_200)),
    ];
    assert_eq!(kinds(&watched(&rows, &["a", "b"])), [Kind::TooFewMembers]);
}

#[test]
fn a_group_that_has_just_shared_out_its_partitions_is_not_asked_for_members_yet() {
    let rows = [
        row(0, "a", (100, 1_100), (200, 1_300)),
        row(1, "a", (100, 1_000), (190, 1_300)),
        row(2, "b", (100, 1_000), (200, 1_250)),
    ];
    let settled = watched(&rows, &["a", "b"]);
    assert_eq!(kinds(&settled), [Kind::TooFewMembers]);
    let changed = Watched { changes: 1, ..settled.clone() };
    assert_eq!(kinds(&changed), [Kind::WatchLonger]);
    let unsettled = Watched { unsettled_looks: 1, ..settled.clone() };
    assert_eq!(kinds(&unsettled), [Kind::WatchLonger]);
    let mut handed_over = settled;
    handed_over.first.partitions[2].member_id = "a".to_owned();
    assert_eq!(kinds(&handed_over), [Kind::WatchLonger]);
}

#[test]
fn nobody_is_measured_by_a_watch_that_is_too_short_for_commits() {
    let rows = [row(0, "a", (100, 500), (100, 900)), row(1, "a", (100, 500), (100, 900))];
    let mut short = Watched { time: Duration::from_secs(4), ..watched(&rows, &["a"]) };
    short.last.partitions.iter_mut().for_each(|row| row.lag_ms = Some(9_000));
    short.last.members[0].lag_ms = Some(9_000);
    assert_eq!(kinds(&short), [Kind::WatchLonger]);
}

#[test]
fn as_many_members_as_partitions_do_not_need_more_members() {
    let rows = [row(0, "a", (100, 1_100), (200, 1_300)), row(1, "b", (100, 1_000), (190, 1_300))];
    let found = rules::judge(&watched(&rows, &["a", "b"]));
    assert_eq!(found[0].kind(), Kind::AsManyMembersAsPartitions);
    assert!(found[0].advice.contains("add partitions"), "{found:?}");
}

#[test]
fn a_member_that_commits_nothing_while_others_do_is_stuck() {
    let rows = [row(0, "a", (100, 500), (100, 900)), row(1, "b", (100, 120), (480, 490))];
    let found = rules::judge(&watched(&rows, &["a", "b"]));
    assert_eq!(found[0].kind(), Kind::StuckMember);
    assert_eq!(found[0].member_id, "a");
    assert!(found[0].finding.contains("others committed 380"), "{found:?}");
    assert!(found[0].finding.contains("offset 100 of orders-0"), "{found:?}");
}

#[test]
fn an_unfinished_record_is_named_although_its_member_commits_elsewhere() {
    let rows = [row(0, "a", (100, 5_000), (100, 9_000)), row(1, "a", (100, 120), (480, 490))];
    let noted = |partition, offset| Watched {
        unfinished: BTreeMap::from([(("orders".to_owned(), partition), offset)]),
        ..watched(&rows, &["a"])
    };
    assert_eq!(kinds(&noted(0, 100)), [Kind::UnfinishedRecord]);
    let finding = rules::judge(&noted(0, 100)).remove(0).finding;
    assert!(finding.contains("offset 100 of orders-0"), "{finding}");
    assert!(!kinds(&noted(1, 480)).contains(&Kind::UnfinishedRecord), "this offset has moved");
}

#[test]
fn what_waits_for_a_stuck_member_is_not_a_hot_partition_as_well() {
    let rows = [row(0, "a", (100, 5_000), (100, 9_000)), row(1, "b", (100, 120), (480, 490))];
    assert_eq!(kinds(&watched(&rows, &["a", "b"])), [Kind::StuckMember]);
}

#[test]
fn a_short_watch_does_not_call_a_member_stuck_unless_its_records_are_old() {
    let mut rows = [row(0, "a", (100, 500), (100, 900)), row(1, "b", (100, 500), (100, 900))];
    rows.iter_mut().for_each(|row| row.age_ms = 3_000);
    let short = Watched { time: Duration::from_secs(2), ..watched(&rows, &["a", "b"]) };
    assert!(!kinds(&short).contains(&Kind::StuckMember), "{:?}", kinds(&short));
    rows.iter_mut().for_each(|row| row.age_ms = 40_000);
    let old = Watched { time: Duration::from_secs(2), ..watched(&rows, &["a", "b"]) };
    assert_eq!(kinds(&old)[0], Kind::StuckMember);
}

#[test]
fn one_partition_with_nearly_everything_is_hot() {
    let rows = [
        row(0, "a", (100, 110), (200, 210)),
        row(1, "a", (100, 9_000), (150, 12_000)),
        row(2, "b", (100, 110), (200, 210)),
        row(3, "b", (100, 110), (200, 210)),
    ];
    let found = rules::judge(&watched(&rows, &["a", "b"]));
    assert_eq!(found[0].kind(), Kind::HotPartition);
    assert_eq!((found[0].topic.as_str(), found[0].partition), ("orders", 1));
}

#[test]
fn a_group_that_changes_all_the_time_is_a_storm_and_nothing_else_is_asked_of_it() {
    let rows = [row(0, "a", (100, 500), (110, 900)), row(1, "b", (100, 500), (110, 900))];
    let changing = Watched { changes: 5, ..watched(&rows, &["a", "b"]) };
    assert_eq!(kinds(&changing), [Kind::RebalanceStorm]);
    let unsettled = Watched { unsettled_looks: 10, ..watched(&rows, &["a", "b"]) };
    assert_eq!(kinds(&unsettled), [Kind::RebalanceStorm]);
}

#[test]
fn partitions_that_wander_for_a_while_are_one_change() {
    let member = |id: &str, partitions: &[i32]| proto::GroupMember {
        member_id: id.to_owned(),
        assignment: vec![proto::TopicPartitionList {
            topic: "orders".to_owned(),
            partitions: partitions.to_vec(),
        }],
        ..Default::default()
    };
    let group = |epoch: i32, members: Members<'_>| proto::GroupDescription {
        group_epoch: Some(epoch),
        members: members.iter().map(|(id, partitions)| member(id, partitions)).collect(),
        ..Default::default()
    };
    let mut changes = Changes::default();
    let joins: [(i32, Members<'_>); 5] = [
        (1, &[("a", &[0, 1])]),
        (2, &[("a", &[0, 1]), ("b", &[])]),
        (2, &[("a", &[0]), ("b", &[])]),
        (2, &[("b", &[1]), ("a", &[0])]),
        (2, &[("a", &[0]), ("b", &[1])]),
    ];
    for (epoch, members) in joins {
        changes.see(group(epoch, members));
    }
    assert_eq!(changes.count, 1);
    changes.see(group(2, &[("a", &[1]), ("b", &[0])]));
    changes.see(group(3, &[("b", &[0, 1])]));
    assert_eq!(changes.count, 3, "handed round, and somebody left");
}

#[test]
fn without_members_records_wait_for_nobody() {
    let rows = [row(0, "", (100, 500), (100, 500))];
    assert_eq!(kinds(&watched(&rows, &[])), [Kind::NoMembers]);
    let rows = [row(0, "", (500, 500), (500, 500))];
    assert_eq!(kinds(&watched(&rows, &[])), [Kind::KeepsUp]);
}

#[test]
fn a_group_that_catches_up_keeps_up() {
    let rows = [row(0, "a", (100, 5_000), (3_000, 5_200)), row(1, "b", (10, 10), (90, 90))];
    assert_eq!(kinds(&watched(&rows, &["a", "b"])), [Kind::KeepsUp]);
}

#[test]
fn records_that_have_just_come_are_not_a_lag() {
    let mut rows = [row(0, "a", (100, 100), (900, 1_000))];
    rows[0].age_ms = 800;
    assert_eq!(kinds(&watched(&rows, &["a"])), [Kind::KeepsUp]);
}

#[test]
fn a_member_without_partitions_is_idle() {
    let rows = [row(0, "a", (100, 100), (900, 900))];
    let found = rules::judge(&watched(&rows, &["a", "b"]));
    assert_eq!(found[0].kind(), Kind::IdleMember);
    assert_eq!(found[0].member_id, "b");
}

#[test]
fn partitions_nobody_reads_and_records_removed_unread_are_told() {
    let rows = [row(0, "a", (9, 9), (9, 9)), row(1, "", (100, 500), (100, 500))];
    let found = rules::judge(&watched(&rows, &["a"]));
    assert_eq!((found[0].kind(), found[0].partition), (Kind::UnreadPartition, 1));
    let mut lost = watched(&[row(0, "a", (9, 500), (9, 500))], &["a"]);
    lost.last.partitions[0].log_start_offset = Some(100);
    assert!(kinds(&lost).contains(&Kind::UnreadPartition));
}

#[test]
fn what_was_committed_is_counted_from_the_first_to_the_last_look() {
    let rows = [row(0, "a", (100, 500), (150, 900)), row(1, "b", (7, 9), (9, 9))];
    assert_eq!(rules::committed(&watched(&rows, &["a", "b"])), 52);
}

#[test]
fn a_lag_that_shrinks_is_told_in_words() {
    let rows = [row(0, "a", (0, 5_000_000), (3_000_007, 5_000_000))];
    assert_eq!(
        rules::judge(&watched(&rows, &["a"]))[0].finding,
        "1999993 records are waiting, the oldest for 60.0 s. In 12 s the lag shrank by 3000007, \
         and 3000007 records were committed."
    );
}

#[test]
fn a_transaction_that_stays_open_is_named_and_the_member_is_not_blamed() {
    let hold = |lag: &mut proto::GroupLag, held_records| {
        let row = &mut lag.partitions[0];
        row.log_end_offset = row.committed_offset.map(|stable| stable + held_records);
        row.held_records = held_records;
        row.held_by = Some(proto::BlockingTransaction {
            owner: proto::TransactionOwner::Coordinator.into(),
            transactional_id: "pay".to_owned(),
            open_ms: Some(40_000),
            ..Default::default()
        });
    };
    let staged = |stable_at_last| {
        let mut watched =
            watched(&[row(0, "a", (10, 10), (stable_at_last, stable_at_last))], &["a"]);
        hold(&mut watched.first, 5);
        hold(&mut watched.last, 90);
        watched
    };
    let found = rules::judge(&staged(10));
    assert_eq!(kinds(&staged(10)), [Kind::OpenTransaction]);
    assert!(found[0].finding.contains("\"pay\" has been open for 40 s"), "{found:?}");
    assert_eq!(kinds(&staged(500)), [Kind::KeepsUp], "one transaction follows another");
}

#[test]
fn an_added_partition_without_a_commit_is_unread_and_its_member_is_not_stuck() {
    let rows = [row(0, "a", (100, 100), (100, 100)), row(1, "a", (0, 17), (0, 17))];
    let mut skipped = watched(&rows, &["a"]);
    skipped.first.partitions[1].committed_offset = None;
    skipped.last.partitions[1].committed_offset = None;
    let found = rules::judge(&skipped);
    assert_eq!(kinds(&skipped), [Kind::UnreadPartition]);
    assert!(found[0].advice.contains("thalweg.read.added.partitions=false"), "{found:?}");
}

#[test]
fn the_first_commit_in_an_added_partition_is_progress() {
    let rows = [row(0, "a", (100, 100), (100, 100)), row(1, "a", (0, 17), (15, 17))];
    let mut begun = watched(&rows, &["a"]);
    begun.first.partitions[1].committed_offset = None;
    assert_eq!((kinds(&begun), rules::committed(&begun)), (vec![Kind::KeepsUp], 15));
}

#[test]
fn members_that_come_and_go_while_an_offset_stands_still_point_to_a_poison_record() {
    let rows = [row(0, "a", (100, 1_100), (200, 1_300)), row(1, "a", (37, 1_000), (37, 1_300))];
    let restarted = Watched { departures: 2, ..watched(&rows, &["a"]) };
    assert!(!kinds(&restarted).contains(&Kind::PoisonRecord));
    let found = rules::judge(&Watched { departures: 3, ..restarted }).remove(0);
    assert_eq!((found.kind(), found.partition), (Kind::PoisonRecord, 1));
    assert!(found.finding.contains("stayed at offset 37"), "{found:?}");
}
