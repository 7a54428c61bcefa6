//! Asks the leaders where the partitions of a Read start and end, for as long as that takes.
//!
//! A question that finds no leader goes to the back of the line, so that it delays no other partition.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _};
use thalweg_routes::{
    Bounds, Cursor, FetchCall, FetchPartition, OffsetQuery, Wanted, awaits_leader,
};
use thalweg_rpc::Error;
use thalweg_types::{
    Caller, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName,
};
use tokio::time::sleep;

use crate::consumer::offsets::QUERIES_IN_FLIGHT_MAX;
use crate::consumer::{reading, starts};
use crate::shared::Shared;

/// Pause before a partition is tried again.
const PAUSE: Duration = Duration::from_millis(100);

/// An error about deleted records waits so long for the other partitions' losses.
const COUNT_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Lookups<'a> {
    logs: Logs<'a>,
    waiting: VecDeque<(i32, Question)>,
    running: FuturesUnordered<BoxFuture<'a, Attempt>>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Question {
    /// Where does reading start?
    Start { start: OffsetQuery, with_end: bool },
    /// Where does a read from this offset end?
    End(Offset),
    /// A fetch at this offset was refused. Where does the log start, if that is after it?
    OutOfRange(Offset),
    /// A fetch at this offset has failed in a way that passes. The answer is the same offset, after a pause.
    Retry(Offset),
}

pub(super) struct Found {
    pub(super) partition: i32,
    pub(super) question: Question,
    /// Where to read on.
    pub(super) offset: Offset,
    pub(super) end: Option<Offset>,
}

type Attempt = (i32, Question, Result<(Offset, Option<Offset>), Error>);

/// The logs of one topic, as one client sees them.
#[derive(Clone)]
struct Logs<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
    topic: TopicName,
    isolation: IsolationLevel,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        caller: &'a Caller,
        topic: TopicName,
        isolation: IsolationLevel,
    ) -> Self {
        let logs = Logs { shared, caller, topic, isolation };
        Self { logs, waiting: VecDeque::new(), running: FuturesUnordered::new() }
    }

    pub(super) fn ask(&mut self, partition: i32, question: Question) {
        self.waiting.push_back((partition, question));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Waits for the next answer. Never resolves while there is no question. The future may be dropped.
    pub(super) async fn next(&mut self) -> Result<Found, Error> {
        loop {
            while self.running.len() < QUERIES_IN_FLIGHT_MAX
                && let Some((partition, question)) = self.waiting.pop_front()
            {
                self.running.push(self.logs.clone().attempt(partition, question).boxed());
            }
            let Some((partition, question, result)) = self.running.next().await else {
                return std::future::pending().await;
            };
            match result {
                Ok((offset, end)) => return Ok(Found { partition, question, offset, end }),
                Err(error) if awaits_leader(&error) => {
                    // A broker says the same of a deleted topic as of one that it has not heard of yet.
                    self.logs.shared.partition_count(&self.logs.topic)?;
                    self.ask(partition, question);
                }
                Err(error) => return Err(of_partition(partition, error)),
            }
        }
    }

    /// The error for a cursor that is before `log_start` in one partition. It also counts what the others have lost.
    pub(super) fn deleted<'c>(
        &self,
        cursor: &'c Cursor,
        partition: i32,
        log_start: Offset,
    ) -> impl Future<Output = Error> + use<'a, 'c> {
        let logs = self.logs.clone();
        async move {
            let offset = cursor.offsets.get(&partition).copied().unwrap_or(0);
            let others = cursor.offsets.iter().filter(|(other, _)| **other != partition);
            let others: Vec<_> = others.map(|(other, next)| logs.lost(*other, *next)).collect();
            let losses = stream::iter(others).buffer_unordered(QUERIES_IN_FLIGHT_MAX);
            let losses: Vec<_> = losses.take_until(sleep(COUNT_TIME_MAX)).collect().await;
            let elsewhere = match losses.into_iter().fold(0, i64::saturating_add) {
                0 => String::new(),
                count => format!(", and {count} more in other partitions"),
            };
            let message = format!(
                "{} records were deleted before they were read (offsets {offset} to {}){elsewhere}. \
                 To go on with those that remain, call Read with this cursor and skip_deleted, or \
                 start again without a cursor",
                log_start.0 - offset,
                log_start.0 - 1,
            );
            of_partition(partition, Error::new(ErrorCode::OffsetOutOfRange, message).not_applied())
        }
    }
}

