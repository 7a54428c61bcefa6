//! The responses to requests that are refused as a whole.

use std::collections::BTreeSet;

use thalweg_access::Refusal;
use thalweg_kafka::messages::{
    self, AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest,
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, ElectLeadersRequest,
};
use thalweg_kafka::{KafkaString, Reply, Request};
use thalweg_types::NodeId;

use super::check::Check;
use super::partitions::not_produced;
use crate::refused::{groups, refuse_group_call, refuse_transaction_call};

/// First version of OffsetFetch with an error for the whole group.
const FETCH_ERROR_SINCE: i16 = 2;

/// First version of JoinGroup whose response can be without a protocol.
const NO_PROTOCOL_SINCE: i16 = 7;

/// First version of ElectLeaders with an error for the whole request.
const ELECTION_ERROR_SINCE: i16 = 1;

/// One refusal, to be repeated wherever the response has room for it.
struct Answer<'a> {
    check: &'a Check<'a>,
    refusal: &'a Refusal,
    error_code: i16,
}

pub(super) fn refuse(check: &Check<'_>, request: &Request, refusal: &Refusal) -> Reply {
    let answer = Answer { check, refusal, error_code: refusal.code.code() };
    let other = || {
        refuse_group_call(request, refusal.code)
            .or_else(|| refuse_transaction_call(request, refusal.code))
            .map_or(Reply::Close, Reply::Response)
    };
    answer.to_client_call(request).or_else(|| answer.to_cluster_call(request)).unwrap_or_else(other)
}

/// A response that has a code and a message, and nothing else.
macro_rules! failed {
    ($answer:expr, $response:ident) => {
        messages::$response {
            error_code: $answer.error_code,
            error_message: $answer.message(),
            ..Default::default()
        }
    };
}

