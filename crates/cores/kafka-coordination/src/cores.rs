//! The interface that this crate needs from the node that hosts the cores.

use thalweg_group_core as groups;
use thalweg_group_core::TopicFacts;
use thalweg_group_core::request::ListGroups;
use thalweg_group_core::response::ListedGroups;
use thalweg_txn_core as transactions;
use thalweg_txn_core::request::List;
use thalweg_txn_core::response::{Described, Listed};
use thalweg_txn_core::{Producer, Refusal};
use thalweg_types::{
    ErrorCode, GroupId, Offset, TopicId, TopicName, TopicPartition, TransactionProtocol,
    TransactionalId,
};

/// The cores of groups and transactions, as one client reaches them. A call that no core can take gets a refusal as its response.
pub trait Cores: Sync {
    /// Asks about one group.
    fn ask_group(
        &self,
        group: &str,
        request: groups::Request,
    ) -> impl Future<Output = groups::Response> + Send;

    /// Asks about several groups: `make` makes the request for some of them. Responses come in no particular order.
    fn ask_groups(
        &self,
        groups: Vec<GroupId>,
        make: fn(Vec<GroupId>) -> groups::Request,
    ) -> impl Future<Output = Vec<groups::Response>> + Send;

    /// All groups of this node.
    fn list_groups(&self, filter: ListGroups) -> impl Future<Output = ListedGroups> + Send;

    /// The field `authorized_operations` of a described group.
    fn group_operations(&self, is_asked: bool) -> i32;

    fn topic(&self, name: &str) -> Option<TopicFacts>;

    fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic(name).map(|topic| topic.id)
    }

    /// The high watermark of a partition, if its leader answers in time.
    fn log_end(&self, at: TopicPartition) -> impl Future<Output = Option<Offset>> + Send;

    /// Whether only nodes write the topic. A cluster may reserve more names than Kafka does.
    fn is_internal_topic(&self, name: &TopicName) -> bool {
        name.is_internal()
    }

    /// Creates `__consumer_offsets` if it is missing. Returns its number of partitions, or 0 if it is still missing.
    fn make_offsets_topic(&self) -> impl Future<Output = i32> + Send;

    /// The partition that stores a group; `None` before the topic exists.
    fn offsets_partition(&self, group: &str) -> Option<TopicPartition>;

    /// Asks about one transactional id.
    fn ask_transaction(
        &self,
        request: transactions::Request,
    ) -> impl Future<Output = transactions::Response> + Send;

    /// Whether a partition belongs to the producer's transaction, whichever node coordinates that. The second protocol adds it.
    fn verify(
        &self,
        id: TransactionalId,
        producer: Producer,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    /// Describes each id once, in no particular order.
    fn describe_transactions(
        &self,
        ids: Vec<TransactionalId>,
    ) -> impl Future<Output = Vec<(TransactionalId, Result<Described, Refusal>)>> + Send;

    /// All transactional ids of this node.
    fn list_transactions(
        &self,
        filter: List,
    ) -> impl Future<Output = Result<Listed, ErrorCode>> + Send;
}
