//! The dead letters of one group that were neither sent back nor discarded.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use thalweg_notation::hidden::escaped;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::progress_group;

use crate::progress::{Progress, SPAN_MAX};
use crate::{Choice, Fault, Gateway, Letter, Origin, answer, check};

/// Counting dead letters means reading them, so it stops here.
pub const LETTERS_COUNTED_MAX: u64 = 10_000;

const LETTERS_PER_PAGE: u32 = 1_000;

/// Reads them a page at a time, up to the ends that their topic had at first.
pub struct Pending<'a, G> {
    gateway: &'a G,
    group: &'a str,
    choice: &'a Choice,
    topic: String,
    /// The topics that the group has progress in.
    sources: BTreeSet<String>,
    /// The caller's permissions hide further ones.
    pub(crate) hides_sources: bool,
    /// With the end of each partition.
    partitions: BTreeMap<i32, (Progress, i64)>,
    /// A new leader may have written a letter again, so a record's letters are dealt with together.
    seen: HashMap<Origin, Seen>,
    left: u64,
    /// A letter was finished since the positions were last taken.
    has_changed: bool,
}

#[derive(Default)]
struct Seen {
    /// The partitions and offsets of the record's pending letters.
    places: Vec<(i32, i64)>,
    is_chosen: bool,
}

/// A count of pending letters, from which a later count can go on.
#[derive(Debug, Default)]
pub struct Tally {
    count: u64,
    is_complete: bool,
    topic: String,
    /// The stored progress in each partition, and the offset that counting has reached.
    counted: BTreeMap<i32, (Progress, i64)>,
}

impl<'a, G: Gateway> Pending<'a, G> {
    pub async fn open(
        gateway: &'a G,
        group: &'a str,
        choice: &'a Choice,
    ) -> Result<Self, G::Error> {
        let (topic, sources, hides_sources) = topics_of(gateway, group).await?;
        let ends = ends(gateway, &topic, partitions_of(gateway, &topic).await?).await?;
        let place = |&partition: &i32| proto::PartitionRef { topic: topic.clone(), partition };
        let request = proto::CommittedOffsetsRequest {
            group_id: progress_group(group),
            partitions: ends.keys().map(place).collect(),
            require_stable: true,
        };
        let committed = gateway.clients().consumer().committed_offsets(request).await;
        let mut partitions: BTreeMap<_, _> =
            ends.into_iter().map(|(index, end)| (index, (Progress::default(), end))).collect();
        for done in answer(gateway, committed)?.offsets {
            let stored = Progress::stored(done.offset(), &done.metadata);
            check(gateway, &format!("group {}", progress_group(group)), done.error)?;
            partitions.entry(done.partition).and_modify(|(progress, _)| *progress = stored);
        }
        let (seen, left) = (HashMap::new(), choice.count_max.unwrap_or(u64::MAX));
        Ok(Self {
            gateway,
            group,
            choice,
            topic,
            sources,
            hides_sources,
            partitions,
            seen,
            left,
            has_changed: false,
        })
    }

    /// The chosen letters of the next page, or `None` at the end. Other groups' letters, and records that are no letters, are passed over.
    pub async fn next(&mut self) -> Result<Option<Vec<Letter>>, G::Error> {
        let unread = self.partitions.iter().filter(|(_, (progress, end))| progress.next < *end);
        let ranges: Vec<_> = unread
            .map(|(&partition, (progress, end))| proto::SearchRange {
                topic: self.topic.clone(),
                partition,
                start_offset: progress.next,
                end_offset: Some(*end),
                error: None,
            })
            .collect();
        if ranges.is_empty() || self.left == 0 {
            return Ok(None);
        }
        let request = proto::SearchRequest {
            ranges,
            order: proto::SearchOrder::OldestFirst.into(),
            max_records: LETTERS_PER_PAGE,
            isolation_level: IsolationLevel::ReadCommitted.into(),
            ..Default::default()
        };
        let page = self.gateway.search(&request).await?;
        for range in &request.ranges {
            let rest = page.remaining.iter().find(|rest| rest.partition == range.partition);
            self.partitions.entry(range.partition).and_modify(|(progress, end)| {
                progress.next = rest.map_or(*end, |rest| rest.start_offset);
            });
        }
        Ok(Some(page.records.iter().filter_map(|found| self.admit(found)).collect()))
    }