impl Answer<'_> {
    fn message(&self) -> Option<KafkaString> {
        self.check.message(self.refusal)
    }

    /// Those that the responses for a missing coordinator do not fit.
    fn to_client_call(&self, request: &Request) -> Option<Reply> {
        let error_code = self.error_code;
        Some(match request {
            Request::Produce(request) if request.acks == 0 => Reply::Close,
            Request::Produce(request) => {
                let refuse = |topic| not_produced(self.check, topic, self.refusal);
                let responses = request.topic_data.iter().map(refuse).collect();
                messages::ProduceResponse { responses, ..Default::default() }.into()
            }
            Request::FindCoordinator(_) => {
                let (node_id, port) = (NodeId::NONE.0, -1);
                let failed = failed!(self, FindCoordinatorResponse);
                messages::FindCoordinatorResponse { node_id, port, ..failed }.into()
            }
            Request::JoinGroup(_) if self.check.version >= NO_PROTOCOL_SINCE => {
                let protocol_name = None;
                messages::JoinGroupResponse { error_code, protocol_name, ..Default::default() }
                    .into()
            }
            Request::ConsumerGroupHeartbeat(_) => {
                failed!(self, ConsumerGroupHeartbeatResponse).into()
            }
            Request::OffsetFetch(_) if self.check.version >= FETCH_ERROR_SINCE => {
                messages::OffsetFetchResponse { error_code, ..Default::default() }.into()
            }
            Request::OffsetFetch(request) => groups::not_fetched(request, error_code).into(),
            _ => return None,
        })
    }

    fn to_cluster_call(&self, request: &Request) -> Option<Reply> {
        let error_code = self.error_code;
        Some(match request {
            Request::DescribeAcls(_) => failed!(self, DescribeAclsResponse).into(),
            Request::DescribeQuorum(_) => failed!(self, DescribeQuorumResponse).into(),
            Request::UpdateFeatures(_) => failed!(self, UpdateFeaturesResponse).into(),
            Request::UnregisterBroker(_) => failed!(self, UnregisterBrokerResponse).into(),
            Request::ListPartitionReassignments(_) => {
                failed!(self, ListPartitionReassignmentsResponse).into()
            }
            Request::DescribeClientQuotas(_) => {
                let failed = failed!(self, DescribeClientQuotasResponse);
                messages::DescribeClientQuotasResponse { entries: None, ..failed }.into()
            }
            Request::DescribeLogDirs(_) => {
                messages::DescribeLogDirsResponse { error_code, ..Default::default() }.into()
            }
            Request::ListConfigResources(_) => {
                messages::ListConfigResourcesResponse { error_code, ..Default::default() }.into()
            }
            Request::CreateAcls(request) => self.create_acls(request.creations.len()),
            Request::DeleteAcls(request) => self.delete_acls(request.filters.len()),
            Request::DescribeUserScramCredentials(request) => self.describe_users(request),
            Request::AlterUserScramCredentials(request) => self.alter_users(request),
            Request::AlterClientQuotas(request) => self.alter_quotas(request),
            Request::AlterReplicaLogDirs(request) => self.alter_log_dirs(request),
            Request::AlterPartitionReassignments(request) => self.reassign(request),
            Request::ElectLeaders(request) => self.elect(request),
            _ => return None,
        })
    }

    fn create_acls(&self, count: usize) -> Reply {
        use messages::create_acls::AclCreationResult;
        let result =
            |_| AclCreationResult { error_code: self.error_code, error_message: self.message() };
        let results = (0..count).map(result).collect();
        messages::CreateAclsResponse { results, ..Default::default() }.into()
    }

    fn delete_acls(&self, count: usize) -> Reply {
        let result = |_| messages::delete_acls::DeleteAclsFilterResult {
            error_code: self.error_code,
            error_message: self.message(),
            matching_acls: Vec::new(),
        };
        let filter_results = (0..count).map(result).collect();
        messages::DeleteAclsResponse { filter_results, ..Default::default() }.into()
    }

    fn describe_users(&self, request: &DescribeUserScramCredentialsRequest) -> Reply {
        use messages::describe_user_scram_credentials::DescribeUserScramCredentialsResult;
        let failed = failed!(self, DescribeUserScramCredentialsResponse);
        let users = request.users.iter().flatten();
        let results = users.map(|user| DescribeUserScramCredentialsResult {
            user: user.name.clone(),
            error_code: self.error_code,
            error_message: self.message(),
            credential_infos: Vec::new(),
        });
        messages::DescribeUserScramCredentialsResponse { results: results.collect(), ..failed }
            .into()
    }

    fn alter_users(&self, request: &AlterUserScramCredentialsRequest) -> Reply {
        use messages::alter_user_scram_credentials::AlterUserScramCredentialsResult;
        let deleted = request.deletions.iter().map(|one| one.name.as_str());
        let set = request.upsertions.iter().map(|one| one.name.as_str());
        let users: BTreeSet<_> = deleted.chain(set).collect();
        let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user: user.into(),
            error_code: self.error_code,
            error_message: self.message(),
        });
        let results = results.collect();
        messages::AlterUserScramCredentialsResponse { results, ..Default::default() }.into()
    }

    fn alter_quotas(&self, request: &AlterClientQuotasRequest) -> Reply {
        use messages::alter_client_quotas::{AlteredEntity, QuotaAlterationResult, ResultEntity};
        let entity = |one: &AlteredEntity| ResultEntity {
            entity_type: one.entity_type.clone(),
            entity_name: one.entity_name.clone(),
        };
        let entries = request.entries.iter().map(|entry| QuotaAlterationResult {
            error_code: self.error_code,
            error_message: self.message(),
            entity: entry.entity.iter().map(entity).collect(),
        });
        let entries = entries.collect();
        messages::AlterClientQuotasResponse { entries, ..Default::default() }.into()
    }

    fn alter_log_dirs(&self, request: &AlterReplicaLogDirsRequest) -> Reply {
        use messages::alter_replica_log_dirs::{
            AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
        };
        let partition = |index: &i32| AlterReplicaLogDirPartitionResult {
            partition_index: *index,
            error_code: self.error_code,
        };
        let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
        let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().map(partition).collect(),
        });
        let results = results.collect();
        messages::AlterReplicaLogDirsResponse { results, ..Default::default() }.into()
    }

    fn reassign(&self, request: &AlterPartitionReassignmentsRequest) -> Reply {
        use messages::alter_partition_reassignments::{
            ReassignablePartition, ReassignablePartitionResponse, ReassignableTopicResponse,
        };
        let failed = failed!(self, AlterPartitionReassignmentsResponse);
        let partition = |one: &ReassignablePartition| ReassignablePartitionResponse {
            partition_index: one.partition_index,
            error_code: self.error_code,
            error_message: self.message(),
        };
        let responses = request.topics.iter().map(|topic| ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(partition).collect(),
        });
        let responses = responses.collect();
        messages::AlterPartitionReassignmentsResponse { responses, ..failed }.into()
    }

    fn elect(&self, request: &ElectLeadersRequest) -> Reply {
        use messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
        let partition = |index: &i32| PartitionResult {
            partition_id: *index,
            error_code: self.error_code,
            error_message: self.message(),
        };
        let results =
            request.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic.partitions.iter().map(partition).collect(),
            });
        let has_error = self.check.version >= ELECTION_ERROR_SINCE;
        let response = messages::ElectLeadersResponse {
            error_code: if has_error { self.error_code } else { 0 },
            replica_election_results: results.collect(),
            throttle_time_ms: 0,
        };
        response.into()
    }
}
