//! Hands stopped groups over, so that they go on in the other cluster where they left off (N6, N9).

use std::collections::BTreeSet;

use thalweg_mirror_core::round::{Committed, Offsets};
use thalweg_mirror_core::survey::{Standing, Survey};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, TopicName, TopicPartition};

use super::applications::Gaps;
use super::{Run, check_visible, refuse_all, unchanged};
use crate::groups::{Moves, Position, queue_notes, sync_command};
use crate::logs::Logs;
use crate::round::{Round, check_unheld};
use crate::topics::{Changes, check_unreturned};
use crate::{Clusters, Error};

/// What to do if a group has run on the side that does not own it. Only the operator knows whether that was a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conflict {
    Refuse,
    /// The destination's offsets stand.
    Keep,
    /// The origin's offsets replace them.
    Replace,
    /// The same, even if a group of the source then skips records there.
    Skip,
}

#[derive(Default)]
struct Handover {
    moves: Moves,
    changes: Changes,
    notes: Vec<String>,
}

impl Clusters {
    /// Waits until the groups have left their origin and everything that they wrote has arrived. Returns what the operator must still know.
    pub async fn sync(
        &self,
        groups: &BTreeSet<String>,
        direction: Direction,
        conflict: Conflict,
        run: &Run<'_>,
    ) -> Result<Vec<String>, Error> {
        let checked = self.check_sync(groups, direction, conflict, run).await;
        let (Handover { moves, changes, mut notes }, survey) = checked.map_err(unchanged)?;
        notes.extend(queue_notes(&moves));
        if run.is_dry {
            return Ok(notes);
        }
        let patience = run.patience.renewed();
        if direction == Direction::Forward {
            notes.extend(
                patience
                    .retry(async || self.setup.import_schemas(survey.registry(), false).await)
                    .await?,
            );
        }
        // The offsets go first. After an interruption, the new owner must not be left with those of a trial.
        if let Some(id) =
            patience.retry(async || self.apply(direction, &moves).await).await?.first()
        {
            return Err(has_members(id, direction));
        }
        let owners = || Changes::of_owners(changes.owners.clone());
        patience.retry(async || self.make(owners()).await).await?;
        self.confirm(direction, &moves, &patience).await.map(|()| notes)
    }

    async fn check_sync(
        &self,
        groups: &BTreeSet<String>,
        direction: Direction,
        conflict: Conflict,
        run: &Run<'_>,
    ) -> Result<(Handover, Survey), Error> {
        let (origin, mut begun) = (direction.places().0, None);
        let check_topics = |survey: &Survey| {
            // The groups may have written to any topic of the file.
            check_visible(survey.topics.values())?;
            if conflict == Conflict::Keep { Ok(()) } else { check_unheld(survey, direction) }
        };
        run.wait(async || {
            let positions = self.stable_positions(direction, &|id| groups.contains(id)).await?;
            let unknown =
                groups.iter().filter(|id| !positions.iter().any(|it| it.group.id == **id));
            refuse_all(unknown.map(|id| {
                Error::refusal(format!(
                    "there is no group {id} {origin} that this user may describe"
                ))
            }))?;
            let running = positions.iter().filter(|it| it.group.has_members);
            let mut obstacles = Vec::from_iter(running.map(|it| {
                Obstacle::Other(format!("group {} still has members {origin}", it.group.id))
            }));
            obstacles.extend(positions.iter().filter_map(|it| it.unstable(|_| true)));
            let survey = self.survey().await?;
            check_topics(&survey)?;
            begun = Some((positions, Round::begin(self, direction, &survey).await?));
            Ok(obstacles)
        })
        .await?;
        let ((positions, mut round), mut planned) =
            (begun.expect("the last look has succeeded"), None);
        let mut notes = Vec::new();
        if direction == Direction::Forward {
            let gaps =
                run.patience.retry(async || self.gaps(&self.survey().await?, &positions).await);
            // The handover itself names the other inputs.
            let Gaps { mut lost_state, mut others, .. } = gaps.await?;
            if conflict == Conflict::Keep {
                // It has moved already, so a refusal would prevent nothing.
                others.append(&mut lost_state);
            }
            refuse_all(lost_state.into_iter().map(Error::refusal)).map_err(|it| {
                it.advising("add them to topics and restart the copier, or add them to exclude_topics to go without")
            })?;
            notes = others;
        }
        run.wait(async || {
            let survey = self.survey().await?;
            check_topics(&survey)?;
            let (mut obstacles, mut handover) =
                (round.obstacles(&survey).await, Handover::default());
            for position in &positions {
                let mut offsets = handover.choose(&survey, position, direction, conflict)?;
                // Even a group that keeps its offsets gets those that it lacks.
                if !offsets.is_empty() {
                    check_unheld(&survey, direction)?;
                }
                handover
                    .notes
                    .extend(self.fit(&survey, direction, &position.group.id, &mut offsets).await?);
                if direction == Direction::Back && !offsets.is_empty() {
                    self.source
                        .check_commit(&position.group)
                        .await
                        .map_err(|it| it.of(format_args!("group {}", position.group.id)))?;
                }
                handover.moves.push((position.group.clone(), offsets));
            }
            if direction == Direction::Forward {
                self.name_open_transactions(&mut obstacles).await;
            }
            planned = Some((handover, survey));
            Ok(obstacles)
        })
        .await?;
        let (mut handover, survey) = planned.expect("the last look has succeeded");
        handover.notes.extend(notes);
        let is_ahead_of_topic = |(_, offsets): &&(_, Offsets)| {
            direction == Direction::Forward
                && offsets.keys().any(|at| survey.direction(&at.topic) == Some(direction))
        };
        handover.notes.extend(handover.moves.iter().filter(is_ahead_of_topic).map(|(group, _)| format!(
            "group {} moves before its topics, so its offsets at the source stand still, and expire there after offsets.retention.minutes. A return without this cluster then leaves it to its reset policy",
            group.id
        )));
        Ok((handover, survey))
    }

