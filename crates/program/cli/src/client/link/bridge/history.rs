//! Notices that a log is no longer the one that was read.
//!
//! The client would notice that by topic ids and leader epochs, but the gateway's calls go by name and offset. So the bridge checks what
//! they return, and fails the command. A topic's id is checked only before its records are printed. Fetching goes on meanwhile, and one
//! check covers all that was fetched ahead.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use parking_lot::Mutex;
use thalweg_client::{Gap, Record};
use thalweg_proto::admin::v1::DescribeTopicsRequest;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchHeader, Batches};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::runtime::Handle;

use super::Bridge;
use crate::client::Failure;
use crate::client::resume::{RESUME_PAUSE, repeated};

/// The server's limit for one call.
const TOPICS_PER_CALL: usize = 1_000;

pub(in crate::client::link) struct History {
    /// By name, as they were when the command began.
    topic_ids: BTreeMap<String, String>,
    /// The end and the leader epoch of each partition's last batch.
    last: Mutex<HashMap<(String, i32), (Offset, LeaderEpoch)>>,
    /// The lowest offset of each partition that was fetched since the last check of its topic began.
    unchecked: Mutex<HashMap<(String, i32), i64>>,
}

impl History {
    pub(in crate::client::link) fn new(topic_ids: BTreeMap<String, String>) -> Self {
        Self { topic_ids, last: Mutex::default(), unchecked: Mutex::default() }
    }
}

impl Bridge {
    /// Fails if one of these topics is no longer the one that the command began with.
    pub(crate) async fn check_topics(
        &self,
        names: impl IntoIterator<Item = &str>,
    ) -> Result<(), Failure> {
        let names: Vec<_> = BTreeSet::from_iter(names).into_iter().map(str::to_owned).collect();
        for names in names.chunks(TOPICS_PER_CALL) {
            let call = DescribeTopicsRequest { names: names.to_vec(), topic_ids: Vec::new() };
            let ask = || async { self.server.admin().describe_topics(call.clone()).await };
            for topic in self.server.answer(repeated(ask).await)?.topics {
                if let Some(error) = topic.error {
                    return Err(Failure::refused(format!("topic {}", topic.name), error));
                }
                if self.history.topic_ids.get(&topic.name) != Some(&topic.topic_id) {
                    return Err(Failure::Incomplete(format!(
                        "{}: {}",
                        topic.name,
                        Gap::CreatedAgain
                    )));
                }
            }
        }
        Ok(())
    }

    /// Fails if `records` may be of another topic than the command began with. With `are_last`, that also holds for whatever else was
    /// fetched, because it has ended the ranges.
    pub(crate) fn check_records(&self, records: &[Record], are_last: bool) -> Result<(), Failure> {
        let mut unchecked = self.history.unchecked.lock();
        let is_unchecked = |record: &Record| {
            let name = (record.partition.topic.to_string(), record.partition.partition.0);
            unchecked.get(&name).is_some_and(|from| *from <= record.offset.0)
        };
        let runs = records.chunk_by(|one, next| one.partition == next.partition);
        if !are_last && !runs.filter_map(<[_]>::last).any(is_unchecked) {
            return Ok(());
        }
        let due = std::mem::take(&mut *unchecked);
        drop(unchecked);
        // It blocks as printing does, so that a later fetch which fails meanwhile does not end the command before these records.
        let check = self.check_topics(due.keys().map(|(topic, _)| topic.as_str()));
        tokio::task::block_in_place(|| Handle::current().block_on(check))
    }

