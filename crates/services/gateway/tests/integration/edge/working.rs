//! Subscribe for workers: the order of keys, `finish`, filters, and a reset while they run.

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::reset_group_offsets_request::To;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::timeout;

use crate::edge::finishing::{done, failure, next_records};
use crate::edge::rig::{Rig, record, records_to};
use crate::edge::subscribing::{Member, committed, produce, start, throw_out};
use crate::nodes::PATIENCE;
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// `orders` has a record for each letter of `keys`, and a space is no key. `invoices` needs keys.
async fn rig(keys: &str) -> Rig {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    let invoices = admin::NewTopic {
        name: "invoices".to_owned(),
        partition_count: 1,
        replication_factor: 1,
        configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
        ..Default::default()
    };
    rig.create_as(vec![invoices]).await;
    let key = |key: char| Some(key.to_string()).filter(|it| it != " ");
    let records = keys.chars().map(|it| record(key(it).as_deref(), "order")).collect();
    rig.produce(records_to("orders", records)).await;
    rig
}

async fn pool(rig: &Rig) -> Member {
    let start = proto::SubscribeStart { concurrency: 16, commit_interval_ms: 0, ..start() };
    Member::enter(rig, start).await
}

/// The offsets of the next so many records.
async fn next(member: &mut Member, count: usize) -> Vec<i64> {
    let mut offsets = Vec::new();
    while offsets.len() < count {
        offsets.extend(next_records(member).await.into_iter().map(|(_, offset)| offset));
    }
    offsets
}

/// With an invoice for each record, which has its offset for a value.
fn finish_with(offsets: &[i64], topic: &str, key: Option<&'static str>) -> Asked {
    let named = |&offset| proto::RecordRef { offset, ..Default::default() };
    let invoice = |offset: &i64| proto::NewRecord {
        key: key.map(Into::into),
        value: Some(offset.to_string().into()),
        ..Default::default()
    };
    let (topic, records) = (topic.to_owned(), offsets.iter().map(invoice).collect());
    let writes = vec![proto::TopicWrites { topic, records }];
    Asked::Finish(proto::Finish { records: offsets.iter().map(named).collect(), writes })
}

fn finish(offsets: &[i64]) -> Asked {
    finish_with(offsets, "invoices", Some("customer"))
}

/// The first so many invoices that a reader with default settings sees. There must be no more.
async fn invoices(rig: &Rig, count: usize) -> Vec<i64> {
    let request =
        proto::ReadRequest { topic: "invoices".to_owned(), follow: true, ..Default::default() };
    let (mut stream, mut all) =
        (rig.consumer().read(request).await.unwrap().into_inner(), Vec::new());
    loop {
        let response = timeout(PATIENCE, stream.message()).await.unwrap().unwrap().unwrap();
        let values =
            response.records.iter().map(|it| str::from_utf8(it.value()).unwrap().parse::<i64>());
        all.extend(values.map(Result::unwrap));
        if response.caught_up && all.len() >= count {
            return all;
        }
    }
}

async fn until_committed(member: &mut Member, offset: i64) {
    let is_there =
        |it: &proto::SubscribeCommitted| it.partitions.iter().any(|it| it.offset == offset);
    member.until(|it| matches!(it, Told::Committed(it) if is_there(&it)).then_some(())).await;
}

#[tokio::test]
async fn a_record_waits_for_its_key_and_others_pass_it_once_the_client_names_records() {
    let rig = rig("aba cb a").await;
    let mut member = pool(&rig).await;
    assert_eq!(next(&mut member, 2).await, [0, 1]);
    member.say(done(0, [1])).await;
    assert_eq!(next(&mut member, 4).await, [3, 4, 5, 6]);

    // Neither an ack nor a commit passes the record that waits.
    member.ack(0, 7).await;
    assert_eq!(next(&mut member, 1).await, [2]);
    member.commit().await;
    assert_eq!(committed(&rig).await, [(0, Some(2))]);
    member.say(done(0, [7])).await;
    assert!(failure(&mut member).await.message.contains("done names offset 7"));

    let start =
        proto::SubscribeStart { concurrency: 16, order: proto::Order::None.into(), ..start() };
    assert_eq!(next(&mut Member::enter(&rig, start).await, 6).await, [2, 3, 4, 5, 6, 7]);
}

