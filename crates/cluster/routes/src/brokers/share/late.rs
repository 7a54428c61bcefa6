//! Calls that a worker no longer waits for, because their leader has fallen silent.
//!
//! Such a call goes on, since the leader may have received it. Records that it brings are withdrawn. Its acknowledgements must not be sent
//! twice, so the worker gets their results when it repeats them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use thalweg_share_core::{
    Ack, AckType, Acknowledgements, AcquiredRange, ShareAnswer, ShareError, ShareMemberId,
};
use thalweg_types::{ErrorCode, Offset, TopicIdPartition};

type AckResult = Result<(), ShareError>;

/// The results of one call's acknowledgements, once they have come.
pub(super) type LateResults = Arc<OnceLock<Vec<AckResult>>>;

/// One worker's acknowledgements in such calls.
#[derive(Debug, Default)]
pub(super) struct LateAcks(Mutex<BTreeMap<Key, LateAck>>);

type Key = (TopicIdPartition, ShareMemberId, Option<Offset>);

#[derive(Debug)]
struct LateAck {
    sent: Acknowledgements,
    results: LateResults,
    index: usize,
}

impl LateAcks {
    /// `sent` are the acknowledgements of one call, in their order.
    pub(super) fn add<'a>(
        &self,
        sent: impl Iterator<Item = &'a Acknowledgements>,
        results: &LateResults,
    ) {
        // A renewal may be sent twice, and a later one looks like a repeat.
        let is_final = |it: &Acknowledgements| it.acks.iter().any(|ack| ack.kind != AckType::Renew);
        let late = sent.enumerate().filter(|(_, sent)| is_final(sent)).map(|(index, sent)| {
            (key(sent), LateAck { sent: sent.clone(), results: Arc::clone(results), index })
        });
        self.0.lock().extend(late);
    }

    /// Answers the acknowledgements that repeat late ones, and returns the indexes of the others. It forgets those that are not repeated.
    pub(super) fn answer(&self, all: &[Acknowledgements], results: &mut [AckResult]) -> Vec<usize> {
        let mut awaited = self.0.lock();
        if awaited.is_empty() || all.is_empty() {
            return (0..all.len()).collect();
        }
        let (mut before, mut unsent) = (std::mem::take(&mut *awaited), Vec::new());
        for (index, one) in all.iter().enumerate() {
            let is_repeat = before.get(&key(one)).is_some_and(|late| late.sent == *one);
            let Some(late) = is_repeat.then(|| before.remove(&key(one))).flatten() else {
                unsent.push(index);
                continue;
            };
            match late.results.get() {
                Some(all) => results[index].clone_from(&all[late.index]),
                None => {
                    results[index] = Err(silent());
                    awaited.insert(key(one), late);
                }
            }
        }
        unsent
    }
}

/// Gives back all records of an answer, without counting their delivery.
pub(super) fn withdrawals(answer: &ShareAnswer, member_id: ShareMemberId) -> Vec<Acknowledgements> {
    let withdrawal =
        |&AcquiredRange { first, last, .. }: &_| Ack { first, last, kind: AckType::Withdraw };
    let of_partitions = answer.acquisitions.iter().filter_map(|(at, result)| {
        let acks: Vec<_> = result.as_ref().ok()?.ranges.iter().map(withdrawal).collect();
        (!acks.is_empty()).then_some(Acknowledgements {
            at: *at,
            member_id,
            acks,
            session_end: None,
        })
    });
    of_partitions.collect()
}

pub(super) fn silent() -> ShareError {
    ShareError::new(ErrorCode::LeaderNotAvailable, "the partition's leader is not responding")
}

fn key(it: &Acknowledgements) -> Key {
    (it.at, it.member_id, it.acks.first().map(|ack| ack.first))
}
