//! The Kafka calls that every node answers alike. Queries are answered from the metadata image, and changes go to the controller.
//!
//! Clients send these calls to any node, so brokers, coordinators and gateways all serve them. The [`Member`] trait hides the differences
//! between nodes, and a [`View`] decides which nodes and leaders a client sees.
//!
//! A change is reported as successful only after the answering node has applied it, so that the client's next request sees it.
//!
//! | topic | modules |
//! |---|---|
//! | the permissions that each call needs | `gate::table` |
//! | quotas | `throttle` |
//! | FindCoordinator | `coordinators` |
//! | calls meant for another kind of node | `refused` |

mod acls;
mod alter_configs;
mod broker_configs;
mod client_quotas;
mod config_resources;
mod configs;
mod coordinators;
mod elections;
mod features;
mod gate;
mod log_dirs;
mod loggers;
mod metadata;
mod producers;
mod quorum;
mod reassignments;
mod refused;
#[cfg(test)]
mod sample;
mod security;
mod security_changes;
mod throttle;
mod topic_partitions;
mod topics;
mod users;
mod view;

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use thalweg_controller_client::ControllerClient;
use thalweg_kafka::messages::{
    DescribeLogDirsResponse, ListGroupsResponse, ListTransactionsResponse,
};
use thalweg_kafka::{Reply, Request, RequestContext, served_by};
use thalweg_metadata_core::config::Entry;
use thalweg_metadata_core::{ConfigTarget, Image, StaticConfigs};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LogIndex, NodeId, ProducerId};

pub use broker_configs::entries_told;
pub use features::features;
pub use gate::{Gate, HIDDEN_TOPICS};
pub use log_dirs::wanted_partitions;
pub use security::Resource;
pub use throttle::KafkaQuotas;
pub use view::{Listed, View};

/// The error code and message for a request that cannot be served.
pub type Refusal = (ErrorCode, String);

/// The node that answers.
#[async_trait]
pub trait Member: Send + Sync {
    /// The cluster as this node knows it.
    fn image(&self) -> Arc<Image>;

    /// The nodes that clients of this node's `listener` are shown.
    fn view<'a>(&'a self, image: &'a Image, listener: &'a str) -> View<'a>;

    fn controller(&self) -> &ControllerClient;

    /// Waits, for a limited time, until this node has applied the metadata up to `index`.
    async fn served(&self, index: LogIndex);

    /// Why this node cannot host its replicas of a topic, if it has any and cannot.
    fn hosting_failure(&self, _topic: &str) -> Option<Error> {
        None
    }

    /// Whether asking for the metadata of a topic may create it (`auto.create.topics.enable`).
    fn auto_create_topics(&self) -> bool;

    /// The broker configs that this node's settings give.
    fn settings(&self) -> &StaticConfigs;

    /// The log directories that this node describes to clients of a listener, as it names them, each with its broker.
    async fn log_dirs(&self, _listener: &str) -> Vec<(NodeId, String)> {
        Vec::new()
    }

    /// Every config of a resource, set or not.
    async fn describe_configs(&self, target: &ConfigTarget) -> Result<Vec<Entry>, Refusal>;

    /// A producer id that nobody else has or had.
    async fn new_producer_id(&self) -> Result<ProducerId, Error>;

    /// Milliseconds since 1970.
    fn now_ms(&self) -> i64;
}

/// One request at one node.
struct Call<'a> {
    member: &'a dyn Member,
    context: &'a RequestContext,
}

impl Call<'_> {
    /// The cluster as seen through the listener that was asked.
    fn view<'a>(&'a self, image: &'a Image) -> View<'a> {
        self.member.view(image, &self.context.caller.listener)
    }
}

/// Answers any call that the node does not serve itself. For those about records, groups and transactions, the client is sent elsewhere.
#[inline(never)]
pub fn answer<'a>(
    member: &'a dyn Member,
    context: &'a RequestContext,
    request: Request,
) -> BoxFuture<'a, Reply> {
    Box::pin(dispatch(member, context, request))
}

