//! Stops the writers of topics here, so that the other cluster can take over: for a standby's switch, or for the return to Kafka (N8).

use std::collections::BTreeSet;

use thalweg_metadata_core::{HaltCause, MirrorChange, MirrorState};
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::TopicName;

use crate::round::Round;
use crate::topics::{change_of, check_linked};
use crate::{Chosen, Clusters, Error, Patience};

impl Clusters {
    /// Demotes the topics, and waits until their transactions have ended. With a way back, it also waits until the source has all
    /// records, and sends the groups' offsets. Returns the topics, and what the operator must still know.
    pub async fn demote(
        &self,
        chosen: &Chosen,
        patience: &Patience<'_>,
    ) -> Result<(Vec<TopicName>, Vec<String>), Error> {
        let survey = self.survey().await?;
        let topics = chosen.of(&survey, |topic| topic.there.is_some() && topic.here.is_some())?;
        let (mut changes, mut returning) = (Vec::new(), BTreeSet::new());
        for topic in &topics {
            let Some((here, source)) = topic.here.as_ref().zip(survey.source_of(topic)) else {
                return Err(check_linked(topic)
                    .err()
                    .unwrap_or_else(|| Error::refusal("no such topic")));
            };
            if !is_demoted(topic) {
                changes.push(change_of(here, MirrorChange::Demote(source)));
            }
            // After an interruption, the copier may have ended the return, but the offsets may still be missing.
            if topic.mirror().is_some_and(|it| it.writes_back || it.state == MirrorState::Mirroring)
            {
                returning.insert(topic.name.clone());
            }
        }
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        if !changes.is_empty() {
            self.target.alter(&changes).await?;
        }
        let waited = async {
            patience.until_clear(async || self.look_at_demoted(&names, &returning).await).await?;
            if returning.is_empty() {
                Ok(Vec::new())
            } else {
                self.send_offsets(&returning, patience).await
            }
        };
        let notes = waited.await.map_err(|error| {
            error.advising("the topics stay read-only here. Repeat this command, or take them back with `thalweg mirror promote --force`")
        })?;
        Ok((names, notes))
    }

    async fn look_at_demoted(
        &self,
        names: &[TopicName],
        returning: &BTreeSet<TopicName>,
    ) -> Result<Vec<Obstacle>, Error> {
        let (survey, mut obstacles) = (self.survey().await?, Vec::new());
        for name in names {
            let topic = survey
                .topics
                .get(name)
                .ok_or_else(|| Error::refusal(format!("topic {name} is gone")))?;
            check_linked(topic)?;
            let Some(mirror) =
                topic.mirror().filter(|mirror| mirror.state != MirrorState::Promoted)
            else {
                return Err(Error::refusal(format!("topic {name} was promoted meanwhile")));
            };
            if let Some((cause, halt)) =
                mirror.halts.first_key_value().filter(|_| mirror.writes_back)
            {
                return Err(Error::refusal(format!(
                    "the way back of topic {name} has halted as {cause} ({})",
                    halt.reason
                )));
            }
            if mirror.state != MirrorState::Demoted {
                continue;
            }
            let pairs: Vec<_> = topic.pairs().collect();
            let open = self.unended(&pairs).await?;
            if open.is_empty() && returning.contains(name) {
                obstacles.push(Obstacle::Other(format!(
                    "the copier has not written all of topic {name} back"
                )));
            }
            obstacles.extend(open);
        }
        Ok(obstacles)
    }

    /// The partitions here that may still get a marker, or that have records which are not committed yet.
    pub(crate) async fn unended(&self, pairs: &[Pair]) -> Result<Vec<Obstacle>, Error> {
        let log_ends = self.target.log_ends(pairs).await;
        let mut obstacles = Vec::new();
        for ((Pair { at, .. }, log_end), bounds) in
            pairs.iter().zip(log_ends).zip(self.target.bounds(pairs).await)
        {
            let (log_end, bounds) =
                log_end.and_then(|end| Ok((end, bounds?))).map_err(|error| error.of(at))?;
            if bounds.stable < log_end.max(bounds.end) {
                obstacles.push(Obstacle::OpenTransaction { at: at.clone(), first: bounds.stable });
            }
        }
        Ok(obstacles)
    }

    async fn send_offsets(
        &self,
        topics: &BTreeSet<TopicName>,
        patience: &Patience<'_>,
    ) -> Result<Vec<String>, Error> {
        let mut notes = Vec::new();
        let is_selected = |id: &str| self.selection.groups.matches(id);
        patience
            .until_clear(async || {
                let mut round = Round::begin(self, Direction::Back, &is_selected, true).await?;
                let unsettled = round.unsettled(|name| topics.contains(name))?;
                if unsettled.is_empty() {
                    let survey: Survey = self.survey().await?;
                    notes = self.cover_settled(&mut round, &survey, Direction::Back, |name| topics.contains(name)).await?;
                    round.commit_for_good().await?;
                    let running = round.groups.iter().filter(|(group, read)| {
                        group.has_members && read.offsets.keys().any(|at| topics.contains(&at.topic))
                    });
                    notes.extend(running.map(|(group, _)| {
                        format!("group {} still runs here; when it has stopped, run `thalweg mirror sync --back`", group.id)
                    }));
                }
                Ok(unsettled)
            })
            .await?;
        Ok(notes)
    }
}

/// Whether a demotion would change nothing, so that the command can be repeated.
fn is_demoted(topic: &Topic) -> bool {
    topic.standing == Standing::Linked
        && topic.mirror().is_some_and(|mirror| {
            mirror.state != MirrorState::Promoted
                && !mirror.halts.contains_key(&HaltCause::Diverged)
        })
}
