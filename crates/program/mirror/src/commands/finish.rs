//! Gives up the way back, and hands the registry over with the last topic that needed the source's.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{MirrorChange, MirrorState, Owned, Owner};
use thalweg_mirror_core::survey::{Registry, Standing, Survey};
use thalweg_mirror_core::{Direction, Owners};
use thalweg_types::TopicName;

use super::{Chosen, Done, Run, refuse_all, unchanged, whole_way_back};
use crate::groups::sync_command;
use crate::topics::{Changes, check_unreturned};
use crate::{Clusters, Error};

impl Clusters {
    /// Unless it `is_forced`, it refuses while the source still lacks records or has readers. By force it needs no source.
    pub async fn finish(
        &self,
        chosen: &Chosen,
        is_forced: bool,
        run: &Run<'_>,
    ) -> Result<Done, Error> {
        let view = self.target.describe().await?;
        let mirror = |name: &TopicName| view.topics.get(name)?.mirror.as_ref();
        let is_promoted = |name: &TopicName| {
            self.selection.has_topic(name.as_str())
                && mirror(name).is_some_and(|it| it.state == MirrorState::Promoted)
        };
        let names: BTreeSet<_> = match chosen {
            Chosen::All => view.topics.keys().filter(|it| is_promoted(it)).cloned().collect(),
            Chosen::Named(names) => names.clone(),
        };
        let others = names.iter().filter(|it| !is_promoted(it));
        refuse_all(others.map(|name| {
            Error::refusal(format!("topic {name} is not a promoted topic of this file"))
        }))?;
        let first = names
            .first()
            .and_then(mirror)
            .ok_or_else(|| Error::refusal("the file selects no promoted topic"))?;
        let (source, mut notes) = (&first.source.cluster_id, Vec::new());
        if !is_forced {
            let checked = async { self.check_finish(&self.survey().await?, &names, run).await };
            notes = checked.await.map_err(|it| {
                unchanged(it).advising("--force gives the way back up all the same")
            })?;
        }
        if view.is_filtered && matches!(chosen, Chosen::All) {
            notes.push(
                "your permissions hide some mirror topics, which this command leaves as they are"
                    .to_owned(),
            );
        }
        let needs_source = |name: &&TopicName| {
            !names.contains(*name)
                && mirror(name).is_some_and(|it| it.is_copied() && it.source.cluster_id == *source)
        };
        let left = view.topics.keys().find(needs_source);
        notes.extend(
            left.map(|name| format!("topic {name} is still copied, so keep the copier running")),
        );
        let keeps_way_back = |name: &TopicName| {
            is_promoted(name)
                && !names.contains(name)
                && mirror(name).is_some_and(|it| it.writes_back)
        };
        notes.extend(
            names.first().filter(|_| view.topics.keys().any(keeps_way_back)).map(whole_way_back),
        );
        if !run.is_dry {
            let (owners, mut changes) = (Owners::new(source, &view.owners), Changes::default());
            names.iter().for_each(|name| changes.push(&view.topics[name], [MirrorChange::Finish]));
            if left.is_none() && self.setup.has_registry() && !owners.is_here(&Owned::Registry) {
                // The source's registry has taken schemas all along. If it cannot be read, the ids that it may have given out are skipped.
                let imported = self.setup.import_schemas(Registry::FollowsIfReadOnly, true).await;
                if let Some(error) = imported.as_ref().err().filter(|_| !is_forced) {
                    return Err(error.clone().advising(
                        "the way back stays; --force gives it up without those schemas",
                    ));
                }
                self.setup.open_registry(imported.is_err()).await?;
                notes.extend(imported.unwrap_or_else(|error| vec![error.message]));
                changes.owners.extend(owners.change(Owned::Registry, Some(Owner::Here)));
            }
            changes.make(&*self.target).await?;
            if names.iter().filter_map(mirror).any(|it| it.writes_back) {
                run.outlast_copiers().await;
            }
        }
        Ok(Done { topics: names.into_iter().collect(), notes })
    }

    async fn check_finish(
        &self,
        survey: &Survey,
        names: &BTreeSet<TopicName>,
        run: &Run<'_>,
    ) -> Result<Vec<String>, Error> {
        let mut topics =
            Vec::from_iter(survey.topics.values().filter(|it| names.contains(&it.name)));
        refuse_all(self.find_unpaired(&topics).await?.into_iter().map(Error::refusal))?;
        topics.retain(|it| it.standing == Standing::Linked);
        refuse_all(topics.iter().filter_map(|it| check_unreturned(it).err()))?;
        let (pairs, mut refusals, mut notes) =
            (Vec::from_iter(topics.iter().flat_map(|it| it.all_pairs())), Vec::new(), Vec::new());
        for (pair, is_late) in pairs.iter().zip(self.are_late(survey, &pairs).await) {
            let name = &pair.at.topic;
            refusals.extend((is_late? && !survey.topics[name].is(|it| it.is_forced)).then(|| {
                Error::refusal(format!("the source has records of topic {name} that are not here; run `thalweg mirror rescue FILE {name}`"))
            }));
        }
        for position in
            self.stable_positions(Direction::Forward, &|id| self.selection.has_group(id)).await?
        {
            let (id, sync) =
                (&position.group.id, sync_command(&position.group.id, Direction::Forward));
            let is_fed = |name: &TopicName| {
                names.contains(name)
                    && survey.topics.get(name).is_some_and(|it| it.is(|it| it.writes_back))
            };
            let is_left = |name: &TopicName| {
                is_fed(name) && survey.owners.flow(id, name) == Direction::Forward
            };
            if position.group.has_members && !position.offsets_in(is_fed).is_empty() {
                refusals.push(Error::refusal(format!("group {id} still runs at the source, and would get no more records; stop it, and run `{sync}`")));
            } else if let Some(at) = position.ahead(survey, Direction::Forward, is_left) {
                notes.push(position.conflict(at, Direction::Forward));
            } else if !position.offsets_in(is_left).is_empty() {
                notes.push(format!("group {id} still belongs to the source, and gets no more records there; to move it, run `{sync}`"));
            }
        }
        refuse_all(refusals)?;
        let ways_back = topics.into_iter().filter(|it| it.is(|it| it.writes_back));
        let (open, broken): (Vec<_>, Vec<_>) =
            ways_back.partition(|it| it.pause.is_none() && it.is(|it| it.halts.is_empty()));
        notes.extend(broken.iter().map(|it| {
            format!(
                "the way back of topic {} had stopped, so the source lacks its later records",
                it.name
            )
        }));
        let mut ends = BTreeMap::new();
        run.wait(async || self.lacking(&open, &mut ends).await).await.map(|()| notes)
    }
}
