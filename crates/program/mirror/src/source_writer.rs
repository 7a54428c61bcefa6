//! Every write to the source passes through here (N9). The rest of this crate can only read it.
//!
//! The copier writes only what a recent survey shows to be handed over with a way back. A command writes only the offsets that it was asked
//! to return, and the marks of a return. Each change of an offset, a log start or a partition count is logged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::BytesMut;
use thalweg_env::Clock;
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::round::{Committed, Offsets};
use thalweg_mirror_core::survey::{Pair, Survey};
use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, ProducerId, RETURN_GROUP, TopicName, TopicPartition,
};

use crate::{Clusters, Commit, Error, Group};

/// No write begins later than this after its survey did.
const SURVEY_LIFE_MS: u64 = 15_000;

/// By then no copier begins a write to a partition that has halted.
pub(crate) const HALT_SEEN_AFTER: Duration = Duration::from_millis(SURVEY_LIFE_MS);

/// By then every copier has seen a new mark of a return, and its last request has ended.
pub(crate) const MARK_SEEN_AFTER: Duration =
    HALT_SEEN_AFTER.saturating_add(crate::kafka::CALL_TIME_MAX);

/// The metadata of such a mark. It is cleared by another commit, because deleting an offset would need one more permission.
const MARK: &str = "returned";

/// The calls that change the source.
#[async_trait]
pub trait SourceWrites: Send + Sync {
    async fn new_producer(&self) -> Result<ProducerId, Error>;

    /// Appends one batch to each partition of one leader, and returns the offsets that they got.
    async fn produce(&self, batches: Vec<(Pair, BytesMut)>) -> Vec<Result<Offset, Error>>;

    /// Appends so many markers to each partition of one leader.
    async fn fill(&self, counts: &[(Pair, i64)]) -> Vec<Result<(), Error>>;

    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error>;

    async fn delete_records(&self, before: &[(TopicPartition, Offset)]) -> Result<(), Error>;

    async fn grow(&self, topic: &TopicName, partition_count: usize) -> Result<(), Error>;
}

/// Cheap to clone.
#[derive(Clone)]
pub struct SourceWriter {
    writes: Arc<dyn SourceWrites>,
    clock: Arc<dyn Clock>,
    log: fn(&str),
}

/// Why a group's offsets are written.
#[derive(Clone, Copy)]
pub(crate) enum Cause<'a> {
    /// The copier's round, by this survey.
    Round(&'a Survey),
    /// A command moves the group.
    Command,
}

impl SourceWriter {
    pub fn new(writes: Arc<dyn SourceWrites>, clock: Arc<dyn Clock>, log: fn(&str)) -> Self {
        Self { writes, clock, log }
    }

    pub(crate) fn admits(&self, survey: &Survey, at: &TopicPartition) -> bool {
        self.has_way_back(survey, &at.topic)
            && survey.topics[&at.topic].is_written_back(at.partition)
    }

    fn has_way_back(&self, survey: &Survey, topic: &TopicName) -> bool {
        let is_recent =
            survey.began.is_some_and(|at| self.clock.moment().ms_since(at) < SURVEY_LIFE_MS);
        is_recent && survey.direction(topic) == Some(Direction::Back)
    }

    pub(crate) async fn new_producer(&self) -> Result<ProducerId, Error> {
        self.writes.new_producer().await
    }

    pub(crate) async fn produce(
        &self,
        survey: &Survey,
        batches: Vec<(Pair, BytesMut)>,
    ) -> Vec<Result<Offset, Error>> {
        match batches.iter().try_for_each(|(pair, _)| self.check(survey, &pair.at.topic)) {
            Ok(()) => self.writes.produce(batches).await,
            Err(error) => vec![Err(error); batches.len()],
        }
    }

    pub(crate) async fn fill(
        &self,
        survey: &Survey,
        counts: &[(Pair, i64)],
    ) -> Vec<Result<(), Error>> {
        match counts.iter().try_for_each(|(pair, _)| self.check(survey, &pair.at.topic)) {
            Ok(()) => self.writes.fill(counts).await,
            Err(error) => vec![Err(error); counts.len()],
        }
    }

