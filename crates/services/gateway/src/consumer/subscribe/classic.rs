//! A member of a group of the classic protocol: joins, takes or makes the assignment, beats until it has to join again.
//!
//! ```text
//!          ┌── eager: everything is given up ──┐
//!          ▼                                   │
//!   JoinGroup ─► leader: assigns ─► SyncGroup ─► given up what is too much ─► taken what is new ─► heartbeats
//!      ▲                                              │ cooperative: at once again                  │
//!      └──────────────────────────────────────────────┴──── somebody joins, leaves, topics change ──┘
//! ```
//!
//! Eager members give up everything before they join. Cooperative ones, who offer `cooperative-sticky` alone, go on reading and say what they
//! have; what they have to give up is told them by what is missing in their assignment. While something is being given up, heartbeats go on.

mod calls;
mod leading;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::classic::Assignor;
use thalweg_client_core::embedded::{Memory, decode_assignment};
use thalweg_group_core::Pattern;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{ErrorCode, GenerationId, TopicName};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::membership::{Change, FAILURE_PAUSE, JOINS, Joining, is_passing};
use crate::groups::offsets::{Member, Name};
use crate::shared::Shared;
use calls::{Joined, Refusal};
use leading::Leading;

/// Heartbeats within one session timeout: one that is lost, or late, costs nothing.
const HEARTBEATS_PER_SESSION: u32 = 15;

/// Pause before it joins anew because others do: nobody is asked without end.
const JOIN_PAUSE: Duration = Duration::from_millis(20);

/// What is agreed with the coordinator.
#[derive(Debug, Clone)]
pub(super) struct Terms {
    /// At least one, the preferred one first.
    pub(super) assignors: Vec<Assignor>,
    pub(super) session_timeout: Duration,
    pub(super) pattern: Option<Pattern>,
}

/// The membership's ends of its ways to the delivery.
pub(super) struct Ends {
    pub(super) member: watch::Sender<Member>,
    pub(super) changes: mpsc::Sender<Change>,
    pub(super) given_up: mpsc::Receiver<u64>,
}

pub(super) struct Heart {
    shared: Arc<Shared>,
    joining: Joining,
    terms: Terms,
    ends: Ends,
    /// What is being read.
    owned: BTreeSet<Name>,
    /// Assigned, but of topics that are not known here yet.
    awaited: BTreeSet<Name>,
    /// What was assigned last, and when: for the assignors.
    memory: Memory,
    /// The topics that were named when it last joined.
    said_topics: Vec<TopicName>,
    /// While it leads.
    leading: Option<Leading>,
    last_revocation: u64,
}

/// Why a membership ends by itself.
enum Stop {
    Failed(Error),
    /// The delivery has ended.
    Unheard,
}

/// What a heartbeat has brought.
#[derive(PartialEq, Eq)]
enum Pulse {
    Fine,
    /// Nobody answered; it is asked again soon.
    Missed,
    JoinAgain,
    /// Thought dead: what was owned is somebody else's.
    Lost,
}

impl Heart {
    pub(super) fn new(shared: Arc<Shared>, joining: Joining, terms: Terms, ends: Ends) -> Self {
        Self {
            shared,
            joining,
            terms,
            ends,
            owned: BTreeSet::new(),
            awaited: BTreeSet::new(),
            memory: Memory::default(),
            said_topics: Vec::new(),
            leading: None,
            last_revocation: 0,
        }
    }

    pub(super) async fn beat(mut self, mut leaving: mpsc::Receiver<()>) {
        tokio::select! {
            biased;
            _ = leaving.recv() => {}
            ended = self.live() => {
                if let Err(Stop::Failed(error)) = ended {
                    // The delivery may have ended by itself.
                    let _ = self.ends.changes.send(Change::Failed(error)).await;
                }
                let _ = leaving.recv().await;
            }
        }
        self.say_good_bye().await;
    }

    async fn live(&mut self) -> Result<Infallible, Stop> {
        loop {
            if !self.is_cooperative() {
                self.give_up(self.owned.clone()).await?;
            }
            let Some(joined) = self.join().await? else { continue };
            let Some(assigned) = self.sync(joined).await? else { continue };
            let has_room_for_others = self.reconcile(assigned).await?;
            if !has_room_for_others {
                self.stay().await?;
            }
        }
    }

