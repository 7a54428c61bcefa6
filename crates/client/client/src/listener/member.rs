//! One member of a listener's group: it moves records from its fetches to its workers, and their results to commits.
//!
//! It never waits for a worker, so it follows rebalances however long work takes. A partition with many unfinished records is held.

mod committing;
mod tasks;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use thalweg_client_core::fetches::{Fetches, Gap, Stored};
use thalweg_client_core::key_order::{Arrival, Job, KeyOrder, Order, Ticket};
use thalweg_types::{Moment, Offset, TopicPartition};
use tokio::task::JoinError;
use tokio::time::{Instant, timeout_at};

use super::ledger::LedgerClaim;
use super::running::{DRAIN, Orders};
use super::work::{Attempt, Plan, Verdict};
use super::{Ack, Form};
use crate::cluster::millis;
use crate::consumer::shared::{Event, RunningConsumer, State, sleep_until};
use crate::{Error, ErrorKind, Operation, Position, Progress, Record};
use tasks::{Report, Tasks};

/// Unfinished records of one partition, unless there are more workers. One key can hold up the others only by filling this.
const UNFINISHED_MAX: usize = 10_000;

/// The approximate memory of an unfinished record, apart from its key, value and headers.
const RECORD_BYTES: usize = 400;

/// The pause before a claim is retried. It also keeps two members from taking a partition from each other in a tight loop.
const CLAIM_PAUSE: Duration = Duration::from_secs(1);

struct Member {
    plan: Arc<Plan>,
    session: RunningConsumer,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// They outlive an assignment, because a group may take a deleted topic away before it assigns its successor.
    last_leases: BTreeMap<TopicPartition, Arc<LedgerClaim>>,
    /// The partition that got the last worker.
    turn: Option<TopicPartition>,
    last_window: u64,
    tasks: Tasks,
    revocation: Option<Revocation>,
    /// The progress at the last event, without offsets. A partition that was since lost and reassigned is thus not committed.
    progress: Progress,
    commits: FuturesUnordered<BoxFuture<'static, Result<(), Error>>>,
    uncommitted_count: usize,
    commit_due: Moment,
}

#[derive(Default)]
struct Partition {
    /// `None` until the position is known.
    window: Option<KeyOrder<Record>>,
    lease: Option<Arc<LedgerClaim>>,
    /// The window's position when its lease was given up. It is used while the ledger has no position.
    interrupted_at: Option<Offset>,
    /// With [`Order::Partition`], the ticket that a worker is running. The retry of an unacknowledged record must wait for it.
    at_work: Option<Ticket>,
    is_revoked: bool,
    is_held: bool,
    committed: Option<(Offset, String)>,
}

struct Revocation {
    number: Option<u64>,
    partitions: Vec<TopicPartition>,
    deadline: Moment,
}

pub(super) async fn run(plan: Arc<Plan>, session: RunningConsumer) {
    let mut member = Member {
        progress: session.no_progress(),
        plan,
        session,
        partitions: BTreeMap::new(),
        last_leases: BTreeMap::new(),
        turn: None,
        last_window: 0,
        tasks: Tasks::default(),
        revocation: None,
        commits: FuturesUnordered::new(),
        uncommitted_count: 0,
        commit_due: Moment::default(),
    };
    let stop_by = member.work().await;
    member.stop(stop_by).await;
}

impl Member {
    /// Runs until the listener must stop.
    async fn work(&mut self) -> Instant {
        let shared = Arc::clone(&self.session);
        let mut orders = self.plan.board.orders.subscribe();
        loop {
            let (changed, now) = (shared.changed.notified(), shared.cluster.now());
            self.receive(&mut shared.state.lock(), now);
            let is_paused = match &*orders.borrow_and_update() {
                Orders { stop_by: Some(stop_by), .. } => return *stop_by,
                orders => orders.is_paused,
            };
            let awaits_commit = self.plan.ack == Ack::Record
                && (self.uncommitted_count > 0 || !self.commits.is_empty());
            if !is_paused && !awaits_commit {
                self.dispatch(now);
            }
            self.advance_revocation(now);
            self.commit_if_due(now);
            let deadline = self.next_deadline(now);
            tokio::select! {
                ended = self.tasks.next() => self.on_ended(ended),
                Some(result) = self.commits.next() => self.on_committed(result),
                () = changed => {}
                _ = orders.changed() => {}
                () = sleep_until(&shared.cluster, deadline) => {}
            }
        }
    }

