//! After each survey: watches the source's side of promoted topics (N7, N8).

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::{MirrorChange, MirrorState, Owned};
use thalweg_mirror_core::Direction;
use thalweg_mirror_core::configs::is_repartition_topic;
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::way_back::check_not_overtaken;
use thalweg_types::{Offset, RETURN_GROUP, TopicPartition};
use tokio::time::Instant;

use super::Copier;
use crate::commands::paused;
use crate::logs::Logs;
use crate::round::check_unheld;
use crate::source_writer::MARK_SEEN_AFTER;
use crate::topics::{Changes, here};
use crate::{Clusters, Error};

/// Between two tries to move the source's log starts. Each reads all its groups.
const TRIM_INTERVAL: Duration = Duration::from_secs(20);

pub(super) async fn run(copier: &Copier) -> ! {
    let (clusters, problems, mut views) =
        (&copier.clusters, &copier.problems, copier.view.subscribe());
    let (mut sound, mut trimmed_at) = (BTreeMap::new(), None::<Instant>);
    loop {
        let _ = views.changed().await;
        let survey = &copier.view().survey;
        let accepted = clusters.accept_return(survey).await;
        if matches!(accepted, Ok(true)) {
            copier.resurvey.notify_one();
            continue;
        }
        let pauses = survey.topics.values().filter_map(|topic| Some(paused(topic, topic.pause?)));
        problems.set("paused", accepted.err().map(|it| it.message).into_iter().chain(pauses));
        let starts = watch_ways_back(copier, survey).await;
        find_late(copier, survey, &mut sound).await;
        if starts.is_empty() {
            problems.set("trim", []);
        } else if trimmed_at.is_none_or(|at| at.elapsed() >= TRIM_INTERVAL) {
            trimmed_at = Some(Instant::now());
            problems.set(
                "trim",
                trim(clusters, survey, starts).await.unwrap_or_else(|it| vec![it.message]),
            );
        }
        // After a failure, the next survey finds the same to do.
        keep_names(clusters, survey).await.ok();
        record_ends(clusters, survey, &sound).await.ok();
        let promoted =
            Vec::from_iter(survey.topics.values().filter(|it| it.is(|it| !it.is_copied())));
        if let Ok(found) = clusters.find_unpaired(&promoted).await {
            problems.set("unpaired", found);
        }
    }
}

/// The way back sees a foreign record only in the answer to its next batch, which an idle topic never sends. Returns the partitions that
/// start earlier at the source, with their starts there and here.
async fn watch_ways_back(
    copier: &Copier,
    survey: &Survey,
) -> BTreeMap<TopicPartition, (Offset, Offset)> {
    let topics = survey.topics.values().filter(|it| it.direction() == Some(Direction::Back));
    let (pairs, mut starts) = (Vec::from_iter(topics.flat_map(Topic::pairs)), BTreeMap::new());
    if pairs.is_empty() {
        return starts;
    }
    for (pair, logs) in pairs.iter().zip(copier.clusters.logs(&pairs, Direction::Back).await) {
        let Ok(Logs { ours, theirs }) = logs else { continue };
        if let Err(halt) = check_not_overtaken(ours, theirs) {
            copier.clusters.halt_for(pair, &halt.into()).await.ok();
            copier.resurvey.notify_one();
        } else if theirs.start < ours.start && ours.start <= theirs.end {
            starts.insert(pair.at.clone(), (theirs.start, ours.start));
        }
    }
    starts
}

/// Deletes at the source what was deleted here, in repartition topics, which would grow there for ever. In other topics the source's own retention
/// decides, so that a mistake here leaves it its history. Nothing goes that a group would read there, now or after a return (N8).
async fn trim(
    clusters: &Clusters,
    survey: &Survey,
    mut starts: BTreeMap<TopicPartition, (Offset, Offset)>,
) -> Result<Vec<String>, Error> {
    // The rounds report the hold.
    if check_unheld(survey, Direction::Back).is_err() {
        return Ok(Vec::new());
    }
    let mut topics = Vec::from_iter(starts.keys().map(|at| &survey.topics[&at.topic]));
    topics.dedup_by(|one, other| one.name == other.name);
    let mut purged = Vec::new();
    for (topic, configs) in topics.iter().zip(clusters.configs(&topics).await) {
        let (ours, theirs) = configs?;
        let is_purged =
            [ours, theirs].iter().all(|it| is_repartition_topic(topic.name.as_str(), it));
        purged.extend(is_purged.then_some(&topic.name));
    }
    if purged.is_empty() {
        return Ok(Vec::new());
    }
    let mut readers = BTreeMap::new();
    for position in clusters.positions(Direction::Forward, &|id| id != RETURN_GROUP, false).await? {
        let position = match position {
            // It is another team's, and this user cannot know what it reads.
            Err(error) if error.is_final => continue,
            position => position?,
        };
        let id = &position.group.id;
        for (at, (start, wanted)) in &mut starts {
            let has_moved = survey.owners.flow(id, &at.topic) == Direction::Back;
            // Its offset here is on its way to the source, so the wait is no problem.
            let is_followed =
                has_moved && !position.group.has_members && position.present.contains_key(at);
            let there = position.read.offsets.get(at).map(|it| it.offset);
            let needed = there.or_else(|| is_followed.then_some(*start));
            let Some(needed) = needed.filter(|it| it < wanted) else { continue };
            if !is_followed {
                readers.insert(at.topic.clone(), format!("group {id} has yet to read them there"));
            } else if mutant!(Mutant::M117) {
                continue;
            }
            *wanted = needed;
        }
    }
    let mut problems = Vec::new();
    for name in purged {
        let due = starts.iter().filter(|(at, (start, wanted))| at.topic == *name && start < wanted);
        let due = Vec::from_iter(due.map(|(at, (_, wanted))| (at.clone(), *wanted)));
        let failure = if due.is_empty() {
            None
        } else {
            clusters.writer.delete_records(survey, &due).await.err()
        };
        let why = failure
            .map(|it| format!("{it}; its user needs Delete on the topic"))
            .or_else(|| readers.remove(name));
        problems.extend(why.map(|why| {
            format!("the source keeps records of topic {name} that were deleted here: {why}")
        }));
    }
    Ok(problems)
}

