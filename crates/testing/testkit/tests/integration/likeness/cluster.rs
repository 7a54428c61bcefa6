//! What tools ask of a broker besides: rights, log directories, and whether a success comes with a text.

use thalweg_kafka::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use thalweg_kafka::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use thalweg_kafka::messages::alter_user_scram_credentials::ScramCredentialDeletion;
use thalweg_kafka::messages::create_acls::AclCreation;
use thalweg_kafka::messages::create_partitions::CreatePartitionsTopic;
use thalweg_kafka::messages::delete_acls::DeleteAclsFilter;
use thalweg_kafka::messages::describe_topic_partitions::TopicRequest;
use thalweg_kafka::messages::metadata::MetadataRequestTopic;
use thalweg_kafka::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
    CreateAclsRequest, CreateAclsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, DescribeAclsRequest, DescribeAclsResponse, DescribeClusterRequest,
    DescribeClusterResponse, DescribeGroupsRequest, DescribeGroupsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, MetadataRequest,
    MetadataResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::hostile::words::{create_request, new_topic};
use crate::likeness::talk::Talk;

pub(crate) async fn talk(talk: &mut Talk) {
    authorized_operations(talk).await;
    without_security(talk).await;
    log_directories(talk).await;
    successes(talk).await;
}

pub(crate) async fn refusals(talk: &mut Talk) {
    talk.scene("refusals");
    let topics = vec![CreatePartitionsTopic {
        name: "topic".into(),
        count: 3,
        assignments: Some(Vec::new()),
    }];
    let request = with!(CreatePartitionsRequest { topics, timeout_ms: 30_000 });
    let _: CreatePartitionsResponse = talk.call("no assignments", 3, request).await;
    let request = create_request(vec![new_topic("__cluster_metadata")]);
    let _: CreateTopicsResponse = talk.call("the metadata log", 4, request).await;
    for (name, mechanisms) in [("", [1, 1]), ("user", [9, 1])] {
        let deletions =
            mechanisms.map(|mechanism| ScramCredentialDeletion { name: name.into(), mechanism });
        let request = with!(AlterUserScramCredentialsRequest { deletions: deletions.into() });
        let _: AlterUserScramCredentialsResponse =
            talk.call("malformed and repeated", 0, request).await;
    }
}

async fn authorized_operations(talk: &mut Talk) {
    talk.scene("authorized operations");
    for asked in [true, false] {
        let topics = ["topic", "unknown"]
            .map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
        let request = MetadataRequest {
            topics: Some(topics.into()),
            allow_auto_topic_creation: false,
            include_cluster_authorized_operations: asked,
            include_topic_authorized_operations: asked,
        };
        let answer: MetadataResponse = talk.ask(10, request).await;
        let topics: Vec<_> =
            answer.topics.iter().map(|topic| topic.topic_authorized_operations).collect();
        talk.write(format!(
            "Metadata, {asked}: {} {topics:?}",
            answer.cluster_authorized_operations
        ));

        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: asked,
            ..Default::default()
        };
        let answer: DescribeClusterResponse = talk.ask(1, request).await;
        talk.write(format!("DescribeCluster, {asked}: {}", answer.cluster_authorized_operations));
    }
    for group in ["offsets", "first-epoch", "nothing"] {
        for version in [5, 6] {
            let request = DescribeGroupsRequest {
                groups: vec![group.into()],
                include_authorized_operations: true,
            };
            let answer: DescribeGroupsResponse = talk.ask(version, request).await;
            talk.write(format!(
                "DescribeGroups v{version}, {group}: {}",
                answer.groups[0].authorized_operations
            ));
        }
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.into()],
            include_authorized_operations: true,
        };
        let answer: ConsumerGroupDescribeResponse = talk.ask(1, request).await;
        talk.write(format!(
            "ConsumerGroupDescribe, {group}: {}",
            answer.groups[0].authorized_operations
        ));
    }
    let request = DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest { name: "other".into() }],
        ..Default::default()
    };
    let _: DescribeTopicPartitionsResponse = talk.call("one topic", 0, request).await;
}

async fn without_security(talk: &mut Talk) {
    const ANY: i8 = 1;
    talk.scene("without security");
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let _: DescribeAclsResponse = talk.call("any", 3, request).await;
    let may_read = AclCreation {
        resource_type: 2,
        resource_name: "topic".into(),
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let _: CreateAclsResponse =
        talk.call("one", 3, CreateAclsRequest { creations: vec![may_read] }).await;
    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let _: DeleteAclsResponse =
        talk.call("any", 3, DeleteAclsRequest { filters: vec![filter] }).await;
    let _: SaslHandshakeResponse =
        talk.call("plain", 1, SaslHandshakeRequest { mechanism: "PLAIN".into() }).await;
}

async fn log_directories(talk: &mut Talk) {
    talk.scene("log directories");
    let answer: DescribeLogDirsResponse = talk.ask(4, DescribeLogDirsRequest::default()).await;
    let own = answer.results[0].log_dir.as_str();
    for (what, path, topic) in [
        ("to where it is", own, "topic"),
        ("elsewhere", "/nowhere", "topic"),
        ("an unknown topic", own, "unknown"),
    ] {
        let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![0] }];
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir { path: path.into(), topics }],
        };
        let _: AlterReplicaLogDirsResponse = talk.call(what, 2, request).await;
    }
}

async fn successes(talk: &mut Talk) {
    talk.scene("successes");
    let topics = vec![CreatePartitionsTopic { name: "other".into(), count: 2, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    let _: CreatePartitionsResponse = talk.call("one more", 3, request).await;
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![1]) }];
    let request = AlterPartitionReassignmentsRequest {
        topics: vec![ReassignableTopic { name: "other".into(), partitions }],
        ..Default::default()
    };
    let _: AlterPartitionReassignmentsResponse = talk.call("to where it is", 0, request).await;
    let _: ListPartitionReassignmentsResponse =
        talk.call("none", 0, ListPartitionReassignmentsRequest::default()).await;
    let request = DeleteTopicsRequest {
        topic_names: vec!["other".into()],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let _: DeleteTopicsResponse = talk.call("one", 5, request).await;
}