    async fn stop(mut self, stop_by: Instant) {
        // A claim may be retried indefinitely, and has no work to finish.
        self.tasks.cancel(|name| self.partitions.get(name).is_none_or(|one| one.window.is_none()));
        while self.tasks.has_any(|_| true)
            && let Ok(ended) = timeout_at(stop_by, self.tasks.next()).await
        {
            self.on_ended(ended);
        }
        let all: Vec<_> = self.partitions.keys().cloned().collect();
        let commit = self.commit(&all);
        self.forget(&all);
        match commit.await {
            // The next owner repeats what was lost, as after any rebalance.
            Err(error) if error.kind != ErrorKind::NotAssigned => self.plan.board.fail(error),
            _ => {}
        }
        self.session.stop().await;
    }

    fn next_deadline(&self, now: Moment) -> Option<Moment> {
        // Work that is already due needs no timer. It waits for a worker or a commit, whose end wakes the member.
        let retries =
            self.partitions.values().filter_map(|one| one.window.as_ref()?.next_deadline());
        let revocation = self.revocation.as_ref().map(|revocation| revocation.deadline);
        retries.chain(revocation).chain([self.commit_due]).filter(|due| *due > now).min()
    }

    // ---- From the session ----

    /// Runs under one lock, so that each record goes to the window of the assignment in which it was fetched.
    fn receive(&mut self, state: &mut State, now: Moment) {
        while let Some(event) = state.next_event().transpose() {
            match event {
                Ok(event) => self.on_event(event, now),
                Err(error) if state.has_ended() => return self.plan.board.fail(error),
                Err(error) => self.plan.board.judge(error),
            }
        }
        for (name, gap) in state.take_gaps() {
            self.on_gap(&name, gap);
        }
        self.progress.assignment = state.fetches.last_assignment();
        for (name, start) in state.fetches.take_starts() {
            self.on_start(&name, &start);
        }
        let mut records = Vec::new();
        loop {
            self.hold_full_partitions(&mut state.fetches);
            self.session.take(state, self.plan.settings.poll_records_max, &mut records);
            if records.is_empty() {
                return;
            }
            records.drain(..).for_each(|record| self.push(record, now));
        }
    }

    fn on_event(&mut self, event: Event, now: Moment) {
        match event {
            Event::Assigned(partitions) => {
                for name in partitions {
                    self.begin(name, Duration::ZERO);
                }
            }
            Event::Revoke(number, partitions) => {
                for name in &partitions {
                    self.partitions.entry(name.clone()).or_default().is_revoked = true;
                }
                let deadline = now
                    .saturating_add_ms(millis(DRAIN.min(self.plan.settings.poll_interval_max / 2)));
                self.revocation = Some(Revocation { number, partitions, deadline });
            }
            Event::Lost(partitions) => {
                self.revocation = None;
                self.forget(&partitions);
            }
        }
    }

    /// Takes up a partition from scratch. With a ledger, it is claimed after `pause`.
    fn begin(&mut self, name: TopicPartition, mut pause: Duration) {
        let partition = self.partitions.entry(name.clone()).or_default();
        (partition.window, partition.lease) = (None, None);
        let Form::InLedger(books) = &self.plan.form else { return };
        let (books, group) = (Arc::clone(books), self.plan.group.clone());
        let (cluster, before) =
            (self.session.cluster.clone(), self.last_leases.get(&name).cloned());
        self.tasks.spawn(name.clone(), false, async move {
            loop {
                tokio::time::sleep(std::mem::replace(&mut pause, CLAIM_PAUSE)).await;
                match books.lease(&cluster, &group, &name, before.as_deref()).await {
                    Ok(lease) => return Report::Claimed(lease),
                    Err(error) => tracing::warn!(partition = %name, %error, "cannot claim the partition in the ledger, trying again"),
                }
            }
        });
    }

