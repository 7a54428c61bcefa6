//! One offset commit that is under way, and what its results mean for the slots and the client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_metadata_core::access::QuotaKind::ProducerBytes;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{Deadline, Error, Setback};
use thalweg_types::ErrorCode;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::finishes::Finish;
use super::options::Options;
use super::slots::Slots;
use crate::convert::Name;
use crate::groups::offsets::{self, GroupOffset, Member, TopicIds};
use crate::producer::own::{Failure, OwnProducer};
use crate::room::ResponseRoom;
use crate::shared::Shared;
use crate::throttle;

const COMMIT_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) type Results = BTreeMap<Name, Result<(), Error>>;

/// A stream has at most one, so that an older offset cannot overtake a newer one.
pub(super) struct Commit {
    /// A partition that gets a new position meanwhile is removed, because the result says nothing about that.
    pub(super) positions: BTreeMap<Name, GroupOffset>,
    /// How many of the client's requests to commit it answers.
    pub(super) asked_count: usize,
    /// The number of the revocation that has waited for it.
    pub(super) revocation: Option<u64>,
    /// Their writes are stored if and only if the positions are.
    pub(super) finishes: Vec<Arc<Finish>>,
    /// Fails only with an error that ends the stream.
    pub(super) ended: BoxFuture<'static, Result<Ended, Error>>,
}

pub(super) enum Ended {
    Answered(Results),
    /// Nothing is committed, because a topic refuses one of the writes.
    Refused(Error),
}

impl Commit {
    pub(super) fn begin(
        shared: Arc<Shared>,
        options: Arc<Options>,
        member: Member,
        (positions, ids): (BTreeMap<Name, GroupOffset>, TopicIds),
    ) -> Self {
        let asked = positions.clone();
        let results = async move {
            if asked.is_empty() || member.epoch <= 0 {
                return Ok(Results::new());
            }
            let deadline = Deadline::at(Instant::now() + COMMIT_WAIT_MAX);
            let (group, client) = (&options.group, options.client.clone());
            let names: Vec<_> = asked.keys().cloned().collect();
            match offsets::commit_by_id(&shared, group, client, member, (asked, &ids), deadline)
                .await
            {
                Err(error) if passes(&error) => {
                    Ok(names.into_iter().map(|name| (name, Err(error.clone()))).collect())
                }
                results => results,
            }
        };
        let ended = Box::pin(results.map_ok(Ended::Answered));
        Self { positions, asked_count: 0, revocation: None, finishes: Vec::new(), ended }
    }

    /// Under a quota, the transaction begins when its writes are paid for.
    pub(super) fn begin_transaction(
        producer: Arc<Mutex<OwnProducer>>,
        room: ResponseRoom,
        member: Member,
        positions: BTreeMap<Name, GroupOffset>,
        finishes: Vec<Arc<Finish>>,
    ) -> Self {
        let (asked, taken) = (positions.clone(), finishes.clone());
        let ended = Box::pin(async move {
            if let Some(account) = &room.account {
                throttle::turn(account, ProducerBytes).await;
                account.charge(ProducerBytes, taken.iter().map(|it| it.written_bytes()).sum());
            }
            let names: Vec<_> = asked.keys().cloned().collect();
            let writes: Vec<_> = taken.iter().flat_map(|finish| &finish.writes).collect();
            let result = match producer.lock().await.commit(writes, member, asked).await {
                Ok(()) => Ok(()),
                Err(Failure::Aborted(error)) => Err(error),
                Err(Failure::Refused(error)) => return Ok(Ended::Refused(error)),
                Err(Failure::InDoubt(error)) => {
                    let message = format!(
                        "it is unknown whether the last writes were committed; subscribe again, \
                         and their records come again only if not: {}",
                        error.message
                    );
                    return Err(
                        Error::new(ErrorCode::BrokerNotAvailable, message).outcome_unknown()
                    );
                }
            };
            Ok(Ended::Answered(names.into_iter().map(|name| (name, result.clone())).collect()))
        });
        Self { positions, asked_count: 0, revocation: None, finishes, ended }
    }

    /// Records successful commits in the slots. Returns all results if the client asked for the
    /// commit, and otherwise only lasting errors and the offsets of stored writes.
    pub(super) fn settle(
        &self,
        slots: &mut Slots,
        results: Results,
    ) -> Vec<proto::CommittedPartition> {
        let mut told = Vec::new();
        for (name, result) in results {
            let position = self.positions.get(&name);
            if let (Ok(()), Some(position)) = (&result, position) {
                slots.committed(&name, position);
            }
            let is_news =
                result.as_ref().map_or_else(|it| !passes(it), |()| !self.finishes.is_empty());
            if self.asked_count > 0 || is_news {
                told.push(proto::CommittedPartition {
                    topic: name.0,
                    partition: name.1,
                    offset: position.map_or(-1, |it| it.offset),
                    error: result.err().map(|error| error.to_detail()),
                });
            }
        }
        told
    }
}

/// Whether the error is transient, so that the next commit retries: the coordinator is moving, or the member's epoch is out of date.
pub(super) fn passes(error: &Error) -> bool {
    error.retriable || error.is_setback(&[Setback::Silent, Setback::Rebalance])
}

/// Whether the same member can commit in a moment: another coordinator takes over, or its new epoch is on the way.
pub(super) fn passes_soon(error: &Error) -> bool {
    let is_deleted =
        matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    error.retriable && !is_deleted
        || matches!(error.code, ErrorCode::StaleMemberEpoch | ErrorCode::RebalanceInProgress)
}
