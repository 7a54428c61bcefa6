//! A producer's calls to coordinators: its identity, and the partitions, offsets and end of a transaction.

use std::time::Duration;

use thalweg_client_core::producer::Identity;
use thalweg_kafka_codec::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use thalweg_kafka_codec::messages::metadata::MetadataRequestTopic;
use thalweg_kafka_codec::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use thalweg_kafka_codec::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    MetadataRequest, TxnOffsetCommitRequest,
};
use thalweg_types::{
    CoordinatorKey, ErrorCode, Outcome, ProducerEpoch, ProducerId, TopicId, TopicName,
    TopicPartition, TransactionProtocol, TransactionResult,
};
use tokio::time::{Instant, timeout_at};

use super::Shared;
use super::transaction::Phase;
use crate::cluster::{Backoff, Call, Connection, wire_millis};
use crate::{Error, ErrorKind, Gap, Operation, Progress};

/// A coordinator is usually busy for only the moment that it writes the last transaction's markers.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// Later versions of InitProducerId are for two-phase commits.
const INIT_VERSION_MAX: i16 = 5;

/// Later versions of AddPartitionsToTxn are for brokers.
const ADD_PARTITIONS_VERSION_MAX: i16 = 3;

/// The producer's identity at the coordinator, and the steps that it must still take there.
pub(super) struct CoordinatorSession {
    pub(super) identity: Identity,
    pub(super) phase: Phase,
    /// Of the last transaction.
    pub(super) protocol: Option<TransactionProtocol>,
    /// When the last transaction began here. The coordinator's clock for it starts later.
    pub(super) begun: Instant,
}

impl Shared {
    /// Gets a new id, or with a transactional id the next epoch.
    pub(super) async fn renew_identity(&self) -> Result<(), Error> {
        self.init(&mut *self.session.lock().await).await
    }

