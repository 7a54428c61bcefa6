//! The tenant of `__transaction_state`: `txn-core` as the runtime hosts it, and the check that a transaction's partitions exist.

mod figures;
mod orders;

use std::sync::Arc;

use thalweg_coordinator_runtime::{Core, CorruptRecord, Now, Token, decode_record, encode_records};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::{Change, Feed};
use thalweg_txn_core as core;
use thalweg_txn_core::request::AddPartitions;
use thalweg_txn_core::{
    Event, Order, Refusal, Request, Response, State, TransactionConfig, Transactions,
};
use thalweg_types::{ErrorCode, Moment, TRANSACTIONS_TOPIC, TopicPartition, TransactionalId};

use self::figures::Publisher;
pub(crate) use self::figures::{Figures, Totals};
use self::orders::Orders;
pub(crate) use self::orders::Outside;
use crate::tenant::{Assignment, Tenant};

pub(crate) struct TransactionTenant {
    pub(crate) config: TransactionConfig,
    pub(crate) outside: Arc<Outside>,
    pub(crate) totals: Arc<Totals>,
}

pub(crate) struct Hosted {
    transactions: Transactions,
    assignment: Assignment,
    feed: Feed,
    publisher: Publisher,
}

type Effects = thalweg_coordinator_runtime::Effects<Response, Order>;

impl Tenant for TransactionTenant {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    type Core = Hosted;
    type Orders = Orders;
    type Figures = Figures;

    fn core(&self, assignment: Assignment, figures: Arc<Figures>) -> Hosted {
        Hosted {
            transactions: Transactions::new(self.config.clone(), assignment.epoch),
            assignment,
            feed: self.outside.feed.clone(),
            publisher: Publisher::new(figures, Arc::clone(&self.totals)),
        }
    }

    fn orders(&self, assignment: Assignment) -> Orders {
        Orders::new(Arc::clone(&self.outside), assignment.id.partition)
    }

    /// A marker finds out by itself that its topic is gone.
    fn event_for(_: &Change) -> Option<Event> {
        None
    }
}

impl Hosted {
    fn effects(&mut self, effects: core::Effects, now: Now) -> Effects {
        self.publisher.note_change(&self.transactions, now.moment);
        self.transactions.last_evicted().iter().for_each(|(id, state)| report_eviction(id, *state));
        encode_records(effects, core::record::encode)
    }
}

/// Warns if the id has had a transaction, because a restored job may need it to repeat its last commit.
fn report_eviction(id: &TransactionalId, state: State) {
    let transactional_id = id.as_str();
    match state {
        State::Empty => tracing::info!(transactional_id, "unused transactional id evicted"),
        _ => tracing::warn!(
            transactional_id,
            "transactional id evicted at coordinator.transactions.ids_max; a job that is restored \
             cannot repeat its last commit"
        ),
    }
}

/// Refuses all partitions unless one image shows both that each exists and that `assignment` still holds.
///
/// So every topic of a transaction is older than the next assignment, and every later coordinator has heard of it. If a coordinator's image
/// lacks such a topic, it was deleted, and its markers may be given up (X4).
fn refuse_unknown(image: &Image, assignment: Assignment, add: &AddPartitions) -> Option<Response> {
    let exists = |at: &TopicPartition| image.partition(at.topic.as_str(), at.partition).is_some();
    let holds = image.coordinator_of(assignment.id).is_some_and(|it| it.epoch == assignment.epoch);
    if holds && add.partitions.iter().all(exists) {
        return None;
    }
    let refusals = add.partitions.iter().map(|at| {
        let code = match (holds, exists(at)) {
            (false, _) => ErrorCode::NotCoordinator,
            (true, false) => ErrorCode::UnknownTopicOrPartition,
            (true, true) => ErrorCode::OperationNotAttempted,
        };
        (at.clone(), Err(Refusal::NotServed(code)))
    });
    Some(Response::AddPartitions(refusals.collect()))
}

impl Core for Hosted {
    type Request = Request;
    type Response = Response;
    type Event = Event;
    type Order = Order;

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if let Some(record) = decode_record(key, value, core::record::decode)? {
            self.transactions.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects {
        let effects = self.transactions.start(now);
        self.effects(effects, now)
    }

    fn handle(&mut self, token: Token, request: Request, now: Now) -> Effects {
        if let Request::AddPartitions(add) = &request
            && let Some(refused) = refuse_unknown(&self.feed.image(), self.assignment, add)
        {
            return Effects { answers: vec![(token, refused)], ..Effects::default() };
        }
        let effects = self.transactions.handle(token, request, now);
        self.effects(effects, now)
    }

    fn handle_event(&mut self, event: Event, now: Now) -> Effects {
        let effects = self.transactions.handle_event(event, now);
        self.effects(effects, now)
    }

    fn handle_deadline(&mut self, now: Now) -> Effects {
        let effects = self.transactions.handle_deadline(now);
        self.effects(effects, now)
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.transactions.next_deadline().into_iter().chain(self.publisher.next_deadline()).min()
    }

    fn cancel(&mut self, token: Token) {
        self.transactions.cancel(token);
    }

    fn must_be_current(request: &Request) -> bool {
        request.must_be_current()
    }
}

impl Drop for Hosted {
    fn drop(&mut self) {
        // After a panic, the core may be in no state to be counted.
        if !std::thread::panicking() {
            self.publisher.withdraw(&self.transactions);
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::{Position, Record};
    use thalweg_txn_core::Producer;
    use thalweg_types::{
        CoordinatorEpoch, OFFSETS_TOPIC, PartitionIndex, ProducerEpoch, ProducerId,
        TransactionProtocol,
    };

    use super::*;
    use crate::testing::{self, NODE};

    fn codes(image: &Image, assignment: Assignment, indexes: &[i32]) -> Option<Vec<ErrorCode>> {
        let at = |index: &i32| TopicPartition {
            topic: OFFSETS_TOPIC.parse().unwrap(),
            partition: PartitionIndex(*index),
        };
        let add = AddPartitions {
            id: "t".into(),
            producer: Producer { id: ProducerId(1), epoch: ProducerEpoch(0) },
            protocol: TransactionProtocol::V2,
            verify_only: false,
            partitions: indexes.iter().map(at).collect(),
        };
        let Response::AddPartitions(each) = refuse_unknown(image, assignment, &add)? else {
            panic!("another response")
        };
        Some(each.into_iter().map(|(_, result)| result.unwrap_err().code()).collect())
    }

    #[test]
    fn partitions_are_added_only_by_an_image_that_the_next_coordinator_will_have() {
        let mut image = testing::image();
        let (id, epoch) = image.coordinated_by(NODE).next().unwrap();
        let assignment = Assignment { id, epoch };
        assert_eq!(codes(&image, assignment, &[0]), None);
        let one_unknown =
            vec![ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
        assert_eq!(codes(&image, assignment, &[0, 1]), Some(one_unknown));

        // The metadata has moved on, and this core has not been stopped yet.
        let (topic_id, partition, epoch) = (id.topic_id, id.partition, CoordinatorEpoch(2));
        let moved = Record::CoordinatorAssigned { topic_id, partition, node: Some(NODE), epoch };
        image.apply(Position::START, &moved);
        assert_eq!(codes(&image, assignment, &[0]), Some(vec![ErrorCode::NotCoordinator]));
    }
}
