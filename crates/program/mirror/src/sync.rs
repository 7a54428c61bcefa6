//! Moves the offsets of groups that have stopped, so that they go on in the other cluster where they left off (N6).

use std::collections::BTreeSet;

use thalweg_mirror_core::survey::{Standing, Survey};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::TopicName;

use crate::logs::Logs;
use crate::round::Round;
use crate::{Clusters, Error, Patience};

impl Clusters {
    /// Waits until the groups have left their origin and everything that they wrote has arrived. Returns what was left out.
    pub async fn sync(
        &self,
        groups: &BTreeSet<String>,
        direction: Direction,
        patience: &Patience<'_>,
    ) -> Result<Vec<String>, Error> {
        let (origin, destination) = match direction {
            Direction::Forward => ("at the source", "here"),
            Direction::Back => ("here", "at the source"),
        };
        let (is_named, mut begun) = (|id: &str| groups.contains(id), None);
        patience
            .until_clear(async || {
                let mut round = Round::begin(self, direction, &is_named, true).await?;
                let mut obstacles = round.unsettled(|_| true)?;
                if let Some(id) =
                    groups.iter().find(|id| !round.groups.iter().any(|(it, _)| it.id == **id))
                {
                    return Err(Error::refusal(format!(
                        "there is no group {id} {origin} that this user may describe"
                    )));
                }
                let running = round.groups.iter().filter(|(group, _)| group.has_members);
                obstacles.extend(running.map(|(it, _)| {
                    Obstacle::Other(format!("group {} still has members {origin}", it.id))
                }));
                round.read_ends(&|_| true).await?;
                begun = Some(round);
                Ok(obstacles)
            })
            .await?;
        let mut round = begun.expect("the last look has succeeded");
        let (mut notes, mut outcomes) = Default::default();
        patience
            .until_clear(async || {
                let survey = self.survey().await?;
                let obstacles = round.obstacles(&survey).await;
                if obstacles.is_empty() {
                    notes = self.cover_settled(&mut round, &survey, direction, |_| true).await?;
                    if direction == Direction::Forward {
                        notes.extend(self.setup.import_schemas(survey.registry(), false).await?);
                    }
                    outcomes = round.commit_for_good().await?;
                }
                Ok(obstacles)
            })
            .await?;
        for (group, read) in &round.groups {
            let id = &group.id;
            let left_out = read.offsets.keys().filter(|at| !round.covered.contains_key(*at));
            for topic in left_out.map(|at| &at.topic).collect::<BTreeSet<_>>() {
                notes.push(format!("group {id}: offsets of topic {topic} are left out, because it is not mirrored or has halted"));
            }
            let Some(outcome) = outcomes.get(id) else { continue };
            if outcome.has_members {
                return Err(Error::refusal(format!(
                    "group {id} has members {destination} already, so its offsets were not moved"
                )));
            }
            notes.extend(outcome.ahead.first().map(|at| {
                format!("group {id} is further {destination}, such as in {at}, and stays so; `thalweg group reset` moves it back")
            }));
        }
        Ok(notes)
    }

    /// Adds to a round the partitions whose records do not flow its way, if the destination has all that the origin has. Returns what was
    /// left out.
    pub(crate) async fn cover_settled(
        &self,
        round: &mut Round<'_>,
        survey: &Survey,
        direction: Direction,
        is_wanted: impl Fn(&TopicName) -> bool,
    ) -> Result<Vec<String>, Error> {
        let read: BTreeSet<_> =
            round.groups.iter().flat_map(|(_, read)| read.offsets.keys()).collect();
        let topics = survey.topics.values().filter(|topic| {
            topic.standing == Standing::Linked
                && topic.direction() != Some(direction)
                && is_wanted(&topic.name)
        });
        let pairs: Vec<_> =
            topics.flat_map(|topic| topic.pairs()).filter(|it| read.contains(&it.at)).collect();
        let opposite =
            if direction == Direction::Forward { Direction::Back } else { Direction::Forward };
        let mut notes = Vec::new();
        for (pair, logs) in pairs.iter().zip(self.compared(&pairs, opposite).await) {
            let has_all = |Logs { ours, theirs }| match direction {
                Direction::Forward => ours.end >= theirs.end,
                Direction::Back => theirs.end >= ours.end,
            };
            match logs {
                Ok(logs) if has_all(logs) => {
                    drop(round.covered.insert(pair.at.clone(), pair.clone()))
                }
                Err(error) if error.halt.is_none() => return Err(error.of(&pair.at)),
                _ => notes.push(format!(
                    "offsets of {} are left out, because the two logs differ",
                    pair.at
                )),
            }
        }
        Ok(notes)
    }
}
