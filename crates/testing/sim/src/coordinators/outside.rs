//! What a coordinator does for transactions outside its machines: it answers callers, carries out orders, and has offsets verified.

use std::collections::BTreeMap;

use thalweg_coordinator_runtime::{Refusal, Ticket, Token};
use thalweg_group_core::request::CommitInTransaction;
use thalweg_group_core::response::CommittedInTransaction;
use thalweg_group_core::{Request, Response};
use thalweg_txn_core::{Event as Executed, MarkerOutcome, Order, Producer, WriteMarker};
use thalweg_types::{CoordinatorEpoch, ErrorCode, Outcome, TopicIdPartition};

use super::{Answers, Asking, CALL_TIMEOUT, Coordinator, Telling};
use crate::env::{Env, Event};
use crate::message::{Ask, Call, CallResult, FIRST_CONTROLLER, Host, Message, Told, Transact};
use crate::partition;
use crate::transactions::{offsets_partition, state_partition};

#[derive(Default)]
pub(super) struct Outside {
    /// Calls that a machine has.
    callers: BTreeMap<Token, Caller>,
    /// By the id of this coordinator's own call.
    orders: BTreeMap<u64, (Orderer, Order)>,
    verifications: BTreeMap<u64, Caller>,
}

/// The machine that gave an order.
pub(super) type Orderer = (TopicIdPartition, CoordinatorEpoch, Ticket);

struct Caller {
    host: Host,
    call: Transact,
}

impl Outside {
    pub(super) fn has_caller(&self, token: Token) -> bool {
        self.callers.contains_key(&token)
    }

    pub(super) fn awaits(&self, call: u64) -> bool {
        self.orders.contains_key(&call) || self.verifications.contains_key(&call)
    }
}

impl Coordinator {
    // ---- Callers ----

    pub(crate) fn handle_transact(&mut self, env: &mut Env, host: Host, call: Transact) -> Answers {
        if !self.is_up || env.is_too_late(call.id) {
            return Vec::new();
        }
        let (token, partition, ask) = (Token(env.fresh_id()), call.partition, call.ask.clone());
        self.outside.callers.insert(token, Caller { host, call });
        if !self.hosted.contains_key(&partition) {
            self.answer_caller(env, token, Err(Refusal::NotCoordinator));
            return Vec::new();
        }
        self.handle_call(env, partition, (token, ask))
    }

    pub(super) fn answer_caller(
        &mut self,
        env: &mut Env,
        token: Token,
        answer: Result<Telling, Refusal>,
    ) {
        let Some(mut caller) = self.outside.callers.remove(&token) else { return };
        if let Ok(Telling::Groups(told)) = &answer
            && let Response::CommitInTransaction(CommittedInTransaction::Unverified(guard)) = **told
            && let Some(commit) = caller.commit()
        {
            env.judge.counts.lost_guards += u64::from(commit.guard.replace(guard).is_some());
            let producer = Producer { id: commit.producer_id, epoch: commit.producer_epoch };
            return self.verify(env, caller, producer);
        }
        let message =
            Message::Answered { id: caller.call.id, result: CallResult::Transacted(answer) };
        env.send_or_delay(self.host, caller.host, message);
    }

    /// Asks the transaction's coordinator whether the group's partition belongs to it.
    fn verify(&mut self, env: &mut Env, caller: Caller, producer: Producer) {
        let Some(owner) = caller.call.owner else { return };
        let ask = Asking::Transactions(Box::new(owner.verification(producer, offsets_partition())));
        let id = env.fresh_id();
        self.outside.verifications.insert(id, caller);
        self.call_out(env, id, Message::transact(&self.image, id, &state_partition(), ask, None));
    }

    // ---- Orders ----

    pub(super) fn execute(&mut self, env: &mut Env, orderer: Orderer, order: Order) {
        let id = env.fresh_id();
        let call = match &order {
            Order::AllocateProducerIds => self.session.map(|(node, epoch)| {
                let ask = Ask::ProducerIds { node, epoch };
                (FIRST_CONTROLLER + self.controller, Message::Ask { life: self.life, id, ask })
            }),
            Order::WriteMarker(order) => {
                env.lateness.note_marker(&env.judge, id, order.marker);
                self.marker_call(id, order)
            }
        };
        self.outside.orders.insert(id, (orderer, order));
        self.call_out(env, id, call);
    }

    fn marker_call(&self, id: u64, order: &WriteMarker) -> Option<(Host, Message)> {
        if order.partition.topic.is_internal() {
            let ask = Asking::Groups(Box::new(Request::WriteMarker(order.marker)));
            return Message::transact(&self.image, id, &order.partition, ask, None);
        }
        let partition = partition::id_of(&self.image, &order.partition)?;
        let message = Message::Call { id, partition, call: Call::Mark(order.marker) };
        Some((partition::leader_of(&self.image, partition)?, message))
    }

    /// A call without a receiver fails at once.
    fn call_out(&self, env: &mut Env, id: u64, call: Option<(Host, Message)>) {
        let (host, life) = (self.host, self.life);
        let timeout = if call.is_some() { CALL_TIMEOUT } else { 0 };
        env.after(timeout, Event::CoordinatorTimeout { host, life, call: id });
        if let Some((to, message)) = call {
            env.stray(host, to, &message);
            env.send(host, to, message);
        }
    }

    // ---- Results ----

    /// The answer to a call of [`Outside`], or `None` after a while.
    pub(super) fn handle_result(
        &mut self,
        env: &mut Env,
        id: u64,
        result: Option<CallResult>,
    ) -> Answers {
        let verdict = result.map_or(ErrorCode::CoordinatorNotAvailable, |result| result.verdict());
        if let Some(Caller { host, call }) = self.outside.verifications.remove(&id) {
            if verdict == ErrorCode::None {
                return self.handle_transact(env, host, call);
            }
            let result = CallResult::Error { code: verdict, outcome: Outcome::NotApplied };
            env.send(self.host, host, Message::Answered { id: call.id, result });
        }
        let Some((orderer, order)) = self.outside.orders.remove(&id) else { return Vec::new() };
        let outcome = match verdict {
            ErrorCode::None => MarkerOutcome::Committed,
            ErrorCode::InvalidProducerEpoch => MarkerOutcome::Superseded,
            _ => MarkerOutcome::Failed,
        };
        let executed = match order {
            Order::WriteMarker(order) => Executed::Marker(order, outcome),
            Order::AllocateProducerIds => Executed::NoProducerIds,
        };
        self.report(env, orderer, executed)
    }

    /// The controller's answer to an order.
    pub(crate) fn handle_allocated(&mut self, env: &mut Env, id: u64, told: &Told) -> Answers {
        let Some((orderer, _)) = self.outside.orders.remove(&id) else { return Vec::new() };
        let executed = match *told {
            Told::ProducerIds(block) => {
                Executed::ProducerIds { first: block.first, count: block.count }
            }
            _ => Executed::NoProducerIds,
        };
        self.report(env, orderer, executed)
    }

    fn report(
        &mut self,
        env: &mut Env,
        (id, epoch, ticket): Orderer,
        executed: Executed,
    ) -> Answers {
        let now = self.now(env);
        if let Some((_, machine)) = self.hosted.get_mut(&id).filter(|(own, _)| *own == epoch) {
            machine.handle_executed(ticket, executed, now);
        }
        self.drain(env)
    }
}

impl Caller {
    fn commit(&mut self) -> Option<&mut CommitInTransaction> {
        let Asking::Groups(request) = &mut self.call.ask else { return None };
        let Request::CommitInTransaction(commit) = &mut **request else { return None };
        Some(commit)
    }
}
