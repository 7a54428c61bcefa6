//! How calls about transactions reach their partitions.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_kafka_coordination::{ANOTHER_RESPONSE, added_one};
use thalweg_routes::{ClientRef, Verifier as _};
use thalweg_rpc::Error;
use thalweg_txn_core::request::{Abort, AddPartitions, List};
use thalweg_txn_core::response::{Described, Listed};
use thalweg_txn_core::{Producer, Refusal, Request, Response};
use thalweg_types::{
    CoordinatorKey, ErrorCode, NodeId, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
    TransactionProtocol, TransactionalId,
};

use super::Coordinator;

impl Coordinator {
    /// Aborts a transaction for an operator, as [`CoordinatorPort::abort_transaction`](thalweg_routes::CoordinatorPort::abort_transaction)
    /// describes.
    pub async fn abort_transaction(
        &self,
        id: &str,
        seen: Option<(ProducerId, ProducerEpoch)>,
        client: &ClientRef,
    ) -> Result<(), Error> {
        let producer = seen.map(|(id, epoch)| Producer { id, epoch });
        let request = Request::Abort(Abort { id: id.into(), producer });
        let refusal = match self.ask_transaction(request).await {
            Response::Abort(Ok(())) => {
                let principal = &*client.caller.identity.principal;
                tracing::info!(transactional_id = id, principal, "operator aborted a transaction");
                return Ok(());
            }
            Response::Abort(Err(refusal)) => refusal,
            _ => ANOTHER_RESPONSE,
        };
        let key = CoordinatorKey::Transaction(id);
        Err(Error::new(refusal.code(), format!("cannot abort {key}: {refusal}")))
    }

    /// Asks about one transactional id.
    pub(crate) async fn ask_transaction(&self, request: Request) -> Response {
        let id = request.id().cloned().unwrap_or_default();
        // EndTxn is not held, because it counts against the limit for calls that never wait.
        if !matches!(request, Request::End(_)) {
            self.transactions.hold_while_loading(id.as_str(), || self.node_id()).await;
        }
        let answer = self.transactions.ask(id.as_str(), request.clone()).await;
        answer.unwrap_or_else(|why| Response::refused(&request, why.code()))
    }

    /// Whether a partition of `__consumer_offsets` belongs to the producer's transaction, whichever node coordinates that.
    pub(crate) async fn verify(
        &self,
        id: TransactionalId,
        producer: Producer,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> Result<(), ErrorCode> {
        let partition = self.transactions.partition_of(id.as_str());
        if !partition.is_some_and(|partition| self.transactions.hosts(partition)) {
            let verified = self.verifier.verify(id, producer.id, producer.epoch, at, protocol);
            return verified.await.map_err(|error| error.code);
        }
        let verify_only = protocol == TransactionProtocol::V1;
        let add = AddPartitions { id, producer, protocol, verify_only, partitions: vec![at] };
        added_one(self.ask_transaction(Request::AddPartitions(add)).await)
    }

    /// Describes each id once, in no particular order.
    pub(crate) async fn describe_transactions(
        &self,
        ids: impl Iterator<Item = TransactionalId>,
    ) -> Vec<(TransactionalId, Result<Described, Refusal>)> {
        let mut by_partition = BTreeMap::<Option<PartitionIndex>, Vec<_>>::new();
        for id in ids {
            by_partition.entry(self.transactions.partition_of(id.as_str())).or_default().push(id);
        }
        let asked = by_partition.into_values().map(|ids| async move {
            let first = ids[0].clone();
            let request = Request::Describe(ids);
            self.transactions.hold_while_loading(first.as_str(), || self.node_id()).await;
            let answer = self.transactions.ask(first.as_str(), request.clone()).await;
            match answer.unwrap_or_else(|why| Response::refused(&request, why.code())) {
                Response::Describe(described) => described,
                _ => Vec::new(),
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The ids of all partitions that the metadata gives to this node. Fails unless each of them answers: an operator who looks for an open
    /// transaction must not get a part of the list.
    pub(crate) async fn list_transactions(&self, filter: List) -> Result<Listed, ErrorCode> {
        let node = self.node_id();
        if node == NodeId::NONE {
            // It has lost its session, and the metadata may still show its partitions under its former id.
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let assigned = self.transactions.assigned(node);
        let asked = assigned.into_iter().map(|partition| {
            self.transactions.ask_partition(partition, Request::List(filter.clone()))
        });
        let mut listed = Listed::default();
        for answer in join_all(asked).await {
            // Clients retry after this code, whatever happened to the partition.
            let Ok(Response::List(some)) = answer else {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            };
            let some = some.map_err(|refusal| refusal.code())?;
            listed.unknown_states = some.unknown_states;
            listed.transactions.extend(some.transactions);
        }
        Ok(listed)
    }
}
