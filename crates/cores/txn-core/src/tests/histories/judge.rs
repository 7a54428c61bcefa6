//! The tables of allowed records and answers.
//!
//! The judge reads only the fields of a record that Kafka has too. It works out by itself which earlier epoch is still good.

use std::collections::BTreeSet;

use thalweg_types::ErrorCode::{
    self, ConcurrentTransactions, CoordinatorNotAvailable, InvalidProducerIdMapping,
    InvalidTxnState, ProducerFenced, TransactionAbortable,
};
use thalweg_types::TopicPartition;
use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::Abort;

use crate::State::{Complete, Empty, Ongoing, Prepare};
use crate::request::End;
use crate::tests::world::TIMEOUT_MS;
use crate::{EPOCH_MAX, Producer, Refusal, Request, Response, Transaction, WriteMarker};

pub(super) struct Judge {
    /// The states of this turn, the first as it began. An answer must fit one of them.
    views: Vec<View>,
    /// Every id and epoch that was ever current.
    used: BTreeSet<Producer>,
    /// Partitions that have got the marker of the current Prepare state.
    marked: BTreeSet<TopicPartition>,
}

#[derive(Debug, Clone)]
struct View {
    stored: Transaction,
    /// The id and epoch before the last raise, until the next transaction begins.
    before: Option<Producer>,
    /// Whether nobody but its owner may have caused that raise; `None` if the calls of the turn leave both open.
    is_own_raise: Option<bool>,
}

impl Judge {
    pub(super) fn new(stored: Transaction) -> Self {
        let used = BTreeSet::from([stored.producer]);
        let views = vec![View { stored, before: None, is_own_raise: None }];
        Self { views, used, marked: BTreeSet::new() }
    }

    pub(super) fn begin_turn(&mut self) {
        self.views.drain(..self.views.len() - 1);
    }

    pub(super) fn marked(&mut self, partition: &TopicPartition) {
        self.marked.insert(partition.clone());
    }

    /// The state table. `calls` may have caused the record.
    pub(super) fn stored<'a>(
        &mut self,
        new: Transaction,
        calls: impl Iterator<Item = &'a Request>,
    ) -> Result<(), String> {
        let view = self.views.last().unwrap().clone();
        let (old, calls) = (&view.stored, calls.collect::<Vec<_>>());
        let (from, to) = (old.current(), new.current());
        let is_raised = to != from;
        let ends = |protocol, result| {
            let end = |it: &End| (it.producer, it.protocol, it.result) == (from, protocol, result);
            calls.iter().any(|call| matches!(call, Request::End(it) if end(it)))
        };
        let inits = |producer| {
            calls
                .iter()
                .any(|call| matches!(call, Request::InitProducer(it) if it.producer == producer))
        };
        let is_late = new.updated_at.ms_since(old.started_at) >= TIMEOUT_MS as i64;
        let by_operator = calls
            .iter()
            .any(|call| matches!(call, Request::Abort(it) if it.producer == Some(from)));
        let adds = calls.iter().any(|call| {
            matches!(call, Request::AddPartitions(it) if it.producer == from && !it.verify_only)
        });
        let (by_owner, by_other) = match (old.state, new.state) {
            (Empty | Complete(_), Empty) if is_raised => (inits(Some(from)), inits(None)),
            (Empty | Complete(_), Complete(Abort)) if is_raised => (ends(V2, Abort), false),
            (Empty | Complete(_) | Ongoing, Ongoing) if !is_raised => {
                (adds && new.partitions.is_superset(&old.partitions), false)
            }
            (Ongoing, Prepare(result)) if new.partitions == old.partitions => {
                let forced = is_raised && result == Abort;
                let asked = ends(if is_raised { V2 } else { V1 }, result);
                (
                    asked || forced && (is_late || inits(Some(from))),
                    forced && (by_operator || inits(None)),
                )
            }
            (Prepare(decided), Complete(result)) if !is_raised && result == decided => {
                let is_marked = std::mem::take(&mut self.marked).is_superset(&old.partitions);
                check(is_marked, "X4: complete before all markers", &new)?;
                (true, false)
            }
            _ => (false, false),
        };
        check(by_owner || by_other, "X1: nothing allows this record", &(old, &new))?;
        let is_next = if from.epoch == EPOCH_MAX {
            to.epoch.0 == 0 && self.used.iter().all(|used| used.id != to.id)
        } else {
            to.id == from.id && to.epoch.0 == from.epoch.0 + 1
        };
        check(
            !is_raised || is_next && self.used.insert(to),
            "X1: not the next epoch",
            &(old, &new),
        )?;
        self.views.push(match new.state {
            _ if is_raised => {
                let is_own_raise = (by_owner != by_other).then_some(by_owner);
                View { stored: new, before: Some(from), is_own_raise }
            }
            Ongoing => View { stored: new, before: None, is_own_raise: None },
            _ => View { stored: new, ..view },
        });
        Ok(())
    }

    /// A marker tells a stored decision, and ends the epoch that its transaction had.
    pub(super) fn ordered(&self, order: &WriteMarker) -> Result<(), String> {
        let View { stored, before, .. } = self.views.last().unwrap();
        let marker = order.marker;
        let expected = match before {
            Some(before) => (before.id, before.epoch.0 + 1, V2),
            None => (stored.producer.id, stored.producer.epoch.0, V1),
        };
        let is_told = stored.state == Prepare(marker.result)
            && stored.partitions.contains(&order.partition)
            && (marker.producer_id, marker.producer_epoch.0, marker.protocol) == expected;
        check(is_told, "X3: a marker without its decision", &(order, stored))
    }

    pub(super) fn answered(&self, request: &Request, response: &Response) -> Result<(), String> {
        let answer = match response {
            Response::InitProducer(result) | Response::End(result) => result.clone().map(Some),
            Response::AddPartitions(results) => results[0].1.clone().map(|()| None),
            Response::Abort(result) => result.clone().map(|()| None),
            other => panic!("not asked for: {other:?}"),
        };
        let answer = answer.as_ref().copied().map_err(Refusal::code);
        let is_allowed = self.views.iter().any(|view| view.allows(request, answer));
        let what = match (request, answer) {
            (Request::AddPartitions(_), Ok(_)) => "X2: a partition that the log does not have",
            _ => "an answer that no state allows",
        };
        check(is_allowed, what, &(request, response, &self.views))
    }
}

