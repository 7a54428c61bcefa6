//! Opens the way back of a topic that has all records: one that has halted, rested or was never asked for, or whose return is called off.

use thalweg_metadata_core::{HaltCause, MirrorChange, MirrorState};
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::configs::tombstone_life_ms;
use thalweg_mirror_core::follow::is_overdue;
use thalweg_mirror_core::survey::Topic;

use crate::logs::Logs;
use crate::topics::{Changes, here};
use crate::{Clusters, Error};

impl Clusters {
    /// Fails unless the source's logs are a beginning of those here, so that it can get the same offsets (N8).
    pub(super) async fn reopening(&self, topics: &[&Topic]) -> Result<Changes, Error> {
        let mut changes = Changes::default();
        for (topic, configs) in topics.iter().zip(self.configs(topics).await) {
            let Some(mirror) = topic.mirror() else { continue };
            let is_returning = mirror.state == MirrorState::Demoted;
            if is_returning && topic.pause.is_none() {
                changes.push(here(topic), [MirrorChange::Force]);
                continue;
            }
            // The copier's times leave halted partitions out.
            let current_at = if mirror.halts.is_empty() { mirror.current_at } else { mirror.since };
            let may_be_stale = mirror.halts.contains_key(&HaltCause::Stale)
                || is_overdue(tombstone_life_ms(&configs?.0), current_at, self.clock.now());
            let pairs = Vec::from_iter(topic.all_pairs());
            for (pair, logs) in pairs.iter().zip(self.logs(&pairs, Direction::Back).await) {
                let logs @ Logs { ours, theirs } = logs.map_err(|error| error.of(&pair.at))?;
                let why = if theirs.end > ours.end || self.agreement(pair, logs).await?.has_diverged
                {
                    "has other records at the source"
                } else if theirs.end < ours.start || (theirs.end < ours.end && may_be_stale) {
                    "may have lost records here that the source lacks"
                } else {
                    continue;
                };
                return Err(Error::refusal(format!(
                    "{} {why}, so it can have no way back",
                    pair.at
                )));
            }
            let before = [
                is_returning.then_some(MirrorChange::Force),
                mirror.writes_back.then_some(MirrorChange::Finish),
            ];
            let anew = [
                MirrorChange::Demote(mirror.source.clone()),
                MirrorChange::Follow,
                MirrorChange::Drain,
                MirrorChange::Promote { writes_back: true },
            ];
            changes.push(here(topic), before.into_iter().flatten().chain(anew));
        }
        Ok(changes)
    }
}
