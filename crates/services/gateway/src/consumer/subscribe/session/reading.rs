//! Keeps a session's reader at the offsets that its slots want, and goes on when a log has changed under the group.

use thalweg_routes::{OffsetQuery, Position};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::Instant;

use super::SubscribeSession;
use crate::consumer::reader::{Cause, Event, Gap, Track};
use crate::consumer::subscribe::Messages;
use crate::consumer::subscribe::keys::Keys;
use crate::consumer::subscribe::options::Reset;
use crate::convert::Name;

/// A partition that is not read until its client has acknowledged the records whose offsets will come again. An acknowledgement names only
/// an offset, so a late one would finish the record that has taken its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Detour {
    To(Position),
    /// Its topic has been deleted, so it starts anew once there is another.
    Anew,
    /// That start is being looked up.
    Starting,
}

impl SubscribeSession {
    /// `None` while the partition has no position that belongs to its slot.
    pub(super) fn track(&self, name: &Name) -> Option<&Track> {
        let track = self.reader.tracks().get(&partition_of(name)?);
        track.filter(|_| self.detours.get(name) != Some(&Detour::Starting))
    }

    pub(super) fn drop_partitions(&mut self, is_meant: impl Fn(&Name) -> bool) {
        self.assigned.retain(|name| !is_meant(name));
        self.detours.retain(|name, _| !is_meant(name));
        self.keys.iter_mut().for_each(|keys| keys.retain(|name| !is_meant(name)));
        self.reader.retain(|partition| !is_meant(&name_of(partition)));
    }

    /// Call it before every wait.
    pub(super) fn steer(&mut self) {
        let mut anew = Vec::new();
        let finishes = self.finishing.as_ref().map(|it| &it.finishes);
        self.detours.retain(|name, detour| match *detour {
            _ if finishes.is_some_and(|it| it.has(|written| written == name)) => true,
            Detour::To(position) if !self.slots.is_waiting_from(name, position.offset.0) => {
                self.keys.iter_mut().for_each(|keys| keys.forget_from(name, position.offset.0));
                self.slots.go_on(name, position.offset.0);
                if let Some(partition) = partition_of(name) {
                    self.reader.go_on(&partition, position);
                }
                self.must_steer = true;
                false
            }
            Detour::Anew if !self.slots.is_waiting_from(name, 0) => {
                anew.push(name.clone());
                *detour = Detour::Starting;
                true
            }
            _ => true,
        });
        if !anew.is_empty() {
            self.reader.retain(|partition| anew.binary_search(&name_of(partition)).is_err());
            self.assigned.add(
                anew,
                if self.options.reset == Reset::Refuse { Reset::Refuse } else { Reset::Earliest },
            );
        }
        self.must_steer |= self.keys.as_mut().is_some_and(Keys::take_reopened);
        // The events come first, or the reader would be sent back to where it has just found a gap.
        if !self.reader.has_events() && std::mem::take(&mut self.must_steer) {
            self.reader.steer(|partition| {
                let name = name_of(partition);
                let is_full = self.keys.as_ref().is_some_and(|keys| keys.is_full(&name));
                let is_read = !is_full && !self.detours.contains_key(&name);
                let next = self.slots.wanted(&name).filter(|_| is_read)?;
                Some((next..Offset::MAX, usize::MAX))
            });
        }
    }

    pub(super) async fn take(&mut self, event: Event, messages: &Messages) -> Result<(), Error> {
        match event {
            Event::Records => self.send_records(messages).await,
            Event::Placed(placed) => self.begin(placed),
            Event::Gap(partition, gap) => self.pass(&partition, gap),
            Event::Failed(partition, error) => match error.code {
                ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                    self.detours.insert(name_of(&partition), Detour::Anew);
                    Ok(())
                }
                _ => Err(error),
            },
            Event::Seen | Event::Idle => Ok(()),
        }
    }

    /// Starts reading at the positions that were found.
    fn begin(&mut self, placed: Vec<(TopicPartition, Option<OffsetQuery>)>) -> Result<(), Error> {
        let mut positions = Vec::new();
        for (partition, query) in placed {
            let (name, is_end) = (name_of(&partition), query == Some(OffsetQuery::Latest));
            let Track { position, topic_id, .. } = self.reader.tracks()[&partition];
            let offset = position.offset.0;
            if let Some(commit) = &mut self.commit {
                commit.positions.remove(&name);
            }
            let has_started_anew = self.detours.remove(&name).is_some();
            // The coordinator may have taken the old topic away before the reader has noticed.
            let earlier_id = self.topic_ids.insert(partition.topic.clone(), topic_id);
            let is_other = earlier_id.is_some_and(|id| id != topic_id);
            // Only a new stream is safe from the late acknowledgement of a record that had the same offset.
            if is_other && self.slots.unfinished_topics.contains(&name.0) {
                let message = format!("topic {} was created again; subscribe again", name.0);
                return Err(Error::new(ErrorCode::BrokerNotAvailable, message).not_applied());
            }
            if has_started_anew || is_other {
                self.warn(format!(
                    "{partition}: the topic was deleted, with any records that were not read. \
                     Reading goes on at offset {offset} of the topic that has its name now"
                ))?;
            }
            match (self.slots.place(&name, offset, is_end), is_end) {
                (false, _) => {}
                (true, true) => drop(self.untold.insert(name.clone(), offset)),
                (true, false) => positions.push((name.clone(), offset)),
            }
            self.keys.iter_mut().for_each(|keys| keys.forget_from(&name, 0));
            if let Some(abandoned) = self.assigned.abandoned.remove(&name) {
                self.slots.inherit(&name, abandoned);
            }
            if query == Some(OffsetQuery::Earliest) {
                self.slots.commit_start(&name);
            }
            if query.is_some() {
                self.commit_at = Instant::now();
            }
        }
        self.must_steer = true;
        self.tell_assigned(positions)
    }

    /// A group has nobody to ask, so it goes on at the first record that it may not have seen.
    fn pass(&mut self, partition: &TopicPartition, gap: Gap) -> Result<(), Error> {
        let name = name_of(partition);
        if !self.slots.is_at(&name, gap.from) {
            // A seek has overtaken it.
            self.must_steer = true;
            return Ok(());
        }
        let resume = match (gap.cause, self.options.reset) {
            // A missed tombstone leaves the offset as valid as it was.
            (Cause::Erased, _) => gap.resume,
            (_, Reset::Refuse) => {
                return Err(self.options.refusal(format_args!("{partition}: {gap}")));
            }
            (Cause::BeyondEnd(end), Reset::Latest) => Position::at(end),
            _ => gap.resume,
        };
        self.detours.insert(name, Detour::To(resume));
        let message = format!("{partition}: {gap}. Reading goes on at offset {}", resume.offset);
        tracing::info!(
            group = self.options.group,
            "a log has changed under a subscriber: {message}"
        );
        self.warn(message)
    }
}

pub(super) fn name_of(partition: &TopicPartition) -> Name {
    (partition.topic.to_string(), partition.partition.0)
}

fn partition_of((topic, partition): &Name) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicName::new(topic).ok()?,
        partition: PartitionIndex(*partition),
    })
}
