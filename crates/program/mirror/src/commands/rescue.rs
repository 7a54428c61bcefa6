//! Brings over the records that the source took after a promotion (N7). They get new offsets, at the end of the same partitions.

use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::{MirrorChange, MirrorProgress, MirrorState};
use thalweg_mirror_core::configs::{Configs, message_bytes_max, stamps_records, tombstone_life_ms};
use thalweg_mirror_core::late::Late;
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_notation::amounts::counted;
use thalweg_types::Timestamp;

use super::{Chosen, Done, Run, again, refuse_all, unchanged};
use crate::groups::Position;
use crate::logs::{Logs, PAGE_BYTES, page};
use crate::patience::in_words;
use crate::source_writer::HALT_SEEN_AFTER;
use crate::topics::{check_linked, check_unreturned, here, names};
use crate::{Clusters, Error, Report, TopicReport};

/// Records are brought over in parts of this size, which end between transactions.
const PART_BYTES: usize = 64 << 20;
const PART_BYTES_MAX: usize = 16 * PART_BYTES;

const HALT_MAY_STAY: &str = "the way back stays halted if the partitions were also written here, or if the late records are in transactions";
const OTHER_RESCUE: &str = "another rescue has these topics, or was stopped in the last 30 seconds";

/// What to do with late records that may repeat work which was done here. Only the operator can find out whether they do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeats {
    Ask,
    Accept,
    /// All late records stay at the source, and are no longer reported.
    Leave,
}

/// The sole right to bring the topics' late records over.
#[derive(Clone, Copy)]
struct RescueClaim<'a> {
    command: u64,
    topics: &'a [&'a Topic],
}

impl Clusters {
    /// `command` is a random number, which tells this rescue from others.
    pub async fn rescue(
        &self,
        chosen: &Chosen,
        repeats: Repeats,
        command: u64,
        run: &Run<'_>,
    ) -> Result<Done, Error> {
        let claimed = run.wait(async || {
            let survey = self.survey().await?;
            let lease = RescueClaim { command, topics: &rescuable(&survey, chosen)? };
            let is_free = run.is_dry || self.claim(lease, false).await?;
            Ok(Vec::from_iter((!is_free).then(|| Obstacle::Other(OTHER_RESCUE.to_owned()))))
        });
        claimed.await.map_err(unchanged)?;
        let done = self.rescue_alone(chosen, repeats, command, run).await;
        // After another failure, a batch may still be on its way.
        if !run.is_dry && done.as_ref().err().is_none_or(|it| it.is_final) {
            self.claim(RescueClaim { command, topics: &[] }, false).await.ok();
        }
        done
    }

    async fn claim(&self, lease: RescueClaim<'_>, is_renewal: bool) -> Result<bool, Error> {
        let report = |topic: &&Topic| TopicReport {
            times: no_progress(topic),
            progress: None,
            is_writing_back: is_renewal,
            late_partition_count: None,
        };
        let topics = lease.topics.iter().map(report).collect();
        let report =
            Report { copier: lease.command, topics, problems: Vec::new(), is_rescue: true };
        Ok(self.target.report(report).await?.len() == lease.topics.len())
    }

