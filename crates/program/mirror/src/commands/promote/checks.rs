//! What a planned promotion checks about topics and groups. `plan` makes the same checks.

use std::collections::BTreeSet;

use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::survey::{Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::TopicName;

use crate::commands::{Run, refuse_all, whole_way_back};
use crate::groups::{Moves, queue_notes, sync_command};
use crate::round::check_unheld;
use crate::topics::{check_linked, check_unhalted, check_unreturned, here, too_few_partitions};
use crate::{Clusters, Error};

/// What `promote` has to do for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum Need {
    Nothing,
    Promotion,
    /// It has all records, but its way back is not open.
    WayBack,
}

#[derive(Default)]
pub(in crate::commands) struct Review {
    /// The last copy of the offsets of the source's groups.
    pub(in crate::commands) moves: Moves,
    pub(in crate::commands) obstacles: Vec<Obstacle>,
    pub(in crate::commands) notes: Vec<String>,
}

pub(in crate::commands) fn need(topic: &Topic, writes_back: bool) -> Result<Need, Error> {
    check_unreturned(topic)?;
    let refuse = |why: &str| Err(Error::refusal(format!("topic {} {why}", topic.name)));
    let is_open = topic.direction() == Some(Direction::Back) && topic.is(|it| it.halts.is_empty());
    let need = match (topic.mirror().map(|it| (it.state, it.writes_back)), writes_back) {
        (Some((MirrorState::Promoted, false)), false) => return Ok(Need::Nothing),
        (Some((MirrorState::Promoted, true)), true) if is_open => return Ok(Need::Nothing),
        (Some((MirrorState::Promoted, true)), false) => {
            return refuse(
                "is promoted already, with a way back; `thalweg mirror finish` gives that up",
            );
        }
        (Some((MirrorState::Promoted, _) | (MirrorState::Demoted, true)), true) => Need::WayBack,
        (Some((MirrorState::Demoted, true)), false) => {
            return refuse("is returning to the source; --back calls that off");
        }
        (Some((MirrorState::Demoted, false)), _) => {
            return refuse(
                "is demoted, and does not follow the source yet; `thalweg mirror status` shows why",
            );
        }
        _ => Need::Promotion,
    };
    check_linked(topic)?;
    if need == Need::Promotion {
        check_unhalted(topic)?;
        let (there, here) = topic.partition_counts();
        if writes_back && there < here {
            return Err(Error::refusal(too_few_partitions(topic)));
        }
    }
    Ok(need)
}

impl Clusters {
    /// Looks at the groups and configs of mirror topics that are about to be promoted.
    pub(in crate::commands) async fn review(
        &self,
        survey: &Survey,
        topics: &[&Topic],
        writes_back: bool,
    ) -> Result<Review, Error> {
        let (names, mut review, mut refusals) =
            (BTreeSet::from_iter(topics.iter().map(|it| &it.name)), Review::default(), Vec::new());
        let positions =
            self.stable_positions(Direction::Forward, &|id| self.selection.has_group(id)).await?;
        review.notes.extend(self.gaps(survey, &positions).await?.into_notes());
        for position in positions {
            let id = &position.group.id;
            let is_due = |name: &TopicName| {
                names.contains(name) && survey.owners.flow(id, name) == Direction::Forward
            };
            review.obstacles.extend(position.unstable(is_due));
            let offsets = position.offsets_in(is_due);
            let ahead = position.ahead(survey, Direction::Forward, is_due);
            let conflict = ahead
                .map(|at| position.conflict(at, Direction::Forward))
                .or_else(|| position.tried(survey, is_due).first().map(|at| position.trial(at)));
            if let Some(conflict) = conflict {
                // With a way back, the group can stay at the source, and the copier goes on naming it.
                match writes_back || (position.runs_at_destination && !position.group.has_members) {
                    true => review.notes.push(conflict),
                    false => refusals.push(Error::refusal(conflict)),
                }
            } else if !offsets.is_empty() {
                let sync = sync_command(id, Direction::Forward);
                if position.group.has_members {
                    review.notes.push(format!(
                        "group {id} still runs at the source; when it has stopped, run `{sync}`"
                    ));
                } else if writes_back {
                    review.notes.push(format!("group {id} still belongs to the source; before it starts here, run `{sync}`"));
                }
                review.moves.push((position.group, offsets));
            }
        }
        refuse_all(refusals)?;
        if let Err(held) = check_unheld(survey, Direction::Forward)
            && !std::mem::take(&mut review.moves).is_empty()
        {
            review.notes.push(format!(
                "groups stay at the last recovery point until `thalweg mirror sync`: {held}"
            ));
        }
        review.notes.extend(queue_notes(&review.moves));
        if writes_back {
            review.notes.extend(
                self.check_marks().await.err().filter(|it| it.is_final).map(|it| it.message),
            );
        }
        for (topic, configs) in topics.iter().zip(self.configs_to_follow(survey, topics).await) {
            let own = configs?.own.into_iter();
            review.notes.extend(own.map(|(name, value)| {
                format!("topic {} keeps {name}={value}, which was set here", topic.name)
            }));
        }
        if writes_back && topics.iter().any(|it| !here(it).has_copier) {
            review.notes.push(
                "no copier has reported lately, and the way back needs `thalweg mirror run`"
                    .to_owned(),
            );
        }
        Ok(review)
    }

    /// Tells what a promotion of `chosen` does to the file's way back, and who could make records come late.
    pub(super) async fn forewarn(
        &self,
        survey: &Survey,
        chosen: &[&Topic],
        writes_back: bool,
        run: &Run<'_>,
    ) -> Result<(), Error> {
        let mut others = survey.topics.values().filter(|it| !chosen.contains(it));
        let odd = match writes_back {
            true => others.find(|it| it.lacks_way_back()),
            false => {
                others.find(|it| it.is(|it| it.writes_back)).and_then(|_| chosen.first().copied())
            }
        };
        if let Some(topic) = odd {
            (run.tell)(&whole_way_back(&topic.name));
        }
        // A source that mirrors this cluster is read-only, and gets its ACLs from here.
        let reverse = self.reverse_mirrors().await?;
        let open = chosen.iter().filter(|it| {
            it.is(|it| it.state.admits_copier())
                && reverse.get(&it.name).is_none_or(|it| it.state == MirrorState::Promoted)
        });
        let open = Vec::from_iter(open.map(|it| it.name.clone()));
        if !open.is_empty() {
            let found = self.setup.review_rights(&open, !survey.has_own_rights()).await;
            found.iter().for_each(|it| (run.tell)(it));
        }
        Ok(())
    }
}
