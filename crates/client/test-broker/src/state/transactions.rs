//! Hosts `txn-core` and carries out its orders at once, so no call has to wait for a marker or a producer id.

use std::collections::VecDeque;

use thalweg_group_core as groups;
use thalweg_kafka_coordination::added_one;
use thalweg_txn_core::request::AddPartitions;
use thalweg_txn_core::{
    Effects, Event, MarkerOutcome, Now, Order, Producer, Refusal, Request, Response, Token,
    WriteMarker,
};
use thalweg_types::{
    ErrorCode, OFFSETS_TOPIC, TopicPartition, TransactionProtocol, TransactionalId,
};

use super::{State, TopicKey};

/// Producer ids that the core gets at a time.
const ID_BLOCK: i64 = 1_000;

impl State {
    pub(crate) fn ask_transactions(&mut self, request: Request) -> Response {
        if let Request::AddPartitions(add) = &request
            && let Some(refused) = self.refuse_unknown(add)
        {
            return refused;
        }
        let token = Token(self.next_number());
        let effects = self.transactions.handle(token, request.clone(), self.transaction_now());
        self.carry_out(effects).unwrap_or_else(|| {
            self.transactions.cancel(token);
            Response::refused(&request, ErrorCode::ConcurrentTransactions)
        })
    }

    /// Whether the partition belongs to the producer's transaction. Version 2 of the protocol adds it implicitly.
    pub(crate) fn verify(
        &mut self,
        id: TransactionalId,
        producer: Producer,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        let verify_only = protocol == TransactionProtocol::V1;
        let add = AddPartitions { id, producer, protocol, verify_only, partitions: vec![at] };
        added_one(self.ask_transactions(Request::AddPartitions(add)))
    }

    pub(super) fn start_transactions(&mut self) {
        let effects = self.transactions.start(self.transaction_now());
        self.carry_out(effects);
    }

    pub(super) fn handle_transaction_deadline(&mut self) {
        let effects = self.transactions.handle_deadline(self.transaction_now());
        self.carry_out(effects);
    }

    /// The core knows no topics.
    fn refuse_unknown(&mut self, add: &AddPartitions) -> Option<Response> {
        let mut exists = |at: &TopicPartition| {
            let name = at.topic.as_str();
            name == OFFSETS_TOPIC || self.topics.log(TopicKey::Name(name), at.partition.0).is_ok()
        };
        if add.partitions.iter().all(&mut exists) {
            return None;
        }
        let refusals = add.partitions.iter().map(|at| {
            let code = if exists(at) {
                ErrorCode::OperationNotAttempted
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            (at.clone(), Err(Refusal::NotServed(code)))
        });
        Some(Response::AddPartitions(refusals.collect()))
    }

    /// Carries out the orders, and those that follow from them. Returns the answer to the one call that is open.
    fn carry_out(&mut self, effects: Effects) -> Option<Response> {
        let mut answers = effects.answers;
        let mut orders = VecDeque::from(effects.orders);
        while let Some(order) = orders.pop_front() {
            let event = match order {
                Order::AllocateProducerIds => {
                    Event::ProducerIds { first: self.take_producer_ids(ID_BLOCK), count: ID_BLOCK }
                }
                Order::WriteMarker(order) => {
                    let outcome = self.write_marker(&order);
                    Event::Marker(order, outcome)
                }
            };
            let effects = self.transactions.handle_event(event, self.transaction_now());
            answers.extend(effects.answers);
            orders.extend(effects.orders);
        }
        answers.pop().map(|(_, response)| response)
    }

    fn write_marker(&mut self, order: &WriteMarker) -> MarkerOutcome {
        let WriteMarker { partition: at, marker, .. } = order;
        let code = if at.topic.as_str() == OFFSETS_TOPIC {
            match self.ask_groups_now(groups::Request::WriteMarker(*marker)) {
                groups::Response::WriteMarker(code) => code,
                _ => ErrorCode::UnknownServerError,
            }
        } else {
            let Ok(log) = self.topics.log(TopicKey::Name(at.topic.as_str()), at.partition.0) else {
                return MarkerOutcome::TopicDeleted;
            };
            log.write_marker(marker, self.clock.wall())
                .err()
                .map_or(ErrorCode::None, |it| it.code())
        };
        match code {
            ErrorCode::None => MarkerOutcome::Committed,
            ErrorCode::InvalidProducerEpoch => MarkerOutcome::Superseded,
            _ => MarkerOutcome::Failed,
        }
    }

    fn transaction_now(&self) -> Now {
        Now::assumed(self.clock.moment(), self.clock.wall())
    }
}
