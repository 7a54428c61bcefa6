//! The Admin service: changes go to the controller, questions are answered from the image.

mod backups;
mod balance;
mod changes;
mod clients;
mod cluster;
mod configs;
mod describe;
mod erasure;
mod features;
mod groups;
mod growth;
mod losses;
mod maintenance;
mod members;
mod page;
mod producers;
mod records;
mod recovery;
mod storage;
mod transactions;
mod trash;
mod unclean;

use std::sync::Arc;

use thalweg_proto::admin::v1 as proto;

use crate::shared::Shared;

pub(crate) use backups::audited;
pub(crate) use changes::create_topics;
pub(crate) use configs::alter as alter_configs;
pub(crate) use describe::count_partitions;

/// Topics in one call.
const TOPICS_MAX: usize = 1_000;

/// Implements `thalweg.admin.v1.Admin`.
pub(crate) struct AdminService(pub(crate) Arc<Shared>);

/// Each row passes a method to its `async fn(&Call, request)`. The method's permissions are in `rights/table.rs`. `$shared` is the server's
/// field with the gateway. Methods that need more of the server follow in braces.
macro_rules! methods {
    (
        impl $service:path => $server:ident.$shared:tt;
        $($method:ident($request:ident) -> $response:ident = $answer:path;)*
        $({ $($others:tt)* })?
    ) => {
        #[tonic::async_trait]
        impl $service for $server {
            $(async fn $method(
                &self,
                request: tonic::Request<proto::$request>,
            ) -> Result<tonic::Response<proto::$response>, tonic::Status> {
                let context = thalweg_rpc::context_of(&request);
                let call = $crate::call::Call { shared: self.$shared.clone(), context };
                Ok(tonic::Response::new($answer(&call, request.into_inner()).await?))
            })*
            $($($others)*)?
        }
    };
}

pub(crate) use methods;

methods! {
    impl proto::admin_server::Admin => AdminService.0;
    create_topics(CreateTopicsRequest) -> CreateTopicsResponse = changes::create_topics;
    delete_topics(DeleteTopicsRequest) -> DeleteTopicsResponse = changes::delete_topics;
    list_deleted_topics(ListDeletedTopicsRequest) -> ListDeletedTopicsResponse = trash::list;
    restore_topic(RestoreTopicRequest) -> RestoreTopicResponse = trash::restore;
    create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse = changes::create_partitions;
    list_topics(ListTopicsRequest) -> ListTopicsResponse = describe::list_topics;
    describe_topics(DescribeTopicsRequest) -> DescribeTopicsResponse = describe::describe_topics;
    describe_replicas(DescribeReplicasRequest) -> DescribeReplicasResponse = maintenance::describe;
    compact_topic(CompactTopicRequest) -> CompactTopicResponse = maintenance::compact;
    scrub_topic(ScrubTopicRequest) -> ScrubTopicResponse = maintenance::scrub;
    drop_damaged_records(DropDamagedRecordsRequest) -> DropDamagedRecordsResponse = maintenance::drop_damaged;
    delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse = records::delete;
    describe_configs(DescribeConfigsRequest) -> DescribeConfigsResponse = configs::describe;
    alter_configs(AlterConfigsRequest) -> AlterConfigsResponse = configs::alter;
    describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse = describe::describe_cluster;
    describe_storage(DescribeStorageRequest) -> DescribeStorageResponse = storage::describe;
    list_clients(ListClientsRequest) -> ListClientsResponse = clients::list;
    describe_quorum(DescribeQuorumRequest) -> DescribeQuorumResponse = cluster::describe_quorum;
    add_voter(AddVoterRequest) -> AddVoterResponse = cluster::add_voter;
    remove_voter(RemoveVoterRequest) -> RemoveVoterResponse = cluster::remove_voter;
    reassign(ReassignRequest) -> ReassignResponse = cluster::reassign;
    plan_reassignment(PlanReassignmentRequest) -> PlanReassignmentResponse = cluster::plan_reassignment;
    check_reassignment(CheckReassignmentRequest) -> CheckReassignmentResponse = balance::check_reassignment;
    describe_balance(DescribeBalanceRequest) -> DescribeBalanceResponse = balance::describe;
    rebalance(RebalanceRequest) -> RebalanceResponse = balance::rebalance;
    decommission(DecommissionRequest) -> DecommissionResponse = balance::decommission;
    elect_preferred_leaders(ElectPreferredLeadersRequest) -> ElectPreferredLeadersResponse = cluster::elect_preferred_leaders;
    elect_unclean_leaders(ElectUncleanLeadersRequest) -> ElectUncleanLeadersResponse = unclean::elect;
    recover(RecoverRequest) -> RecoverResponse = recovery::recover;
    shut_down_broker(ShutDownBrokerRequest) -> ShutDownBrokerResponse = cluster::shut_down_broker;
    describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse = features::describe;
    update_features(UpdateFeaturesRequest) -> UpdateFeaturesResponse = features::update;
    unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerResponse = cluster::unregister_broker;
    list_reassignments(ListReassignmentsRequest) -> ListReassignmentsResponse = cluster::list_reassignments;
    list_groups(ListGroupsRequest) -> ListGroupsResponse = groups::list;
    describe_groups(DescribeGroupsRequest) -> DescribeGroupsResponse = groups::describe;
    group_lag(GroupLagRequest) -> GroupLagResponse = groups::lag;
    diagnose_group(DiagnoseGroupRequest) -> DiagnoseGroupResponse = groups::diagnose;
    reset_group_offsets(ResetGroupOffsetsRequest) -> ResetGroupOffsetsResponse = groups::reset;
    delete_groups(DeleteGroupsRequest) -> DeleteGroupsResponse = groups::delete;
    delete_group_offsets(DeleteGroupOffsetsRequest) -> DeleteGroupOffsetsResponse = groups::delete_offsets;
    remove_group_members(RemoveGroupMembersRequest) -> RemoveGroupMembersResponse = members::remove;
    describe_producers(DescribeProducersRequest) -> DescribeProducersResponse = producers::describe;
    list_transactions(ListTransactionsRequest) -> ListTransactionsResponse = transactions::list;
    describe_transactions(DescribeTransactionsRequest) -> DescribeTransactionsResponse = transactions::describe;
    list_blocking_transactions(ListBlockingTransactionsRequest) -> ListBlockingTransactionsResponse = transactions::list_blocking;
    abort_transaction(AbortTransactionRequest) -> AbortTransactionResponse = transactions::abort;
    abort_hanging_transaction(AbortHangingTransactionRequest) -> AbortHangingTransactionResponse = transactions::abort_hanging;
    check_bucket(CheckBucketRequest) -> CheckBucketResponse = backups::check;
    describe_bucket(DescribeBucketRequest) -> DescribeBucketResponse = backups::describe;
    list_backups(ListBackupsRequest) -> ListBackupsResponse = backups::list;
    create_backup(CreateBackupRequest) -> CreateBackupResponse = backups::create;
    restore_cluster(RestoreClusterRequest) -> RestoreClusterResponse = backups::restore;
    release_hold(ReleaseHoldRequest) -> ReleaseHoldResponse = backups::release;
    verify_backups(VerifyBackupsRequest) -> VerifyBackupsResponse = backups::verify;
    remove_folder(RemoveFolderRequest) -> RemoveFolderResponse = backups::remove;
    erase_deleted(EraseDeletedRequest) -> EraseDeletedResponse = erasure::erase;
    adopt_source(AdoptSourceRequest) -> AdoptSourceResponse = backups::adopt;
}