    pub(crate) async fn delete_records(
        &self,
        survey: &Survey,
        before: &[(TopicPartition, Offset)],
    ) -> Result<(), Error> {
        before.iter().try_for_each(|(at, _)| self.check(survey, &at.topic))?;
        self.writes.delete_records(before).await?;
        for (at, start) in before {
            (self.log)(&format!("at the source, {at} now starts at offset {start}"));
        }
        Ok(())
    }

    pub(crate) async fn grow(
        &self,
        survey: &Survey,
        topic: &TopicName,
        count: usize,
    ) -> Result<(), Error> {
        self.check(survey, topic)?;
        self.writes.grow(topic, count).await?;
        (self.log)(&format!("at the source, topic {topic} now has {count} partitions"));
        Ok(())
    }

    /// `present` is what the group has there now, for the log.
    pub(crate) async fn commit(
        &self,
        cause: Cause<'_>,
        group: &Group,
        present: &Offsets,
        due: Offsets,
    ) -> Result<Commit, Error> {
        if let Cause::Round(survey) = cause {
            for at in due.keys() {
                self.check(survey, &at.topic)?;
                if survey.owners.flow(&group.id, &at.topic) != Direction::Back {
                    return Err(Error::new("it belongs to the source"));
                }
            }
        }
        let changes = Vec::from_iter(due.iter().map(|(at, it)| match present.get(at) {
            Some(old) => format!("{at} from {} to {}", old.offset, it.offset),
            None => format!("{at} to {}", it.offset),
        }));
        let outcome = self.writes.commit(group, due).await;
        let verb = match &outcome {
            Ok(Commit::Done) => "has moved",
            Err(error) if !error.is_final => "may have moved",
            _ => return outcome,
        };
        (self.log)(&format!("at the source, group {} {verb}: {}", group.id, changes.join(", ")));
        outcome
    }

    /// Sets or clears the marks of a return. Each has the partition's end, for people to read.
    pub(crate) async fn mark(
        &self,
        ends: Vec<(TopicPartition, Offset)>,
        is_returned: bool,
    ) -> Result<(), Error> {
        let metadata = if is_returned { MARK } else { "" };
        let mark = |(at, offset)| {
            (
                at,
                Committed {
                    offset,
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: metadata.to_owned(),
                },
            )
        };
        let topics = BTreeSet::from_iter(ends.iter().map(|(at, _)| at.topic.to_string()));
        let change = format!(
            "at the source, {} the marks of a return in group {RETURN_GROUP}: {}",
            if is_returned { "setting" } else { "clearing" },
            Vec::from_iter(topics).join(", ")
        );
        (self.log)(&change);
        let marked =
            match self.writes.commit(&return_group(), ends.into_iter().map(mark).collect()).await {
                Ok(Commit::HasMembers) => Err(Error::refusal("it must have no members")),
                outcome => outcome.map(drop),
            };
        marked.map_err(|error| error.of(format_args!("group {RETURN_GROUP}")))
    }

    fn check(&self, survey: &Survey, topic: &TopicName) -> Result<(), Error> {
        let refusal = || Error::new(format!("topic {topic} is not known to have a way back"));
        self.has_way_back(survey, topic).then_some(()).ok_or_else(refusal)
    }
}

impl Clusters {
    /// Fails unless this user can set the marks of a return. Another user's would not help, because the copier must read them.
    pub(crate) async fn check_marks(&self) -> Result<(), Error> {
        self.source.check_commit(&return_group()).await.map_err(|error| match error.is_final {
            true => Error::refusal(format!("for a return while this cluster is down, the copier's own user at the source needs Read on the group {RETURN_GROUP}")),
            false => error,
        })
    }

    /// The partitions that were given back to the source without this cluster.
    pub(crate) async fn marks_of_return(&self) -> Result<Offsets, Error> {
        let mut marks = match self.source.offsets(&return_group(), false).await {
            // A user who may not read the marks cannot have set any.
            Err(error) if error.code == Some(ErrorCode::GroupAuthorizationFailed) => Offsets::new(),
            read => read.map_err(|error| error.of(format_args!("group {RETURN_GROUP}")))?.offsets,
        };
        marks.retain(|_, it| it.metadata == MARK);
        Ok(marks)
    }
}

fn return_group() -> Group {
    Group { id: RETURN_GROUP.to_owned(), is_queue: false, has_members: false }
}