impl Logs<'_> {
    async fn attempt(self, partition: i32, question: Question) -> Attempt {
        let result = self.answer(partition, question).await;
        if result.as_ref().is_err_and(awaits_leader) {
            sleep(PAUSE).await;
        }
        (partition, question, result)
    }

    async fn answer(
        &self,
        partition: i32,
        question: Question,
    ) -> Result<(Offset, Option<Offset>), Error> {
        let find = |query| self.find(partition, query);
        match question {
            Question::Start { start, with_end } => {
                let end = if with_end { Some(find(OffsetQuery::Latest).await?) } else { None };
                Ok((find(start).await?, end))
            }
            Question::End(offset) => {
                let end = find(OffsetQuery::Latest).await?;
                // A valid offset can be beyond the end that a new leader reports, or beyond an open transaction.
                if offset > end && !self.is_in_range(partition, offset).await? {
                    return Err(beyond_end(offset, end));
                }
                Ok((offset, Some(end)))
            }
            Question::OutOfRange(offset) => match find(OffsetQuery::Earliest).await? {
                log_start if offset < log_start => Ok((log_start, None)),
                _ => Err(beyond_end(offset, find(OffsetQuery::Latest).await?)),
            },
            Question::Retry(offset) => {
                sleep(PAUSE).await;
                Ok((offset, None))
            }
        }
    }

    /// How many offsets from `next` on have been deleted; 0 if that is not known.
    async fn lost(&self, partition: i32, next: i64) -> i64 {
        let log_start = self.find(partition, OffsetQuery::Earliest).await;
        log_start.map_or(0, |start| start.0.saturating_sub(next).max(0))
    }

    async fn find(&self, partition: i32, query: OffsetQuery) -> Result<Offset, Error> {
        let rights = self.shared.authorizer.admit(self.caller)?;
        let at = self.at(partition, Offset::ZERO);
        starts::find(self.shared, rights, &at, query, self.isolation).await
    }

    async fn is_in_range(&self, partition: i32, offset: Offset) -> Result<bool, Error> {
        let isolation = self.isolation;
        let call = FetchCall {
            partitions: vec![self.at(partition, offset)],
            bounds: Bounds { min_bytes: 0, max_bytes: 1, max_wait: Duration::ZERO, isolation },
            rack: String::new(),
        };
        let fetched = reading::read(self.shared, self.caller, call).await?.pop();
        match fetched.and_then(|fetched| fetched.result.err()) {
            None => Ok(true),
            Some(error) if error.code == ErrorCode::OffsetOutOfRange => Ok(false),
            Some(error) => Err(error),
        }
    }

    fn at(&self, partition: i32, offset: Offset) -> FetchPartition {
        FetchPartition {
            topic: self.topic.clone(),
            partition: PartitionIndex(partition),
            wanted: Wanted { offset, max_bytes: 1, reader_epoch: LeaderEpoch::NONE },
        }
    }
}

pub(super) fn of_partition(partition: i32, error: Error) -> Error {
    Error { message: format!("partition {partition}: {}", error.message), ..error }
}

fn beyond_end(offset: Offset, end: Offset) -> Error {
    let message = format!(
        "the cursor is at offset {offset}, but the log ends at {end}. Either the cursor is from \
         elsewhere, or the log has lost records that were read; start again without it"
    );
    Error::new(ErrorCode::OffsetOutOfRange, message).not_applied()
}
