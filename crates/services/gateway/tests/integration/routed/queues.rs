//! A worker whose partitions have several leaders, of which one freezes.

use thalweg_routes::Impatient;
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, AcquireRequest, FetchBudget, Leaders as _, RequestedPartition,
    ShareAnswer, ShareCall, ShareMemberId,
};
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicIdPartition};

use super::cluster::Cluster;
use super::reads::to;
use crate::nodes::until;

/// The partition, the offset and the delivery count of each record.
fn acquired(answer: &ShareAnswer) -> Vec<(i32, i64, u8)> {
    let found = answer.acquisitions.iter().filter_map(|(at, it)| Some((at, it.as_ref().ok()?)));
    let ranges = found.flat_map(|(at, it)| it.ranges.iter().map(move |range| (at, range)));
    ranges.map(|(at, range)| (at.partition.0, range.first.0, range.deliveries)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_leader_holds_up_no_other_and_what_it_does_late_is_not_lost() {
    let mut cluster = Cluster::start(2).await;
    cluster.real.nodes.add_coordinator().await;
    let (worker, member_id) = (Impatient::new(&cluster.routed), ShareMemberId(7));
    let topic_id = cluster.id_of("orders");
    let partitions = [0, 1].map(|it| TopicIdPartition { topic_id, partition: PartitionIndex(it) });
    // The first partition's leader is always asked first.
    let exchange = async |acknowledgements: &[Acknowledgements]| {
        let partitions = partitions.map(|at| RequestedPartition { at, is_new: true }).into();
        let budget = FetchBudget { records_max: 1, bytes_max: 1 << 20, ..Default::default() };
        let acquire = Some(AcquireRequest { member_id, partitions, budget });
        let acknowledgements = acknowledgements.to_vec();
        worker.share(ShareCall { group: "jobs".into(), acknowledgements, acquire }).await
    };
    until(async || exchange(&[]).await.acquisitions.iter().all(|(_, it)| it.is_ok())).await;
    for (partition, number) in [(0, 0), (0, 1), (1, 0)] {
        cluster.produce(to(partition, number)).await.unwrap();
    }
    assert_eq!(acquired(&exchange(&[]).await), [(0, 0, 1)]);

    // The leader applies the acknowledgement and acquires its next record, but nobody hears of that.
    cluster.tap(1).answer(false);
    let acks = vec![Ack { first: Offset(0), last: Offset(0), kind: AckType::Accept }];
    let accepted = [Acknowledgements { at: partitions[0], member_id, acks, session_end: None }];
    for expected in [vec![(1, 0, 1)], Vec::new()] {
        let answer = exchange(&accepted).await;
        assert_eq!(acquired(&answer), expected);
        assert_eq!(answer.ack_results[0].as_ref().unwrap_err().code, ErrorCode::LeaderNotAvailable);
    }

    cluster.tap(1).answer(true);
    let mut records = Vec::new();
    until(async || {
        let answer = exchange(&accepted).await;
        records.extend(acquired(&answer));
        let code = answer.ack_results[0].as_ref().err().map(|error| error.code);
        assert!(matches!(code, None | Some(ErrorCode::LeaderNotAvailable)), "{answer:?}");
        code.is_none()
    })
    .await;
    until(async || {
        records.extend(acquired(&exchange(&[]).await));
        !records.is_empty()
    })
    .await;
    assert_eq!(records, [(0, 1, 1)], "a record that no worker got has not been delivered");
}
