//! Asks the leaders where partitions start, and whether their logs still hold what was read.
//!
//! A question that finds no leader goes to the back of the line, so that it delays no other partition.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use thalweg_invariants::{Mutant, mutant};
use thalweg_routes::{EpochEnd, OffsetQuery, Position};
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, IsolationLevel, LeaderEpoch, Offset, TopicPartition};
use tokio::time::{Instant, sleep};

use super::gap::{Cause, Gap};
use super::track::{Stage, Track};
use super::{Event, PAUSE, Reader, permitted};
use crate::shared::Shared;

/// Brokers answer at once, but a partition without a leader keeps its place for seconds.
const RUNNING_MAX: usize = 256;

/// While look-ups are still arriving, the next fetch waits so long for more of them.
const GATHER_TIME: Duration = Duration::from_millis(10);

pub(super) struct Lookups {
    logs: Logs,
    waiting: VecDeque<Asked>,
    running: FuturesUnordered<BoxFuture<'static, Answer>>,
    asked_count: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Question {
    /// Where does reading start?
    Start(OffsetQuery),
    /// Do records of this epoch follow those that were read?
    Continues(LeaderEpoch),
    /// Why is the position out of range?
    Outside,
}

pub(super) struct Asked {
    name: TopicPartition,
    number: u64,
    question: Question,
    position: Position,
    is_repeated: bool,
}

pub(super) enum Found {
    Start(Offset),
    Gap(Gap),
    Nothing,
}

pub(super) type Answer = (Asked, Result<Found, Error>);

/// The logs, as one client sees them.
#[derive(Clone)]
struct Logs {
    shared: Arc<Shared>,
    caller: Arc<Caller>,
    isolation: IsolationLevel,
}

impl Lookups {
    pub(super) fn new(shared: Arc<Shared>, caller: Arc<Caller>, isolation: IsolationLevel) -> Self {
        let logs = Logs { shared, caller, isolation };
        Self { logs, waiting: VecDeque::new(), running: FuturesUnordered::new(), asked_count: 0 }
    }

    pub(super) fn ask(&mut self, name: &TopicPartition, track: &mut Track, question: Question) {
        self.asked_count += 1;
        let (name, number, position) = (name.clone(), self.asked_count, track.position);
        track.stage = Stage::Asking(number);
        // The wait for a leader begins with the question, because the brokers' port waits too.
        track.leaderless_since.get_or_insert_with(Instant::now);
        self.waiting.push_back(Asked { name, number, question, position, is_repeated: false });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Never resolves while there is no question. The future may be dropped.
    pub(super) async fn next(&mut self) -> Answer {
        while self.running.len() < RUNNING_MAX
            && let Some(asked) = self.waiting.pop_front()
        {
            self.running.push(self.logs.clone().attempt(asked).boxed());
        }
        if let Some(answer) = self.running.next().await {
            return answer;
        }
        self.waiting.shrink_to_fit();
        std::future::pending().await
    }
}

impl Reader {
    pub(super) fn take_answer(&mut self, (asked, found): Answer) {
        if self.lookups.is_empty() {
            self.fetches.resume();
            self.tell_seen();
        }
        let name = &asked.name;
        if self.tracks.get(name).is_none_or(|track| track.stage != Stage::Asking(asked.number)) {
            return;
        }
        let found = match self.of_own_topic(name, found) {
            Ok(found) => found,
            Err(error) if self.may_pass(name, &error) => {
                return self.lookups.waiting.push_back(Asked { is_repeated: true, ..asked });
            }
            Err(error) => return self.stop(name, Event::Failed(name.clone(), error)),
        };
        let track = &mut self.tracks[name];
        track.leaderless_since = None;
        let start = match (found, asked.question) {
            (Found::Start(offset), Question::Start(query)) => Some((offset, query)),
            (Found::Gap(gap), _) if gap.cause == Cause::Deleted && track.is_unread() => {
                Some((gap.resume.offset, OffsetQuery::Earliest))
            }
            (Found::Gap(gap), _) => return self.stop(name, Event::Gap(name.clone(), gap)),
            (_, Question::Continues(epoch)) => {
                (track.checked_epoch, track.stage) = (epoch, Stage::Behind);
                None
            }
            // The leader has the offset by now.
            _ => {
                track.stage = Stage::Behind;
                self.fetches.pause(PAUSE);
                None
            }
        };
        if let Some((offset, query)) = start {
            track.move_to(Position::at(offset));
            track.unread_since = (query == OffsetQuery::Earliest).then(Instant::now);
            self.placed.push((name.clone(), Some(query)));
        }
        if !self.lookups.is_empty() {
            self.fetches.pause(GATHER_TIME);
        }
        self.wake();
    }
}

impl Logs {
    async fn attempt(self, asked: Asked) -> Answer {
        if asked.is_repeated {
            sleep(2 * PAUSE).await;
        }
        let found = self.answer(&asked).await;
        (asked, found)
    }