    async fn rescue_alone(
        &self,
        chosen: &Chosen,
        repeats: Repeats,
        command: u64,
        run: &Run<'_>,
    ) -> Result<Done, Error> {
        let survey = self.survey().await?;
        let topics = rescuable(&survey, chosen).map_err(unchanged)?;
        let lease = (!run.is_dry).then_some(RescueClaim { command, topics: &topics });
        let mut late = Vec::new();
        run.wait(async || self.find_late(&topics, &mut late).await).await.map_err(unchanged)?;
        let (mut notes, mut asked) = (Vec::new(), Ok(()));
        if repeats == Repeats::Ask && !late.is_empty() && !mutant!(Mutant::M118) {
            let doubt = run.patience.retry(async || self.doubt(&survey, &late).await).await;
            let doubt = doubt.map_err(unchanged)?;
            asked = doubt.map_or(Ok(()), |doubt| Err(unchanged(Error::refusal(doubt))));
        }
        // A dry run refuses too, but first shows where the records are.
        if !run.is_dry {
            asked.clone()?;
        }
        if !run.is_dry
            && late.iter().any(|(pair, _)| survey.topics[&pair.at.topic].is(|it| it.writes_back))
        {
            (run.tell)(&format!(
                "waiting {} s, until every copier knows of the halt",
                HALT_SEEN_AFTER.as_secs()
            ));
            tokio::time::sleep(HALT_SEEN_AFTER).await;
            let patience = run.patience.renewed();
            patience
                .until_clear(async || self.find_late(&topics, &mut late).await)
                .await
                .map_err(unchanged)?;
        }
        let configs = self.configs(&topics).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        for (topic, (ours, _)) in topics.iter().zip(&configs) {
            for (pair, logs) in late.iter().filter(|(pair, _)| pair.at.topic == topic.name) {
                let brought = self.rescue_partition(topic, pair, *logs, ours, repeats, lease).await;
                (run.tell)(&brought.map_err(|error| {
                    error.of(&pair.at).advising("this command can be repeated")
                })?);
            }
        }
        if !run.is_dry {
            self.find_late(&topics, &mut late).await?;
            if let Some((pair, _)) = late.first() {
                return Err(Error::refusal(format!(
                    "{} is still written at the source; stop its producers, and repeat this command",
                    pair.at
                )));
            }
            notes = self.mend_ways_back(&topics).await?;
        } else if late.iter().any(|(pair, _)| survey.topics[&pair.at.topic].is(|it| it.writes_back))
        {
            notes.push(HALT_MAY_STAY.to_owned());
        }
        asked.map(|()| Done { topics: names(&topics), notes })
    }

    /// Why the late records may be repeats, and what the operator can do (N7). A repeated result has a timestamp of its own, so no comparison finds it.
    async fn doubt(&self, survey: &Survey, late: &[(Pair, Logs)]) -> Result<Option<String>, Error> {
        let is_wanted =
            |id: &str| self.selection.has_group(id) || survey.owners.moved_ids().contains(id);
        let positions = self.positions(Direction::Back, &is_wanted, false).await?;
        let positions = positions.into_iter().collect::<Result<Vec<_>, _>>()?;
        // Nothing tells which topics a group's program writes, and one that has run on both sides may have equal offsets.
        let may_have_run_here = |it: &&Position| {
            it.read.offsets.keys().filter_map(|at| survey.topics.get(&at.topic)).any(|topic| {
                it.group.has_members
                    || survey.owners.flow(&it.group.id, &topic.name) == Direction::Back
                    || topic.lacks_way_back()
                    || it.is_further(&topic.name)
            })
        };
        let groups = Vec::from_iter(positions.iter().filter(may_have_run_here).map(|it| {
            let runs = if it.runs_at_destination { ", which runs at the source now" } else { "" };
            Obstacle::Other(format!("group {}{runs}", it.group.id))
        }));
        let mut topics =
            Vec::from_iter(late.iter().map(|(pair, _)| &survey.topics[&pair.at.topic]));
        topics.dedup_by(|one, other| one.name == other.name);
        let mut why = (!groups.is_empty()).then(|| {
            format!(
                "an old instance at the source may have done work again that was done here, by {}",
                in_words(&groups)
            )
        });
        for (topic, configs) in topics.iter().zip(self.configs(&topics).await) {
            // Where the source's ends are recorded, the way back has written nothing after them.
            let is_unmarked = |(Pair { at, .. }, _): &(Pair, Logs)| {
                at.topic == topic.name && topic.is(|it| !it.source_ends.contains_key(&at.partition))
            };
            let (ours, theirs) = configs?;
            if (stamps_records(&ours) || stamps_records(&theirs)) && late.iter().any(is_unmarked) {
                why.get_or_insert_with(|| {
                    format!(
                        "topic {} has LogAppendTime, so its records cannot be recognised here",
                        topic.name
                    )
                });
            }
        }
        let names = Vec::from_iter(topics.iter().map(|it| it.name.as_str())).join(" ");
        Ok(why.map(|why| format!(
            "the late records may be repeats: {why}. Find out who wrote them, and read them at the source from the offsets that --dry-run shows. Then bring them over with `thalweg mirror rescue FILE {names} --accept-repeats`, or give them up with `thalweg mirror rescue FILE {names} --leave`"
        )))
    }

