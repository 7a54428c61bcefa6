//! A client's link to the coordinator of one group. It records every offset commit and fetch in the history.

use futures_util::future::join_all;
use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::offset_fetch::OffsetFetchRequestTopic;
use thalweg_kafka::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use thalweg_kafka::{KafkaString, Message, Request};
use thalweg_types::ErrorCode;

use super::TOPIC;
use super::history::{Commit, Fetch, History};
use crate::kafka::{Bootstrap, Connection, check};
use crate::pace::now;
use crate::trace::Trace;

const OFFSET_COMMIT_VERSION: i16 = 9;
const OFFSET_FETCH_VERSION: i16 = 7;

pub(super) struct Link<'a> {
    pub(super) group: &'static str,
    pub(super) client: String,
    bootstrap: &'a Bootstrap,
    history: &'a History,
    trace: &'a Trace,
    connection: Option<Connection>,
}

/// The partitions that a member owns in one generation or member epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ownership {
    pub(super) member_id: KafkaString,
    pub(super) epoch: i32,
    pub(super) partitions: Vec<i32>,
}

impl<'a> Link<'a> {
    pub(super) fn new(
        group: &'static str,
        client: String,
        bootstrap: &'a Bootstrap,
        history: &'a History,
        trace: &'a Trace,
    ) -> Self {
        Self { group, client, bootstrap, history, trace, connection: None }
    }

    pub(super) async fn call<R: Message>(
        &mut self,
        version: i16,
        request: impl Into<Request>,
    ) -> Result<R, ErrorCode> {
        self.connect().await?.call(version, request).await
    }

    /// Pipelines `count` commits of rising offsets. Succeeds if all are acknowledged.
    pub(super) async fn commit(
        &mut self,
        owned: &Ownership,
        count: usize,
    ) -> Result<(), ErrorCode> {
        let connection = self.connect().await?;
        join_all((0..count).map(|_| self.commit_once(&connection, owned)))
            .await
            .into_iter()
            .collect()
    }

    async fn commit_once(
        &self,
        connection: &Connection,
        owned: &Ownership,
    ) -> Result<(), ErrorCode> {
        let (offset, begun) = (self.history.next_offset(owned.epoch), now());
        let partitions = owned.partitions.iter().map(|partition| OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: offset,
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: self.group.into(),
            generation_id_or_member_epoch: owned.epoch,
            member_id: owned.member_id.clone(),
            topics: vec![OffsetCommitRequestTopic {
                name: TOPIC.name.into(),
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response =
            connection.call::<OffsetCommitResponse>(OFFSET_COMMIT_VERSION, request).await;
        let mut all = Ok(());
        for (at, partition) in owned.partitions.iter().enumerate() {
            let result = match &response {
                Ok(response) => check(response.topics[0].partitions[at].error_code),
                Err(code) => Err(*code),
            };
            let member_id = owned.member_id.clone();
            let commit = Commit { member_id, offset, begun, ended: now(), result };
            self.history.add_commit(self.group, *partition, commit);
            all = all.and(result);
        }
        self.note(format_args!("commits {offset} for {:?}: {all:?}", owned.partitions));
        all
    }

    /// Fetches the offsets of all partitions.
    pub(super) async fn fetch_offsets(&mut self) -> Result<(), ErrorCode> {
        let partition_indexes = (0..TOPIC.partitions).collect();
        let request = OffsetFetchRequest {
            group_id: self.group.into(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: TOPIC.name.into(),
                partition_indexes,
            }]),
            ..Default::default()
        };
        let begun = now();
        let response: OffsetFetchResponse = self.call(OFFSET_FETCH_VERSION, request).await?;
        check(response.error_code)?;
        let mut offsets = Vec::new();
        for fetched in &response.topics[0].partitions {
            check(fetched.error_code)?;
            let fetch = Fetch { offset: fetched.committed_offset, begun, ended: now() };
            self.history.add_fetch(self.group, fetched.partition_index, fetch);
            offsets.push(fetched.committed_offset);
        }
        self.note(format_args!("fetches {offsets:?}"));
        Ok(())
    }

    /// Forgets the coordinator if the error says that it may have moved.
    pub(super) fn handle_error(&mut self, code: ErrorCode) {
        use ErrorCode::{CoordinatorNotAvailable, NetworkException, NotCoordinator};
        self.note(format_args!("gets {code:?}"));
        if matches!(code, NotCoordinator | CoordinatorNotAvailable | NetworkException) {
            self.connection = None;
        }
    }

    pub(super) fn note(&self, what: impl std::fmt::Display) {
        self.trace.note(format_args!("{}: {} {what}", self.group, self.client));
    }

    async fn connect(&mut self) -> Result<Connection, ErrorCode> {
        if let Some(connection) = &self.connection {
            return Ok(connection.clone());
        }
        let address = self.bootstrap.find_coordinator(self.group).await?;
        self.note(format_args!("finds {address}"));
        Ok(self.connection.insert(Connection::open(address)).clone())
    }
}