    fn forget(&mut self, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|name| _ = self.partitions.remove(name));
        let cancelled = self.tasks.cancel(|name| !self.partitions.contains_key(name));
        self.plan.board.count(|figures| figures.cancelled += cancelled as u64);
    }

    fn on_gap(&mut self, name: &TopicPartition, gap: Gap) {
        self.plan.board.count(|figures| figures.gaps += 1);
        // The window's offsets are those of the deleted topic. The next start brings another window, with a ledger after another claim.
        if gap == Gap::CreatedAgain
            && let Some(partition) = self.partitions.get_mut(name)
        {
            (partition.at_work, partition.interrupted_at) = (None, Some(Offset::ZERO));
            self.tasks.cancel(|other| other == name);
            self.begin(name.clone(), Duration::ZERO);
        }
    }

    fn on_start(&mut self, name: &TopicPartition, start: &Stored) {
        let Some(partition) = self.partitions.get_mut(name) else { return };
        let is_unclaimed = matches!(self.plan.form, Form::InLedger(_)) && partition.lease.is_none();
        // A jump ahead only leaves a gap. After a jump back, the same offsets may refer to different records.
        if is_unclaimed
            || partition.window.as_ref().is_some_and(|window| window.end() <= start.cursor.offset)
        {
            return;
        }
        self.last_window += 1;
        partition.at_work = None;
        partition.window = Some(KeyOrder::new(
            self.plan.order,
            self.last_window,
            start.cursor.offset,
            &start.metadata,
        ));
        self.tasks.cancel(|other| other == name);
    }

    fn hold_full_partitions(&mut self, fetches: &mut Fetches) {
        let bytes_max = self.plan.settings.memory_bytes / self.partitions.len().max(1);
        let count_max = match self.plan.order {
            Order::Partition if !matches!(self.plan.form, Form::Manual) => {
                self.plan.settings.poll_records_max
            }
            _ => UNFINISHED_MAX.max(2 * self.plan.workers),
        };
        for (name, partition) in &mut self.partitions {
            if let Some((window, handed)) = partition.window.as_mut().zip(fetches.handed(name)) {
                window.skip_to(handed.offset);
            }
            let has_room = |window: &KeyOrder<Record>| {
                window.unfinished_count() < count_max && window.unfinished_bytes() <= bytes_max
            };
            let is_held = partition.is_revoked || !partition.window.as_ref().is_some_and(has_room);
            if std::mem::replace(&mut partition.is_held, is_held) != is_held {
                fetches.set_held(name, is_held);
                self.session.wake_fetching.notify_one();
            }
        }
    }

    fn push(&mut self, record: Record, now: Moment) {
        let Some(window) =
            self.partitions.get_mut(&record.partition).and_then(|one| one.window.as_mut())
        else {
            return;
        };
        let delay =
            self.plan.forwarder.as_ref().and_then(|forwarder| forwarder.remaining_delay(&record));
        // The record may wait for long, and a slice would keep its whole response in memory without being counted.
        let record = record.detach();
        let (key, size_bytes) = (record.key.clone(), RECORD_BYTES + record.size_bytes());
        let due = delay.map(|delay| now.saturating_add_ms(millis(delay)));
        window
            .push(&Arrival { offset: record.offset, key: key.as_deref(), size_bytes, due }, record);
    }

    // ---- Workers ----

    /// Partitions take turns for free workers.
    fn dispatch(&mut self, now: Moment) {
        let records_max = if matches!(self.plan.form, Form::Batches) {
            self.plan.settings.poll_records_max
        } else {
            1
        };
        let mut idle_count = 0;
        while self.tasks.busy_count() < self.plan.workers && idle_count < self.partitions.len() {
            let after = self.turn.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            let Some((name, partition)) =
                self.partitions.range_mut((after, Bound::Unbounded)).next()
            else {
                self.turn = None;
                continue;
            };
            self.turn = Some(name.clone());
            let may_start = !partition.is_revoked
                && partition.at_work.is_none()
                && !self.tasks.is_cancelling(name);
            let window = partition.window.as_mut().filter(|_| may_start);
            let jobs = window.map(|window| window.start(records_max, now)).unwrap_or_default();
            let Some(&Job { ticket, failures, .. }) = jobs.first() else {
                idle_count += 1;
                continue;
            };
            idle_count = 0;
            partition.at_work = (self.plan.order == Order::Partition).then_some(ticket);
            let (tickets, records) = jobs.into_iter().map(|job| (job.ticket, job.item)).unzip();
            let (plan, attempt) = (
                Arc::clone(&self.plan),
                Attempt { records, failures, lease: partition.lease.clone() },
            );
            self.tasks.spawn(name.clone(), true, async move {
                Report::Worked(tickets, plan.attempt(attempt).await)
            });
        }
    }

    fn on_ended(&mut self, first: Option<(TopicPartition, Result<Report, JoinError>)>) {
        let mut next = first;
        while let Some((name, report)) = next {
            match report {
                Ok(Report::Worked(tickets, verdict)) => self.on_verdict(name, tickets, verdict),
                Ok(Report::Claimed(lease)) => self.on_claimed(&name, lease),
                Err(panic) => {
                    let error =
                        Error::new(Operation::Work, ErrorKind::Work, "the ledger has panicked");
                    self.plan.board.fail(error.caused_by(panic).at(name));
                }
            }
            next = self.tasks.try_next();
        }
    }

    fn on_claimed(&mut self, name: &TopicPartition, lease: Arc<LedgerClaim>) {
        let Some(partition) = self.partitions.get_mut(name) else { return };
        let next = lease.next().or(partition.interrupted_at);
        self.session
            .state
            .lock()
            .fetches
            .seek(name, next.map_or(Position::Committed, Position::Offset));
        self.session.wake_fetching.notify_one();
        self.last_leases.insert(name.clone(), Arc::clone(&lease));
        partition.lease = Some(lease);
    }

    fn on_verdict(&mut self, name: TopicPartition, tickets: Vec<Ticket>, verdict: Verdict) {
        let now = self.session.cluster.now();
        let Some(partition) = self.partitions.get_mut(&name) else { return };
        partition.at_work.take_if(|ticket| tickets.first() == Some(&*ticket));
        let Some(window) = &mut partition.window else { return };
        let (delay, failures) = match verdict {
            Verdict::Retry(delay, failures) => (delay, failures),
            Verdict::Split | Verdict::Release => (Duration::ZERO, 0),
            Verdict::Finished => {
                let count = tickets.into_iter().filter(|ticket| window.finish(*ticket)).count();
                self.uncommitted_count += count;
                return self.plan.board.count(|figures| figures.finished += count as u64);
            }
            Verdict::Unacknowledged(attempt, acknowledged) => {
                tickets.iter().for_each(|ticket| window.pass(*ticket));
                let plan = Arc::clone(&self.plan);
                return self.tasks.spawn(name, false, async move {
                    Report::Worked(tickets, plan.await_acknowledgment(attempt, acknowledged).await)
                });
            }
            Verdict::Fenced => {
                // Neither ledger nor group may have a position yet, and a second reset to the end would skip records.
                partition.interrupted_at = Some(window.committable().0);
                let commit = self.commit(&[]);
                self.commits.push(Box::pin(commit));
                return self.begin(name, CLAIM_PAUSE);
            }
            Verdict::GivenUp(error) | Verdict::Stuck(error) => return self.plan.board.fail(error),
        };
        for ticket in tickets {
            window.retry(ticket, failures, now.saturating_add_ms(millis(delay)));
        }
    }
}
