//! Deletes mirror topics, and begins them again.

use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::survey::Standing;

use super::{Chosen, Done};
use crate::groups::sync_command;
use crate::topics::{Changes, new_topic};
use crate::{Clusters, Error, NewTopic};

impl Clusters {
    /// With `is_plan`, it changes nothing.
    pub async fn recopy(&self, chosen: &Chosen, is_plan: bool) -> Result<Done, Error> {
        let survey = self.survey().await?;
        let topics = chosen.of(&survey, |topic| {
            topic
                .mirror()
                .is_some_and(|it| !it.halts.is_empty() && it.state != MirrorState::Promoted)
        })?;
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut wanted = Vec::new();
        for (topic, configs) in topics.into_iter().zip(self.source.configs(&names).await) {
            let Some(new) = new_topic(&survey, topic, configs.as_ref().unwrap_or(&Configs::new()))
            else {
                return Err(Error::refusal(format!(
                    "the source has no topic {}, so this copy is the only one",
                    topic.name
                )));
            };
            let is_free = topic.standing == Standing::Deleted && topic.here.is_none();
            if !is_free && !topic.is(|it| it.state != MirrorState::Promoted) {
                return Err(Error::refusal(format!(
                    "topic {} is not a mirror of this source, or is promoted; `thalweg mirror demote` makes it one",
                    topic.name
                )));
            }
            configs.map_err(|error| error.of(format_args!("topic {}", topic.name)))?;
            wanted.push(NewTopic { replaces: topic.here.as_ref().map(|here| here.id), ..new });
        }
        let groups =
            self.positions(Direction::Forward, &|id| self.selection.has_group(id), false).await?;
        let only_here = groups.iter().flatten().filter(|it| {
            it.read.offsets.is_empty()
                && it.topics().iter().any(|name| survey.topics.contains_key(*name))
        });
        let mut notes = Vec::from_iter(only_here.map(|it| {
            format!("group {} has offsets only here; if it wrote to these topics, delete it, or it skips that work", it.group.id)
        }));
        // Offsets go with their topic, so only the source's are left.
        let (owners, mut changes) = (&survey.owners, Changes::default());
        for (id, topic) in owners.moved_groups().filter(|(_, topic)| names.contains(topic)) {
            changes.owners.extend(owners.move_group(id, topic, Direction::Back));
            notes.push(format!("group {id} loses its offsets in topic {topic}, and gets the source's; keep it stopped until you have run `{}` again", sync_command(id, Direction::Forward)));
        }
        if !is_plan {
            self.make(changes).await?;
            for (name, created) in names.iter().zip(self.target.create(wanted).await) {
                created.map_err(|error| error.of(format_args!("topic {name}")))?;
            }
        }
        Ok(Done { topics: names, notes })
    }
}
