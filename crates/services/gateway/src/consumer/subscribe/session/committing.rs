//! When a session commits, and what waits for that: the client's requests, partitions that start at a log's end, and revocations.
//!
//! The session's loop goes on while a commit is under way. Nothing else waits for it.

use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use tokio::time::{Instant, sleep, timeout};

use super::{NOTICES_MAX, SubscribeSession, Told, refs};
use crate::consumer::subscribe::commits::{Commit, Results, passes_soon};
use crate::drain::LAST_COMMIT_WAIT_MAX;
use crate::groups::offsets::TopicIds;

/// Pause before a failed commit is retried, if reading or a hand-over waits for it.
const COMMIT_PAUSE: Duration = Duration::from_millis(250);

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
        if let Some(revocation) = self.revocation.as_mut().filter(|it| !it.is_committing)
            && (now >= revocation.until || self.slots.can_give_up())
        {
            (revocation.is_committing, revocation.until) = (true, now + LAST_COMMIT_WAIT_MAX);
            self.commit_at = now;
        }
        // A client that asks faster than it reads gets its answers together.
        let is_asked = self.asked_count > 0 && self.notices.len() < NOTICES_MAX / 2;
        self.commit.is_none() && (now >= self.commit_at || is_asked)
    }

    /// Begins to commit the acknowledged offsets.
    pub(super) fn begin_commit(&mut self) {
        self.commit_at = Instant::now() + self.shared.ticks.stretch(self.options.commit_interval);
        self.slots.note_stuck();
        let revocation = self.revocation.as_ref().filter(|it| it.is_committing);
        self.commit = Some(Commit {
            asked_count: std::mem::take(&mut self.asked_count),
            revocation: revocation.map(|revocation| revocation.number),
            ..self.new_commit()
        });
    }

    /// After a transient error, the next commit retries.
    pub(super) fn end_commit(&mut self, results: Result<Results, Error>) -> Result<(), Error> {
        let Some(commit) = self.commit.take() else { return Ok(()) };
        let (results, now) = (results?, Instant::now());
        let is_worth_retrying = is_worth_retrying(&results);
        self.must_steer |= self.slots.is_held_up();
        let partitions = commit.settle(&mut self.slots, results);
        if commit.asked_count > 0 || !partitions.is_empty() {
            let told = Told::Committed(proto::SubscribeCommitted { partitions });
            self.tell_times(told, commit.asked_count.max(1))?;
        }
        self.tell_untold(|name| commit.positions.contains_key(name))?;
        // No later commit can make up for the last one of a revoked partition, so that is retried for a while.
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

    /// Commits before the member leaves. It retries until its caller gives up.
    pub(in crate::consumer::subscribe) async fn commit_last(&mut self) -> Result<(), Error> {
        self.reader.steer(|_| None);
        if let Some(mut earlier) = self.commit.take()
            && let Ok(Ok(results)) = timeout(EARLIER_COMMIT_WAIT_MAX, &mut earlier.results).await
        {
            earlier.settle(&mut self.slots, results);
        }
        loop {
            let mut commit = self.new_commit();
            let results = (&mut commit.results).await?;
            if !is_worth_retrying(&results) {
                return Ok(());
            }
            commit.settle(&mut self.slots, results);
            sleep(COMMIT_PAUSE).await;
        }
    }

    fn new_commit(&self) -> Commit {
        // With transactions, a commit of ours could overwrite a later offset that one has committed.
        let mut positions = if self.options.transactional_commits {
            self.slots.held_up()
        } else {
            self.slots.to_commit()
        };
        let (image, mut ids) = (self.shared.feed.image(), TopicIds::default());
        positions.retain(|name, position| {
            let Some((id, track)) =
                self.track(name).and_then(|track| Some((track.topic_id?, track)))
            else {
                return false;
            };
            position.leader_epoch = track.position.epoch.0;
            // The offsets of a deleted topic are gone with it.
            let is_current = image.topic(&name.0).is_some_and(|topic| topic.id == id);
            ids.0.extend(is_current.then(|| (name.0.clone(), id)));
            is_current
        });
        let member = self.membership.member.borrow().clone();
        Commit::begin(Arc::clone(&self.shared), Arc::clone(&self.options), member, (positions, ids))
    }

    /// Releases the partitions that are being revoked.
    fn give_up(&mut self, number: u64) -> Result<(), Error> {
        let names = self.slots.remove(false);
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