#[tokio::test]
async fn a_drain_sends_only_the_waiting_records_that_others_have_passed() {
    let rig = rig("baacaa").await;
    let mut member = pool(&rig).await;
    assert_eq!(next(&mut member, 2).await, [0, 1]);
    member.say(done(0, [0])).await;
    assert_eq!(next(&mut member, 1).await, [3]);
    member.say(Asked::Drain(proto::Drain {})).await;
    member.say(done(0, [1, 3])).await;
    assert_eq!(next(&mut member, 1).await, [2]);
    member.say(done(0, [2])).await;
    assert_eq!(timeout(PATIENCE, member.stream.message()).await.unwrap().unwrap(), None);
    assert_eq!(committed(&rig).await, [(0, Some(4))]);
}

#[tokio::test]
async fn a_seek_sends_a_keys_records_again_in_their_order() {
    let rig = rig("aab").await;
    let mut member = pool(&rig).await;
    assert_eq!(next(&mut member, 1).await, [0]);
    member.say(done(0, [0])).await;
    assert_eq!(next(&mut member, 2).await, [1, 2]);
    let partitions = vec![proto::PartitionPosition::default()];
    member.say(Asked::Seek(proto::PartitionPositions { partitions })).await;
    assert_eq!(next(&mut member, 2).await, [0, 2]);
    member.say(done(0, [1, 0])).await;
    assert_eq!(next(&mut member, 1).await, [1]);
}

#[tokio::test]
async fn writes_wait_for_earlier_records_and_keep_the_order_of_their_inputs() {
    let rig = rig("abcdefg").await;
    let mut member = pool(&rig).await;
    next(&mut member, 7).await;
    for offset in [2, 1] {
        member.say(finish(&[offset])).await;
    }
    member.commit().await;
    assert_eq!((invoices(&rig, 0).await, committed(&rig).await), (vec![], vec![(0, Some(0))]));
    member.say(finish(&[0])).await;
    until_committed(&mut member, 3).await;
    assert_eq!(invoices(&rig, 3).await, [0, 1, 2]);

    // No offset may pass 3 before it can pass 6 too.
    member.say(finish(&[3, 6])).await;
    member.say(done(0, [4])).await;
    member.commit().await;
    assert_eq!(committed(&rig).await, [(0, Some(3))]);
    member.say(finish(&[5])).await;
    member.close().await;
    assert_eq!(invoices(&rig, 6).await, [0, 1, 2, 3, 6, 5]);
    assert_eq!(committed(&rig).await, [(0, Some(7))]);
}

#[tokio::test]
async fn a_refused_write_ends_the_stream_and_the_group_stops_at_its_record() {
    for (bad, code) in [
        (finish_with(&[5], "invoices", None), ErrorCode::InvalidRecord),
        (finish_with(&[5], "nowhere", None), ErrorCode::UnknownTopicOrPartition),
        (finish_with(&[5], "__consumer_offsets", None), ErrorCode::TopicAuthorizationFailed),
    ] {
        let rig = rig("abcdefgh").await;
        let mut member = pool(&rig).await;
        next(&mut member, 8).await;
        member.say(bad).await;
        for offset in [7, 6, 4, 3, 2, 1, 0] {
            member.say(finish(&[offset])).await;
        }
        let error = failure(&mut member).await;
        assert_eq!((error.code, error.retriable), (code, false), "{error}");
        assert!(error.message.contains("offset 5 of orders-0 are refused"), "{error}");
        assert_eq!(invoices(&rig, 5).await, [0, 1, 2, 3, 4]);
        assert!(next(&mut pool(&rig).await, 3).await == [5, 6, 7]);
    }
}

#[tokio::test]
async fn a_finish_for_a_record_that_the_client_does_not_hold_ends_the_stream() {
    let seek = Asked::Seek(proto::PartitionPositions::default());
    for (wrong, cause) in [
        (finish(&[0]), "finished already"),
        (finish(&[1, 2]), "has not sent it"),
        (finish(&[9]), "has not sent it"),
        (finish(&[]), "needs the records"),
        (seek, "seek cannot follow finish"),
    ] {
        let rig = rig("abb").await;
        let mut member = pool(&rig).await;
        next(&mut member, 2).await;
        member.say(finish(&[0])).await;
        member.say(wrong).await;
        let error = failure(&mut member).await;
        assert!(
            error.code == ErrorCode::InvalidRequest && error.message.contains(cause),
            "{error}"
        );
        assert_eq!(invoices(&rig, 1).await, [0]);
    }
}

