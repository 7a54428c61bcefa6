//! Readers of a log that ends in aborted records and markers.

use std::time::Duration;

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::producer::v1::TransactionResult::{Abort, Commit};
use tokio::time::timeout;

use super::{begin, end, rig};
use crate::edge::finishing::done;
use crate::edge::reading::{Read, orders};
use crate::edge::rig::{Rig, from, texts};
use crate::edge::subscribing::{self, Member, committed, start};
use proto::subscribe_response::Message as Told;

/// `a` at 0 is committed at 1; `x` and `y` at 2 and 3 are aborted at 4.
async fn fill(rig: &Rig) {
    end(rig, begin(rig, "kept", &["a"]).await, Commit).await;
    end(rig, begin(rig, "dropped", &["x", "y"]).await, Abort).await;
}

#[tokio::test]
async fn a_fetch_moves_past_what_it_leaves_out_and_stops_at_an_open_transaction() {
    let rig = rig().await;
    fill(&rig).await;
    begin(&rig, "open", &["open"]).await;
    let cases: [(_, _, &[&str], _); 4] = [
        (IsolationLevel::ReadCommitted, 0, &["a"], 5),
        (IsolationLevel::ReadCommitted, 3, &[], 5),
        (IsolationLevel::Unspecified, 0, &["a"], 5),
        (IsolationLevel::ReadUncommitted, 0, &["a", "x", "y", "open"], 6),
    ];
    for (isolation, offset, expected, next_offset) in cases {
        let request = proto::FetchRequest {
            partitions: vec![from("orders", 0, offset)],
            isolation_level: isolation.into(),
            ..Default::default()
        };
        let fetched = rig.consumer().fetch(request).await.unwrap().into_inner().partitions;
        assert_eq!(texts(&fetched[0]), expected);
        assert_eq!(fetched[0].next_offset, next_offset);
    }
}

#[tokio::test]
async fn a_stream_tells_its_position_when_it_has_nothing_else_to_send() {
    let rig = rig().await;
    fill(&rig).await;
    for format in [proto::FetchFormat::Records, proto::FetchFormat::Batches] {
        let start = proto::FetchStreamStart {
            partitions: vec![from("orders", 0, 1)],
            isolation_level: IsolationLevel::ReadCommitted.into(),
            format: format.into(),
            credit_bytes: 1 << 20,
            ..Default::default()
        };
        let message = Some(proto::fetch_stream_request::Message::Start(start));
        let requests = tokio_stream::once(proto::FetchStreamRequest { message });
        let mut stream = rig.consumer().fetch_stream(requests).await.unwrap().into_inner();
        let message = timeout(Duration::from_secs(30), stream.message()).await;
        let message = message.unwrap().unwrap().unwrap();
        let only = &message.partitions[0];
        assert_eq!((only.records.len(), only.batches.len(), only.next_offset), (0, 0, 5));
        assert!(message.charged_bytes > 0, "a client grants this again");
    }
}

#[tokio::test]
async fn acknowledging_the_last_record_commits_the_end_of_the_log() {
    for format in [proto::FetchFormat::Records, proto::FetchFormat::Batches] {
        let rig = subscribing::rig(1).await;
        fill(&rig).await;
        let isolation_level = IsolationLevel::ReadCommitted.into();
        let start = proto::SubscribeStart { isolation_level, format: format.into(), ..start() };
        let mut member = Member::enter(&rig, start).await;
        member.until(|told| matches!(told, Told::Records(_)).then_some(())).await;
        member.ack(0, 1).await;
        assert_eq!(member.commit().await, []);
        assert_eq!(committed(&rig).await, [(0, Some(5))]);
    }
}

#[tokio::test]
async fn markers_and_aborted_records_hold_up_neither_a_read_nor_acknowledgements_by_record() {
    let rig = rig().await;
    fill(&rig).await;
    end(&rig, begin(&rig, "later", &["b"]).await, Commit).await;
    begin(&rig, "open", &["open"]).await;
    let isolation_level = IsolationLevel::ReadCommitted.into();
    let uncommitted = IsolationLevel::ReadUncommitted.into();
    let request = proto::ReadRequest { isolation_level: uncommitted, ..orders() };
    let mut all = Read::open(&rig.channel, request).await;
    assert_eq!(all.rest().await.unwrap(), ["0a", "0x", "0y", "0b", "0open"]);
    for (cursor, expected) in [(String::new(), &["0a", "0b"][..]), (all.cursor, &[])] {
        let request = proto::ReadRequest { isolation_level, cursor, ..orders() };
        assert_eq!(Read::open(&rig.channel, request).await.rest().await.unwrap(), expected);
    }

    for (transactional_commits, expected) in [(true, vec![]), (false, vec![(0, Some(7))])] {
        let start = proto::SubscribeStart { isolation_level, transactional_commits, ..start() };
        let mut member = Member::enter(&rig, start).await;
        member.records(2).await;
        member.say(proto::subscribe_request::Message::Drain(proto::Drain {})).await;
        member.say(done(0, [5, 0])).await;
        assert_eq!(member.stream.message().await.unwrap(), None);
        assert_eq!(committed(&rig).await, expected);
    }
}

#[tokio::test]
async fn a_member_that_commits_in_transactions_learns_each_epoch_and_the_gateway_commits_nothing() {
    let rig = subscribing::rig(2).await;
    subscribing::produce(&rig, 0, &["a"]).await;
    let start = proto::SubscribeStart { transactional_commits: true, ..start() };
    let joined = |told| if let Told::Joined(member) = told { Some(member) } else { None };
    let mut first = Member::enter(&rig, start.clone()).await;
    let before = first.until(joined).await;
    first.records(1).await;
    first.ack(0, 1).await;
    let second = Member::enter(&rig, start).await;
    let after = first.until(joined).await;
    assert!(after.member_id == before.member_id && after.epoch > before.epoch, "{after:?}");
    first.close().await;
    second.close().await;
    assert_eq!(committed(&rig).await, []);
}

#[tokio::test]
async fn lag_counts_neither_markers_nor_aborted_nor_held_records() {
    let rig = rig().await;
    fill(&rig).await;
    let lag_at = async |offset| {
        let offset =
            proto::OffsetToCommit { topic: "orders".to_owned(), offset, ..Default::default() };
        let (group_id, offsets) = ("g".to_owned(), vec![offset]);
        rig.consumer()
            .commit(proto::CommitRequest { group_id, member: None, offsets })
            .await
            .unwrap();
        let request =
            admin::GroupLagRequest { group_ids: vec!["g".to_owned()], records_only: false };
        let lag = rig.admin().group_lag(request).await.unwrap().into_inner();
        let row = lag.groups[0].partitions[0].clone();
        (row.lag_records.unwrap(), row.held_records, row.held_by.map(|one| one.producer_id))
    };
    assert_eq!(lag_at(1).await, (0, 0, None));
    let first = begin(&rig, "first", &["open", "open"]).await;
    let second = begin(&rig, "second", &["open"]).await;
    assert_eq!(lag_at(1).await, (0, 3, Some(first.producer_id)));
    assert_eq!(lag_at(6).await, (2, 0, None), "this group reads uncommitted records");
    end(&rig, first, Commit).await;
    assert_eq!(lag_at(1).await, (2, 2, Some(second.producer_id)));
}
