//! The permissions that each public method needs (S2). `docs/guides/authorization.md` has the same table for users.

use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_types::access::{Operation, Right};

use Row::{Known, Named, Needs};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Row {
    /// Any client, provided that it has authenticated if the listener requires that.
    Known,
    /// One fixed permission, whatever the request contains.
    Needs(Right<'static>),
    /// The method checks what the message names, and filters its lists.
    Named,
}

const DESCRIBE_CLUSTER: Row = Needs(Operation::Describe.on_cluster());
const ALTER_CLUSTER: Row = Needs(Operation::Alter.on_cluster());
const READ_AUDIT: Row = Needs(Operation::Read.on_topic(AUDIT_TOPIC));

const SERVICES: &[(&str, &[(&str, Row)])] = &[
    ("thalweg.producer.v1.Producer", PRODUCER),
    ("thalweg.consumer.v1.Consumer", CONSUMER),
    ("thalweg.queue.v1.Queue", QUEUE),
    ("thalweg.registry.v1.Registry", REGISTRY),
    ("thalweg.admin.v1.Admin", ADMIN),
    ("thalweg.mirror.v1.Mirror", MIRROR),
    ("thalweg.security.v1.Security", SECURITY),
    ("grpc.reflection.v1.ServerReflection", REFLECTION),
    ("grpc.reflection.v1alpha.ServerReflection", REFLECTION),
];

const PRODUCER: &[(&str, Row)] = &[
    ("Produce", Named),
    ("ProduceStream", Named),
    ("InitProducer", Named),
    ("AddOffsets", Named),
    ("EndTransaction", Named),
];

const CONSUMER: &[(&str, Row)] = &[
    ("Read", Named),
    ("Fetch", Named),
    ("FetchStream", Named),
    ("Search", Named),
    ("Get", Named),
    ("ListOffsets", Named),
    ("Commit", Named),
    ("CommittedOffsets", Named),
    ("Subscribe", Named),
];

const QUEUE: &[(&str, Row)] = &[("Take", Named), ("Settle", Named), ("Receive", Named)];

const REGISTRY: &[(&str, Row)] = &[
    ("RegisterSchema", Named),
    ("ReserveIds", Named),
    ("LookUpSchema", Named),
    ("CheckSchema", Named),
    ("GetSchema", Named),
    ("ListSubjects", Named),
    ("ListVersions", Named),
    ("DeleteVersions", Named),
    ("DescribeSettings", Named),
    ("AlterSettings", Named),
    ("DecodeRecords", Named),
    ("EncodeJson", Named),
];

const ADMIN: &[(&str, Row)] = &[
    ("CreateTopics", Named),
    ("DeleteTopics", Named),
    ("ListDeletedTopics", Named),
    ("RestoreTopic", Named),
    ("CreatePartitions", Named),
    ("ListTopics", Named),
    ("DescribeTopics", Named),
    ("DescribeReplicas", Named),
    ("CompactTopic", Named),
    ("ScrubTopic", Named),
    ("DropDamagedRecords", Named),
    ("DeleteRecords", Named),
    ("DescribeConfigs", Named),
    ("AlterConfigs", Named),
    ("ListGroups", Named),
    ("DescribeGroups", Named),
    ("GroupLag", Named),
    ("DiagnoseGroup", Named),
    ("ResetGroupOffsets", Named),
    ("DeleteGroups", Named),
    ("DeleteGroupOffsets", Named),
    ("RemoveGroupMembers", Named),
    ("DescribeProducers", Named),
    ("ListTransactions", Named),
    ("DescribeTransactions", Named),
    ("ListBlockingTransactions", Named),
    ("AbortTransaction", Named),
    ("DescribeCluster", Known),
    ("DescribeFeatures", Known),
    ("DescribeStorage", DESCRIBE_CLUSTER),
    ("ListClients", DESCRIBE_CLUSTER),
    ("DescribeQuorum", DESCRIBE_CLUSTER),
    ("ListReassignments", DESCRIBE_CLUSTER),
    ("PlanReassignment", DESCRIBE_CLUSTER),
    ("CheckReassignment", DESCRIBE_CLUSTER),
    ("DescribeBalance", DESCRIBE_CLUSTER),
    ("AddVoter", ALTER_CLUSTER),
    ("RemoveVoter", ALTER_CLUSTER),
    ("Reassign", ALTER_CLUSTER),
    ("Rebalance", ALTER_CLUSTER),
    ("Decommission", ALTER_CLUSTER),
    ("ElectPreferredLeaders", ALTER_CLUSTER),
    ("ElectUncleanLeaders", ALTER_CLUSTER),
    ("Recover", ALTER_CLUSTER),
    ("ShutDownBroker", ALTER_CLUSTER),
    ("UpdateFeatures", ALTER_CLUSTER),
    ("UnregisterBroker", ALTER_CLUSTER),
    ("AbortHangingTransaction", ALTER_CLUSTER),
    ("CheckBucket", ALTER_CLUSTER),
    ("DescribeBucket", DESCRIBE_CLUSTER),
    ("ListBackups", DESCRIBE_CLUSTER),
    ("CreateBackup", ALTER_CLUSTER),
    ("RestoreCluster", ALTER_CLUSTER),
    ("ReleaseHold", ALTER_CLUSTER),
    ("AdoptSource", ALTER_CLUSTER),
    ("VerifyBackups", ALTER_CLUSTER),
    ("RemoveFolder", ALTER_CLUSTER),
    ("EraseDeleted", ALTER_CLUSTER),
];

const MIRROR: &[(&str, Row)] = &[
    ("DescribeMirrors", DESCRIBE_CLUSTER),
    ("DescribeLogs", DESCRIBE_CLUSTER),
    ("CreateMirrors", ALTER_CLUSTER),
    ("AlterMirrors", ALTER_CLUSTER),
    ("ReportProgress", ALTER_CLUSTER),
    ("Append", ALTER_CLUSTER),
];

const SECURITY: &[(&str, Row)] = &[
    ("WhoAmI", Known),
    ("Explain", Named),
    ("ListUsers", DESCRIBE_CLUSTER),
    ("ListRules", DESCRIBE_CLUSTER),
    ("ListRoles", DESCRIBE_CLUSTER),
    ("DescribeAuthorization", DESCRIBE_CLUSTER),
    ("SetPassword", ALTER_CLUSTER),
    ("DeleteUser", ALTER_CLUSTER),
    ("AddRules", ALTER_CLUSTER),
    ("RemoveRules", ALTER_CLUSTER),
    ("AlterRole", ALTER_CLUSTER),
    ("SetAuthorization", ALTER_CLUSTER),
    ("ListAuditEvents", READ_AUDIT),
    ("VerifyAudit", READ_AUDIT),
    ("SuggestRules", READ_AUDIT),
    ("DescribeQuotas", Needs(Operation::DescribeConfigs.on_cluster())),
    ("AlterQuotas", Needs(Operation::AlterConfigs.on_cluster())),
];

const REFLECTION: &[(&str, Row)] = &[("ServerReflectionInfo", Known)];

/// The row of `/package.Service/Method`.
pub(super) fn row(path: &str) -> Option<Row> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let (_, methods) = SERVICES.iter().find(|(name, _)| *name == service)?;
    methods.iter().find(|(name, _)| *name == method).map(|(_, row)| *row)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn the_table_has_exactly_the_public_methods() {
        let mut public = BTreeSet::new();
        for descriptors in [
            thalweg_proto::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ] {
            let files = FileDescriptorSet::decode(descriptors).unwrap().file;
            for file in files.iter().filter(|it| !it.package().starts_with("thalweg.internal.")) {
                for service in &file.service {
                    let start = format!("/{}.{}/", file.package(), service.name());
                    public.extend(service.method.iter().map(|it| start.clone() + it.name()));
                }
            }
        }
        let missing: Vec<_> = public.iter().filter(|path| row(path).is_none()).collect();
        assert!(missing.is_empty(), "no row for {missing:?}");
        let rows: usize = SERVICES.iter().map(|(_, methods)| methods.len()).sum();
        assert_eq!(rows, public.len(), "a row names no method");
    }
}
