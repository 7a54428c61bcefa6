//! The Admin service: changes go to the controller, questions are answered from the image.

mod changes;
mod cluster;
mod configs;
mod describe;
mod features;
mod groups;
mod maintenance;
mod page;
mod recovery;
mod storage;
mod transactions;
mod unclean;

use std::sync::Arc;

use thalweg_proto::admin::v1 as proto;
use thalweg_routes::maintenance::Maintenance;
use thalweg_rpc::context_of;
use thalweg_types::access::Operation::{Alter, Delete, Describe};
use tonic::{Request, Response, Status};

use crate::shared::Shared;

pub(crate) use describe::count_partitions;

/// Topics in one call.
const TOPICS_MAX: usize = 1_000;

/// Implements `thalweg.admin.v1.Admin`.
pub(crate) struct AdminService(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl proto::admin_server::Admin for AdminService {
    async fn create_topics(
        &self,
        request: Request<proto::CreateTopicsRequest>,
    ) -> Result<Response<proto::CreateTopicsResponse>, Status> {
        let context = context_of(&request);
        let answer = changes::create_topics(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(answer))
    }

    async fn delete_topics(
        &self,
        request: Request<proto::DeleteTopicsRequest>,
    ) -> Result<Response<proto::DeleteTopicsResponse>, Status> {
        let context = context_of(&request);
        let answer = changes::delete_topics(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(answer))
    }

    async fn create_partitions(
        &self,
        request: Request<proto::CreatePartitionsRequest>,
    ) -> Result<Response<proto::CreatePartitionsResponse>, Status> {
        let context = context_of(&request);
        let answer = changes::create_partitions(&self.0, request.into_inner(), &context).await?;
        Ok(Response::new(answer))
    }

    async fn list_topics(
        &self,
        request: Request<proto::ListTopicsRequest>,
    ) -> Result<Response<proto::ListTopicsResponse>, Status> {
        let (context, image) = (context_of(&request), self.0.feed.image());
        let rights = self.0.rights(&context)?;
        Ok(Response::new(describe::list_topics(&image, rights, &request.into_inner())?))
    }

    async fn describe_topics(
        &self,
        request: Request<proto::DescribeTopicsRequest>,
    ) -> Result<Response<proto::DescribeTopicsResponse>, Status> {
        let (context, image) = (context_of(&request), self.0.feed.image());
        let rights = self.0.rights(&context)?;
        Ok(Response::new(describe::describe_topics(&image, rights, &request.into_inner())?))
    }

    async fn describe_replicas(
        &self,
        request: Request<proto::DescribeReplicasRequest>,
    ) -> Result<Response<proto::DescribeReplicasResponse>, Status> {
        self.0.require(&context_of(&request), Describe.on_topic(&request.get_ref().topic))?;
        let proto::DescribeReplicasRequest { topic, partition } = request.into_inner();
        let replicas = maintenance::run(&self.0, &topic, partition, Maintenance::Describe).await?;
        Ok(Response::new(proto::DescribeReplicasResponse { replicas }))
    }

    async fn compact_topic(
        &self,
        request: Request<proto::CompactTopicRequest>,
    ) -> Result<Response<proto::CompactTopicResponse>, Status> {
        self.0.require(&context_of(&request), Alter.on_topic(&request.get_ref().topic))?;
        let proto::CompactTopicRequest { topic, partition } = request.into_inner();
        let replicas = maintenance::run(&self.0, &topic, partition, Maintenance::Compact).await?;
        Ok(Response::new(proto::CompactTopicResponse { replicas }))
    }

    async fn scrub_topic(
        &self,
        request: Request<proto::ScrubTopicRequest>,
    ) -> Result<Response<proto::ScrubTopicResponse>, Status> {
        self.0.require(&context_of(&request), Alter.on_topic(&request.get_ref().topic))?;
        let proto::ScrubTopicRequest { topic, partition } = request.into_inner();
        let replicas = maintenance::run(&self.0, &topic, partition, Maintenance::Scrub).await?;
        Ok(Response::new(proto::ScrubTopicResponse { replicas }))
    }

    async fn drop_damaged_records(
        &self,
        request: Request<proto::DropDamagedRecordsRequest>,
    ) -> Result<Response<proto::DropDamagedRecordsResponse>, Status> {
        self.0.require(&context_of(&request), Delete.on_topic(&request.get_ref().topic))?;
        let proto::DropDamagedRecordsRequest { topic, partition } = request.into_inner();
        let replicas = maintenance::drop_damaged(&self.0, &topic, partition).await?;
        Ok(Response::new(proto::DropDamagedRecordsResponse { replicas }))
    }

    async fn describe_configs(
        &self,
        request: Request<proto::DescribeConfigsRequest>,
    ) -> Result<Response<proto::DescribeConfigsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(configs::describe(&self.0, request.into_inner(), &context).await?))
    }

    async fn alter_configs(
        &self,
        request: Request<proto::AlterConfigsRequest>,
    ) -> Result<Response<proto::AlterConfigsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(configs::alter(&self.0, request.into_inner(), &context).await?))
    }

    async fn describe_cluster(
        &self,
        request: Request<proto::DescribeClusterRequest>,
    ) -> Result<Response<proto::DescribeClusterResponse>, Status> {
        let controller_id = changes::active_controller(&self.0, &context_of(&request)).await;
        let image = self.0.feed.image();
        Ok(Response::new(describe::describe_cluster(&image, controller_id)))
    }

    async fn describe_storage(
        &self,
        request: Request<proto::DescribeStorageRequest>,
    ) -> Result<Response<proto::DescribeStorageResponse>, Status> {
        Ok(Response::new(storage::describe(&self.0, request.into_inner()).await?))
    }

    async fn describe_quorum(
        &self,
        request: Request<proto::DescribeQuorumRequest>,
    ) -> Result<Response<proto::DescribeQuorumResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(cluster::describe_quorum(&self.0, &context).await?))
    }

    async fn add_voter(
        &self,
        request: Request<proto::AddVoterRequest>,
    ) -> Result<Response<proto::AddVoterResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(cluster::add_voter(&self.0, request.into_inner(), &context).await?))
    }

    async fn remove_voter(
        &self,
        request: Request<proto::RemoveVoterRequest>,
    ) -> Result<Response<proto::RemoveVoterResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(cluster::remove_voter(&self.0, request.into_inner(), &context).await?))
    }

    async fn reassign(
        &self,
        request: Request<proto::ReassignRequest>,
    ) -> Result<Response<proto::ReassignResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(cluster::reassign(&self.0, request.into_inner(), &context).await?))
    }

    async fn plan_reassignment(
        &self,
        request: Request<proto::PlanReassignmentRequest>,
    ) -> Result<Response<proto::PlanReassignmentResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(
            cluster::plan_reassignment(&self.0, request.into_inner(), &context).await?,
        ))
    }

    async fn elect_preferred_leaders(
        &self,
        request: Request<proto::ElectPreferredLeadersRequest>,
    ) -> Result<Response<proto::ElectPreferredLeadersResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(
            cluster::elect_preferred_leaders(&self.0, request.into_inner(), &context).await?,
        ))
    }

    async fn elect_unclean_leaders(
        &self,
        request: Request<proto::ElectUncleanLeadersRequest>,
    ) -> Result<Response<proto::ElectUncleanLeadersResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(unclean::elect(&self.0, request.into_inner(), &context).await?))
    }

    async fn recover(
        &self,
        request: Request<proto::RecoverRequest>,
    ) -> Result<Response<proto::RecoverResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(recovery::recover(&self.0, request.into_inner(), &context).await?))
    }

    async fn shut_down_broker(
        &self,
        request: Request<proto::ShutDownBrokerRequest>,
    ) -> Result<Response<proto::ShutDownBrokerResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(cluster::shut_down_broker(&self.0, request.into_inner(), &context).await?))
    }

    async fn describe_features(
        &self,
        _: Request<proto::DescribeFeaturesRequest>,
    ) -> Result<Response<proto::DescribeFeaturesResponse>, Status> {
        Ok(Response::new(features::describe(&self.0.feed.image())))
    }

    async fn update_features(
        &self,
        request: Request<proto::UpdateFeaturesRequest>,
    ) -> Result<Response<proto::UpdateFeaturesResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(features::update(&self.0, request.into_inner(), &context).await?))
    }

    async fn unregister_broker(
        &self,
        request: Request<proto::UnregisterBrokerRequest>,
    ) -> Result<Response<proto::UnregisterBrokerResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(
            cluster::unregister_broker(&self.0, request.into_inner(), &context).await?,
        ))
    }

    async fn list_reassignments(
        &self,
        request: Request<proto::ListReassignmentsRequest>,
    ) -> Result<Response<proto::ListReassignmentsResponse>, Status> {
        let image = self.0.feed.image();
        Ok(Response::new(cluster::list_reassignments(&image, request.into_inner())?))
    }

    async fn list_groups(
        &self,
        request: Request<proto::ListGroupsRequest>,
    ) -> Result<Response<proto::ListGroupsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::list(&self.0, request.into_inner(), &context).await?))
    }

    async fn describe_groups(
        &self,
        request: Request<proto::DescribeGroupsRequest>,
    ) -> Result<Response<proto::DescribeGroupsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::describe(&self.0, request.into_inner(), &context).await?))
    }

    async fn group_lag(
        &self,
        request: Request<proto::GroupLagRequest>,
    ) -> Result<Response<proto::GroupLagResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::lag(&self.0, request.into_inner(), &context).await?))
    }

    async fn diagnose_group(
        &self,
        request: Request<proto::DiagnoseGroupRequest>,
    ) -> Result<Response<proto::DiagnoseGroupResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::diagnose(&self.0, request.into_inner(), &context).await?))
    }

    async fn reset_group_offsets(
        &self,
        request: Request<proto::ResetGroupOffsetsRequest>,
    ) -> Result<Response<proto::ResetGroupOffsetsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::reset(&self.0, request.into_inner(), &context).await?))
    }

    async fn delete_groups(
        &self,
        request: Request<proto::DeleteGroupsRequest>,
    ) -> Result<Response<proto::DeleteGroupsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(groups::delete(&self.0, request.into_inner(), &context).await?))
    }

    async fn list_transactions(
        &self,
        request: Request<proto::ListTransactionsRequest>,
    ) -> Result<Response<proto::ListTransactionsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(transactions::list(&self.0, request.into_inner(), &context).await?))
    }

    async fn describe_transactions(
        &self,
        request: Request<proto::DescribeTransactionsRequest>,
    ) -> Result<Response<proto::DescribeTransactionsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(transactions::describe(&self.0, request.into_inner(), &context).await?))
    }

    async fn list_blocking_transactions(
        &self,
        request: Request<proto::ListBlockingTransactionsRequest>,
    ) -> Result<Response<proto::ListBlockingTransactionsResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(
            transactions::list_blocking(&self.0, request.into_inner(), &context).await?,
        ))
    }

    async fn abort_transaction(
        &self,
        request: Request<proto::AbortTransactionRequest>,
    ) -> Result<Response<proto::AbortTransactionResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(transactions::abort(&self.0, request.into_inner(), &context).await?))
    }

    async fn abort_hanging_transaction(
        &self,
        request: Request<proto::AbortHangingTransactionRequest>,
    ) -> Result<Response<proto::AbortHangingTransactionResponse>, Status> {
        let context = context_of(&request);
        Ok(Response::new(
            transactions::abort_hanging(&self.0, request.into_inner(), &context).await?,
        ))
    }
}
