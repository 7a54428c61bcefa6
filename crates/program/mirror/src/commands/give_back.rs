//! The return to the source while this cluster is down (N8).
//!
//! The command can reach only the source, so it leaves a mark there. Every copier looks for that mark before it writes, and demotes the
//! topics when this cluster is back.

use std::collections::BTreeSet;

use thalweg_metadata_core::{MirrorChange, MirrorState};
use thalweg_mirror_core::survey::{Pause, Survey, TargetView, Topic};
use thalweg_types::{Offset, TopicPartition};

use super::demote::{returned_owners, with_unpromoted};
use super::{Chosen, Done, Run};
use crate::groups::at_once;
use crate::topics::{Changes, here, names};
use crate::{Clusters, Error};

impl Clusters {
    /// Ends the way back of the topics, and waits until no copier can still be writing.
    pub async fn give_back(&self, chosen: &Chosen, run: &Run<'_>) -> Result<Done, Error> {
        let survey = Survey::new(
            &self.selection,
            self.source.describe().await?,
            TargetView::default(),
            self.clock.moment(),
        );
        let topics = chosen.of(&survey, |_| true)?;
        let checked = self.source.check_way_back(&names(&topics)).await;
        checked.map_err(|error| error.of("these topics can have had no way back"))?;
        run.patience.retry(async || self.check_marks().await).await?;
        let ends = self.source_ends(&topics).await?;
        if !run.is_dry {
            run.patience.retry(async || self.writer.mark(ends.clone(), true).await).await?;
            run.outlast_copiers().await;
            let marks = run.patience.renewed().retry(async || self.marks_of_return().await).await?;
            if let Some((at, _)) = ends.iter().find(|(at, _)| !marks.contains_key(at)) {
                return Err(Error::refusal(format!(
                    "another command has opened the way back of {at} again"
                )));
            }
        }
        Ok(Done { topics: names(&topics), notes: self.losses(&topics).await })
    }

    /// The source cannot tell which topics had a way back, or which groups had moved. So this says what each case loses.
    async fn losses(&self, topics: &[&Topic]) -> Vec<String> {
        // A failed read must not hold up a return. It only makes the list of groups with offsets shorter.
        let mut groups = self.source.groups().await.unwrap_or_default();
        groups.retain(|it| self.selection.has_group(&it.id));
        let read = at_once(groups.iter().map(|it| self.source.offsets(it, false)).collect()).await;
        let names = BTreeSet::from_iter(names(topics));
        let placed = groups.iter().zip(read).filter(|(_, read)| {
            read.as_ref().is_ok_and(|it| it.offsets.keys().any(|at| names.contains(&at.topic)))
        });
        let placed = Vec::from_iter(placed.map(|(group, _)| group.id.as_str()));
        let placed = if placed.is_empty() { "none".to_owned() } else { placed.join(", ") };
        vec![
            "the source lacks the records that were not written back, so its last transactions can be torn. This command cannot see which topics had a way back: one that had none, or whose way back had halted, lacks all records since then".to_owned(),
            "groups repeat their work since their offsets last went back, also exactly-once programs, whose counts and sums then stay too high".to_owned(),
            format!(
                "the groups seen to have offsets in these topics at the source: {placed}. Those of any other never went back or have expired, so it begins by its reset policy, and may skip records; set its offsets before it starts"
            ),
            "keep the clients away from this cluster until its copier has demoted the topics. If none of them had a way back, they stay writable there".to_owned(),
        ]
    }

    /// The copier's half: the topics become read-only, and they and their groups belong to the source.
    pub(crate) async fn accept_return(&self, survey: &Survey) -> Result<bool, Error> {
        let topics =
            Vec::from_iter(survey.topics.values().filter(|it| it.pause == Some(Pause::Returned)));
        if topics.is_empty() {
            return Ok(false);
        }
        let mut changes = Changes::default();
        for (topic, keeps) in topics.iter().zip(self.have_history(&topics).await?) {
            let Some(mirror) = topic.mirror() else { continue };
            let first = (mirror.state == MirrorState::Demoted).then_some(MirrorChange::Force);
            let finish = mirror.writes_back.then_some(MirrorChange::Finish);
            let steps =
                [MirrorChange::Demote(mirror.source.clone()), MirrorChange::KeepsHistory(keeps)];
            changes.push(here(topic), first.into_iter().chain(finish).chain(steps));
        }
        changes.owners = returned_owners(survey, &topics, &with_unpromoted(survey, &topics));
        self.make(changes).await?;
        topics.iter().for_each(
            |it| tracing::warn!(topic = %it.name, "demoted, because it has returned to the source"),
        );
        Ok(true)
    }

    /// The mark of an earlier return would end the new way back.
    pub(super) async fn clear_marks_of_return(&self, topics: &[&Topic]) -> Result<(), Error> {
        let (names, marks) = (names(topics), self.marks_of_return().await?.into_iter());
        let old = Vec::from_iter(
            marks.filter(|(at, _)| names.contains(&at.topic)).map(|(at, it)| (at, it.offset)),
        );
        if old.is_empty() { Ok(()) } else { self.writer.mark(old, false).await }
    }

    async fn source_ends(&self, topics: &[&Topic]) -> Result<Vec<(TopicPartition, Offset)>, Error> {
        let pairs = Vec::from_iter(topics.iter().flat_map(|it| it.source_pairs()));
        let bounds = self.source.bounds(&pairs).await;
        pairs
            .into_iter()
            .zip(bounds)
            .map(|(pair, it)| Ok((pair.at.clone(), it.map_err(|it| it.of(&pair.at))?.end)))
            .collect()
    }
}
