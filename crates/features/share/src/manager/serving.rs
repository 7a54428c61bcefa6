//! Serves one call at a leader. It applies the acknowledgements, acquires records, and answers once everything that the member will rely on
//! is committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_share_core::{
    Ack, AckError, AckType, Acknowledgements, AcquireRequest, AcquiredRange, Acquisition,
    PendingAcquisition, ShareAnswer, ShareCall, ShareConfig, ShareError,
};
use thalweg_types::{ErrorCode, GroupId, Moment, TopicIdPartition};
use tokio::time::{Instant, timeout_at};

use super::loaded::{LoadedPartition, Ticket};
use super::{IfMissing, ManagerInner};

/// How long one call waits for its loads and stores in total. This is half of a Kafka client's request timeout, so that the client still
/// gets the answer.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(15);

/// The most reads of the log for one acquisition. If there is more to look through, the next call continues.
const READS_MAX: usize = 32;

type LoadedPartitions = BTreeMap<TopicIdPartition, Result<Arc<LoadedPartition>, ShareError>>;

struct Call<'a> {
    manager: &'a Arc<ManagerInner>,
    config: &'a ShareConfig,
    until: Instant,
}

/// An acquisition that has not been sent to the member yet. If it is dropped unsent, its records are withdrawn, so the delivery does not
/// count.
struct UnsentAcquisition<'a> {
    call: &'a Call<'a>,
    loaded: &'a LoadedPartition,
    pending: PendingAcquisition,
    /// The store that must be committed before the acquisition may be sent.
    ticket: Option<Ticket>,
}

pub(super) async fn share(
    manager: &Arc<ManagerInner>,
    ShareCall { group, acknowledgements, acquire }: ShareCall,
) -> ShareAnswer {
    let config = &manager.host.config(&group);
    let call = Call { manager, config, until: Instant::now() + COORDINATOR_WAIT_MAX };
    // Acquisitions are stored only with order by key. Without it, loading a share-partition for an acknowledgement would be pointless.
    let acknowledged =
        acknowledgements.iter().filter(|it| config.is_ordered && !it.acks.is_empty());
    let acknowledged = acknowledged.map(|it| (it.at, IfMissing::Fail));
    let requested =
        acquire.iter().flat_map(|acquire| &acquire.partitions).map(|it| (it.at, IfMissing::Create));
    let mut loaded_partitions = call.open(&group, acknowledged.chain(requested).collect()).await;
    for Acknowledgements { at, .. } in &acknowledgements {
        if !loaded_partitions.contains_key(at)
            && let Some(loaded) = manager.loaded(&group, *at, config)
        {
            loaded_partitions.insert(*at, Ok(loaded));
        }
    }
    let pending_acks: Vec<_> = acknowledgements
        .iter()
        .map(|acknowledgement| call.acknowledge(&loaded_partitions, acknowledgement))
        .collect();
    let mut answer = ShareAnswer { lock_ms: config.lock_ms, ..ShareAnswer::default() };
    let locks_begin = Instant::now();
    let unsent_acquisitions = match &acquire {
        Some(acquire) => call.acquire_all(&loaded_partitions, acquire, &mut answer).await,
        None => Vec::new(),
    };
    for pending in pending_acks {
        answer.ack_results.push(match pending {
            Ok(Some((loaded, ticket))) if !mutant!(Mutant::M50) => {
                call.stored(loaded, ticket).await
            }
            other => other.map(drop),
        });
    }
    let mut confirmations = Vec::new();
    for UnsentAcquisition { loaded, ticket, .. } in &unsent_acquisitions {
        confirmations.push(match ticket {
            Some(ticket) => call.stored(loaded, *ticket).await,
            None => loaded.view(manager, config).map(drop),
        });
    }
    answer.used_ms = u64::try_from(locks_begin.elapsed().as_millis()).unwrap_or(u64::MAX);
    let is_in_time = answer.used_ms < config.lock_ms;
    let acquisitions =
        unsent_acquisitions.into_iter().zip(confirmations).map(|(mut unsent, confirmation)| {
            // After a slow store the locks may have expired, and another member may already have the records.
            let confirmation =
                confirmation.and_then(|()| if is_in_time { Ok(()) } else { Err(too_slow()) });
            (
                unsent.loaded.at,
                confirmation.map(|()| std::mem::take(&mut unsent.pending.acquisition)),
            )
        });
    answer.acquisitions.extend(acquisitions);
    answer
}