    /// Fails if the batches of a response do not continue those that were read before.
    pub(super) async fn check_fetched(
        &self,
        asked: &[proto::FetchPartition],
        fetched: &[proto::FetchedPartition],
    ) -> Result<(), Failure> {
        // The client would move to the start or the end of the new topic.
        let is_astray = |it: &&proto::FetchedPartition| {
            it.error.clone().map(|it| Error::from_detail(it).code)
                == Some(ErrorCode::OffsetOutOfRange)
        };
        let astray: Vec<_> = fetched.iter().filter(is_astray).map(|it| it.topic.as_str()).collect();
        self.check_topics(astray).await?;
        for (asked, one) in asked.iter().zip(fetched) {
            if one.error.is_some() || one.next_offset == asked.offset {
                continue;
            }
            let name = (one.topic.clone(), one.partition);
            let lower = |from: &mut i64| *from = asked.offset.min(*from);
            self.history
                .unchecked
                .lock()
                .entry(name.clone())
                .and_modify(lower)
                .or_insert(asked.offset);
            let Some(first) = headers(one.batches.first()).next() else { continue };
            let before = self.history.last.lock().get(&name).copied();
            if let Some((position, epoch)) = before
                && (0..first.leader_epoch.0).contains(&epoch.0)
            {
                self.check_epoch(&name, epoch, position).await?;
            }
            let last = headers(one.batches.last()).last().unwrap_or(first);
            self.history.last.lock().insert(name, (last.next_offset(), last.leader_epoch));
        }
        Ok(())
    }

    /// Fails if the log lacks records below `position` that the leader of `epoch` had. An epoch that it no longer knows passes.
    pub(crate) async fn check_epoch(
        &self,
        name: &(String, i32),
        epoch: LeaderEpoch,
        position: Offset,
    ) -> Result<(), Failure> {
        let query = proto::OffsetQuery {
            leader_epoch: epoch.0,
            ..query(name, proto::OffsetSpec::EpochEnd)
        };
        let Some(end) = self.offset(query).await?.filter(|end| *end < position) else {
            return Ok(());
        };
        let gap = Gap::Replaced { position, end };
        Err(Failure::Incomplete(format!("{}-{}: {gap}", name.0, name.1)))
    }

    pub(crate) async fn log_start(&self, name: &(String, i32)) -> Result<Option<Offset>, Failure> {
        self.offset(query(name, proto::OffsetSpec::Earliest)).await
    }

    /// The epoch at the end of each log, or `None` while it has no leader. The leader answers, because the gateway's metadata may be older
    /// than the records that were read.
    pub(crate) async fn last_epochs(
        &self,
        names: impl Iterator<Item = &(String, i32)>,
    ) -> Result<Vec<Option<LeaderEpoch>>, Failure> {
        let queries = names.map(|name| query(name, proto::OffsetSpec::Latest)).collect();
        let epoch =
            |it: proto::ListedOffset| it.leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch);
        Ok(self.offsets(queries).await?.into_iter().map(|listed| listed.map(epoch)).collect())
    }

    /// Waits for a leader.
    async fn offset(&self, query: proto::OffsetQuery) -> Result<Option<Offset>, Failure> {
        loop {
            if let Some(listed) = self.offsets(vec![query.clone()]).await?.pop().flatten() {
                return Ok(listed.offset.map(Offset));
            }
            tokio::time::sleep(RESUME_PAUSE).await;
        }
    }

    /// `None` for a query whose error may pass.
    async fn offsets(
        &self,
        queries: Vec<proto::OffsetQuery>,
    ) -> Result<Vec<Option<proto::ListedOffset>>, Failure> {
        if queries.is_empty() {
            return Ok(Vec::new());
        }
        let isolation_level = IsolationLevel::ReadUncommitted.into();
        let call = proto::ListOffsetsRequest { queries, isolation_level };
        let ask = || async { self.server.consumer().list_offsets(call.clone()).await };
        let judge = |listed: proto::ListedOffset| {
            self.reads.code((listed.topic.clone(), listed.partition), listed.error.clone())?;
            Ok(listed.error.is_none().then_some(listed))
        };
        self.server.answer(repeated(ask).await)?.offsets.into_iter().map(judge).collect()
    }
}

fn query((topic, partition): &(String, i32), spec: proto::OffsetSpec) -> proto::OffsetQuery {
    let (topic, partition) = (topic.clone(), *partition);
    proto::OffsetQuery { topic, partition, spec: spec.into(), ..Default::default() }
}

fn headers(batches: Option<&bytes::Bytes>) -> impl Iterator<Item = BatchHeader> {
    batches.into_iter().flat_map(|bytes| Batches::new(bytes).flatten()).map(|(header, _)| header)
}