/// `sound` has the source's ends at which partitions were last found to have nothing late.
async fn find_late(copier: &Copier, survey: &Survey, sound: &mut BTreeMap<TopicPartition, Offset>) {
    let promoted =
        || survey.topics.values().filter(|it| it.is(|it| it.state == MirrorState::Promoted));
    let is_watched =
        |pair: &Pair| !survey.topics[&pair.at.topic].is_written_back(pair.at.partition);
    let pairs = Vec::from_iter(
        promoted()
            .filter(|it| it.standing == Standing::Linked)
            .flat_map(Topic::all_pairs)
            .filter(is_watched),
    );
    let (clusters, before) = (&copier.clusters, std::mem::take(sound));
    let mut counts = BTreeMap::from_iter(promoted().map(|it| (&it.name, Some(0))));
    let (mut moved, mut ends) = (Vec::new(), Vec::new());
    for (pair, theirs) in pairs.iter().zip(clusters.source.bounds(&pairs).await) {
        match theirs.map(|it| it.end) {
            Ok(end) if before.get(&pair.at) == Some(&end) => sound.extend([(pair.at.clone(), end)]),
            end => {
                moved.push(pair.clone());
                ends.push(end.ok());
            }
        }
    }
    let found = if moved.is_empty() { Vec::new() } else { clusters.are_late(survey, &moved).await };
    for ((Pair { at, .. }, end), is_late) in moved.into_iter().zip(ends).zip(found) {
        let Some(count) = counts.get_mut(&at.topic) else { continue };
        match is_late {
            Ok(true) => *count = Some(count.unwrap_or(0) + 1),
            Ok(false) => sound.extend(end.map(|end| (at, end))),
            // What was reported before stands.
            Err(_) => *count = count.filter(|it| *it > 0),
        }
    }
    let mut tracked = copier.tracked.lock();
    for (name, count) in counts.into_iter().filter_map(|(name, count)| Some((name, count?))) {
        tracked.found_late(&survey.topics[name], count);
        copier.report.notify_one();
    }
}

/// Once the way back has ended for certain, the source's ends are recorded. Retention here will take what they could be compared with.
async fn record_ends(
    clusters: &Clusters,
    survey: &Survey,
    sound: &BTreeMap<TopicPartition, Offset>,
) -> Result<(), Error> {
    let (now, mut changes) = (clusters.clock.now(), Changes::default());
    let is_due = |it: &&Topic| {
        it.is(|it| {
            !it.is_copied() && now.ms_since(it.since) > 2 * MARK_SEEN_AFTER.as_millis() as i64
        })
    };
    for topic in survey.topics.values().filter(is_due) {
        let unknown = topic
            .all_pairs()
            .filter(|pair| topic.is(|it| !it.source_ends.contains_key(&pair.at.partition)));
        let ends = BTreeMap::from_iter(
            unknown.filter_map(|pair| Some((pair.at.partition, *sound.get(&pair.at)?))),
        );
        changes.push(here(topic), (!ends.is_empty()).then_some(MirrorChange::SourceEnds(ends)));
    }
    clusters.make(changes).await
}

/// N9: records the topics that were promoted before owners were, and forgets a name once neither side has its topic.
async fn keep_names(clusters: &Clusters, survey: &Survey) -> Result<(), Error> {
    let (owners, mut changes) = (&survey.owners, Changes::default());
    let promoted =
        survey.topics.values().filter(|it| it.is(|it| it.state == MirrorState::Promoted));
    for topic in promoted {
        if let Some(change) = owners
            .change(Owned::Topic(topic.name.clone()), Some(thalweg_metadata_core::Owner::Here))
        {
            // This changes nothing, but fails the call if the topic was demoted meanwhile.
            changes.push(here(topic), [MirrorChange::SourceEnds(BTreeMap::new())]);
            changes.owners.push(change);
        }
    }
    for name in owners
        .moved_topics()
        .filter(|it| clusters.selection.has_topic(it.as_str()) && !survey.topics.contains_key(*it))
    {
        if clusters.source.is_deleted(name).await? {
            changes.owners.extend(owners.change(Owned::Topic(name.clone()), None));
            changes.owners.extend(owners.return_groups(|topic| topic == name));
        }
    }
    clusters.make(changes).await
}
