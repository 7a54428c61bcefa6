//! Finds the dead letters that have a copy of an erased record.
//!
//! A letter outlives its queue, and a queue can change its dead-letter topic. So all such topics are read, whatever the groups say now.

use std::collections::{BTreeMap, HashMap};

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_queue_admin::Letter;
use thalweg_types::{ErrorCode, TopicName};

use super::keys::{Wanted, has_content};
use super::reading::{self, Keyed};
use crate::client::{Failure, Server};
use crate::commands::consume::search::next_page;
use crate::output;

/// The cluster writes dead letters only to topics whose names begin so.
const PREFIX: &str = "dlq.";

/// Further partitions are named by the next run.
const NAMED_MAX: usize = 5;

/// Records whose offsets are this close are looked up in one read, with all that lie between them.
const GAP_MAX: i64 = 100;

/// The copies in one dead-letter topic.
#[derive(Default)]
struct Copies {
    count: u64,
    /// The offset after the last copy, by partition.
    ends: BTreeMap<i32, i64>,
}

/// A letter with a copy, and its own partition.
type Placed = (i32, Letter);

pub(super) fn is_for_letters(topic: &str) -> bool {
    topic.starts_with(PREFIX)
}

/// Describes the copies in `topic` of records that have a wanted key. `counts` chooses among the topics that they came from.
pub(super) async fn of_keys(
    server: &Server,
    topic: &TopicName,
    counts: impl Fn(&str) -> bool,
    wanted: &Wanted,
) -> Result<Option<String>, Failure> {
    let mut copies = Copies::default();
    let take = |it: Keyed| {
        if wanted.has(&it) && letter_with_copy(&it.record, &counts).is_some() {
            copies.add(it.partition, it.record.offset);
        }
        Ok(())
    };
    reading::each(server, topic, (Vec::new(), ""), take).await?;
    Ok(copies.in_words(topic, "these keys' records"))
}

/// The same for the records that their topics no longer have, however they were removed.
pub(super) async fn of_deleted(
    server: &Server,
    topic: &TopicName,
    counts: impl Fn(&str) -> bool,
) -> Result<Option<String>, Failure> {
    let mut copies = Copies::default();
    let mut request = proto::SearchRequest { topic: topic.to_string(), ..every_record() };
    loop {
        let page = next_page(server, &request).await?;
        let mut by_origin = BTreeMap::<_, Vec<Placed>>::new();
        for found in page.records {
            if let Some(letter) = found.record.and_then(|it| letter_with_copy(&it, &counts)) {
                let origin = (letter.origin.topic.clone(), letter.origin.partition);
                by_origin.entry(origin).or_default().push((found.partition, letter));
            }
        }
        for (origin, mut letters) in by_origin {
            letters.sort_by_key(|(_, it)| it.origin.offset);
            let is_near = |(_, one): &Placed, (_, next): &Placed| {
                next.origin.offset - one.origin.offset <= GAP_MAX
            };
            for run in letters.chunk_by(is_near) {
                for (partition, letter) in without_original(server, origin.clone(), run).await? {
                    copies.add(*partition, letter.record.offset);
                }
            }
        }
        if page.remaining.is_empty() {
            return Ok(copies.in_words(topic, "deleted records"));
        }
        request.ranges = page.remaining;
    }
}

/// Anybody who may write to the topic can forge a letter. One whose origin cannot exist is no copy.
fn letter_with_copy(record: &proto::Record, counts: impl Fn(&str) -> bool) -> Option<Letter> {
    Letter::of(record).filter(|Letter { origin, record, .. }| {
        let may_exist = origin.partition >= 0
            && origin.offset >= 0
            && TopicName::new(&origin.topic).is_ok_and(|name| !name.is_internal());
        may_exist && has_content(record) && counts(&origin.topic)
    })
}

/// Reads the range that the `letters` of one partition come from. A topic that was created again has other records at their offsets.
async fn without_original<'a>(
    server: &Server,
    (topic, partition): (String, i32),
    letters: &'a [Placed],
) -> Result<Vec<&'a Placed>, Failure> {
    let mut left = HashMap::<i64, Vec<&Placed>>::new();
    letters.iter().for_each(|it| left.entry(it.1.origin.offset).or_default().push(it));
    let start_offset = left.keys().copied().min().unwrap_or(0);
    let end_offset = left.keys().max().map(|last| last.saturating_add(1));
    let range = proto::SearchRange { topic, partition, start_offset, end_offset, error: None };
    // Forwards, a range beyond the end of the log would remain until it is written.
    let order = proto::SearchOrder::NewestFirst.into();
    let mut request = proto::SearchRequest { ranges: vec![range], order, ..every_record() };
    while !request.ranges.is_empty() {
        let page = match next_page(server, &request).await {
            Err(failure) if failure.is(ErrorCode::UnknownTopicOrPartition) => break,
            page => page?,
        };
        for record in page.records.into_iter().filter_map(|it| it.record) {
            if let Some(letters) = left.get_mut(&record.offset) {
                letters.retain(|(_, it)| {
                    it.record.key != record.key || it.record.value != record.value
                });
            }
        }
        request.ranges = page.remaining;
    }
    Ok(left.into_values().flatten().collect())
}

fn every_record() -> proto::SearchRequest {
    proto::SearchRequest {
        max_records: reading::RECORDS_PER_CALL,
        isolation_level: IsolationLevel::ReadUncommitted.into(),
        ..Default::default()
    }
}

impl Copies {
    fn add(&mut self, partition: i32, offset: i64) {
        self.count += 1;
        let end = self.ends.entry(partition).or_default();
        *end = (offset + 1).max(*end);
    }

    /// `None` if there is no copy.
    fn in_words(&self, topic: &TopicName, records: &str) -> Option<String> {
        let command = |(partition, end): (&i32, &i64)| {
            format!("`thalweg topic delete-records {topic} --partition {partition} --before {end}`")
        };
        let commands = Vec::from_iter(self.ends.iter().take(NAMED_MAX).map(command)).join(" and ");
        (self.count > 0).then(|| {
            format!(
                "copies of {records} are in {}. Deleting them takes all earlier letters along, and \
                 the next run may ask for the rest of their segment. So first redrive those that \
                 you need (`thalweg dlq list`), then run {commands}, and erase again",
                output::counted(self.count, "dead letter")
            )
        })
    }
}