    /// An offset means the same on both sides only where the logs do. Returns a note for each one that had to be lowered.
    /// [`Offset::NONE`] stands for the log's start.
    async fn fit(
        &self,
        survey: &Survey,
        direction: Direction,
        id: &str,
        offsets: &mut Offsets,
    ) -> Result<Vec<String>, Error> {
        let topics = BTreeSet::from_iter(offsets.keys().map(|at| &at.topic))
            .into_iter()
            .map(|name| &survey.topics[name]);
        let pairs = Vec::from_iter(
            topics.flat_map(|it| it.all_pairs()).filter(|it| offsets.contains_key(&it.at)),
        );
        let mut notes = Vec::new();
        for (pair, compared) in pairs.iter().zip(self.compared(&pairs, direction).await) {
            let (at, topic) = (&pair.at, &survey.topics[&pair.at.topic]);
            if let Some(committed) = offsets.get_mut(at).filter(|it| it.offset == Offset::NONE) {
                committed.offset =
                    self.target.bounds(std::slice::from_ref(pair)).await.remove(0)?.start;
            }
            let flows =
                topic.direction() == Some(direction) && topic.is(|it| !it.is_halted(at.partition));
            match (compared, direction) {
                (Err(error), _) if error.halt.is_none() || flows => return Err(error.of(at)),
                _ if flows => {}
                // A mirror topic may get further records between the two reads.
                (Ok(Logs { ours, theirs }), Direction::Back)
                    if theirs.end >= ours.end || topic.direction() == Some(Direction::Forward) => {}
                (_, Direction::Back) => {
                    return Err(Error::refusal(format!(
                        "the source lacks records of {at}, and gets none, so group {id} cannot go on there"
                    )));
                }
                (Ok(Logs { ours, .. }), Direction::Forward)
                    if offsets[at].offset <= ours.end
                        && topic.is(|it| it.halts.is_empty() && it.source_ends.is_empty()) => {}
                (_, Direction::Forward) => {
                    let logs =
                        self.logs(std::slice::from_ref(pair), Direction::Back).await.remove(0)?;
                    let agreement = self.agreement(pair, logs).await?;
                    let end = if agreement.has_diverged { agreement.end } else { logs.ours.end };
                    if let Some(committed) = offsets.get_mut(at).filter(|it| it.offset > end) {
                        committed.offset = end;
                        notes.push(format!("group {id} goes on at offset {end} of {at}, where the two logs part, so it may repeat work"));
                    }
                }
            }
        }
        offsets.retain(|_, it| it.offset != Offset::NONE);
        Ok(notes)
    }
}