impl Call<'_> {
    /// Returns the share-partitions, and concurrently loads those that are not loaded yet.
    async fn open(
        &self,
        group: &GroupId,
        mut partitions: BTreeMap<TopicIdPartition, IfMissing>,
    ) -> LoadedPartitions {
        let mut loaded_partitions = LoadedPartitions::new();
        partitions.retain(|at, _| {
            self.manager
                .loaded(group, *at, self.config)
                .map(|loaded| loaded_partitions.insert(*at, Ok(loaded)))
                .is_none()
        });
        let loads = partitions.into_iter().map(|(at, if_missing)| async move {
            let opening = Box::pin(self.manager.open(group, at, self.config, if_missing));
            let opened = match timeout_at(self.until, opening).await {
                Ok(Err(missing))
                    if missing.code == ErrorCode::GroupIdNotFound
                        && if_missing == IfMissing::Fail =>
                {
                    Err(share_error(AckError::NotAcquired))
                }
                opened => opened.unwrap_or_else(|_| Err(too_slow())),
            };
            (at, opened)
        });
        loaded_partitions.extend(join_all(loads).await);
        loaded_partitions
    }

    /// Applies one entry of acknowledgements. Returns the store to wait for, if one is needed.
    fn acknowledge<'l>(
        &self,
        loaded_partitions: &'l LoadedPartitions,
        acknowledgement: &Acknowledgements,
    ) -> Result<Option<(&'l LoadedPartition, Ticket)>, ShareError> {
        let Acknowledgements { at, member_id, acks, session_end } = acknowledgement;
        let Some(loaded) = loaded_partitions.get(at) else {
            if acks.is_empty() {
                return Ok(None);
            }
            self.manager.host.view(*at, self.config.isolation)?;
            return Err(share_error(AckError::NotAcquired));
        };
        let loaded = loaded.as_ref().map_err(ShareError::clone)?;
        let result = loaded.with(self.manager, self.config, |state, now| {
            state.used_at = now.moment;
            let result = state.share_partition.acknowledge(*member_id, acks, self.config, now);
            session_end.iter().for_each(|session_end| {
                state.share_partition.end_session(*member_id, *session_end, self.config, now)
            });
            result
        });
        loaded.changed.notify_waiters();
        result.map_err(share_error)?;
        // Acquisitions are stored only with order by key, so only then does a renewal need a store.
        let only_renews =
            session_end.is_none() && acks.iter().all(|ack| ack.kind == AckType::Renew);
        let is_unstored = only_renews && (!self.config.is_ordered || mutant!(Mutant::M63));
        Ok((!is_unstored).then(|| (&**loaded, loaded.store())))
    }

    async fn acquire_all<'l>(
        &'l self,
        loaded_partitions: &'l LoadedPartitions,
        acquire: &AcquireRequest,
        answer: &mut ShareAnswer,
    ) -> Vec<UnsentAcquisition<'l>> {
        let mut unsent_acquisitions = Vec::new();
        answer.budget = acquire.budget;
        for requested in &acquire.partitions {
            let loaded = match &loaded_partitions[&requested.at] {
                Ok(_) if answer.budget.is_full() => continue,
                Ok(loaded) => loaded,
                Err(error) => {
                    answer.acquisitions.push((requested.at, Err(error.clone())));
                    continue;
                }
            };
            let mut unsent = UnsentAcquisition {
                call: self,
                loaded,
                pending: PendingAcquisition::new(acquire.member_id, answer.budget),
                ticket: None,
            };
            let result = self.acquire(loaded, &mut unsent.pending).await;
            let has_records = !unsent.pending.acquisition.is_empty();
            answer.budget = unsent.pending.budget;
            match result {
                Err(error) if !has_records => answer.acquisitions.push((requested.at, Err(error))),
                _ if has_records || requested.is_new => {
                    let needs_store = requested.is_new && !mutant!(Mutant::M56)
                        || has_records && self.config.is_ordered && !mutant!(Mutant::M61);
                    unsent.ticket = needs_store.then(|| loaded.store());
                    unsent_acquisitions.push(unsent);
                }
                _ => {}
            }
        }
        unsent_acquisitions
    }

    async fn acquire(
        &self,
        loaded: &LoadedPartition,
        pending: &mut PendingAcquisition,
    ) -> Result<(), ShareError> {
        let Self { manager, config, .. } = *self;
        let _turn = loaded.acquiring.lock().await;
        for _ in 0..READS_MAX {
            let view = loaded.view(manager, config)?;
            let next = loaded.with(manager, config, |state, now| {
                state.used_at = now.moment;
                state.share_partition.follow_log_start(view.start);
                state.share_partition.next_read(pending, view.end, config)
            });
            let Some((from, bytes)) = next else { break };
            let read = manager.host.read(loaded.at, from, bytes, config.isolation).await?;
            // Check the leadership again. If this node was a follower during the read, the log may have changed.
            loaded.view(manager, config)?;
            let result = loaded.with(manager, config, |state, now| {
                let result = state.share_partition.acquire(&read, pending, config, now);
                if pending.has_advanced() {
                    state.reserved_until = Moment::default();
                }
                result
            });
            loaded.changed.notify_waiters();
            result.map_err(|error| {
                ShareError::new(
                    error.code(),
                    format!("cannot decode the batch at offset {from}: {error}"),
                )
            })?;
        }
        Ok(())
    }

    async fn stored(&self, loaded: &LoadedPartition, ticket: Ticket) -> Result<(), ShareError> {
        timeout_at(self.until, loaded.stored(ticket)).await.unwrap_or_else(|_| Err(too_slow()))
    }
}

impl Drop for UnsentAcquisition<'_> {
    fn drop(&mut self) {
        let Call { manager, config, .. } = *self.call;
        let Acquisition { ranges, .. } = &self.pending.acquisition;
        for &AcquiredRange { first, last, .. } in ranges {
            let withdrawal = [Ack { first, last, kind: AckType::Withdraw }];
            // This fails only if the lock has expired in the meantime, and then there is nothing to withdraw.
            let _ = self.loaded.with(manager, config, |state, now| {
                state.share_partition.acknowledge(self.pending.member_id, &withdrawal, config, now)
            });
            self.loaded.changed.notify_waiters();
        }
    }
}

fn share_error(error: AckError) -> ShareError {
    ShareError::new(error.code(), error.message())
}

fn too_slow() -> ShareError {
    ShareError::new(ErrorCode::RequestTimedOut, "the group's coordinator has not answered in time")
}
