//! One member of a group, as it sees the world: what it may do next, and what it makes of an answer.
//!
//! It has one call under way at a time; when the answer does not come it asks again, whoever it takes for the coordinator.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator_runtime::Token;
use thalweg_group_core::request::{
    CommitOffsets, FetchOffsets, PartitionCommit, TopicCommits, TopicPartitions, TopicRef,
};
use thalweg_group_core::response::{FetchedOffsets, TopicErrors};
use thalweg_group_core::streams::Tasks;
use thalweg_group_core::{Request, Response, response};
use thalweg_types::{
    ErrorCode, GroupId, InstanceId, LeaderEpoch, MemberEpoch, MemberId, Offset, PartitionIndex,
};

use super::TOPIC;
use crate::message::Host;
use crate::network::{MS, Time};
use crate::rng::Rng;

/// How often a member is heard of.
pub(super) const BEAT: Time = 400 * MS;

/// Which calls a member makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Speaks {
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-1071.
    Streams,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) group: GroupId,
    pub(crate) speaks: Speaks,
    pub(super) instance: Option<InstanceId>,
    pub(super) number: usize,
    lives: u32,
    pub(crate) is_alive: bool,
    pub(crate) stands_still_until: Time,
    pub(crate) id: MemberId,
    /// Generation or member epoch, of its last answer; 0 outside.
    pub(crate) epoch: i32,
    pub(super) phase: Phase,
    /// What it reads.
    pub(crate) reads: BTreeMap<i32, Reading>,
    /// What it shall read, by its last answer, and what it last said that it reads.
    pub(super) told: BTreeSet<i32>,
    pub(super) said: Option<BTreeSet<i32>>,
    /// In a streams group: its standby tasks.
    pub(super) standby: Tasks,
    /// Its last heartbeat was not answered: until the next one is, it takes up nothing more.
    pub(super) is_unanswered: bool,
    /// Before it does anything else, it commits what it has read.
    pub(super) commits_first: bool,
    pub(crate) coordinator: Option<Host>,
    pub(crate) waits_for: Option<(Token, Time, Box<Request>)>,
    pub(super) beat_at: Time,
    /// A commit of what it has given up since.
    pub(super) past: Option<Request>,
    /// A commit of a generation or epoch that it knows to be over, still on its way.
    pub(crate) stray: Option<Request>,
}

#[derive(Debug)]
pub(super) enum Phase {
    Out,
    /// Told of a generation; fetches its share next.
    Joined(Box<response::Joined>),
    In,
    /// In, and asked to join again.
    CalledBack,
}

/// How far it has read.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reading {
    /// `None` before it knows where to begin.
    pub(crate) position: Option<i64>,
    pub(crate) committed: i64,
}

impl Reading {
    fn is_dirty(&self) -> bool {
        self.position.is_some_and(|position| position > self.committed)
    }
}

impl Member {
    pub(super) fn new(group: GroupId, number: usize, speaks: Speaks, is_static: bool) -> Self {
        Self {
            group,
            speaks,
            instance: is_static.then(|| format!("i{number}").into()),
            number,
            lives: 0,
            is_alive: false,
            stands_still_until: 0,
            id: MemberId::default(),
            epoch: 0,
            phase: Phase::Out,
            reads: BTreeMap::new(),
            told: BTreeSet::new(),
            said: None,
            standby: Tasks::new(),
            is_unanswered: false,
            commits_first: false,
            coordinator: None,
            waits_for: None,
            beat_at: 0,
            past: None,
            stray: None,
        }
    }

    /// A new process, which knows its configuration and nothing else.
    pub(super) fn begin(&mut self) {
        let is_static = self.instance.is_some();
        let fresh = Self::new(self.group.clone(), self.number, self.speaks, is_static);
        *self = Self { lives: self.lives + 1, is_alive: true, ..fresh };
        if self.speaks != Speaks::Classic {
            self.id = format!("m{}-{}", self.number, self.lives).into();
        }
    }

    pub(super) fn end(&mut self) {
        self.is_alive = false;
        self.reads.clear();
        self.waits_for = None;
    }

    /// It has its share and has not been asked for anything since.
    pub(crate) fn is_in(&self) -> bool {
        matches!(self.phase, Phase::In)
    }

    pub(crate) fn partitions(&self) -> BTreeSet<i32> {
        self.reads.keys().copied().collect()
    }

    /// Out of the group, without anything.
    pub(super) fn is_lost(&mut self) {
        self.past = None;
        self.reads.clear();
        self.told.clear();
        self.standby.clear();
        self.phase = Phase::Out;
        self.epoch = 0;
        self.said = None;
        self.commits_first = false;
    }

    // ---- Asking ----

    /// What it asks next, if it is time for something.
    pub(super) fn next(&mut self, now: Time, rng: &mut Rng) -> Option<Request> {
        for reading in self.reads.values_mut() {
            if let Some(position) = &mut reading.position {
                *position += i64::try_from(rng.below(4)).unwrap_or(0);
            }
        }
        if std::mem::take(&mut self.commits_first)
            && let Some(commit) = self.commit(|_| true)
        {
            return Some(commit);
        }
        match self.speaks {
            Speaks::Classic => self.next_classic(now, rng),
            Speaks::Consumer | Speaks::Streams => self.next_consumer(now, rng),
        }
    }