impl Handover {
    /// Notes the group's change of owner, and returns the offsets that it takes along.
    fn choose(
        &mut self,
        survey: &Survey,
        position: &Position,
        direction: Direction,
        conflict: Conflict,
    ) -> Result<Offsets, Error> {
        let (id, owners) = (&position.group.id, &survey.owners);
        let is_mirrored = |name: &TopicName| {
            survey
                .topics
                .get(name)
                .is_some_and(|it| matches!(it.standing, Standing::Linked | Standing::Missing))
        };
        let (topics, others): (Vec<_>, Vec<_>) =
            position.topics().into_iter().partition(|it| is_mirrored(it));
        topics.iter().try_for_each(|it| check_unreturned(&survey.topics[*it]))?;
        if topics.is_empty() && !others.is_empty() {
            return Err(Error::refusal(format!(
                "group {id} has offsets in no topic that this file mirrors"
            )));
        }
        self.notes.extend(others.iter().map(|it| format!("group {id}: its offsets in topic {it} are left out, because this file does not mirror it")));
        // A group that has yet to commit may read any of the file's topics.
        let moved = match topics.is_empty() || direction == Direction::Back {
            true => survey.topics.keys().filter(|it| is_mirrored(it)).collect(),
            false => topics,
        };
        self.changes
            .owners
            .extend(moved.iter().filter_map(|it| owners.move_group(id, it, direction)));
        let mut offsets = position.offsets_in(is_mirrored);
        let tried = position.tried(survey, |it| direction == Direction::Forward && is_mirrored(it));
        if let Some(at) = tried.first().filter(|_| conflict == Conflict::Refuse) {
            return Err(Error::refusal(position.trial(at)));
        }
        let has_moved = |name: &TopicName| owners.flow(id, name) != direction;
        match conflict {
            Conflict::Replace | Conflict::Skip => offsets.extend(tried.into_iter().map(|at| {
                (at.clone(), Committed { offset: Offset::NONE, ..position.present[at].clone() })
            })),
            Conflict::Keep => offsets.retain(|at, _| {
                !position.present.contains_key(at) && !position.runs_at_destination
            }),
            Conflict::Refuse => {
                if let Some(at) = position.ahead(survey, direction, is_mirrored) {
                    return Err(Error::refusal(position.conflict(at, direction)));
                }
                // Where the destination owns the group already, a repeated command must not undo its work there.
                offsets.retain(|at, it| {
                    !has_moved(&at.topic)
                        || position.present.get(at).is_none_or(|old| old.offset < it.offset)
                });
            }
        }
        // At the source, even a first offset may be a trial's. And nothing records that a demotion has given a group's results up, so no
        // flag that only chooses a side is consent to skip there.
        let is_back = direction == Direction::Back;
        let needs_consent = match conflict {
            Conflict::Refuse => owners.knows_all_groups(),
            Conflict::Keep | Conflict::Replace => is_back && owners.knows_all_groups(),
            Conflict::Skip => false,
        };
        let pushed = offsets.iter().find(|(at, it)| {
            has_moved(&at.topic)
                && position.present.get(*at).map_or(is_back, |old| old.offset < it.offset)
        });
        if let Some((at, to)) = pushed.filter(|_| needs_consent) {
            return Err(would_skip(id, at, to.offset, direction));
        }
        let differs = offsets
            .iter()
            .any(|(at, it)| position.present.get(at).is_none_or(|old| old.offset != it.offset));
        if differs && position.runs_at_destination {
            Err(has_members(id, direction))
        } else {
            Ok(offsets)
        }
    }
}

fn would_skip(id: &str, at: &TopicPartition, offset: Offset, direction: Direction) -> Error {
    let ((origin, destination), sync) = (direction.places(), sync_command(id, direction));
    let (risk, flag) = match direction {
        Direction::Forward => ("", ""),
        Direction::Back => (
            " If a demotion has given up records, its results may be among them, and would be lost for good.",
            " --accept-data-loss",
        ),
    };
    Error::refusal(format!(
        "group {id} belongs {destination}, and would skip to offset {offset} of {at}.{risk} To skip nothing, start it {destination} as it is. Only if it has done that work {origin}, and the results are {destination}, run `{sync} --replace-offsets{flag}`"
    ))
}

fn has_members(id: &str, direction: Direction) -> Error {
    Error::refusal(format!(
        "group {id} has members {} already, so its offsets cannot be moved; stop it, or run `{} --keep-offsets`",
        direction.places().1,
        sync_command(id, direction)
    ))
}