    pub(super) async fn init(&self, session: &mut CoordinatorSession) -> Result<(), Error> {
        let transactional_id = self.settings.transactional_id.as_deref();
        let mut request = InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms: wire_millis(self.settings.transaction_timeout),
            ..Default::default()
        };
        // With the present epoch, the call can be repeated, and fails if a successor has the id (KIP-360).
        if transactional_id.is_some() {
            (request.producer_id, request.producer_epoch) = wire(session.identity);
        }
        let key = transactional_id.map(CoordinatorKey::Transaction);
        let response = self.ask(key, INIT_VERSION_MAX, request, |it| it.error_code).await;
        let response = response.map_err(|error| error.with_outcome(Outcome::NotApplied))?;
        self.take_identity(session, response.producer_id, response.producer_epoch);
        Ok(())
    }

    /// The protocol that the cluster offers now. It holds for a whole transaction.
    pub(super) async fn transaction_protocol(&self) -> Result<TransactionProtocol, Error> {
        let attempt = || async {
            let connection = self.connection(self.key()).await;
            connection.inspect_err(|error| self.distrust(self.key(), error))
        };
        let connection = retry(self.pauses(), self.cluster.settings().api_timeout, attempt).await?;
        let level = connection.feature("transaction.version");
        let is_v2 = level.min(self.settings.transaction_version_max) >= 2;
        Ok(if is_v2 { TransactionProtocol::V2 } else { TransactionProtocol::V1 })
    }

    /// Adds the pending partitions to the transaction, in protocol version 1. After a failure, the transaction can only be aborted.
    pub(super) async fn enlist(&self) {
        let session = self.session.lock().await;
        let mut partitions: Vec<_> = self.state.lock().accumulator.unenlisted().cloned().collect();
        if partitions.is_empty() {
            return;
        }
        partitions.sort_unstable();
        match self.add_partitions(session.identity, &partitions).await {
            Ok(()) => {
                let mut state = self.state.lock();
                partitions.iter().for_each(|partition| state.accumulator.enlist(partition));
            }
            Err(error) => self.doom(error),
        }
    }

    pub(super) async fn commit_offsets(
        &self,
        identity: Identity,
        protocol: TransactionProtocol,
        progress: &Progress,
    ) -> Result<(), Error> {
        let (producer_id, producer_epoch) = wire(identity);
        let (transactional_id, group_id) = (self.id().into(), progress.group.as_str().into());
        let mut request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            generation_id: progress.generation,
            member_id: progress.member_id.as_str().into(),
            group_instance_id: progress.instance_id.as_ref().map(|id| id.as_str().into()),
            topics: Vec::new(),
        };
        add_offsets(&mut request.topics, progress);
        if protocol == TransactionProtocol::V1 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: request.transactional_id.clone(),
                producer_id,
                producer_epoch,
                group_id: request.group_id.clone(),
            };
            self.ask(self.key(), i16::MAX, request, |it| it.error_code).await?;
        }
        let key = Some(CoordinatorKey::Group(progress.group.as_str()));
        let committed = self.ask(key, version_max(protocol), request, |response| {
            worst(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code))
        });
        committed.await?;
        self.check_topic_ids(key, progress).await
    }

    /// TxnOffsetCommit names its topics. If they still have their ids afterwards, no offset has reached a topic that was created again.
    async fn check_topic_ids(
        &self,
        coordinator: Option<CoordinatorKey<'_>>,
        progress: &Progress,
    ) -> Result<(), Error> {
        let named = |name: &TopicName| MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        };
        let topics: Vec<_> = progress.topic_ids.keys().map(named).collect();
        if topics.is_empty() {
            return Ok(());
        }
        let request = MetadataRequest {
            topics: Some(topics),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        for topic in self.ask(coordinator, i16::MAX, request, |it| it.error_code).await?.topics {
            let (name, id) = (topic.name.as_deref().unwrap_or_default(), TopicId(topic.topic_id));
            if !id.is_zero()
                && progress.topic_ids.get(name).is_some_and(|known| *known != id)
                && let Some(partition) =
                    progress.offsets.keys().find(|it| it.topic.as_str() == name)
            {
                let message = Gap::CreatedAgain.to_string();
                let error = Error::new(Operation::Transaction, ErrorKind::NotAssigned, message);
                return Err(error.at(partition.clone()));
            }
        }
        Ok(())
    }

    pub(super) async fn end_transaction(
        &self,
        session: &mut CoordinatorSession,
        protocol: TransactionProtocol,
        result: TransactionResult,
    ) -> Result<(), Error> {
        let (producer_id, producer_epoch) = wire(session.identity);
        let committed = result == TransactionResult::Commit;
        let request = EndTxnRequest {
            transactional_id: self.id().into(),
            producer_id,
            producer_epoch,
            committed,
        };
        let response =
            self.ask(self.key(), version_max(protocol), request, |it| it.error_code).await?;
        // In version 2, every commit or abort raises the epoch.
        if response.producer_id != ProducerId::NONE.0 {
            self.take_identity(session, response.producer_id, response.producer_epoch);
        }
        Ok(())
    }

    async fn add_partitions(
        &self,
        identity: Identity,
        sorted: &[TopicPartition],
    ) -> Result<(), Error> {
        let topics =
            sorted.chunk_by(|a, b| a.topic == b.topic).map(|topic| AddPartitionsToTxnTopic {
                name: (&topic[0].topic).into(),
                partitions: topic.iter().map(|it| it.partition.0).collect(),
            });
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id().into(),
            v3_and_below_producer_id: identity.id.0,
            v3_and_below_producer_epoch: identity.epoch.0,
            v3_and_below_topics: topics.collect(),
            ..Default::default()
        };
        let added = self.ask(self.key(), ADD_PARTITIONS_VERSION_MAX, request, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            worst(topics.flat_map(|it| &it.results_by_partition).map(|it| it.partition_error_code))
        });
        added.await.map(drop)
    }

    /// Calls the coordinator of `key`, or any node, until `code_of` finds no retriable error in the response.
    async fn ask<R: Call + Clone + Sync>(
        &self,
        key: Option<CoordinatorKey<'_>>,
        version_max: i16,
        request: R,
        code_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let call = || async {
            let connection = self.connection(key).await?;
            let version = connection.version::<R>()?.min(version_max);
            let response = connection.call_at(version, request.clone(), Duration::ZERO).await?;
            Error::check(R::OPERATION, code_of(&response), None).map(|()| response)
        };
        let attempt = || async { call().await.inspect_err(|error| self.distrust(key, error)) };
        let limit = self.cluster.settings().api_timeout;
        retry(self.pauses(), limit, attempt).await.map_err(|mut error| {
            if error.code == Some(ErrorCode::InvalidProducerEpoch) {
                error.kind = ErrorKind::Fenced;
            }
            error.during(if key.is_some() { Operation::Transaction } else { Operation::Produce })
        })
    }

    async fn connection(&self, key: Option<CoordinatorKey<'_>>) -> Result<Connection, Error> {
        let connection = match key {
            Some(key) => {
                async { self.cluster.connection(self.cluster.coordinator(&key).await?).await }.await
            }
            None => self.cluster.any().await,
        };
        connection.map_err(|error| error.with_outcome(Outcome::NotApplied))
    }

    /// Forgets the cached coordinator if `error` may mean that it has moved.
    fn distrust(&self, key: Option<CoordinatorKey<'_>>, error: &Error) {
        use ErrorCode::{CoordinatorNotAvailable, NotCoordinator, RequestTimedOut};
        if let Some(key) = key
            && let None | Some(NotCoordinator | CoordinatorNotAvailable | RequestTimedOut) =
                error.code
        {
            self.cluster.forget_coordinator(&key);
        }
    }

    fn take_identity(&self, session: &mut CoordinatorSession, id: i64, epoch: i16) {
        session.identity = Identity { id: ProducerId(id), epoch: ProducerEpoch(epoch) };
        self.state.lock().accumulator.set_identity(session.identity);
    }

    fn id(&self) -> &str {
        self.settings.transactional_id.as_deref().unwrap_or_default()
    }

    fn key(&self) -> Option<CoordinatorKey<'_>> {
        self.settings.transactional_id.as_deref().map(CoordinatorKey::Transaction)
    }

    fn pauses(&self) -> Backoff {
        Backoff::new(FIRST_PAUSE, self.cluster.settings().retry_backoff_max)
    }
}