    async fn find_late(
        &self,
        topics: &[&Topic],
        late: &mut Vec<(Pair, Logs)>,
    ) -> Result<Vec<Obstacle>, Error> {
        let (survey, mut obstacles) = (self.survey().await?, Vec::new());
        let pairs = Vec::from_iter(again(&survey, topics)?.into_iter().flat_map(Topic::all_pairs));
        let (found, logs) =
            (self.are_late(&survey, &pairs).await, self.logs(&pairs, Direction::Back).await);
        late.clear();
        for ((pair, is_late), logs) in pairs.into_iter().zip(found).zip(logs) {
            let (at, logs) = (pair.at.clone(), logs?);
            if !is_late? {
                continue;
            }
            late.push((pair, logs));
            if survey.topics[&at.topic].is_written_back(at.partition) {
                // Otherwise it would send these records to the source a second time.
                obstacles.push(Obstacle::Other(format!(
                    "the way back of {at} has not halted yet, for which the copier must run"
                )));
            } else if logs.theirs.stable < logs.theirs.end {
                obstacles.push(Obstacle::OpenTransaction { at, first: logs.theirs.stable });
            }
        }
        Ok(obstacles)
    }

    /// Returns what it has done, in words. Without a `lease`, it only counts.
    async fn rescue_partition(
        &self,
        topic: &Topic,
        pair: &Pair,
        logs: Logs,
        configs: &Configs,
        repeats: Repeats,
        lease: Option<RescueClaim<'_>>,
    ) -> Result<String, Error> {
        let (Logs { ours, theirs }, agreed) = (logs, self.agreement(pair, logs).await?.end);
        let known = topic.mirror().and_then(|it| it.source_ends.get(&pair.at.partition)).copied();
        let (mut from, mut counts) = (known.unwrap_or(agreed).max(theirs.start), [0; 3]);
        let has_gap = known
            .map_or_else(|| from == ours.start.max(theirs.start) && from.0 > 0, |end| end < from);
        let gap = has_gap.then(|| format!("; any before offset {from} can no longer be found"));
        let (first, is_left) = (from, repeats == Repeats::Leave);
        loop {
            let mut late = Late::default();
            while from < theirs.end && (late.size_bytes() < PART_BYTES || !late.is_decided()) {
                if late.size_bytes() > PART_BYTES_MAX {
                    return Err(Error::refusal(format!(
                        "its transactions overlap for more than {PART_BYTES_MAX} bytes"
                    )));
                }
                let reach =
                    late.take(&self.source.read(pair, from, PAGE_BYTES).await?, from..theirs.end)?;
                from = reach
                    .filter(|it| *it > from)
                    .ok_or_else(|| Error::new("a read returned nothing"))?;
            }
            let mut left = known.map_or(agreed, |end| end.min(agreed)).max(ours.start)..ours.end;
            while !left.is_empty() && late.count() > 0 {
                let (entries, reach) = page(&*self.target, pair, left.clone(), PAGE_BYTES).await?;
                late.strike(&entries, tombstone_life_ms(configs).is_some());
                left.start = reach;
            }
            if let Some(lease) = lease {
                let bytes_max = message_bytes_max(configs).unwrap_or(usize::MAX);
                for batch in if is_left { Vec::new() } else { late.to_batches(bytes_max)? } {
                    if !self.claim(lease, true).await? {
                        return Err(Error::refusal(
                            "another command or a new controller has come in between",
                        ));
                    }
                    self.target.produce(&pair.at, batch.freeze()).await?;
                }
                let ends = [(pair.at.partition, from.min(theirs.end))].into();
                self.change(here(topic), MirrorChange::SourceEnds(ends)).await?;
            }
            counts =
                [counts[0] + late.count(), counts[1] + late.present, counts[2] + late.superseded];
            if from >= theirs.end {
                break;
            }
        }
        let [brought, present, superseded] = counts;
        let present = (present > 0).then(|| format!("; {present} more had arrived here already"));
        let superseded = (superseded > 0)
            .then(|| format!("; left out for a newer value of their key here: {superseded}"));
        let rest = String::from_iter([present, superseded, gap].into_iter().flatten());
        let (at, count) = (&pair.at, counted(brought, "record"));
        let fate = if is_left { ", and given up" } else { "" };
        Ok(format!("{at}: {count} only at the source{fate}, from offset {first} on{rest}"))
    }

