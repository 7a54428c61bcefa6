//! Meters on a simulated clock.

use proptest::prelude::*;
use thalweg_env::SimClock;
use thalweg_metadata_core::access::QuotaKind::{Connections, ProducerBytes, RequestTime};
use thalweg_metadata_core::access::{QuotaEntity, Rate, SecurityFact};
use thalweg_metadata_core::{Position, Record};
use thalweg_metadata_feed::Publisher;
use thalweg_types::Identity;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

struct Node {
    meters: Meters,
    publisher: Publisher,
    clock: Arc<SimClock>,
}

impl Node {
    fn new() -> Self {
        let (feed, publisher) = Feed::manual(Image::default());
        let clock = Arc::new(SimClock::default());
        Self { meters: Meters::new(feed, Arc::clone(&clock) as _), publisher, clock }
    }

    /// A rate of 0 removes the quota.
    fn set(&self, entity: QuotaEntity, kind: QuotaKind, rate: f64) {
        let fact = SecurityFact::QuotaSet { entity, kind, rate: Rate::new(rate) };
        self.publisher.apply(Position::START, vec![Record::Security(fact)]);
    }

    fn account(&self, user: &str, client_id: &str) -> Account {
        self.meters
            .account(&Caller { identity: Identity::user(user), ..Caller::local() }, client_id)
    }
}

proptest! {
    /// A token bucket that holds one second and may go into debt. At 1,000 a second, a unit is a millisecond.
    #[test]
    fn the_owed_time_is_that_of_a_token_bucket(
        steps in prop::collection::vec((0..1500_u32, 1..1500_u16), 1..50),
    ) {
        let node = Node::new();
        node.set(QuotaEntity::User(None), ProducerBytes, 1000.0);
        let (account, mut tokens) = (node.account("a", ""), 1000_i64);
        for (passed_ms, bytes) in steps {
            node.clock.advance_ms(passed_ms);
            account.charge(ProducerBytes, bytes.into());
            tokens = (tokens + i64::from(passed_ms)).min(1000) - i64::from(bytes);
            let expected = Duration::from_millis(tokens.min(0).unsigned_abs());
            prop_assert_eq!(account.owed(ProducerBytes), expected);
        }
    }
}

#[test]
fn the_clients_of_a_user_share_its_rate_and_each_user_gets_the_default() {
    let node = Node::new();
    node.set(QuotaEntity::User(None), ProducerBytes, 100.0);
    node.account("a", "one").charge(ProducerBytes, 400);
    assert_eq!(node.account("a", "two").owed(ProducerBytes), 3 * SECOND);
    assert_eq!(node.account("b", "one").owed(ProducerBytes), Duration::ZERO);
}

#[test]
fn clients_that_share_a_quota_take_turns() {
    let node = Node::new();
    node.set(QuotaEntity::User(None), ProducerBytes, 100.0);
    let accounts = [node.account("a", "one"), node.account("a", "two")];
    let mut turns = [0_u32; 2];
    for _ in 0..100 {
        for (account, turns) in accounts.iter().zip(&mut turns) {
            if account.owed(ProducerBytes).is_zero() {
                account.charge(ProducerBytes, 1000);
                *turns += 1;
            }
        }
        node.clock.advance_ms(1000);
    }
    // The rate pays for ten turns, and each client may be one ahead.
    assert!(turns.iter().all(|turns| *turns >= 5) && turns[0] + turns[1] <= 12, "{turns:?}");
}

#[test]
fn an_account_follows_changes_and_only_its_own_quota_forgives_a_debt() {
    let node = Node::new();
    let (account, own) = (node.account("a", ""), || QuotaEntity::User(Some("a".to_owned())));
    account.charge(ProducerBytes, 1000);
    assert!(!node.meters.is_any());

    node.set(own(), ProducerBytes, 100.0);
    account.charge(ProducerBytes, 300);
    node.set(QuotaEntity::ClientId(None), ProducerBytes, 1.0);
    assert_eq!(account.owed(ProducerBytes), 2 * SECOND);
    node.set(own(), ProducerBytes, 200.0);
    assert_eq!(account.owed(ProducerBytes), Duration::ZERO);
    node.set(own(), ProducerBytes, 0.0);
    account.charge(ProducerBytes, usize::MAX);
    assert_eq!(account.owed(ProducerBytes), 3600 * SECOND);
}

#[test]
fn a_connection_waits_for_a_second_at_most_and_a_refused_one_costs_nothing() {
    let node = Node::new();
    node.set(QuotaEntity::Address(None), Connections, 2.0);
    let admit = |address: &str| node.meters.admit_connection(address.parse().unwrap());
    let waits = [(); 6].map(|()| admit("10.0.0.1").map(|wait| wait.as_millis()));
    assert_eq!(waits, [Some(0), Some(0), Some(500), Some(1000), None, None]);
    assert_eq!((admit("::ffff:10.0.0.1"), admit("10.0.0.2")), (None, Some(Duration::ZERO)));
    node.clock.advance_ms(500);
    assert_eq!(admit("10.0.0.1"), Some(SECOND));
}

#[test]
fn a_request_is_charged_the_time_of_its_work() {
    let node = Node::new();
    node.set(QuotaEntity::User(None), RequestTime, 0.1);
    let account = node.account("a", "");
    let work = Box::pin(async { std::thread::sleep(Duration::from_millis(5)) });
    let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
    assert!(std::pin::pin!(account.timing(work)).poll(context).is_ready());
    assert!(account.owed(RequestTime) >= 4 * SECOND);
}

#[test]
fn invented_client_ids_leave_no_buckets_behind_but_debts_stay() {
    let node = Node::new();
    node.set(QuotaEntity::ClientId(None), ProducerBytes, 1000.0);
    node.account("a", "debtor").charge(ProducerBytes, 11_000);
    for id in 0..5000 {
        node.account("a", &id.to_string()).charge(ProducerBytes, 1);
        node.clock.advance_ms(1);
    }
    assert!(node.meters.0.buckets.lock().len() <= 1024);
    assert_eq!(node.account("a", "debtor").owed(ProducerBytes), 5 * SECOND);
}
