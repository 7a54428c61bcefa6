//! Subscribe: acknowledgements by record, and cumulative ones that are one short.

use std::time::Duration;

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::timeout;

use crate::edge::rig::assert_refused;
use crate::edge::subscribing::{Member, committed, produce, rig, start};
use crate::nodes::PATIENCE;
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Without a topic.
pub(crate) fn done(partition: i32, offsets: impl IntoIterator<Item = i64>) -> Asked {
    let named = |offset| proto::RecordRef { topic: String::new(), partition, offset };
    Asked::Done(proto::RecordRefs { records: offsets.into_iter().map(named).collect() })
}

fn done_in(topic: &str, offset: i64) -> Asked {
    let record = proto::RecordRef { topic: topic.to_owned(), partition: 0, offset };
    Asked::Done(proto::RecordRefs { records: vec![record] })
}

/// The records of the next message that has some, each as its partition and offset.
pub(crate) async fn next_records(member: &mut Member) -> Vec<(i32, i64)> {
    let message = member.until(|it| if let Told::Records(it) = it { Some(it) } else { None }).await;
    let records = message.partitions.iter().flat_map(|one| &one.records);
    records.map(|record| (record.partition, record.offset)).collect()
}

pub(crate) async fn failure(member: &mut Member) -> Error {
    loop {
        if let Err(error) = member.next().await {
            return error;
        }
    }
}

#[tokio::test]
async fn commits_reach_the_first_unfinished_record_also_with_acks_and_seeks() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a"; 8]).await;
    let mut member = Member::enter(&rig, start()).await;
    member.records(8).await;
    let position = |offset| proto::PartitionPositions {
        partitions: vec![proto::PartitionPosition { topic: String::new(), partition: 0, offset }],
    };
    for (said, expected) in [
        (done(0, [3, 0, 3]), 1),
        (done_in("orders", 1), 2),
        (done(0, [6, 2, 0]), 4),
        (Asked::Ack(position(6)), 7),
        (Asked::Seek(position(5)), 5),
    ] {
        member.say(said).await;
        if expected == 5 {
            assert_eq!(next_records(&mut member).await, [(0, 5), (0, 6), (0, 7)]);
        }
        assert_eq!(member.commit().await, []);
        assert_eq!(committed(&rig).await, [(0, Some(expected))]);
    }
    member.say(done(0, [5])).await;
    member.commit().await;
    assert_eq!(committed(&rig).await, [(0, Some(6))], "what was done before the seek is forgotten");
    member.say(Asked::Drain(proto::Drain {})).await;
    member.say(done(0, [7, 6])).await;
    assert_eq!(timeout(PATIENCE, member.stream.message()).await.unwrap().unwrap(), None);
    assert_eq!(committed(&rig).await, [(0, Some(8))]);
}

#[tokio::test]
async fn a_paced_pool_gets_a_record_for_each_thread_and_a_stuck_one_is_diagnosed() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a"; 20]).await;
    let pool = proto::SubscribeStart { paced: true, concurrency: 4, ..start() };
    let mut member = Member::enter(&rig, pool).await;
    assert_eq!(next_records(&mut member).await, [(0, 0), (0, 1), (0, 2), (0, 3)]);
    member.say(done(0, [3, 0])).await;
    assert_eq!(next_records(&mut member).await, [(0, 4), (0, 5)]);
    member.commit().await;
    member.commit().await;
    let request = admin::DiagnoseGroupRequest { group_id: "g".to_owned(), watch_ms: 1 };
    let found = rig.admin().diagnose_group(request).await.unwrap().into_inner().diagnoses;
    assert_eq!(found[0].kind(), admin::DiagnosisKind::UnfinishedRecord, "{found:?}");
    assert!(found[0].finding.contains("offset 1 of orders-0"), "{found:?}");
}

