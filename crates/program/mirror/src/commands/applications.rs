//! What a group's program needs beyond its offsets, and would not find here.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_mirror_core::application_of;
use thalweg_mirror_core::survey::Survey;
use thalweg_types::TopicName;

use crate::groups::Position;
use crate::{Clusters, Error};

#[derive(Default)]
pub(super) struct Gaps {
    /// A program would start here without its state, and the file does not say that this is meant.
    pub(super) lost_state: Vec<String>,
    pub(super) other_inputs: Vec<String>,
    pub(super) others: Vec<String>,
}

impl Clusters {
    /// Looks at those of the source's groups that read a topic of the file.
    pub(super) async fn gaps(&self, survey: &Survey, groups: &[Position]) -> Result<Gaps, Error> {
        let listed = self.source.groups().await.map_err(|it| it.of("cannot list the groups"))?;
        let (mut internal, mut gaps) = (BTreeMap::<_, BTreeSet<_>>::new(), Gaps::default());
        let is_left_out = |name: &&TopicName| !self.selection.has_topic(name.as_str());
        for name in survey.source_names.iter().filter(is_left_out) {
            if let Some(id) = application_of(name.as_str(), listed.iter().map(|it| it.id.as_str()))
            {
                internal.entry(id).or_default().insert(name);
            }
        }
        for Position { group, read, .. } in groups {
            let (id, topics) = (&group.id, read.offsets.keys().map(|at| &at.topic));
            if topics.clone().all(|it| is_left_out(&it)) {
                continue;
            }
            let own = internal.remove(id.as_str()).unwrap_or_default();
            let inputs =
                BTreeSet::from_iter(topics.filter(|it| is_left_out(it) && !own.contains(it)));
            if !inputs.is_empty() {
                gaps.other_inputs.push(format!(
                    "group {id} also reads {}, which this file leaves out",
                    in_a_row(&inputs)
                ));
            }
            if !own.is_empty() {
                let is_meant = |name: &&TopicName| {
                    self.selection.topics.excludes(name.as_str())
                        || survey.mirrors.contains_key(*name)
                };
                let kind =
                    if own.iter().all(is_meant) { &mut gaps.others } else { &mut gaps.lost_state };
                kind.push(format!(
                    "group {id} is a Kafka Streams application, and this file leaves out its internal topics, without which its results here are wrong: {}",
                    in_a_row(&own)
                ));
            }
        }
        Ok(gaps)
    }
}

impl Gaps {
    pub(super) fn into_notes(self) -> impl Iterator<Item = String> {
        self.lost_state.into_iter().chain(self.other_inputs).chain(self.others)
    }
}

fn in_a_row(names: &BTreeSet<&TopicName>) -> String {
    Vec::from_iter(names.iter().map(|it| it.as_str())).join(", ")
}