    /// Whether partitions are kept while it joins: only if whatever the group chooses goes along with it.
    fn is_cooperative(&self) -> bool {
        self.terms.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    // ---- Generations ----

    /// Nothing: it has to be tried again.
    async fn join(&mut self) -> Result<Option<Joined>, Stop> {
        self.said_topics = self.topics();
        let joined = match self.ask_to_join().await {
            Ok(joined) => joined,
            Err(Refusal::NeedsId(id)) => {
                self.ends.member.send_modify(|member| member.member_id = id);
                return Ok(None);
            }
            Err(refusal) => return self.refused(refusal).await.map(|()| None),
        };
        let is_new = self.ends.member.borrow().epoch == JOINS;
        self.ends.member.send_modify(|member| {
            member.member_id.clone_from(&joined.member_id);
            member.epoch = joined.generation.0;
        });
        if is_new {
            self.tell(Change::Joined).await?;
        }
        Ok(Some(joined))
    }

    /// What this member is to read; nothing: it has to join again.
    async fn sync(&mut self, joined: Joined) -> Result<Option<BTreeSet<Name>>, Stop> {
        let (generation, assignor) = (joined.generation, joined.assignor);
        let mut shares = Vec::new();
        self.leading = None;
        if joined.is_leader {
            let (leading, assigned) = Leading::begin(&self.shared, joined).await?;
            self.leading = Some(leading);
            shares = assigned;
        }
        let bytes = match self.ask_for_share(generation, assignor, shares).await {
            Ok(bytes) => bytes,
            Err(refusal) => return self.refused(refusal).await.map(|()| None),
        };
        let assigned = decode_assignment(&bytes).map_err(|error| {
            let message = format!("cannot decode the assignment from the group leader: {error}");
            Stop::Failed(Error::new(ErrorCode::UnknownServerError, message).outcome_unknown())
        })?;
        self.memory = Memory { owned: assigned.clone(), generation: Some(generation) };
        let named = assigned.into_iter().flat_map(|(topic, partitions)| {
            partitions.into_iter().map(move |partition| (topic.to_string(), partition.0))
        });
        Ok(Some(named.collect()))
    }

    /// A call of a generation did not work: it is tried again, by a new life where need be.
    async fn refused(&mut self, refusal: Refusal) -> Result<(), Stop> {
        match refusal {
            Refusal::Unknown => self.lose(true).await,
            Refusal::Outdated => self.lose(false).await,
            Refusal::JoinAgain | Refusal::NeedsId(_) => {
                sleep(JOIN_PAUSE).await;
                Ok(())
            }
            Refusal::Passing => {
                sleep(FAILURE_PAUSE).await;
                Ok(())
            }
            Refusal::Final(error) => Err(Stop::Failed(error)),
        }
    }

    /// Gives up what is not assigned any more, then takes what is new. Whether others wait for something it gave up.
    async fn reconcile(&mut self, assigned: BTreeSet<Name>) -> Result<bool, Stop> {
        let too_much: BTreeSet<Name> = self.owned.difference(&assigned).cloned().collect();
        let has_given_up = !too_much.is_empty();
        if self.give_up(too_much).await? {
            return Ok(true);
        }
        self.awaited = assigned.difference(&self.owned).cloned().collect();
        self.take_known().await?;
        Ok(has_given_up)
    }

    /// Until it has to join again.
    async fn stay(&mut self) -> Result<(), Stop> {
        let mut image_changed = self.shared.feed.changed();
        let mut next = Instant::now() + self.heartbeat_interval();
        loop {
            tokio::select! {
                () = sleep_until(next) => {
                    next = match self.heartbeat().await? {
                        Pulse::Fine => Instant::now() + self.heartbeat_interval(),
                        Pulse::Missed => Instant::now() + FAILURE_PAUSE,
                        Pulse::JoinAgain | Pulse::Lost => return Ok(()),
                    };
                }
                () = self.joining.holding.heartbeat_wanted() => next = Instant::now(),
                _ = image_changed.changed() => {
                    self.take_known().await?;
                    let has_outgrown =
                        |leading: &Leading| leading.is_outgrown(&self.shared.feed.image());
                    if self.topics() != self.said_topics
                        || self.leading.as_ref().is_some_and(has_outgrown)
                    {
                        return Ok(());
                    }
                }
            }
        }
    }

    // ---- Partitions ----

    /// Waits until the delivery is through with them, beating meanwhile. Whether it has lost everything over it.
    async fn give_up(&mut self, names: BTreeSet<Name>) -> Result<bool, Stop> {
        if names.is_empty() {
            return Ok(false);
        }
        self.last_revocation += 1;
        let number = self.last_revocation;
        self.tell(Change::Revoke(number, names.clone())).await?;
        let mut next = Instant::now() + self.heartbeat_interval();
        loop {
            tokio::select! {
                biased;
                done = self.ends.given_up.recv() => match done {
                    Some(done) if done == number => break,
                    // An older one: the member was thought dead in between.
                    Some(_) => {}
                    None => return Err(Stop::Unheard),
                },
                () = sleep_until(next) => {
                    if self.heartbeat().await? == Pulse::Lost {
                        return Ok(true);
                    }
                    next = Instant::now() + self.heartbeat_interval();
                }
            }
        }
        self.owned.retain(|name| !names.contains(name));
        Ok(false)
    }

    /// Takes what is assigned, of topics that are known here.
    async fn take_known(&mut self) -> Result<(), Stop> {
        let image = self.shared.feed.image();
        let is_known = |(topic, _): &Name| image.topic(topic).is_some();
        let (known, unknown): (BTreeSet<_>, BTreeSet<_>) =
            std::mem::take(&mut self.awaited).into_iter().partition(is_known);
        self.awaited = unknown;
        if known.is_empty() {
            return Ok(());
        }
        self.owned.extend(known.iter().cloned());
        self.tell(Change::Assigned(known)).await
    }

    /// What it had is somebody else's. It joins anew, under another name if its own is not known any more.
    async fn lose(&mut self, is_forgotten: bool) -> Result<(), Stop> {
        self.ends.member.send_modify(|member| {
            member.epoch = JOINS;
            if is_forgotten {
                member.member_id.clear();
            }
        });
        self.awaited.clear();
        (self.memory, self.leading) = (Memory::default(), None);
        match std::mem::take(&mut self.owned).is_empty() {
            true => Ok(()),
            false => {
                let lost = Change::lost(&mut self.ends.member);
                self.tell(lost).await
            }
        }
    }

    /// What it wants to read, now.
    fn topics(&self) -> Vec<TopicName> {
        let named = self.joining.topics.iter().filter_map(|name| TopicName::new(name).ok());
        let mut topics: BTreeSet<TopicName> = named.collect();
        if let Some(pattern) = &self.terms.pattern {
            let (image, caller) = (self.shared.feed.image(), &self.joining.client.caller);
            // As with Kafka's consumers, which leave internal topics out of patterns.
            let matching = image
                .topics()
                .map(|topic| &topic.name)
                .filter(|name| !image.is_internal_topic(name) && pattern.matches(name))
                .filter(|name| {
                    self.shared.authorizer.allows(caller, Describe.on_topic(name.as_str()))
                });
            topics.extend(matching.cloned());
        }
        topics.into_iter().collect()
    }

    // ---- Words ----

    async fn heartbeat(&mut self) -> Result<Pulse, Stop> {
        let sent_at = Instant::now();
        match self.ask_heartbeat().await {
            Ok(()) => {
                self.joining.holding.confirm(sent_at);
                Ok(Pulse::Fine)
            }
            Err(Refusal::Passing) => Ok(Pulse::Missed),
            Err(Refusal::JoinAgain | Refusal::NeedsId(_)) => Ok(Pulse::JoinAgain),
            Err(Refusal::Final(error)) => Err(Stop::Failed(error)),
            Err(lost @ (Refusal::Unknown | Refusal::Outdated)) => {
                self.refused(lost).await.map(|()| Pulse::Lost)
            }
        }
    }

    fn heartbeat_interval(&self) -> Duration {
        self.terms.session_timeout / HEARTBEATS_PER_SESSION
    }

    fn generation(&self) -> GenerationId {
        GenerationId(self.ends.member.borrow().epoch)
    }

    async fn tell(&self, change: Change) -> Result<(), Stop> {
        self.ends.changes.send(change).await.map_err(|_| Stop::Unheard)
    }
}

impl Refusal {
    /// Of a call that got no answer.
    fn of(error: Error) -> Self {
        if is_passing(&error) { Self::Passing } else { Self::Final(error) }
    }
}