#[tokio::test]
async fn a_partition_waits_far_behind_an_unfinished_record_and_the_others_go_on() {
    let rig = rig(2).await;
    produce(&rig, 0, &["a"]).await;
    let mut member =
        Member::enter(&rig, proto::SubscribeStart { credit_bytes: 1 << 30, ..start() }).await;
    member.records(1).await;
    member.say(done(0, [])).await;
    member.commit().await;
    for _ in 0..2 {
        produce(&rig, 0, &vec![""; 50_005]).await;
    }
    let mut count = 1;
    while count < 100_000 {
        let records = next_records(&mut member).await;
        count += records.len();
        member.say(done(0, records.into_iter().map(|(_, offset)| offset))).await;
    }
    produce(&rig, 1, &["b"]).await;
    assert_eq!((count, next_records(&mut member).await), (100_000, vec![(1, 0)]));
    member.say(done(0, [0])).await;
    assert_eq!(next_records(&mut member).await[0], (0, 100_000));
}

#[tokio::test]
async fn a_revoked_partition_waits_for_its_records_and_later_words_about_it_are_ignored() {
    let rig = rig(2).await;
    produce(&rig, 0, &["a", "b"]).await;
    produce(&rig, 1, &["a", "b"]).await;
    let patient = proto::SubscribeStart { revocation_wait_ms: 120_000, ..start() };
    let mut first = Member::enter(&rig, patient).await;
    first.records(4).await;
    let mut second = Member::enter(&rig, start()).await;
    let moved = first.revoking().await.pop_first().unwrap();
    first.say(done(moved, [1])).await;
    first.say(done(moved, [0])).await;
    assert_eq!(second.assigned().await, [(moved, 2)]);
    first.say(done(moved, [1, 77])).await;
    assert_eq!(first.commit().await, []);
}

#[tokio::test]
async fn a_record_that_was_never_sent_or_is_not_named_fully_ends_the_stream() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a"]).await;
    let two = proto::SubscribeStart { topics: vec!["orders".into(), "other".into()], ..start() };
    let batches = proto::SubscribeStart { format: proto::FetchFormat::Batches.into(), ..start() };
    for (start, said, reason) in [
        (start(), done(0, [1]), "only records before offset 1"),
        (start(), done(0, [i64::MAX]), "only records before offset 1"),
        (start(), done(0, [-1]), "negative"),
        (start(), done(7, [0]), "no record"),
        (start(), done_in("ordrs", 0), "no record"),
        (two, done(0, [0]), "topic"),
        (batches, done(0, [0]), "FETCH_FORMAT_RECORDS"),
    ] {
        let mut member = Member::enter(&rig, start).await;
        next_records(&mut member).await;
        member.say(said).await;
        let error = failure(&mut member).await;
        assert_refused(&error, ErrorCode::InvalidRequest);
        assert!(error.message.contains(reason), "{error}");
    }
    for (paced, concurrency) in [(false, 10_001), (true, 10_001)] {
        let start = proto::SubscribeStart { paced, concurrency, ..start() };
        let error = failure(&mut Member::enter(&rig, start).await).await;
        assert!(error.message.contains("concurrency"), "{error}");
    }
}

#[tokio::test]
async fn an_ack_that_is_one_short_gets_a_warning_and_a_slow_client_gets_none() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a", "b", "c"]).await;
    let paced =
        |group: &str| proto::SubscribeStart { group_id: group.into(), paced: true, ..start() };
    let (mut slow, mut short) =
        tokio::join!(Member::enter(&rig, paced("slow")), Member::enter(&rig, paced("short")));
    slow.records(1).await;
    slow.ack(0, 1).await;
    slow.records(1).await;
    short.records(1).await;
    short.ack(0, 0).await;
    let Ok(Told::Warning(warning)) = short.next().await else { panic!("no warning") };
    assert!(warning.message.contains("orders-0 names offset 0"), "{warning:?}");
    assert!(timeout(Duration::from_millis(50), slow.next()).await.is_err());
    short.ack(0, 1).await;
    assert_eq!(next_records(&mut short).await, [(0, 1)], "the stream goes on");
}

#[tokio::test]
async fn a_client_that_falls_silent_is_told_which_record_it_has_left() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a", "b", "c"]).await;
    let mut member =
        Member::enter(&rig, proto::SubscribeStart { idle_wait_ms: 1_000, ..start() }).await;
    member.records(3).await;
    member.say(done(0, [2, 0])).await;
    let error = failure(&mut member).await;
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    assert!(error.message.contains("orders-0 is acknowledged up to offset 1"), "{error}");
}
