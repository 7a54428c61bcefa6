//! The dead letters of one group that were neither sent back nor discarded.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

use thalweg_notation::hidden::escaped;
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::ErrorCode;

use super::arguments::Letters;
use crate::client::{Failure, Server};
use crate::commands::consume::search::next_page;

/// Of the headers that say where a letter's record is (KIP-1191).
const PREFIX: &str = "__dlq.errors.";
const LETTERS_PER_PAGE: u32 = 1_000;

/// Reads them a page at a time, up to the ends that their topic had at first.
pub(super) struct Waiting<'a> {
    server: &'a Server,
    group: &'a str,
    topic: String,
    /// The topics that the group has progress in.
    sources: BTreeSet<String>,
    /// What is not read yet, by partition.
    unread: BTreeMap<i32, (i64, i64)>,
    /// A new leader may have written a letter again.
    seen: HashSet<Origin>,
    left: u64,
}

pub(super) struct Letter {
    pub(super) origin: Origin,
    pub(super) deliveries: Option<u32>,
    pub(super) cause: String,
    /// Without the headers above.
    pub(super) record: proto::Record,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl<'a> Waiting<'a> {
    pub(super) async fn open(
        server: &'a Server,
        Letters { group, count }: &'a Letters,
    ) -> Result<Self, Failure> {
        let (topic, sources) = topics_of(server, group).await?;
        let queries = server.describe_led_topic(&topic).await?.partitions.into_iter().map(|it| {
            proto::OffsetQuery {
                topic: topic.clone(),
                partition: it.partition,
                spec: proto::OffsetSpec::Latest.into(),
                ..Default::default()
            }
        });
        let request = proto::ListOffsetsRequest {
            queries: queries.collect(),
            isolation_level: IsolationLevel::ReadCommitted.into(),
        };
        let mut waiting = Self {
            server,
            group,
            topic,
            sources,
            unread: BTreeMap::new(),
            seen: HashSet::new(),
            left: count.unwrap_or(u64::MAX),
        };
        for end in server.answer(server.consumer().list_offsets(request).await)?.offsets {
            end.error.map_or(Ok(()), |error| {
                Err(Failure::refused(format!("{}-{}", end.topic, end.partition), error))
            })?;
            waiting.unread.insert(end.partition, (0, end.offset.unwrap_or(0)));
        }
        let partitions = waiting
            .unread
            .keys()
            .map(|&partition| proto::PartitionRef { topic: waiting.topic.clone(), partition });
        let request = proto::CommittedOffsetsRequest {
            group_id: waiting.progress_group(),
            partitions: partitions.collect(),
            require_stable: true,
        };
        for done in server.answer(server.consumer().committed_offsets(request).await)?.offsets {
            done.error.map_or(Ok(()), |error| {
                Err(Failure::refused(format!("group {}", waiting.progress_group()), error))
            })?;
            waiting
                .unread
                .entry(done.partition)
                .and_modify(|(start, _)| *start = done.offset.unwrap_or(0));
        }
        Ok(waiting)
    }

    /// Whether the group reads the topic that the letter names.
    pub(super) fn reads_origin_of(&self, letter: &Letter) -> bool {
        self.sources.contains(&letter.origin.topic)
    }

    pub(super) fn progress_group(&self) -> String {
        progress_group(self.group)
    }

    /// To commit, once the letters so far are dealt with.
    pub(super) fn positions(&self) -> Vec<proto::OffsetToCommit> {
        let position = |(&partition, &(offset, _))| proto::OffsetToCommit {
            topic: self.topic.clone(),
            partition,
            offset,
            ..Default::default()
        };
        self.unread.iter().map(position).collect()
    }

    /// The letters so far wait no longer.
    pub(super) async fn commit(&self) -> Result<(), Failure> {
        let request = proto::CommitRequest {
            group_id: self.progress_group(),
            member: None,
            offsets: self.positions(),
        };
        let committed =
            self.server.answer(self.server.consumer().commit(request).await)?.partitions;
        let error = committed.into_iter().find_map(|partition| partition.error);
        error.map_or(Ok(()), |error| {
            Err(Failure::refused(format!("group {}", self.progress_group()), error))
        })
    }

    /// Reads to the end, and returns how many letters there were.
    pub(super) async fn pass_over(&mut self) -> Result<u64, Failure> {
        let mut count = 0;
        while let Some(letters) = self.next().await? {
            count += letters.len() as u64;
        }
        Ok(count)
    }

