//! What one client has got of its topic, and whether it may have got just that: no record is passed over unannounced.

use thalweg_proto::consumer::v1 as proto;
use thalweg_types::IsolationLevel;

use super::log::{Fate, Log, Step, Written};
use super::report::{Event, Rule, Violation};
use super::world::{PARTITIONS_MAX, World};

pub(super) struct Progress {
    pub(super) topic: usize,
    pub(super) isolation: IsolationLevel,
    /// Its filter.
    pub(super) key: Option<u8>,
    pub(super) places: [Place; PARTITIONS_MAX],
    /// The client knows of the losses up to this step, or accepts them.
    pub(super) told_to: Step,
    pub(super) may_repeat: bool,
}

/// The default is before the first record that the partition has.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Place {
    /// The serial after those that it has got.
    pub(super) next: usize,
    /// The offset that the client has named.
    pub(super) floor: i64,
    /// Whether it has begun at a certain offset, so that it can miss trimmed records.
    pub(super) is_fixed: bool,
    /// If set, the place means nothing in a topic of another life.
    pub(super) life: Option<u8>,
    /// How far the log was clean when it got its first record, if the gateway can know of that record. No tombstone below deletes one of its keys.
    pub(super) clean_to: Option<i64>,
    /// The gateway has found the place valid at this step or later.
    pub(super) valid_at: Step,
}

/// The end of what a call can count on: for each partition, the first serial that was not readable when it began.
pub(super) type Horizon = [usize; PARTITIONS_MAX];

pub(super) const ENDLESS: Horizon = [usize::MAX; PARTITIONS_MAX];

impl Place {
    pub(super) fn at(floor: i64, valid_at: Step) -> Self {
        Self { floor, is_fixed: true, valid_at, ..Self::default() }
    }

    fn last<'a>(&self, log: &'a Log) -> Option<&'a Written> {
        self.clean_to.map(|_| &log.written[self.next - 1])
    }
}

impl Progress {
    /// Judges the next record of a call that began at `called_at`.
    pub(super) fn receive(
        &mut self,
        world: &mut World,
        record: &proto::Record,
        called_at: Step,
    ) -> Result<(), Violation> {
        let (partition, serial) = (record.partition as usize, record.timestamp_ms as usize);
        let (log, report) = (&world.topics[self.topic].logs[partition], &mut world.report);
        let (mut place, got) = (self.places[partition], log.written[serial]);
        let broken = |rule, what: String| Err((rule, format!("{partition}: got {got:?} {what}")));
        let shape = (record.offset, record.value.as_ref().map(|value| value.len()));
        if shape != (got.offset, got.value_bytes) || !self.wants(&got) || got.offset < place.floor {
            return broken(Rule::NothingUnfounded, "which it has not asked for".to_owned());
        }
        if serial < place.next {
            let is_excused = self.may_repeat || (1..=self.told_to).contains(&log.cut_at);
            return if is_excused {
                Ok(())
            } else {
                broken(Rule::NothingUnfounded, "again".into())
            };
        }
        if let Some(last) = place.last(log) {
            let lost_at = match last.fate {
                _ if last.life != got.life => Some(log.deleted_at[usize::from(last.life)]),
                Fate::Replaced(at) if at < got.at => Some(at),
                _ => None,
            };
            match lost_at {
                Some(at) if at > self.told_to => {
                    return broken(
                        Rule::NothingPassedOver,
                        format!("after {last:?}, which is gone"),
                    );
                }
                Some(_) if last.life != got.life => place = Place::default(),
                Some(_) => report.meet(Event::SkippedReplaced),
                None => {}
            }
        }
        if place.life.is_some_and(|life| life != got.life) {
            place = Place::default();
        }
        let is_passed = |it: &&Written| it.life == got.life && it.offset >= place.floor;
        for passed in log.written[place.next..serial].iter().filter(is_passed) {
            match passed.fate {
                _ if !self.wants(passed) => {}
                Fate::Superseded | Fate::Replaced(_) => {}
                Fate::Trimmed(_) if !place.is_fixed => {}
                Fate::Erased(_) if place.clean_to.is_none_or(|end| passed.offset < end) => {}
                Fate::Trimmed(at) if at <= self.told_to => report.meet(Event::SkippedTrimmed),
                Fate::Erased(at) if at <= self.told_to => report.meet(Event::SkippedErased),
                _ => return broken(Rule::NothingPassedOver, format!("but not {passed:?}")),
            }
        }
        // The model has forgotten how clean a deleted topic was.
        let clean_to = if got.life == log.life { log.cleaned_to } else { i64::MAX };
        let clean_to = place.clean_to.or(Some(clean_to));
        self.places[partition] = Place { next: serial + 1, clean_to, ..Place::at(0, called_at) };
        Ok(())
    }

    /// Judges the gateway's claim that the partition has no more for the client below `offset`.
    pub(super) fn reach(
        &self,
        world: &World,
        partition: usize,
        offset: i64,
        horizon: Horizon,
    ) -> Result<(), Violation> {
        let Some(owed) = self.owed(world, partition, horizon).filter(|it| it.offset < offset)
        else {
            return Ok(());
        };
        Err((Rule::NothingPassedOver, format!("{partition}: is said to be past {owed:?}")))
    }

    /// The first record that the client could read now.
    pub(super) fn owed(
        &self,
        world: &World,
        partition: usize,
        horizon: Horizon,
    ) -> Option<Written> {
        let (log, place) = (world.log(self.topic, partition), self.places[partition]);
        let offsets = place.floor..log.readable_end(self.isolation);
        let is_there = |it: &Written| it.life == log.life && it.fate == Fate::Kept;
        let later = log.written.iter().take(horizon[partition]).skip(place.next).copied();
        later.filter(is_there).find(|it| offsets.contains(&it.offset) && self.wants(it))
    }

    pub(super) fn horizon(&self, world: &World) -> Horizon {
        world.topics[self.topic].logs.each_ref().map(|log| {
            let end = log.readable_end(self.isolation);
            let is_open =
                |it: &Written| it.life == log.life && it.fate == Fate::Kept && it.offset >= end;
            log.written.iter().position(is_open).unwrap_or(log.written.len())
        })
    }

    /// What may have made the client's place in the partition invalid.
    pub(super) fn causes(&self, world: &World, partition: usize) -> Vec<Event> {
        let (log, place) = (world.log(self.topic, partition), self.places[partition]);
        let offset = place.last(log).map_or(place.floor, |last| last.offset + 1);
        let causes = [
            (Event::FailedForDeleted, log.deleted_at.last() > Some(&place.valid_at)),
            (Event::FailedForReplaced, log.cut_at > place.valid_at),
            (Event::FailedForTrimmed, log.start > offset),
            (Event::FailedForErased, log.erased_to > offset && log.erased_at > place.valid_at),
        ];
        causes.into_iter().filter_map(|(event, is_so)| is_so.then_some(event)).collect()
    }

    fn wants(&self, record: &Written) -> bool {
        self.key.is_none_or(|key| key == record.key)
            && (record.is_committed || self.isolation == IsolationLevel::ReadUncommitted)
    }
}
