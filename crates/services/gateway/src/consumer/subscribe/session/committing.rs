//! When a session commits, and what waits for that: the client's requests, partitions that start at a log's end, and revocations.
//!
//! The session's loop goes on while a commit is under way. Nothing else waits for it.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_rpc::Setback::Rebalance;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::{NOTICES_MAX, SubscribeSession, Told, refs};
use crate::consumer::subscribe::commits::{Commit, Ended, Results, passes_soon};
use crate::consumer::subscribe::finishes::Finishes;
use crate::convert::Name;
use crate::drain::LAST_COMMIT_WAIT_MAX;
use crate::groups::offsets::TopicIds;

/// Pause before a failed commit is retried, if reading or a hand-over waits for it.
pub(super) const COMMIT_PAUSE: Duration = Duration::from_millis(250);

/// A stream's last commit waits so long for an earlier one, which may be stuck at a coordinator that has been replaced.
const EARLIER_COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Waits first for the client's acknowledgements, and then for their commit.
pub(super) struct Revocation {
    number: u64,
    is_committing: bool,
    /// The end of the present wait.
    until: Instant,
}

impl Revocation {
    pub(super) fn new(number: u64, wait: Duration) -> Self {
        Self { number, is_committing: false, until: Instant::now() + wait }
    }

    pub(super) fn acknowledgements_until(&self) -> Option<Instant> {
        (!self.is_committing).then_some(self.until)
    }
}

impl SubscribeSession {
    pub(super) fn is_commit_due(&mut self, now: Instant) -> bool {
        let (slots, finishing) = (&self.slots, self.finishing.as_ref());
        let has_writes = || finishing.is_some_and(|it| it.finishes.has(|it| slots.is_revoking(it)));
        if let Some(revocation) = self.revocation.as_mut().filter(|it| !it.is_committing)
            && (now >= revocation.until || slots.can_give_up() && !has_writes())
        {
            (revocation.is_committing, revocation.until) = (true, now + LAST_COMMIT_WAIT_MAX);
            self.commit_at = now;
        }
        // A client that asks faster than it reads gets its answers together.
        let is_asked = self.asked_count > 0 && self.notices.len() < NOTICES_MAX / 2;
        self.commit.is_none() && (now >= self.next_commit_at() || is_asked)
    }

    pub(super) fn next_commit_at(&self) -> Instant {
        let transaction_at = self.finishing.as_ref().and_then(|it| it.due_at);
        transaction_at.map_or(self.commit_at, |at| at.min(self.commit_at))
    }

    /// Begins to commit the acknowledged offsets.
    pub(super) fn begin_commit(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if now >= self.commit_at || self.asked_count > 0 {
            self.commit_at = now + self.shared.ticks.stretch(self.options.commit_interval);
            self.slots.note_stuck();
        }
        let revocation = self.revocation.as_ref().filter(|it| it.is_committing).map(|it| it.number);
        let asked_count = std::mem::take(&mut self.asked_count);
        self.commit = Some(Commit { asked_count, revocation, ..self.new_commit()? });
        Ok(())
    }

    /// After a transient error, the next commit retries.
    pub(super) fn end_commit(&mut self, ended: Result<Ended, Error>) -> Result<(), Error> {
        let Some(commit) = self.commit.take() else { return Ok(()) };
        let (ended, now) = (ended?, Instant::now());
        self.end_transaction(&commit, &ended)?;
        let Ended::Answered(results) = ended else {
            self.asked_count += commit.asked_count;
            return Ok(());
        };
        let is_worth_retrying = is_worth_retrying(&results);
        if results.values().any(|it| it.as_ref().is_err_and(|it| it.is_setback(&[Rebalance]))) {
            // The group may have been reset, and then the member should soon stop reading here.
            self.holding.want_heartbeat();
        }
        self.must_steer |= self.slots.is_held_up();
        let partitions = commit.settle(&mut self.slots, results);
        self.tell_committed(partitions, commit.asked_count)?;
        self.tell_untold(|name| commit.positions.contains_key(name))?;
        // No later commit can make up for the last one of a revoked partition, so that is retried
        // for a while.
        let revocation = self.revocation.as_ref().filter(|it| Some(it.number) == commit.revocation);
        let is_retried = revocation.is_some_and(|it| is_worth_retrying && now < it.until);
        if let Some(number) = revocation.filter(|_| !is_retried).map(|it| it.number) {
            self.give_up(number)?;
        }
        if is_retried || self.slots.is_held_up() {
            self.commit_at = self.commit_at.min(now + COMMIT_PAUSE);
        }
        Ok(())
    }