    /// `None` at the end. Other groups' letters, and records that are no letters, are passed over.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Letter>>, Failure> {
        let unread = self.unread.iter().filter(|(_, (start, end))| start < end);
        let ranges: Vec<_> = unread
            .map(|(&partition, &(start_offset, end))| proto::SearchRange {
                topic: self.topic.clone(),
                partition,
                start_offset,
                end_offset: Some(end),
                error: None,
            })
            .collect();
        if ranges.is_empty() || self.left == 0 {
            return Ok(None);
        }
        let max_records = LETTERS_PER_PAGE.min(u32::try_from(self.left).unwrap_or(u32::MAX));
        let request = proto::SearchRequest {
            ranges,
            max_records,
            isolation_level: IsolationLevel::ReadCommitted.into(),
            ..Default::default()
        };
        let page = next_page(self.server, &request).await?;
        for range in &request.ranges {
            let rest = page.remaining.iter().find(|rest| rest.partition == range.partition);
            self.unread
                .entry(range.partition)
                .and_modify(|(start, end)| *start = rest.map_or(*end, |rest| rest.start_offset));
        }
        let letters =
            page.records.into_iter().filter_map(|found| Letter::of(found.record?, self.group));
        let letters: Vec<_> =
            letters.filter(|letter| self.seen.insert(letter.origin.clone())).collect();
        self.left = self.left.saturating_sub(letters.len() as u64);
        Ok(Some(letters))
    }
}

impl Letter {
    fn of(mut record: proto::Record, group: &str) -> Option<Self> {
        let ours = record.headers.extract_if(.., |header| header.key.starts_with(PREFIX));
        let ours: BTreeMap<_, _> = ours
            .map(|it| (it.key, String::from_utf8_lossy(&it.value.unwrap_or_default()).into_owned()))
            .collect();
        let header = |name| ours.get(&format!("{PREFIX}{name}"));
        header("group").filter(|named| *named == group)?;
        Some(Self {
            origin: Origin {
                topic: header("topic")?.clone(),
                partition: header("partition")?.parse().ok()?,
                offset: header("offset")?.parse().ok()?,
            },
            deliveries: header("delivery.count").and_then(|count| count.parse().ok()),
            cause: header("message").cloned().unwrap_or_default(),
            record,
        })
    }

    pub(super) fn copy(&self) -> Option<proto::Record> {
        let proto::Record { key, value, headers, .. } = &self.record;
        (key.is_some() || value.is_some() || !headers.is_empty())
            .then(|| proto::Record { offset: self.origin.offset, ..self.record.clone() })
    }

    /// The record in its topic. `None` if that has been deleted.
    pub(super) async fn original(&self, server: &Server) -> Result<Option<proto::Record>, Failure> {
        let Origin { topic, partition, offset } = self.origin.clone();
        let range = proto::SearchRange {
            topic,
            partition,
            start_offset: offset,
            end_offset: Some(offset.saturating_add(1)),
            error: None,
        };
        let mut request = proto::SearchRequest { ranges: vec![range], ..Default::default() };
        while !request.ranges.is_empty() {
            let mut page = match next_page(server, &request).await {
                Err(failure) if failure.is(ErrorCode::UnknownTopicOrPartition) => break,
                page => page?,
            };
            if let Some(found) = page.records.pop() {
                return Ok(found.record);
            }
            request.ranges = page.remaining;
        }
        Ok(None)
    }

    pub(super) fn missing(&self) -> String {
        format!("the dead letter for {} has no copy, and that record has been deleted", self.origin)
    }
}

pub(super) fn progress_group(group: &str) -> String {
    format!("{group}.dead-letters")
}

/// The dead-letter topic, and those that the group reads.
async fn topics_of(server: &Server, group: &str) -> Result<(String, BTreeSet<String>), Failure> {
    let what = format!("group {}", escaped(group, &[]));
    let request = admin::GroupLagRequest { group_ids: vec![group.to_owned()], records_only: true };
    let lag =
        server.answer(server.admin().group_lag(request).await)?.groups.pop().unwrap_or_default();
    match lag.error {
        Some(error) => Err(Failure::refused(what, error)),
        None if lag.r#type() != admin::GroupType::Share => {
            Err(Failure::Usage(format!("{what} is not a share group")))
        }
        None if lag.dead_letter_topic.is_empty() => {
            Err(Failure::Usage(format!("{what} has no errors.deadletterqueue.topic.name")))
        }
        None => {
            Ok((lag.dead_letter_topic, lag.partitions.into_iter().map(|it| it.topic).collect()))
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of {}-{}", self.offset, escaped(&self.topic, &[]), self.partition)
    }
}