    /// What members of both protocols do while they read.
    pub(super) fn fetch_or_commit(&self, rng: &mut Rng) -> Option<Request> {
        let unknown = self.reads.iter().filter(|(_, reading)| reading.position.is_none());
        let unknown: Vec<_> = unknown.map(|(partition, _)| PartitionIndex(*partition)).collect();
        if !unknown.is_empty() {
            return Some(self.fetch(unknown));
        }
        if rng.chance(350) { self.commit(|_| true) } else { None }
    }

    fn fetch(&self, partitions: Vec<PartitionIndex>) -> Request {
        let speaks = self.speaks != Speaks::Classic;
        Request::FetchOffsets(FetchOffsets {
            group: self.group.clone(),
            member: speaks.then(|| self.id.clone()),
            member_epoch: if speaks { MemberEpoch(self.epoch) } else { MemberEpoch::NONE },
            topics: Some(vec![TopicPartitions { topic: TopicRef::Name(TOPIC.into()), partitions }]),
            require_stable: true,
        })
    }

    /// Of those partitions of which it has read something new.
    pub(super) fn commit(&self, which: impl Fn(i32) -> bool) -> Option<Request> {
        let dirty = self.reads.iter().filter(|(at, reading)| which(**at) && reading.is_dirty());
        let partitions: Vec<_> = dirty
            .map(|(partition, reading)| PartitionCommit {
                partition: PartitionIndex(*partition),
                offset: Offset(reading.position.unwrap_or(0)),
                leader_epoch: LeaderEpoch::NONE,
                metadata: "".into(),
            })
            .collect();
        if partitions.is_empty() {
            return None;
        }
        Some(Request::CommitOffsets(CommitOffsets {
            group: self.group.clone(),
            member: self.id.clone(),
            instance: self.instance.clone(),
            generation_or_epoch: self.epoch,
            retention_ms: None,
            knows_consumer_protocol: true,
            topics: vec![TopicCommits { topic: TopicRef::Name(TOPIC.into()), partitions }],
        }))
    }

    /// It hears in which generation or epoch it is; a commit of an earlier one may still be on its way.
    pub(super) fn moves_to(&mut self, epoch: i32) {
        let claimed = match &self.past {
            Some(Request::CommitOffsets(commit)) => commit.generation_or_epoch,
            _ => epoch,
        };
        if claimed < epoch {
            self.stray = self.past.take();
        }
        self.epoch = epoch;
    }

    /// What may be left of this moment when it is long over: a commit of everything that it has read.
    pub(super) fn leftover(&self) -> Option<Request> {
        let then = Self {
            reads: self.reads.clone(),
            id: self.id.clone(),
            epoch: self.epoch,
            instance: self.instance.clone(),
            ..Self::new(self.group.clone(), self.number, self.speaks, false)
        };
        then.commit(|_| true)
    }

    // ---- Hearing ----

    pub(super) fn hear(&mut self, request: &Request, answer: Response) {
        match (request, answer) {
            (Request::CommitOffsets(commit), Response::CommitOffsets(errors)) => {
                self.hear_commit(commit, &errors);
            }
            (_, Response::FetchOffsets(fetched)) => self.hear_offsets(&fetched),
            (_, Response::Join(joined)) => self.hear_join(joined),
            (_, Response::Sync(synced)) => self.hear_sync(&synced),
            (_, Response::Heartbeat(error)) => self.hear_error(error),
            (_, Response::ConsumerHeartbeat(answer)) => self.hear_beat(&answer),
            (_, Response::StreamsHeartbeat(answer)) => self.hear_streams(answer),
            _ => {}
        }
    }

    /// The call was not served, or nobody knows.
    pub(super) fn hear_nothing(&mut self) {
        self.coordinator = None;
        self.is_unanswered = true;
    }

    fn hear_commit(&mut self, commit: &CommitOffsets, errors: &[TopicErrors]) {
        let errors = errors.iter().flat_map(|topic| &topic.partitions);
        let worst = errors.map(|(_, error)| *error).find(|error| *error != ErrorCode::None);
        if let Some(error) = worst {
            return self.hear_error(error);
        }
        for done in commit.topics.iter().flat_map(|topic| &topic.partitions) {
            if let Some(reading) = self.reads.get_mut(&done.partition.0) {
                reading.committed = reading.committed.max(done.offset.0);
            }
        }
    }

    fn hear_offsets(&mut self, fetched: &FetchedOffsets) {
        if fetched.error != ErrorCode::None {
            return self.hear_error(fetched.error);
        }
        for found in fetched.topics.iter().flat_map(|topic| &topic.partitions) {
            if let Some(reading) = self.reads.get_mut(&found.partition.0)
                && reading.position.is_none()
                && found.error == ErrorCode::None
            {
                let begin = found.offset.0.max(0);
                *reading = Reading { position: Some(begin), committed: begin };
            }
        }
    }

    pub(super) fn hear_error(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::RebalanceInProgress if self.is_in() => self.phase = Phase::CalledBack,
            ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch => self.is_lost(),
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedInstanceId
            | ErrorCode::GroupIdNotFound => {
                self.is_lost();
                if self.speaks == Speaks::Classic {
                    self.id = MemberId::default();
                }
            }
            // It asks again, and is told what there is to know.
            _ => {}
        }
    }
}

impl Member {
    pub(super) fn phase_name(&self) -> &'static str {
        match self.phase {
            _ if !self.is_alive => "gone",
            Phase::Out => "out",
            Phase::Joined(_) => "joined",
            Phase::In => "in",
            Phase::CalledBack => "called back",
        }
    }
}