impl View {
    /// The table of answers, by the state in which they are given.
    fn allows(&self, request: &Request, answer: Result<Option<Producer>, ErrorCode>) -> bool {
        let (state, current) = (self.stored.state, self.stored.current());
        let may_recover = |it| self.before == Some(it) && self.is_own_raise != Some(false);
        let must_recover = |it| self.before == Some(it) && self.is_own_raise == Some(true);
        let is_ending = matches!(state, Prepare(_));
        let lacks_id = answer == Err(CoordinatorNotAvailable) && current.epoch == EPOCH_MAX;
        let is_fenced = matches!(answer, Err(ProducerFenced | InvalidProducerIdMapping));
        let is_granted = answer == Ok(Some(current));
        match request {
            Request::InitProducer(init) => match (init.producer, answer) {
                (_, Err(CoordinatorNotAvailable)) => lacks_id,
                (_, Err(ConcurrentTransactions)) => is_ending,
                (None, _) => is_granted && state == Empty && self.is_own_raise != Some(true),
                (Some(it), Ok(_)) => is_granted && state.is_idle() && may_recover(it),
                (Some(it), Err(code)) => {
                    code == ProducerFenced && it != current && !must_recover(it)
                }
            },
            Request::AddPartitions(add) if add.producer != current => is_fenced,
            Request::AddPartitions(add) => {
                match state == Ongoing && self.stored.partitions.contains(&add.partitions[0]) {
                    true => answer == Ok(None),
                    false if add.verify_only => answer == Err(TransactionAbortable),
                    false => answer == Err(ConcurrentTransactions) && is_ending,
                }
            }
            Request::End(end) => {
                let is_repeated = match self.before {
                    Some(_) => may_recover(end.producer),
                    None => end.producer == current && end.protocol == V1,
                };
                let is_decided = is_repeated && state.result() == Some(end.result);
                match answer {
                    Ok(_) => is_granted && is_decided,
                    Err(InvalidTxnState) if end.producer == current => {
                        state != Ongoing && !is_decided && (end.protocol, end.result) != (V2, Abort)
                    }
                    Err(InvalidTxnState) => is_repeated && state != Empty && !is_decided,
                    Err(ConcurrentTransactions) => is_ending,
                    Err(CoordinatorNotAvailable) => lacks_id,
                    Err(_) => {
                        is_fenced
                            && end.producer != current
                            && !(is_decided && must_recover(end.producer))
                    }
                }
            }
            Request::Abort(abort) => match answer {
                Ok(_) => state.result() == Some(Abort) && self.before == abort.producer,
                Err(InvalidTxnState) => state != Ongoing,
                Err(_) => lacks_id || is_fenced && abort.producer != Some(current),
            },
            Request::Describe(_) | Request::List(_) => false,
        }
    }
}

fn check(holds: bool, what: &str, seen: &impl std::fmt::Debug) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("{what}: {seen:?}")) }
}
