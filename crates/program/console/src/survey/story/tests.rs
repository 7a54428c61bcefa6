//! Which events a scaling has, step by step.

use thalweg_proto::admin::v1::{BalanceObstacle, MoveProgress};

use super::Standing::{Decommissioning, Down, Open};
use super::*;

/// Brokers from 1, each with its number of replicas.
fn cluster(brokers: &[(Standing, usize)], moving_count: usize) -> Replicas {
    let brokers =
        brokers.iter().map(|&(standing, count)| OfBroker { standing, count, ..Default::default() });
    Replicas { brokers: (1..).zip(brokers).collect(), moving_count, ..Default::default() }
}

fn automatic() -> DescribeBalanceResponse {
    DescribeBalanceResponse { automatic: true, ..Default::default() }
}

fn moving(reason: &str, source: i32, bytes_left: u64) -> DescribeBalanceResponse {
    let one = MoveProgress { reason: reason.into(), removing: vec![source], ..Default::default() };
    DescribeBalanceResponse { moves: vec![one], bytes_left, ..automatic() }
}

fn events(replicas: &Replicas, balance: &DescribeBalanceResponse) -> Vec<Event> {
    Story::tell(replicas, Some(balance), None).events
}

#[test]
fn a_broker_is_new_from_its_start_to_the_last_move() {
    let fresh = cluster(&[(Open, 30), (Open, 0)], 0);
    assert_eq!(events(&fresh, &automatic()), []);
    let mut advised =
        DescribeBalanceResponse { advised: [(BALANCE.into(), 15)].into(), ..automatic() };
    assert_eq!(events(&fresh, &advised), [Event::Joined(vec![2], Filling::Soon)]);
    advised.automatic = false;
    assert_eq!(events(&fresh, &advised), [Event::Joined(vec![2], Filling::OnRequest)]);

    let mut story = Story::default();
    for (count, balance) in
        [(1, Some(moving(BALANCE, 1, 900))), (10, None), (14, Some(moving(BALANCE, 1, 50)))]
    {
        let replicas = cluster(&[(Open, 30 - count), (Open, count)], 1);
        story = Story::tell(&replicas, balance.as_ref(), Some(&story));
        assert_eq!(story.events, [Event::Joined(vec![2], Filling::UnderWay)]);
        assert_eq!(story.bytes_to_copy, 900);
    }
    let ended = Story::tell(&cluster(&[(Open, 15); 2], 0), Some(&automatic()), Some(&story));
    assert_eq!((ended.events, ended.bytes_to_copy), (Vec::new(), 0));
}

#[test]
fn a_move_by_hand_to_an_empty_broker_is_no_scaling() {
    let replicas = cluster(&[(Open, 30), (Open, 1)], 1);
    assert_eq!(events(&replicas, &moving("manual", 1, 9)), [Event::Moving]);
}

#[test]
fn a_broker_leaves_until_it_is_empty_and_stops_until_its_moves_end() {
    let leaving = |count| cluster(&[(Open, 9), (Decommissioning, count)], 0);
    assert_eq!(events(&leaving(3), &automatic()), [Event::Decommissioning(vec![2])]);
    assert_eq!(events(&leaving(0), &automatic()), []);

    let replicas = cluster(&[(Open, 9); 3], 1);
    let first = Story::tell(&replicas, Some(&moving(STOPPING, 2, 9)), None);
    let second = Story::tell(&replicas, Some(&moving(STOPPING, 3, 9)), Some(&first));
    assert_eq!(second.events, [Event::Stopping(vec![2, 3])]);
    let later = Story::tell(&replicas, Some(&moving("racks", 1, 9)), Some(&second));
    assert_eq!(later.events, [Event::Moving]);
}

#[test]
fn a_repair_is_promised_only_if_it_will_come() {
    let mut replicas = cluster(&[(Open, 9), (Down, 9), (Down, 0)], 0);
    let obstacle =
        BalanceObstacle { node_ids: vec![2], message: "why".into(), ..Default::default() };
    for (balance, repair) in [
        (automatic(), Repair::AfterDelay),
        (moving(LOST, 2, 9), Repair::UnderWay),
        (moving(STOPPING, 2, 9), Repair::AfterDelay),
        (DescribeBalanceResponse::default(), Repair::OnRequest),
        (
            DescribeBalanceResponse { obstacles: vec![obstacle], ..automatic() },
            Repair::HeldUp("why".into()),
        ),
    ] {
        assert_eq!(events(&replicas, &balance), [Event::Down(vec![2], repair)]);
    }
    assert_eq!(Story::tell(&replicas, None, None).events, [Event::Down(vec![2], Repair::Unknown)]);

    replicas.unwritable_count = 1;
    replicas.brokers.entry(2).and_modify(|it| (it.is_needed, it.is_irreplaceable) = (true, true));
    let expected = [Event::Unwritable(vec![2]), Event::Down(vec![2], Repair::TooFewBrokers)];
    assert_eq!(events(&replicas, &automatic()), expected);
}