impl Default for CoordinatorSession {
    fn default() -> Self {
        let identity = Identity { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
        Self { identity, phase: Phase::Ready, protocol: None, begun: Instant::now() }
    }
}

/// Repeats `attempt` while its error is retriable, for at most `limit`. The outcome is unknown if that of any attempt is.
pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(
    mut pauses: Backoff,
    limit: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + limit;
    let gave_up = format!("gave up after {} ms", limit.as_millis());
    let mut last: Option<Error> = None;
    loop {
        let error = match timeout_at(deadline, attempt()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error,
            Err(_) => {
                let silent = || Error::new(Operation::Produce, ErrorKind::TimedOut, "no response");
                return Err(last
                    .unwrap_or_else(silent)
                    .because(gave_up)
                    .with_outcome(Outcome::Unknown));
            }
        };
        let error = match last.take_if(|last| last.outcome == Outcome::Unknown) {
            Some(_) => error.with_outcome(Outcome::Unknown),
            None => error,
        };
        if !error.retriable {
            return Err(error);
        }
        if timeout_at(deadline, pauses.wait()).await.is_err() {
            return Err(error.because(gave_up));
        }
        last = Some(error);
    }
}

/// The highest version of EndTxn and TxnOffsetCommit. It tells the coordinator which protocol the producer uses.
fn version_max(protocol: TransactionProtocol) -> i16 {
    match protocol {
        TransactionProtocol::V1 => 4,
        TransactionProtocol::V2 => 5,
    }
}

fn wire(identity: Identity) -> (i64, i16) {
    (identity.id.0, identity.epoch.0)
}

/// Picks the overall code of a call from its partitions' codes. A final error takes precedence over a retriable one.
fn worst(codes: impl Iterator<Item = i16>) -> i16 {
    let rank = |code: &i16| match ErrorCode::from_code(*code) {
        Some(ErrorCode::None) => 0,
        Some(ErrorCode::OperationNotAttempted) => 1,
        Some(code) if code.is_retriable() => 2,
        _ => 3,
    };
    codes.max_by_key(rank).unwrap_or(0)
}

fn add_offsets(topics: &mut Vec<TxnOffsetCommitRequestTopic>, progress: &Progress) {
    for (TopicPartition { topic, partition }, commit) in &progress.offsets {
        let entry = TxnOffsetCommitRequestPartition {
            partition_index: partition.0,
            committed_offset: commit.offset.0,
            committed_leader_epoch: commit.leader_epoch.0,
            committed_metadata: Some(commit.metadata.as_str().into()),
        };
        match topics.last_mut().filter(|last| last.name == topic.as_str()) {
            Some(last) => last.partitions.push(entry),
            None => topics
                .push(TxnOffsetCommitRequestTopic { name: topic.into(), partitions: vec![entry] }),
        }
    }
}