    /// If nothing was written here in between, the records have got the source's offsets, and the way back goes on.
    async fn mend_ways_back(&self, topics: &[&Topic]) -> Result<Vec<String>, Error> {
        let (survey, mut notes, mut seen) = (self.survey().await?, Vec::new(), Vec::new());
        for topic in again(&survey, topics)? {
            let Some(mirror) = topic.mirror() else { continue };
            if !mirror.writes_back {
                seen.push((no_progress(topic), Some(0)));
            } else if !mirror.halts.is_empty() && topic.pause.is_none() {
                match self.reopening(&[topic]).await {
                    Ok(changes) => self.make(changes).await?,
                    Err(error) if error.is_final => notes.push(format!(
                        "{error}, and no group of this file can return with its work; `thalweg mirror finish FILE --all` gives the file's way back up"
                    )),
                    Err(error) => return Err(error),
                }
            }
        }
        self.report_once(seen).await?;
        let (survey, is_wanted) = (self.survey().await?, |id: &str| self.selection.has_group(id));
        let positions = self.positions(Direction::Forward, &is_wanted, false).await?;
        notes.extend(self.starving(&survey, positions.iter().flatten().collect()).await?);
        Ok(notes)
    }

    /// Names the source's records that have no partition here: a forgotten producer has created its topic anew, or somebody has added partitions.
    pub(crate) async fn find_unpaired(&self, promoted: &[&Topic]) -> Result<Vec<String>, Error> {
        let mut found = Vec::new();
        for topic in promoted {
            let (name, is_new) = (&topic.name, topic.standing == Standing::Replaced);
            let mut has_records = false;
            for bounds in self.source.bounds(&Vec::from_iter(topic.unpaired())).await {
                has_records |=
                    !bounds.map_err(|it| it.of(format_args!("topic {name}")))?.is_empty();
            }
            if has_records && !self.reverse_mirrors().await?.contains_key(name) {
                found.push(match is_new {
                    true => format!("topic {name} is promoted, but was created again at the source, and has records there; stop its producers, copy them with `thalweg consume` and `thalweg produce`, and delete it there"),
                    false => format!("topic {name} is promoted, but has records in further partitions at the source; add those here, and run `thalweg mirror rescue FILE {name}`"),
                });
            }
        }
        Ok(found)
    }
}

fn no_progress(topic: &Topic) -> MirrorProgress {
    let epoch = topic.mirror().map_or(0, |it| it.epoch);
    MirrorProgress {
        topic_id: here(topic).id,
        epoch,
        current_at: Timestamp(0),
        recovery_point: None,
    }
}

fn rescuable<'a>(survey: &'a Survey, chosen: &Chosen) -> Result<Vec<&'a Topic>, Error> {
    let topics = chosen.of(survey, |it| {
        it.standing == Standing::Linked && it.is(|it| it.state == MirrorState::Promoted)
    })?;
    refuse_all(topics.iter().filter_map(|it| check(it).err())).map(|()| topics)
}

fn check(topic: &Topic) -> Result<(), Error> {
    check_linked(topic)?;
    check_unreturned(topic)?;
    let (name, (there, here)) = (&topic.name, topic.partition_counts());
    Err(Error::refusal(if !topic.is(|it| it.state == MirrorState::Promoted) {
        format!("topic {name} is not promoted")
    } else if there > here {
        format!("topic {name} has {there} partitions at the source; add the others here")
    } else {
        return Ok(());
    }))
}
