//! What a consumer's task shares with its user: the cores under one lock, and who must wake after a change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client_core::fetches::{Cursor, Failure, Fetches, Gap, Position};
use thalweg_client_core::membership::{Change, Membership, Terms};
use thalweg_types::{ErrorCode, GroupId, MemberId, Moment, TopicName, TopicPartition};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::coordinator::new_member_id;
use super::settings::ConsumerSettings;
use super::{commits, fetching, group};
use crate::cluster::{Cluster, Tracked};
use crate::progress::Commit;
use crate::{Error, ErrorKind, Operation, Progress, Record};

/// How long the task goes on after it was told to stop: once to end its commits, and once to leave the group.
const FAREWELL: Duration = Duration::from_secs(5);

/// A running consumer. Dropping it stops the task, which then leaves the group.
#[derive(derive_more::Deref)]
pub(crate) struct RunningConsumer {
    #[deref]
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

pub(crate) enum Source {
    Partitions(Vec<(TopicPartition, Position)>),
    Group {
        terms: Box<Terms>,
        /// Whether `max.poll.interval.ms` and auto commit apply.
        is_polled: bool,
        /// Topics that are read from their start if nothing is committed, whatever `auto.offset.reset` says.
        from_start: BTreeSet<TopicName>,
    },
}

pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) settings: ConsumerSettings,
    pub(crate) group: Option<GroupId>,
    pub(super) is_member: bool,
    pub(super) is_polled: bool,
    from_start: BTreeSet<TopicName>,
    pub(crate) state: Mutex<State>,
    /// Wakes everybody who waits for records, events, positions or the end of the membership.
    pub(crate) changed: Notify,
    pub(crate) wake_fetching: Notify,
    pub(super) wake_group: Notify,
    pub(super) wake_commits: Notify,
    stop: Notify,
}

pub(crate) struct State {
    pub(crate) fetches: Fetches,
    pub(super) membership: Option<Membership>,
    /// The member id and epoch as of the last change.
    pub(super) identity: Option<(MemberId, i32)>,
    events: VecDeque<Event>,
    pub(super) commits: commits::Queue,
    /// What was handed out when the partitions were lost. It stays the progress until the next poll, so that committing it fails.
    lost: Option<Progress>,
    /// Reported once.
    pub(super) trouble: Option<Error>,
    /// Reported for ever.
    pub(super) end: Option<Error>,
    /// Since when records or events have waited for a poll.
    pub(super) waiting_since: Option<Moment>,
    /// It left the group because nobody polled.
    pub(super) is_absent: bool,
    tracked: BTreeMap<TopicName, Tracked>,
}

/// A change of the partitions that the user has not seen yet.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    Assigned(Vec<TopicPartition>),
    /// With the number to release them by. Without one, the consumer is closing.
    Revoke(Option<u64>, Vec<TopicPartition>),
    Lost(Vec<TopicPartition>),
}

// ---- Session ----

impl RunningConsumer {
    pub(crate) fn start(
        cluster: Cluster,
        settings: ConsumerSettings,
        group: Option<GroupId>,
        source: Source,
    ) -> Self {
        let (membership, is_polled, from_start, partitions) = match source {
            Source::Partitions(partitions) => (None, true, BTreeSet::new(), partitions),
            Source::Group { terms, is_polled, from_start } => {
                (Some(Membership::new(*terms, new_member_id())), is_polled, from_start, Vec::new())
            }
        };
        let is_member = membership.is_some();
        let state = State {
            fetches: Fetches::new(settings.fetching(cluster.settings())),
            membership,
            identity: None,
            events: VecDeque::new(),
            commits: commits::Queue::default(),
            lost: None,
            trouble: None,
            end: None,
            waiting_since: None,
            is_absent: false,
            tracked: BTreeMap::new(),
        };
        let shared = Arc::new(Shared {
            cluster,
            settings,
            group,
            is_member,
            is_polled,
            from_start,
            state: Mutex::new(state),
            changed: Notify::new(),
            wake_fetching: Notify::new(),
            wake_group: Notify::new(),
            wake_commits: Notify::new(),
            stop: Notify::new(),
        });
        shared.assign(&mut shared.state.lock(), partitions);
        Self { task: tokio::spawn(Arc::clone(&shared).run()), shared }
    }

    /// Waits until the queued commits have ended and the group is left.
    pub(crate) async fn stop(&mut self) {
        self.shared.stop.notify_one();
        // The task fails only by a panic, which has been printed.
        let _ = (&mut self.task).await;
    }
}

impl Drop for RunningConsumer {
    fn drop(&mut self) {
        self.shared.stop.notify_one();
    }
}

// ---- Shared ----

