//! The calls about groups and transactions. They are translated as for Thalweg's coordinators.

use thalweg_group_core as groups;
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_group_core::{Client, Token, TopicFacts, Topics as _};
use thalweg_kafka::messages::InitProducerIdResponse;
use thalweg_kafka::{Request, Response, served_by};
use thalweg_kafka_coordination::{Cores, answer_group_call, answer_transaction_call};
use thalweg_txn_core as transactions;
use thalweg_txn_core::request::List;
use thalweg_txn_core::response::{Described, Listed};
use thalweg_txn_core::{Producer, Refusal};
use thalweg_types::{
    ErrorCode, GroupId, IsolationLevel, OFFSETS_TOPIC, Offset, PartitionIndex, TopicName,
    TopicPartition, TransactionProtocol, TransactionalId,
};

use super::Asked;
use crate::shared::Shared;
use crate::state::TopicKey;

/// `authorized_operations` when a cluster does not report them.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The coordinator, as one caller sees it.
pub(crate) struct Coordinator<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) client: Client,
    /// An error if the caller is at the wrong node.
    pub(crate) admission: Result<(), ErrorCode>,
}

/// Tells the core when the connection of a waiting member has closed.
struct Waiting<'a>(&'a Shared, Token);

impl Asked<'_> {
    pub(super) async fn coordinate(self, request: Request) -> Option<Response> {
        let version = self.context.api_version;
        let id = self.context.client_id.clone().unwrap_or_default().into();
        let client =
            Client { id, host: format!("/{}", self.context.peer.ip()).into(), claim: None };
        let cores =
            Coordinator { shared: &self.node.shared, client, admission: self.coordinating() };
        match request {
            Request::InitProducerId(request) if request.transactional_id.is_none() => {
                Some(self.init_idempotent_producer().into())
            }
            served_by!(GroupCoordinator) => answer_group_call(&cores, version, request).await,
            request => answer_transaction_call(&cores, version, request).await,
        }
    }

    fn init_idempotent_producer(self) -> InitProducerIdResponse {
        let producer_id = self.node.shared.state().take_producer_ids(1).0;
        InitProducerIdResponse { producer_id, producer_epoch: 0, ..Default::default() }
    }

    fn coordinating(self) -> Result<(), ErrorCode> {
        if self.node.shared.state().coordinator == self.node.id {
            Ok(())
        } else {
            Err(ErrorCode::NotCoordinator)
        }
    }
}

impl Cores for Coordinator<'_> {
    async fn ask_group(&self, _: &str, request: groups::Request) -> groups::Response {
        if let Err(code) = self.admission {
            return groups::Response::refused(&request, code);
        }
        let (shared, client) = (self.shared, self.client.clone());
        let (token, answer) = shared.change(|state| state.ask_groups(client, request));
        let _waiting = Waiting(shared, token);
        answer.await.expect("a call is answered unless its caller has gone")
    }

    async fn ask_groups(
        &self,
        groups: Vec<GroupId>,
        make: fn(Vec<GroupId>) -> groups::Request,
    ) -> Vec<groups::Response> {
        vec![self.ask_group("", make(groups)).await]
    }

    async fn list_groups(&self, filter: ListGroups) -> ListedGroups {
        match self.ask_group("", groups::Request::ListGroups(filter)).await {
            groups::Response::ListGroups(listed) if listed.error != ErrorCode::NotCoordinator => {
                listed
            }
            // The other nodes have no groups.
            _ => ListedGroups { error: ErrorCode::None, groups: Vec::new() },
        }
    }

    fn group_operations(&self, _: bool) -> i32 {
        OPERATIONS_OMITTED
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        self.shared.state().topics.topic(name)
    }

    async fn log_end(&self, at: TopicPartition) -> Option<Offset> {
        let mut state = self.shared.state();
        let log = state.topics.log(TopicKey::Name(at.topic.as_str()), at.partition.0).ok()?;
        Some(log.end(IsolationLevel::ReadUncommitted))
    }

    async fn make_offsets_topic(&self) -> i32 {
        1
    }

    fn offsets_partition(&self, _: &str) -> Option<TopicPartition> {
        Some(TopicPartition {
            topic: TopicName::new(OFFSETS_TOPIC).ok()?,
            partition: PartitionIndex(0),
        })
    }

    async fn ask_transaction(&self, request: transactions::Request) -> transactions::Response {
        match self.admission {
            Ok(()) => self.shared.change(|state| state.ask_transactions(request)),
            Err(code) => transactions::Response::refused(&request, code),
        }
    }

    async fn verify(
        &self,
        id: TransactionalId,
        producer: Producer,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        self.shared.change(|state| state.verify(id, producer, at, protocol))
    }

    async fn describe_transactions(
        &self,
        ids: Vec<TransactionalId>,
    ) -> Vec<(TransactionalId, Result<Described, Refusal>)> {
        match self.ask_transaction(transactions::Request::Describe(ids)).await {
            transactions::Response::Describe(described) => described,
            _ => Vec::new(),
        }
    }

    async fn list_transactions(&self, filter: List) -> Result<Listed, ErrorCode> {
        match self.ask_transaction(transactions::Request::List(filter)).await {
            transactions::Response::List(Ok(listed)) => Ok(listed),
            transactions::Response::List(Err(refusal))
                if refusal.code() != ErrorCode::NotCoordinator =>
            {
                Err(refusal.code())
            }
            // The other nodes have no transactions.
            _ => Ok(Listed::default()),
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.cancel_group_call(self.1));
    }
}
