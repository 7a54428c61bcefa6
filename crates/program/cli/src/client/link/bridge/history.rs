//! Notices that a log is no longer the one that was read.
//!
//! The client would notice that by topic ids and leader epochs, but the gateway's calls go by name and offset. So the bridge checks what
//! they return, before the client gets it, and fails the command.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use parking_lot::Mutex;
use thalweg_client::Gap;
use thalweg_proto::admin::v1::DescribeTopicsRequest;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchHeader, Batches};
use thalweg_rpc::CLIENT_ID_HEADER;
use thalweg_types::{LeaderEpoch, Offset};
use tonic::metadata::AsciiMetadataValue;

use super::Bridge;
use crate::client::Failure;
use crate::client::resume::{RESUME_PAUSE, repeated};

/// The server's limit for one call.
const TOPICS_PER_CALL: usize = 1_000;

pub(in crate::client::link) struct History {
    client_id: Option<AsciiMetadataValue>,
    /// By name, as they were when the command began.
    topic_ids: BTreeMap<String, String>,
    /// The end and the leader epoch of each partition's last batch.
    last: Mutex<HashMap<(String, i32), (Offset, LeaderEpoch)>>,
}

impl History {
    pub(in crate::client::link) fn new(
        topic_ids: BTreeMap<String, String>,
        client_id: &str,
    ) -> Self {
        Self { client_id: client_id.parse().ok(), topic_ids, last: Mutex::default() }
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
            let ask = || async {
                let mut call = tonic::Request::new(call.clone());
                if let Some(client_id) = self.history.client_id.clone() {
                    call.metadata_mut().insert(CLIENT_ID_HEADER, client_id);
                }
                self.server.admin().describe_topics(call).await
            };
            for topic in self.server.answer(repeated(ask).await)?.topics {
                // A topic that is missing now fails the next read.
                let known = self.history.topic_ids.get(&topic.name);
                if topic.error.is_none() && known != Some(&topic.topic_id) {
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

    /// Fails if the batches of a response do not continue those that were read before.
    pub(super) async fn check_fetched(
        &self,
        fetched: &[proto::FetchedPartition],
    ) -> Result<(), Failure> {
        for one in fetched {
            let Some(first) = headers(one.batches.first()).next() else { continue };
            let name = (one.topic.clone(), one.partition);
            let before = self.history.last.lock().get(&name).copied();
            if let Some((position, epoch)) = before
                && (0..first.leader_epoch.0).contains(&epoch.0)
                && let Some(end) = self.epoch_end(one, epoch).await?.filter(|end| *end < position)
            {
                let gap = Gap::Replaced { position, end };
                return Err(Failure::Incomplete(format!("{}-{}: {gap}", name.0, name.1)));
            }
            let last = headers(one.batches.last()).last().unwrap_or(first);
            self.history.last.lock().insert(name, (last.next_offset(), last.leader_epoch));
        }
        Ok(())
    }

    /// `None` if the log no longer knows the epoch.
    async fn epoch_end(
        &self,
        at: &proto::FetchedPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, Failure> {
        let query = proto::OffsetQuery {
            topic: at.topic.clone(),
            partition: at.partition,
            spec: proto::OffsetSpec::EpochEnd.into(),
            leader_epoch: epoch.0,
            ..Default::default()
        };
        // The end of an epoch does not depend on the isolation level.
        let call = proto::ListOffsetsRequest { queries: vec![query], ..Default::default() };
        let ask = || async { self.server.consumer().list_offsets(call.clone()).await };
        loop {
            let listed = self.server.answer(repeated(ask).await)?.offsets.pop().unwrap_or_default();
            if listed.error.is_none() {
                return Ok(listed.offset.map(Offset));
            }
            self.reads.code((listed.topic, listed.partition), listed.error)?;
            tokio::time::sleep(RESUME_PAUSE).await;
        }
    }
}

fn headers(batches: Option<&bytes::Bytes>) -> impl Iterator<Item = BatchHeader> {
    batches.into_iter().flat_map(|bytes| Batches::new(bytes).flatten()).map(|(header, _)| header)
}