    /// A client that is busy with its records gets only the newest offset of its writes.
    fn tell_committed(
        &mut self,
        mut partitions: Vec<proto::CommittedPartition>,
        asked_count: usize,
    ) -> Result<(), Error> {
        match self.notices.back_mut() {
            _ if asked_count == 0 && partitions.is_empty() => Ok(()),
            Some((Told::Committed(earlier), _)) if asked_count == 0 && self.finishing.is_some() => {
                let later: HashSet<_> =
                    partitions.iter().map(|it| (&it.topic, it.partition)).collect();
                earlier.partitions.retain(|it| !later.contains(&(&it.topic, it.partition)));
                earlier.partitions.append(&mut partitions);
                Ok(())
            }
            _ => {
                let told = Told::Committed(proto::SubscribeCommitted { partitions });
                self.tell_times(told, asked_count.max(1))
            }
        }
    }

    /// Commits before the member leaves. Fails only if writes are left that could have been stored.
    /// `is_abandoned`: the client has ended the stream, and not the gateway.
    pub(in crate::consumer::subscribe) async fn commit_last(
        &mut self,
        is_abandoned: bool,
    ) -> Result<(), Error> {
        self.reader.steer(|_| None);
        if is_abandoned {
            self.slots.note_abandoned(self.held_count());
        }
        let committed = timeout(LAST_COMMIT_WAIT_MAX, self.commit_until_done()).await;
        let error = match committed {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => Error::timed_out(LAST_COMMIT_WAIT_MAX),
        };
        tracing::debug!(group = self.options.group, %error, "subscriber's final offset commit failed");
        self.finishes().map_or(Ok(()), |_| Err(error))
    }

    async fn commit_until_done(&mut self) -> Result<(), Error> {
        let mut earlier = self.commit.take();
        loop {
            let is_earlier = earlier.is_some();
            let mut commit = earlier.take().map_or_else(|| self.new_commit(), Ok)?;
            let ended = if is_earlier && commit.finishes.is_empty() {
                let Ok(Ok(ended)) = timeout(EARLIER_COMMIT_WAIT_MAX, &mut commit.ended).await
                else {
                    continue;
                };
                ended
            } else {
                (&mut commit.ended).await?
            };
            self.end_transaction(&commit, &ended)?;
            let Ended::Answered(results) = ended else { continue };
            let error = results.values().find_map(|it| it.clone().err());
            let is_worth_retrying = is_worth_retrying(&results);
            commit.settle(&mut self.slots, results);
            match error {
                _ if is_earlier => {}
                Some(_) if is_worth_retrying => sleep(COMMIT_PAUSE).await,
                Some(error) => return Err(error),
                None if commit.finishes.is_empty() => return Ok(()),
                None => {}
            }
        }
    }

    fn new_commit(&mut self) -> Result<Commit, Error> {
        if self.finishing.as_ref().is_some_and(|it| it.is_in_doubt) {
            return Err(Error::from(ErrorCode::BrokerNotAvailable).outcome_unknown());
        }
        let image = self.shared.feed.image();
        // The offsets of a deleted topic are gone with it.
        let current = |session: &Self, name: &Name| {
            let track = session.track(name)?;
            let id =
                track.topic_id.filter(|id| image.topic(&name.0).is_some_and(|it| it.id == *id));
            Some((id?, track.position.epoch))
        };
        let written = self.finishes().into_iter().flat_map(Finishes::partitions);
        let gone: HashSet<_> = written.filter(|it| current(self, it).is_none()).cloned().collect();
        if !gone.is_empty() {
            self.abandon_finishes(|name| gone.contains(name))?;
        }
        // With the client's transactions, a commit of ours could overwrite a later offset.
        let mut positions = if self.options.transactional_commits {
            self.slots.held_up()
        } else {
            self.slots.to_commit()
        };
        let (finishes, mut ids) = (self.cut_finishes(&mut positions), TopicIds::default());
        positions.retain(|name, position| {
            let Some((id, epoch)) = current(self, name) else { return false };
            position.leader_epoch = epoch.0;
            ids.0.insert(name.0.clone(), id);
            true
        });
        let member = self.membership.member.borrow().clone();
        let Some(finishing) = self.finishing.as_mut().filter(|_| !finishes.is_empty()) else {
            let (shared, options) = (Arc::clone(&self.shared), Arc::clone(&self.options));
            return Ok(Commit::begin(shared, options, member, (positions, ids)));
        };
        finishing.is_in_doubt = true;
        let (producer, room) = (Arc::clone(&finishing.producer), self.room.clone());
        Ok(Commit::begin_transaction(producer, room, member, positions, finishes))
    }

    /// Releases the partitions that are being revoked.
    fn give_up(&mut self, number: u64) -> Result<(), Error> {
        let names = self.slots.revoking();
        self.abandon_finishes(|name| names.binary_search(name).is_ok())?;
        self.slots.remove(false);
        self.revocation = None;
        self.drop_partitions(|name| names.binary_search(name).is_ok());
        // The send fails only if the membership has ended, which the driver reports separately.
        let _ = self.membership.given_up.send(number);
        self.tell(Told::Gone(proto::PartitionsGone { partitions: refs(names) }))
    }
}

fn is_worth_retrying(results: &Results) -> bool {
    results.values().any(|result| result.as_ref().is_err_and(passes_soon))
}