    /// Notes a letter as pending, and returns it if it is the first of its record that is chosen.
    fn admit(&mut self, found: &proto::FoundRecord) -> Option<Letter> {
        let letter = Letter::of(found.record.as_ref()?).filter(|it| it.group == self.group)?;
        let (progress, _) = self.partitions.get_mut(&found.partition)?;
        let offset = letter.record.offset;
        // It says nothing about later letters: after a reset, its record can be given up once more.
        if progress.is_done(offset) {
            return None;
        }
        let seen = self.seen.entry(letter.origin.clone()).or_default();
        if seen.is_chosen && seen.places.is_empty() {
            progress.finish(offset);
            self.has_changed = true;
            return None;
        }
        progress.keep(offset);
        seen.places.push((found.partition, offset));
        if seen.is_chosen || self.left == 0 || !self.choice.has(&letter) {
            return None;
        }
        (seen.is_chosen, self.left) = (true, self.left - 1);
        Some(letter)
    }

    /// After the next commit, this letter is pending no longer.
    pub(crate) fn finish(&mut self, letter: &Letter) {
        let Some(seen) = self.seen.get_mut(&letter.origin) else { return };
        for (partition, offset) in std::mem::take(&mut seen.places) {
            self.partitions.entry(partition).and_modify(|(progress, _)| progress.finish(offset));
        }
        self.has_changed = true;
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// The records that the choice names, and of which no letter was chosen so far.
    pub fn unmatched(&self) -> Vec<Origin> {
        let is_unmatched = |origin: &&Origin| !self.seen.get(origin).is_some_and(|it| it.is_chosen);
        self.choice.origins.iter().filter(is_unmatched).cloned().collect()
    }

    /// Whether the group reads the topic that the letter names.
    pub fn reads_origin_of(&self, letter: &Letter) -> bool {
        self.sources.contains(&letter.origin.topic)
    }

    pub(crate) fn positions(&mut self) -> Result<Vec<proto::OffsetToCommit>, G::Error> {
        self.has_changed = false;
        let position = |(&partition, (progress, _)): (&i32, &mut (Progress, i64))| {
            let (offset, metadata) = progress.settle()?;
            let topic = self.topic.clone();
            Some(proto::OffsetToCommit { topic, partition, offset, metadata, leader_epoch: None })
        };
        self.partitions.iter_mut().map(position).collect::<Option<_>>().ok_or_else(|| {
            self.gateway.error(Fault::Unfit(format!(
                "a chosen dead letter is {SPAN_MAX} or more offsets ahead of a pending one; \
                 redrive or discard the older ones first"
            )))
        })
    }

    pub(crate) async fn commit(&mut self) -> Result<(), G::Error> {
        let (group_id, offsets) = (progress_group(self.group), self.positions()?);
        let what = format!("group {group_id}");
        let request = proto::CommitRequest { group_id, member: None, offsets };
        let committed = self.gateway.clients().consumer().commit(request).await;
        let partitions = answer(self.gateway, committed)?.partitions;
        check(self.gateway, &what, partitions.into_iter().find_map(|partition| partition.error))
    }

    /// Returns how many letters were chosen.
    pub async fn discard(&mut self) -> Result<u64, G::Error> {
        let mut count = 0;
        while let Some(letters) = self.next().await? {
            count += letters.len() as u64;
            letters.iter().for_each(|letter| self.finish(letter));
        }
        if self.has_changed {
            self.commit().await?;
        }
        Ok(count)
    }
}

impl Tally {
    /// Up to [`LETTERS_COUNTED_MAX`]. `None` while there is more to read.
    pub fn count(&self) -> Option<u64> {
        self.is_complete.then_some(self.count)
    }

