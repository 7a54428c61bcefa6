//! The permissions that each call needs (S2). `docs/guides/authorization.md` has the same table for users.

use thalweg_access::Refusal;
use thalweg_kafka::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use thalweg_kafka::{Request, served_by};
use thalweg_types::access::Operation::{
    Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, TwoPhaseCommit, Write,
};
use thalweg_types::access::Right;

use super::check::{Check, Ruling};
use super::{admin, groups, partitions, share_groups, streams_groups};

/// An error refuses the whole request.
pub(super) fn rule(check: &Check<'_>, request: &mut Request) -> Result<Ruling, Refusal> {
    let need = |right: Right<'_>| check.rights.check(right);
    Ok(match request {
        // ---- Records ----
        Request::Produce(request) => partitions::produce(check, request)?,
        Request::ListOffsets(request) => partitions::list_offsets(check, request),
        Request::OffsetForLeaderEpoch(request) => partitions::leader_epochs(check, request),
        Request::DeleteRecords(request) => partitions::delete_records(check, request),
        Request::DescribeProducers(request) => partitions::describe_producers(check, request),
        Request::Fetch(_) | Request::Metadata(_) | Request::DescribeTopicPartitions(_) => {
            Ruling::PassWithPermit
        }

        // ---- Groups ----
        Request::FindCoordinator(request) => groups::find_coordinator(check, request)?,
        Request::JoinGroup(request) => check.whole(Read.on_group(&request.group_id))?,
        Request::SyncGroup(request) => check.whole(Read.on_group(&request.group_id))?,
        Request::Heartbeat(request) => check.whole(Read.on_group(&request.group_id))?,
        Request::LeaveGroup(request) => check.whole(Read.on_group(&request.group_id))?,
        Request::ConsumerGroupHeartbeat(request) => {
            need(Read.on_group(&request.group_id))?;
            let mut topics = request.subscribed_topic_names.iter().flatten();
            topics.try_for_each(|topic| need(Describe.on_topic(topic)))?;
            Ruling::Pass
        }
        Request::OffsetCommit(request) => {
            need(Read.on_group(&request.group_id))?;
            groups::commit(check, request)
        }
        Request::OffsetDelete(request) => {
            need(Delete.on_group(&request.group_id))?;
            groups::delete_offsets(check, request)
        }
        Request::OffsetFetch(request) => groups::fetch_offsets(check, request)?,
        Request::DescribeGroups(request) => groups::describe(check, request),
        Request::ConsumerGroupDescribe(request) => groups::describe_consumer(check, request),
        Request::DeleteGroups(request) => groups::delete(check, request),

        // ---- Share groups ----
        Request::ShareGroupHeartbeat(request) => {
            need(Read.on_group(&request.group_id))?;
            let mut topics = request.subscribed_topic_names.iter().flatten();
            topics.try_for_each(|topic| need(Describe.on_topic(topic)))?;
            Ruling::Pass
        }
        Request::ShareFetch(ShareFetchRequest { group_id, .. })
        | Request::ShareAcknowledge(ShareAcknowledgeRequest { group_id, .. }) => {
            need(Read.on_group(group_id.as_deref().unwrap_or_default()))?;
            Ruling::PassWithPermit
        }
        Request::ShareGroupDescribe(request) => share_groups::describe(check, request),
        Request::DescribeShareGroupOffsets(request) => {
            share_groups::describe_offsets(check, request)
        }
        Request::AlterShareGroupOffsets(request) => {
            need(Read.on_group(&request.group_id))?;
            share_groups::alter_offsets(check, request)
        }
        Request::DeleteShareGroupOffsets(request) => {
            need(Delete.on_group(&request.group_id))?;
            share_groups::delete_offsets(check, request)
        }

        // ---- Streams groups ----
        Request::StreamsGroupHeartbeat(request) => {
            need(Read.on_group(&request.group_id))?;
            streams_groups::topics(request).try_for_each(|topic| need(Describe.on_topic(topic)))?;
            Ruling::Pass
        }
        Request::StreamsGroupDescribe(request) => streams_groups::describe(check, request),

        // ---- Transactions ----
        Request::InitProducerId(request) => match &request.transactional_id {
            None => check.rights.check_idempotence().map(|()| Ruling::Pass)?,
            Some(id) if request.enable_2_pc => {
                need(Write.on_transactional_id(id))?;
                check.whole(TwoPhaseCommit.on_transactional_id(id))?
            }
            Some(id) => check.whole(Write.on_transactional_id(id))?,
        },
        // Listeners do not offer the later versions, which are for nodes.
        Request::AddPartitionsToTxn(request) if !request.transactions.is_empty() => Ruling::NoRow,
        Request::AddPartitionsToTxn(request) => {
            need(Write.on_transactional_id(&request.v3_and_below_transactional_id))?;
            partitions::add_to_transaction(check, request)
        }
        Request::AddOffsetsToTxn(request) => {
            need(Write.on_transactional_id(&request.transactional_id))?;
            check.whole(Read.on_group(&request.group_id))?
        }
        Request::TxnOffsetCommit(request) => {
            need(Write.on_transactional_id(&request.transactional_id))?;
            need(Read.on_group(&request.group_id))?;
            groups::commit_in_transaction(check, request)
        }
        Request::EndTxn(request) => {
            check.whole(Write.on_transactional_id(&request.transactional_id))?
        }
        Request::DescribeTransactions(request) => admin::describe_transactions(check, request),

        // ---- Topics and configs ----
        Request::CreateTopics(request) => admin::create_topics(check, request),
        Request::DeleteTopics(request) => admin::delete_topics(check, request),
        Request::CreatePartitions(request) => admin::create_partitions(check, request),
        Request::DescribeConfigs(request) => admin::describe_configs(check, request),
        Request::AlterConfigs(request) => admin::alter_configs(check, request),
        Request::IncrementalAlterConfigs(request) => admin::alter_incrementally(check, request),

        // ---- The cluster ----
        Request::ListConfigResources(_) | Request::DescribeClientQuotas(_) => {
            check.whole(DescribeConfigs.on_cluster())?
        }
        Request::AlterClientQuotas(_) => check.whole(AlterConfigs.on_cluster())?,
        Request::DescribeAcls(_)
        | Request::DescribeUserScramCredentials(_)
        | Request::DescribeLogDirs(_)
        | Request::ListPartitionReassignments(_)
        | Request::DescribeQuorum(_) => check.whole(Describe.on_cluster())?,
        Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::AlterUserScramCredentials(_)
        | Request::AlterReplicaLogDirs(_)
        | Request::AlterPartitionReassignments(_)
        | Request::ElectLeaders(_)
        | Request::UpdateFeatures(_)
        | Request::UnregisterBroker(_) => check.whole(Alter.on_cluster())?,

        // ---- For every client; lists are filtered in the response ----
        Request::ListGroups(_)
        | Request::ListTransactions(_)
        | Request::DescribeCluster(_)
        | Request::ApiVersions(_)
        | Request::SaslHandshake(_)
        | Request::SaslAuthenticate(_) => Ruling::Pass,

        served_by!(WindowStore) => Ruling::NoRow,
    })
}