impl Shared {
    async fn run(self: Arc<Self>) {
        let working = async {
            tokio::join!(
                Box::pin(fetching::run(&self)),
                Box::pin(group::run(&self)),
                Box::pin(commits::run(&self)),
                commits::run_auto(&self),
                group::watch_polls(&self),
            )
        };
        let farewell = async {
            self.stop.notified().await;
            // If either takes too long, the coordinator misses the member when its session ends.
            let _ = tokio::time::timeout(FAREWELL, self.commit(self.no_progress())).await;
            self.with_membership(Membership::leave);
            let has_left = |state: &State| {
                state.membership.as_ref().is_none_or(Membership::is_outside).then_some(())
            };
            let _ = tokio::time::timeout(FAREWELL, self.wait_for(has_left)).await;
        };
        tokio::select! {
            _ = working => {}
            () = farewell => {}
        }
        let mut state = self.state.lock();
        state.end.get_or_insert_with(|| closed(Operation::Fetch));
        state.commits.close();
        self.changed.notify_waiters();
    }

    /// One step of a poll: the next event, or else a failure, or else records. The gaps before them go into `gaps`.
    pub(super) fn poll(
        &self,
        records_max: usize,
        into: &mut Vec<Record>,
        gaps: &mut Vec<(TopicPartition, Gap)>,
    ) -> Result<Option<Event>, Error> {
        let mut state = self.state.lock();
        *gaps = state.take_gaps();
        state.fetches.begin_poll();
        (state.lost, state.waiting_since) = (None, None);
        if std::mem::take(&mut state.is_absent)
            && let Some(membership) = &mut state.membership
        {
            membership.rejoin();
            self.wake_group.notify_one();
        }
        let event = state.next_event()?;
        if event.is_none() {
            self.take(&mut state, records_max, into);
        }
        // Taking may have met a corrupt batch.
        if event.is_none() && into.is_empty() { state.next_event() } else { Ok(event) }
    }

    pub(crate) fn take(&self, state: &mut State, records_max: usize, into: &mut Vec<Record>) {
        let has_room = state.fetches.take(
            records_max,
            self.cluster.now(),
            |partition, header, buffer, record| {
                into.push(Record::sliced(partition.clone(), header, buffer, record));
            },
        );
        if has_room {
            self.wake_fetching.notify_one();
        }
    }

    /// For closing: the events that are left, then the revocation of all partitions.
    pub(super) fn last_event(&self) -> Option<Event> {
        let mut state = self.state.lock();
        state.fetches.begin_poll();
        state.lost = None;
        state.events.pop_front().or_else(|| {
            let partitions: Vec<_> = state.fetches.assigned().cloned().collect();
            (!partitions.is_empty()).then_some(Event::Revoke(None, partitions))
        })
    }

    /// Gives up the partitions of an [`Event::Revoke`], unless they were lost meanwhile.
    pub(crate) fn release(&self, revocation: Option<u64>, partitions: &[TopicPartition]) {
        let mut state = self.state.lock();
        let is_current = match (&mut state.membership, revocation) {
            (Some(membership), Some(revocation)) => membership.released(revocation),
            _ => true,
        };
        if is_current {
            state.unassign(partitions);
            self.wake_group.notify_one();
            // Their batches may have been what kept the other partitions from being fetched.
            self.wake_fetching.notify_one();
        }
    }

    pub(super) fn with_membership(&self, change: impl FnOnce(&mut Membership)) {
        let mut state = self.state.lock();
        state.membership.as_mut().map(change);
        self.follow_membership(&mut state);
        self.wake_group.notify_one();
        self.changed.notify_waiters();
    }

    pub(super) fn follow_membership(&self, state: &mut State) {
        while let Some(change) = state.membership.as_mut().and_then(Membership::poll_change) {
            match change {
                Change::Assigned(partitions) => {
                    self.assign(
                        state,
                        partitions.iter().map(|one| (one.clone(), Position::Committed)),
                    );
                    state.events.push_back(Event::Assigned(partitions));
                }
                Change::Revoke(number, partitions) => {
                    state.events.push_back(Event::Revoke(Some(number), partitions))
                }
                Change::Lost(partitions) => {
                    state.lost = Some(self.progress(state));
                    state.unassign(&partitions);
                    state.events.retain(|event| !matches!(event, Event::Revoke(..)));
                    state.events.push_back(Event::Lost(partitions));
                }
                Change::Failed(code, message) => {
                    let advice = "the cluster has only the classic group protocol";
                    let advice = (code == ErrorCode::UnsupportedVersion).then_some(advice);
                    let refusal =
                        Error::check(Operation::Group, code.code(), message.as_deref().or(advice))
                            .err();
                    state.end = state.end.take().or(refusal);
                }
            }
            self.changed.notify_waiters();
        }
        let identity = state.membership.as_ref().and_then(Membership::identity);
        state.identity = identity.map(|(id, epoch)| (id.clone(), epoch));
    }