    /// Reads at most `pages_max` pages. Unless a letter was dealt with since this count, it goes on where that has stopped.
    pub async fn renewed<G: Gateway>(
        &self,
        gateway: &G,
        group: &str,
        pages_max: usize,
    ) -> Result<Self, G::Error> {
        let all = Choice::default();
        let mut pending = Pending::open(gateway, group, &all).await?;
        let stored: Vec<_> = pending.partitions.values().map(|(it, _)| it.clone()).collect();
        let mut count = 0;
        if pending.topic == self.topic && stored.iter().eq(self.counted.values().map(|it| &it.0)) {
            count = self.count;
            for (now, before) in pending.partitions.values_mut().zip(self.counted.values()) {
                now.0.next = before.1;
            }
        }
        pending.left = LETTERS_COUNTED_MAX - count;
        let mut is_complete = false;
        for _ in 0..pages_max {
            let Some(letters) = pending.next().await? else {
                is_complete = true;
                break;
            };
            count += letters.len() as u64;
        }
        let reached = pending.partitions.iter().zip(stored);
        let counted = reached.map(|((index, (now, _)), stored)| (*index, (stored, now.next)));
        Ok(Self { count, is_complete, counted: counted.collect(), topic: pending.topic })
    }
}

/// The dead-letter topic, those that the group reads, and whether permissions hide some of those.
async fn topics_of<G: Gateway>(
    gateway: &G,
    group: &str,
) -> Result<(String, BTreeSet<String>, bool), G::Error> {
    let what = format!("group {}", escaped(group, &[]));
    let request = admin::GroupLagRequest { group_ids: vec![group.to_owned()], records_only: true };
    let lags = gateway.clients().admin().group_lag(request).await;
    let mut lag = answer(gateway, lags)?.groups.pop().unwrap_or_default();
    check(gateway, &what, lag.error.take())?;
    let unfit = |why| Err(gateway.error(Fault::Unfit(format!("{what} {why}"))));
    if lag.r#type() != admin::GroupType::Share {
        return unfit("is not a share group");
    }
    if lag.dead_letter_topic.is_empty() {
        return unfit("has no errors.deadletterqueue.topic.name");
    }
    let is_filtered = lag.filtered();
    Ok((
        lag.dead_letter_topic,
        lag.partitions.into_iter().map(|it| it.topic).collect(),
        is_filtered,
    ))
}

async fn partitions_of<G: Gateway>(gateway: &G, topic: &str) -> Result<Vec<i32>, G::Error> {
    let request =
        admin::DescribeTopicsRequest { names: vec![topic.to_owned()], topic_ids: Vec::new() };
    let described = gateway.clients().admin().describe_topics(request).await;
    let described = answer(gateway, described)?.topics.pop().unwrap_or_default();
    check(gateway, &format!("topic {topic}"), described.error)?;
    Ok(described.partitions.iter().map(|it| it.partition).collect())
}

/// The last stable offset of each partition.
pub(crate) async fn ends<G: Gateway>(
    gateway: &G,
    topic: &str,
    partitions: Vec<i32>,
) -> Result<BTreeMap<i32, i64>, G::Error> {
    let queries = partitions.into_iter().map(|partition| proto::OffsetQuery {
        topic: topic.to_owned(),
        partition,
        spec: proto::OffsetSpec::Latest.into(),
        ..Default::default()
    });
    let request = proto::ListOffsetsRequest {
        queries: queries.collect(),
        isolation_level: IsolationLevel::ReadCommitted.into(),
    };
    let listed = gateway.clients().consumer().list_offsets(request).await;
    let end = |it: proto::ListedOffset| {
        check(gateway, &format!("{topic}-{}", it.partition), it.error)?;
        Ok((it.partition, it.offset.unwrap_or(0)))
    };
    answer(gateway, listed)?.offsets.into_iter().map(end).collect()
}
