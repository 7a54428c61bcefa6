//! One call at a leader: settle, grant, and answer when what the worker relies on is committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_share_core::{
    Ack, AckKind, Acquired, Grant, Refusal, Settlement, ShareAnswer, ShareCall, ShareConfig, Take,
    Taking, Unacknowledged,
};
use thalweg_types::{ErrorCode, GroupId, Moment, TopicIdPartition};
use tokio::time::{Instant, timeout_at};

use super::live::{Live, Ticket};
use super::{IfMissing, Shared};

/// For loads and stores together. Half of a Kafka client's request timeout, so that it still gets the answer.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(15);

/// Reads for one grant. A window that has more to look through goes on at the next call.
const READS_MAX: usize = 32;

type Lives = BTreeMap<TopicIdPartition, Result<Arc<Live>, Refusal>>;

struct Call<'a> {
    shared: &'a Arc<Shared>,
    config: &'a ShareConfig,
    until: Instant,
}

/// A grant that has not left yet. If it never does, it is withdrawn, and so uses up no delivery.
struct Unsent<'a> {
    call: &'a Call<'a>,
    live: &'a Live,
    taking: Taking,
    /// Must be committed first.
    ticket: Option<Ticket>,
}

pub(super) async fn share(
    shared: &Arc<Shared>,
    ShareCall { group, settlements, take }: ShareCall,
) -> ShareAnswer {
    let config = &shared.host.config(&group);
    let call = Call { shared, config, until: Instant::now() + COORDINATOR_WAIT_MAX };
    // Only with order by key does a window that is not live have holds.
    let acknowledged = settlements.iter().filter(|it| config.is_ordered && !it.acks.is_empty());
    let acknowledged = acknowledged.map(|it| (it.at, IfMissing::Fail));
    let wanted = take.iter().flat_map(|take| &take.partitions).map(|it| (it.at, IfMissing::Create));
    let mut lives = call.open(&group, acknowledged.chain(wanted).collect()).await;
    for Settlement { at, .. } in &settlements {
        if !lives.contains_key(at)
            && let Some(live) = shared.live(&group, *at, config)
        {
            lives.insert(*at, Ok(live));
        }
    }
    let settling: Vec<_> =
        settlements.iter().map(|settlement| call.settle(&lives, settlement)).collect();
    let mut answer = ShareAnswer { lock_ms: config.lock_ms, ..ShareAnswer::default() };
    let locks_begin = Instant::now();
    let granting = match &take {
        Some(take) => call.take(&lives, take, &mut answer).await,
        None => Vec::new(),
    };
    for settling in settling {
        answer.settled.push(match settling {
            Ok(Some((live, ticket))) if !mutant!(Mutant::M50) => call.stored(live, ticket).await,
            other => other.map(drop),
        });
    }
    let mut proofs = Vec::new();
    for Unsent { live, ticket, .. } in &granting {
        proofs.push(match ticket {
            Some(ticket) => call.stored(live, *ticket).await,
            None => live.view(shared, config).map(drop),
        });
    }
    answer.used_ms = u64::try_from(locks_begin.elapsed().as_millis()).unwrap_or(u64::MAX);
    let is_in_time = answer.used_ms < config.lock_ms;
    let grants = granting.into_iter().zip(proofs).map(|(mut unsent, proof)| {
        // After a slow store, another worker may have the records already.
        let proof = proof.and_then(|()| if is_in_time { Ok(()) } else { Err(too_slow()) });
        (unsent.live.at, proof.map(|()| std::mem::take(&mut unsent.taking.grant)))
    });
    answer.granted.extend(grants);
    answer
}