    fn assign(
        &self,
        state: &mut State,
        partitions: impl IntoIterator<Item = (TopicPartition, Position)>,
    ) {
        for (partition, start) in partitions {
            let topic = &partition.topic;
            state.tracked.entry(topic.clone()).or_insert_with(|| self.cluster.track(topic, false));
            let earliest = self.from_start.contains(topic).then_some(Position::Earliest);
            state.fetches.assign(
                partition,
                start,
                earliest.or_else(|| self.settings.reset_position()),
            );
        }
        fetching::follow_leaders(self, state);
        self.wake_fetching.notify_one();
    }

    pub(super) async fn wait_for<T>(&self, look: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = look(&self.state.lock()) {
                return found;
            }
            changed.await;
        }
    }

    /// Has the next poll return an error that no retry will mend.
    pub(super) fn report(&self, error: Error) {
        if error.retriable {
            return tracing::debug!(%error, "retrying");
        }
        self.state.lock().trouble = Some(error);
        self.changed.notify_waiters();
    }

    pub(super) fn commits_itself(&self) -> bool {
        self.is_polled && self.settings.auto_commit && self.group.is_some()
    }

    /// Behind all records that were handed out.
    pub(super) fn progress(&self, state: &State) -> Progress {
        state.lost.clone().unwrap_or_else(|| self.progress_at(state, Fetches::handed))
    }

    pub(super) fn progress_at(
        &self,
        state: &State,
        position: impl Fn(&Fetches, &TopicPartition) -> Option<Cursor>,
    ) -> Progress {
        let commit = |partition: &TopicPartition| {
            let Cursor { offset, epoch } = position(&state.fetches, partition)?;
            Some((
                partition.clone(),
                Commit { offset, leader_epoch: epoch, metadata: String::new() },
            ))
        };
        let topic_id = |partition: &TopicPartition| {
            Some((partition.topic.clone(), state.fetches.topic_id(partition)?))
        };
        let (member_id, generation) =
            state.identity.clone().unwrap_or_else(|| (MemberId::default(), -1));
        Progress {
            group: self.group.clone().unwrap_or_default(),
            member_id,
            generation,
            instance_id: self
                .settings
                .instance_id
                .as_deref()
                .filter(|_| self.is_member)
                .map(Into::into),
            assignment: state.fetches.last_assignment(),
            topic_ids: state.fetches.assigned().filter_map(topic_id).collect(),
            offsets: state.fetches.assigned().filter_map(commit).collect(),
        }
    }

    pub(crate) fn no_progress(&self) -> Progress {
        self.progress_at(&self.state.lock(), |_, _| None)
    }
}

// ---- State ----

impl State {
    /// Events come before failures, and both before records.
    pub(crate) fn next_event(&mut self) -> Result<Option<Event>, Error> {
        if let Some(event) = self.events.pop_front() {
            return Ok(Some(event));
        }
        let failure = || {
            self.fetches.take_failure().map(|(partition, failure)| explain(failure).at(partition))
        };
        self.end.clone().or_else(|| self.trouble.take()).or_else(failure).map_or(Ok(None), Err)
    }

    /// Also logs them.
    pub(crate) fn take_gaps(&mut self) -> Vec<(TopicPartition, Gap)> {
        let gaps = self.fetches.take_gaps();
        gaps.iter().for_each(|(partition, gap)| tracing::warn!(%partition, "{gap}"));
        gaps
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    pub(super) fn has_news(&self) -> bool {
        !self.events.is_empty() || self.fetches.has_news()
    }

    fn unassign(&mut self, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| self.fetches.unassign(partition));
        let topics: BTreeSet<_> =
            self.fetches.assigned().map(|partition| &partition.topic).collect();
        self.tracked.retain(|topic, _| topics.contains(topic));
    }
}

fn explain(failure: Failure) -> Error {
    let (kind, code) = match failure {
        Failure::Refused(code) => return Error::refused(Operation::Fetch, code),
        Failure::NoOffset => (ErrorKind::NoPosition, None),
        Failure::OutOfRange(_) | Failure::Truncated { .. } => {
            (ErrorKind::NoPosition, Some(ErrorCode::OffsetOutOfRange))
        }
        Failure::Corrupt { .. } | Failure::Unrepaired(_) => {
            (ErrorKind::Protocol, Some(ErrorCode::CorruptMessage))
        }
    };
    let mut error = Error::new(Operation::Fetch, kind, failure.to_string());
    error.code = code;
    error
}

pub(super) fn closed(operation: Operation) -> Error {
    Error::new(operation, ErrorKind::Closed, "the consumer is closed")
}

/// Sleeps until a core's deadline, or for ever.
pub(crate) async fn sleep_until(cluster: &Cluster, deadline: Option<Moment>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(cluster.instant(deadline)).await,
        None => std::future::pending().await,
    }
}