    async fn answer(&self, asked: &Asked) -> Result<Found, Error> {
        let Asked { name, position, .. } = asked;
        permitted::check(self.shared.authorizer.admit(&self.caller)?, &name.topic)?;
        let next_epoch = match asked.question {
            Question::Start(query) => return self.find(name, query).await.map(Found::Start),
            Question::Continues(epoch) => Some(epoch),
            Question::Outside => None,
        };
        let parted = self.parted_at(name, position, next_epoch).await?;
        if parted.is_none() && next_epoch.is_some() {
            return Ok(Found::Nothing);
        }
        let (from, start) = (position.offset, self.find(name, OffsetQuery::Earliest).await?);
        let first = EpochEnd { epoch: LeaderEpoch::NONE, end_offset: start };
        let (cause, EpochEnd { epoch, end_offset }) = match parted {
            _ if from < start => (Cause::Deleted, first),
            Some(shared) if shared.end_offset > start => (Cause::Replaced, shared),
            Some(_) => (Cause::Replaced, first),
            None => {
                match self.list(name, OffsetQuery::Latest, IsolationLevel::ReadUncommitted).await? {
                    Some(end) if from > end => (Cause::BeyondEnd(end), first),
                    _ => return Ok(Found::Nothing),
                }
            }
        };
        // The log may change again before the next record is read.
        let resume = Position { offset: end_offset, epoch, ..*position };
        Ok(Found::Gap(Gap { cause, from, resume }))
    }

    /// The first offset from which the log may differ from what was read, if that is before the position (KIP-320).
    async fn parted_at(
        &self,
        name: &TopicPartition,
        position: &Position,
        next_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEnd>, Error> {
        let end_of = async |epoch: LeaderEpoch| match epoch.0 {
            ..0 => Ok(None),
            _ => self.shared.broker.epoch_end(name.clone(), epoch).await,
        };
        // An epoch that the leader has not reached is from elsewhere, and says nothing about this log.
        let Some(end) = end_of(position.epoch).await? else { return Ok(None) };
        let is_short = end.end_offset < position.offset && !mutant!(Mutant::M138);
        if end.epoch == position.epoch {
            return Ok(is_short.then_some(end));
        }
        if !is_short && next_epoch.is_none_or(|epoch| epoch > position.epoch) {
            return Ok(None);
        }
        // The reader's epoch is missing, and the one before it may go on for longer here than it did in the log that was read. For
        // example, its leader returns with records that it had never committed. Only the epochs before that are surely the same.
        let before = end_of(LeaderEpoch(end.epoch.0 - 1)).await?;
        let shared =
            before.unwrap_or(EpochEnd { epoch: LeaderEpoch::NONE, end_offset: Offset::ZERO });
        Ok(Some(EpochEnd { end_offset: shared.end_offset.min(position.offset), ..shared }))
    }

    async fn find(&self, name: &TopicPartition, query: OffsetQuery) -> Result<Offset, Error> {
        // The end is asked for first, so that a record which arrives in between is not passed over.
        let end = match query {
            OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_) => {
                self.list(name, OffsetQuery::Latest, self.isolation).await?
            }
            _ => None,
        };
        let found = self.list(name, query, self.isolation).await?;
        Ok(found.or(end).ok_or(ErrorCode::OffsetNotAvailable)?)
    }

    async fn list(
        &self,
        TopicPartition { topic, partition }: &TopicPartition,
        query: OffsetQuery,
        isolation: IsolationLevel,
    ) -> Result<Option<Offset>, Error> {
        let listed = self.shared.broker.list_offset(topic.clone(), *partition, query, isolation);
        Ok(listed.await?.map(|it| it.offset))
    }
}