impl Call<'_> {
    /// Loads the missing windows side by side.
    async fn open(
        &self,
        group: &GroupId,
        mut partitions: BTreeMap<TopicIdPartition, IfMissing>,
    ) -> Lives {
        let mut lives = Lives::new();
        partitions.retain(|at, _| {
            self.shared
                .live(group, *at, self.config)
                .map(|live| lives.insert(*at, Ok(live)))
                .is_none()
        });
        let loads = partitions.into_iter().map(|(at, if_missing)| async move {
            let opening = Box::pin(self.shared.open(group, at, self.config, if_missing));
            let opened = match timeout_at(self.until, opening).await {
                Ok(Err(missing))
                    if missing.code == ErrorCode::GroupIdNotFound
                        && if_missing == IfMissing::Fail =>
                {
                    Err(refusal(Unacknowledged::NotHeld))
                }
                opened => opened.unwrap_or_else(|_| Err(too_slow())),
            };
            (at, opened)
        });
        lives.extend(join_all(loads).await);
        lives
    }

    /// Returns what to wait for, if anything.
    fn settle<'l>(
        &self,
        lives: &'l Lives,
        settlement: &Settlement,
    ) -> Result<Option<(&'l Live, Ticket)>, Refusal> {
        let Settlement { at, holder, acks, parting } = settlement;
        let Some(live) = lives.get(at) else {
            if acks.is_empty() {
                return Ok(None);
            }
            self.shared.host.view(*at, self.config.isolation)?;
            return Err(refusal(Unacknowledged::NotHeld));
        };
        let live = live.as_ref().map_err(Refusal::clone)?;
        let result = live.with(self.shared, self.config, |state, now| {
            state.used_at = now.moment;
            let result = state.window.acknowledge(*holder, acks, self.config, now);
            parting
                .iter()
                .for_each(|parting| state.window.part(*holder, *parting, self.config, now));
            result
        });
        live.changed.notify_waiters();
        result.map_err(refusal)?;
        // Holds are stored only with order by key.
        let only_renews = parting.is_none() && acks.iter().all(|ack| ack.kind == AckKind::Renew);
        let is_unstored = only_renews && (!self.config.is_ordered || mutant!(Mutant::M63));
        Ok((!is_unstored).then(|| (&**live, live.store())))
    }

    async fn take<'l>(
        &'l self,
        lives: &'l Lives,
        take: &Take,
        answer: &mut ShareAnswer,
    ) -> Vec<Unsent<'l>> {
        let mut granting = Vec::new();
        answer.room = take.room;
        for wanted in &take.partitions {
            let live = match &lives[&wanted.at] {
                Ok(_) if answer.room.is_full() => continue,
                Ok(live) => live,
                Err(refusal) => {
                    answer.granted.push((wanted.at, Err(refusal.clone())));
                    continue;
                }
            };
            let mut unsent = Unsent {
                call: self,
                live,
                taking: Taking::new(take.holder, answer.room),
                ticket: None,
            };
            let result = self.grant(live, &mut unsent.taking).await;
            let has_records = !unsent.taking.grant.is_empty();
            answer.room = unsent.taking.room;
            match result {
                Err(refusal) if !has_records => answer.granted.push((wanted.at, Err(refusal))),
                _ if has_records || wanted.is_new => {
                    let needs_store = wanted.is_new && !mutant!(Mutant::M56)
                        || has_records && self.config.is_ordered && !mutant!(Mutant::M61);
                    unsent.ticket = needs_store.then(|| live.store());
                    granting.push(unsent);
                }
                _ => {}
            }
        }
        granting
    }

    async fn grant(&self, live: &Live, taking: &mut Taking) -> Result<(), Refusal> {
        let Self { shared, config, .. } = *self;
        let _turn = live.granting.lock().await;
        for _ in 0..READS_MAX {
            let view = live.view(shared, config)?;
            let next = live.with(shared, config, |state, now| {
                state.used_at = now.moment;
                state.window.follow_log_start(view.start);
                state.window.next_read(taking, view.end, config)
            });
            let Some((from, bytes)) = next else { break };
            let read = shared.host.read(live.at, from, bytes, config.isolation).await?;
            // The log may be another by now, if this node has followed in between.
            live.view(shared, config)?;
            let granted = live.with(shared, config, |state, now| {
                let granted = state.window.grant(&read, taking, config, now);
                if taking.has_advanced() {
                    state.promised_until = Moment::default();
                }
                granted
            });
            live.changed.notify_waiters();
            granted.map_err(|error| {
                Refusal::new(
                    error.code(),
                    format!("cannot decode the batch at offset {from}: {error}"),
                )
            })?;
        }
        Ok(())
    }

    async fn stored(&self, live: &Live, ticket: Ticket) -> Result<(), Refusal> {
        timeout_at(self.until, live.stored(ticket)).await.unwrap_or_else(|_| Err(too_slow()))
    }
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        let Call { shared, config, .. } = *self.call;
        let Grant { ranges, .. } = &self.taking.grant;
        for &Acquired { first, last, .. } in ranges {
            let withdrawal = [Ack { first, last, kind: AckKind::Withdraw }];
            // Refused only if the lock has ended meanwhile.
            let _ = self.live.with(shared, config, |state, now| {
                state.window.acknowledge(self.taking.holder, &withdrawal, config, now)
            });
            self.live.changed.notify_waiters();
        }
    }
}

fn refusal(refused: Unacknowledged) -> Refusal {
    Refusal::new(refused.code(), refused.message())
}

fn too_slow() -> Refusal {
    Refusal::new(ErrorCode::RequestTimedOut, "the group's coordinator has not answered in time")
}