async fn dispatch(member: &dyn Member, context: &RequestContext, request: Request) -> Reply {
    let (call, version) = (&Call { member, context }, context.api_version);
    match request {
        Request::Metadata(request) => metadata::metadata(call, request).await.into(),
        Request::DescribeCluster(request) => metadata::describe_cluster(call, &request).into(),
        Request::DescribeTopicPartitions(request) => {
            let image = member.image();
            let view = call.view(&image);
            topic_partitions::describe_topic_partitions(&view, &context.permit, request).into()
        }
        Request::FindCoordinator(request) => {
            coordinators::find_coordinator(call, request).await.into()
        }
        Request::InitProducerId(request) if request.transactional_id.is_none() => {
            producers::init_producer_id(call, &request).await.into()
        }
        Request::CreateTopics(request) => topics::create_topics(call, request).await.into(),
        Request::DeleteTopics(request) => topics::delete_topics(call, request).await.into(),
        Request::CreatePartitions(request) => topics::create_partitions(call, request).await.into(),
        Request::DescribeConfigs(request) => configs::describe_configs(call, &request).await.into(),
        Request::AlterConfigs(request) => alter_configs::alter_configs(call, request).await.into(),
        Request::IncrementalAlterConfigs(request) => {
            alter_configs::incremental_alter_configs(call, request).await.into()
        }
        Request::ListConfigResources(request) => {
            let image = member.image();
            config_resources::list_config_resources(&call.view(&image), version, &request).into()
        }
        Request::ElectLeaders(request) => elections::elect_leaders(call, request).await.into(),
        Request::AlterPartitionReassignments(request) => {
            reassignments::alter(call, request).await.into()
        }
        Request::ListPartitionReassignments(request) => {
            reassignments::list(&member.image(), &request).into()
        }
        Request::DescribeQuorum(request) => quorum::describe_quorum(call, request).await.into(),
        Request::UpdateFeatures(request) => features::update_features(call, request).await.into(),
        Request::UnregisterBroker(request) => {
            quorum::unregister_broker(call, &request).await.into()
        }
        Request::AlterReplicaLogDirs(request) => {
            log_dirs::alter_replica_log_dirs(call, request).await.into()
        }
        Request::DescribeAcls(request) => acls::describe_acls(&member.image(), request).into(),
        Request::CreateAcls(request) => acls::create_acls(call, request).await.into(),
        Request::DeleteAcls(request) => acls::delete_acls(call, request).await.into(),
        Request::DescribeUserScramCredentials(request) => {
            users::describe_credentials(&member.image(), request).into()
        }
        Request::AlterUserScramCredentials(request) => {
            users::alter_credentials(call, request).await.into()
        }
        Request::DescribeClientQuotas(request) => {
            client_quotas::describe_client_quotas(&member.image(), &request).into()
        }
        Request::AlterClientQuotas(request) => {
            client_quotas::alter_client_quotas(call, request).await.into()
        }
        Request::DescribeLogDirs(_) => DescribeLogDirsResponse::default().into(),
        Request::ListGroups(_) => ListGroupsResponse::default().into(),
        Request::ListTransactions(_) => ListTransactionsResponse::default().into(),
        served_by!(GroupCoordinator) | served_by!(TransactionCoordinator) => {
            refused::refuse(&request, ErrorCode::NotCoordinator, version)
        }
        served_by!(Leader) => refused::refuse(&request, ErrorCode::NotLeaderOrFollower, version),
        served_by!(Listener) | served_by!(WindowStore) => Reply::Close,
    }
}

/// The code for a failed admin call. Like Kafka, it reports an unreachable controller as a timeout, which clients retry. Java's clients
/// treat BROKER_NOT_AVAILABLE as final, and librdkafka and Sarama treat NETWORK_EXCEPTION as final.
fn admin_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NetworkException | ErrorCode::BrokerNotAvailable => ErrorCode::RequestTimedOut,
        code => code,
    }
}