#[tokio::test]
async fn a_member_that_was_removed_commits_no_writes() {
    let rig = rig("ab").await;
    let mut member = pool(&rig).await;
    let joined = member.until(|it| if let Told::Joined(it) = it { Some(it) } else { None }).await;
    next(&mut member, 2).await;
    throw_out(&rig, &joined.member_id).await;
    member.say(finish(&[0])).await;
    member.gone().await;
    assert_eq!(next(&mut member, 2).await, [0, 1]);
    // The work from before the loss counts, and its repeat does not.
    for offset in [1, 0, 1] {
        member.say(finish(&[offset])).await;
    }
    member.close().await;
    assert_eq!(invoices(&rig, 2).await, [0, 1]);
}

#[tokio::test]
async fn a_filter_finishes_what_does_not_match_and_sends_what_it_cannot_judge() {
    let rig = Rig::with_coordinator(&[("orders", 1)]).await;
    produce(&rig, 0, &[r#"{"n":1}"#, r#"{"n":9}"#, "{}", r#"{"n":2}"#]).await;
    let filter =
        Some(proto::RecordFilter { expression: "value.n > 5".into(), ..Default::default() });
    let mut member = Member::enter(&rig, proto::SubscribeStart { filter, ..start() }).await;
    assert_eq!(next(&mut member, 2).await, [1, 2]);
    let warning = member.until(|it| if let Told::Warning(it) = it { Some(it) } else { None }).await;
    assert!(warning.message.contains("no result"), "{warning:?}");
    member.say(done(0, [1, 2])).await;
    member.commit().await;
    assert_eq!(committed(&rig).await, [(0, Some(4))]);
}

#[tokio::test]
async fn a_running_group_is_reset_only_when_asked_and_no_older_commit_lands() {
    let rig = rig("abcdef").await;
    let reset = async |offset, running| {
        let (group_id, to) = ("g".to_owned(), Some(To::Offset(offset)));
        let request =
            admin::ResetGroupOffsetsRequest { group_id, to, running, ..Default::default() };
        let done = rig.admin().reset_group_offsets(request).await.map_err(Error::from)?;
        assert_eq!(done.into_inner().partitions[0].error, None);
        Ok::<_, Error>(())
    };
    let mut member = pool(&rig).await;
    next(&mut member, 6).await;
    member.say(finish(&[0, 1, 2])).await;
    until_committed(&mut member, 3).await;
    assert_eq!(reset(1, false).await.unwrap_err().code, ErrorCode::NonEmptyGroup);

    reset(5, true).await.unwrap();
    member.say(finish(&[3])).await;
    assert_eq!(member.assigned().await, [(0, 5)]);
    assert_eq!(next(&mut member, 1).await, [5]);
    assert_eq!(invoices(&rig, 3).await, [0, 1, 2]);

    reset(1, true).await.unwrap();
    member.say(done(0, [5])).await;
    member.say(Asked::Commit(proto::CommitNow {})).await;
    assert_eq!(member.assigned().await, [(0, 1)]);
    assert_eq!(committed(&rig).await, [(0, Some(1))]);
}

#[tokio::test]
async fn the_record_on_which_members_keep_crashing_is_narrowed_down_and_named() {
    let rig = rig("abcdefgh").await;
    for _ in 0..4 {
        let mut member = pool(&rig).await;
        // As a pool does, it takes all that it has received along.
        loop {
            let offsets = next(&mut member, 1).await;
            if offsets.contains(&5) {
                break member.close().await;
            }
            member.say(finish(&offsets)).await;
        }
    }
    let request = admin::DiagnoseGroupRequest { group_id: "g".to_owned(), watch_ms: 1 };
    let found = rig.admin().diagnose_group(request).await.unwrap().into_inner().diagnoses.remove(0);
    assert_eq!(found.kind(), admin::DiagnosisKind::PoisonRecord, "{found:?}");
    assert!(
        found.finding.contains("offset 5 of orders-0. The last one held no other"),
        "{found:?}"
    );
    assert!(found.advice.contains("--running --partition=orders:0 --to 6 g`"), "{found:?}");
}
