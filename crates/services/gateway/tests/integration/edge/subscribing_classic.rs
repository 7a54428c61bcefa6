//! Subscribe by the classic protocol: members that elect a leader among themselves.

use std::collections::BTreeSet;

use thalweg_kafka::messages::LeaveGroupRequest;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::ErrorCode;

use crate::edge::faults::Fault;
use crate::edge::rig::Rig;
use crate::edge::subscribing::{Member, committed, produce, rig, start};
use proto::subscribe_response::Message as Told;

fn classic(assignor: &str) -> proto::SubscribeStart {
    proto::SubscribeStart {
        protocol: proto::GroupProtocol::Classic.into(),
        assignor: assignor.to_owned(),
        // Heartbeats every 200 ms.
        session_timeout_ms: 3_000,
        ..start()
    }
}

/// Waits until the member has been given everything of `partitions`, whatever it is told meanwhile.
async fn owns(member: &mut Member, partitions: &[i32]) {
    let mut owned = BTreeSet::new();
    while owned != partitions.iter().copied().collect() {
        match member.next().await.unwrap() {
            Told::Assigned(assigned) => {
                owned.extend(assigned.partitions.iter().map(|one| one.partition));
            }
            Told::Gone(gone) => {
                let gone: BTreeSet<i32> = gone.partitions.iter().map(|one| one.partition).collect();
                owned.retain(|partition| !gone.contains(partition));
            }
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_member_by_itself_leads_reads_and_commits() {
    for assignor in ["", "range", "roundrobin", "sticky", "cooperative-sticky"] {
        let rig = rig(2).await;
        produce(&rig, 0, &["a", "b"]).await;
        produce(&rig, 1, &["c"]).await;
        let mut member = Member::enter(&rig, classic(assignor)).await;
        let Told::Joined(joined) = member.next().await.unwrap() else { panic!("not joined") };
        assert!(!joined.member_id.is_empty() && joined.epoch > 0, "{joined:?}");
        assert_eq!(member.assigned().await, [(0, 0), (1, 0)], "{assignor}");
        assert_eq!(member.records(3).await.len(), 3);
        member.ack(0, 2).await;
        assert_eq!(member.commit().await, []);
        assert_eq!(committed(&rig).await, [(0, Some(2)), (1, Some(0))]);
        member.close().await;
        assert_eq!(rig.coordinator.member_count().await, 0, "it has left");
    }
}

#[tokio::test]
async fn an_eager_member_gives_up_everything_before_a_second_one_is_let_in() {
    let rig = rig(4).await;
    for partition in 0..4 {
        produce(&rig, partition, &["a", "b"]).await;
    }
    let mut first = Member::enter(&rig, classic("range")).await;
    assert_eq!(first.assigned().await.len(), 4);
    first.records(8).await;
    let mut second = Member::enter(&rig, classic("range")).await;
    assert_eq!(first.revoking().await.len(), 4);
    for partition in 0..4 {
        first.ack(partition, 2).await;
    }
    assert_eq!(first.gone().await.len(), 4);
    let (of_first, of_second) = tokio::join!(first.assigned(), second.assigned());
    let mut all = [of_first, of_second].concat();
    all.sort_unstable();
    assert_eq!(all, [(0, 2), (1, 2), (2, 2), (3, 2)], "from what was acknowledged, each once");
    assert_eq!(rig.coordinator.member_count().await, 2);
    // Who leaves gives its share back.
    second.close().await;
    owns(&mut first, &[0, 1, 2, 3]).await;
}

#[tokio::test]
async fn a_cooperative_member_goes_on_with_what_it_keeps() {
    let rig = rig(4).await;
    let mut first = Member::enter(&rig, classic("cooperative-sticky")).await;
    assert_eq!(first.assigned().await.len(), 4);
    for partition in 0..4 {
        produce(&rig, partition, &["a"]).await;
    }
    first.records(4).await;
    for partition in 0..4 {
        first.ack(partition, 1).await;
    }
    let mut second = Member::enter(&rig, classic("cooperative-sticky")).await;
    let given_up = first.gone().await;
    assert_eq!(given_up.len(), 2, "half of it, and nothing else");
    let assigned = second.assigned().await;
    let got: BTreeSet<i32> = assigned.iter().map(|(partition, _)| *partition).collect();
    assert_eq!(got, given_up);
    assert!(assigned.iter().all(|(_, offset)| *offset == 1), "{assigned:?}");
    for partition in 0..4 {
        produce(&rig, partition, &["b"]).await;
    }
    let kept: BTreeSet<_> = first.records(2).await.into_iter().map(|(index, _)| index).collect();
    assert!(kept.is_disjoint(&got) && kept.len() == 2, "{kept:?}");
}

#[tokio::test]
async fn members_of_both_protocols_share_a_group() {
    let rig = rig(4).await;
    let mut modern = Member::enter(&rig, start()).await;
    assert_eq!(modern.assigned().await.len(), 4);
    let mut old = Member::enter(&rig, classic("range,cooperative-sticky")).await;
    let given_up = modern.gone().await;
    assert_eq!(given_up.len(), 2);
    owns(&mut old, &given_up.iter().copied().collect::<Vec<_>>()).await;
    assert_eq!(rig.coordinator.member_count().await, 2);
    modern.close().await;
    owns_rest(&mut old, given_up).await;
}

/// The member gets what is missing of four, however it is told.
async fn owns_rest(member: &mut Member, mut owned: BTreeSet<i32>) {
    while owned.len() < 4 {
        match member.next().await.unwrap() {
            Told::Assigned(assigned) => {
                owned.extend(assigned.partitions.iter().map(|one| one.partition));
            }
            Told::Gone(gone) => {
                for one in gone.partitions {
                    owned.remove(&one.partition);
                }
            }
            _ => {}
        }
    }
}

#[tokio::test]
async fn the_leader_sees_topics_that_grow_and_topics_that_come() {
    let rig = rig(1).await;
    let by_pattern = proto::SubscribeStart {
        topics: Vec::new(),
        pattern: "ord.*".to_owned(),
        ..classic("cooperative-sticky")
    };
    let mut member = Member::enter(&rig, by_pattern).await;
    assert_eq!(member.assigned().await, [(0, 0)]);
    grow(&rig, 3).await;
    owns_more(&mut member, 2).await;
    rig.create(&[("orders.later", 1)]).await;
    owns_more(&mut member, 1).await;
}

async fn owns_more(member: &mut Member, mut count: usize) {
    while count > 0 {
        if let Told::Assigned(assigned) = member.next().await.unwrap() {
            count -= assigned.partitions.len();
        }
    }
}

pub(crate) async fn grow(rig: &Rig, total: u32) {
    let request = admin::CreatePartitionsRequest {
        topics: vec![admin::NewPartitions {
            topic: "orders".to_owned(),
            partition_count: total,
            ..Default::default()
        }],
        ..Default::default()
    };
    rig.admin().create_partitions(request).await.unwrap();
}

#[tokio::test]
async fn a_classic_member_that_was_thought_dead_is_told_and_joins_anew() {
    let rig = rig(1).await;
    produce(&rig, 0, &["a", "b"]).await;
    let mut member = Member::enter(&rig, classic("")).await;
    let Told::Joined(joined) = member.next().await.unwrap() else { panic!("not joined") };
    member.records(2).await;
    member.ack(0, 1).await;
    member.commit().await;
    let (group_id, member_id) = ("g".into(), joined.member_id.as_str().into());
    rig.coordinator
        .ask("g", LeaveGroupRequest { group_id, member_id, ..Default::default() }, 2)
        .await;
    assert_eq!(member.gone().await, BTreeSet::from([0]));
    assert_eq!(member.assigned().await, [(0, 1)]);
}

#[tokio::test]
async fn lost_answers_cost_a_classic_member_nothing() {
    let rig = rig(2).await;
    rig.coordinator.inject(vec![Fault::LoseAnswer; 2]);
    produce(&rig, 0, &["a"]).await;
    let mut member = Member::enter(&rig, classic("roundrobin")).await;
    assert_eq!(member.records(1).await.len(), 1);
    rig.coordinator.inject(vec![Fault::LoseAnswer; 2]);
    member.ack(0, 1).await;
    while !member.commit().await.is_empty() {}
    assert_eq!(committed(&rig).await, [(0, Some(1)), (1, Some(0))]);
}

#[tokio::test]
async fn what_no_classic_member_can_be_is_refused() {
    let rig = rig(1).await;
    let by =
        |protocol: i32, assignor: &str| proto::SubscribeStart { protocol, ..classic(assignor) };
    let is = proto::GroupProtocol::Classic.into();
    let bad = [
        (by(9, ""), ErrorCode::InvalidRequest),
        (by(is, "uniform"), ErrorCode::UnsupportedAssignor),
        (by(is, "range,,sticky"), ErrorCode::UnsupportedAssignor),
        (
            proto::SubscribeStart { session_timeout_ms: u32::MAX, ..classic("") },
            ErrorCode::InvalidRequest,
        ),
        (
            proto::SubscribeStart { session_timeout_ms: 10, ..classic("") },
            ErrorCode::InvalidSessionTimeout,
        ),
        (
            proto::SubscribeStart { pattern: "(".to_owned(), ..classic("") },
            ErrorCode::InvalidRegularExpression,
        ),
    ];
    for (bad, code) in bad {
        let mut member = Member::enter(&rig, bad.clone()).await;
        let error = loop {
            if let Err(error) = member.next().await {
                break error;
            }
        };
        assert_eq!(error.code, code, "{error} for {bad:?}");
    }
}
