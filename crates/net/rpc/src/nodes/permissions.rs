//! Which role may call which method between nodes (S2). A method without a row is refused.
//!
//! A row lists the roles that make the call today, and no others. Services check what depends on the message: that a node speaks for its own
//! id only, that conditions and markers of coordinators come from coordinators, and that only brokers and gateways pass on clients' requests.

use std::fmt::Display;

use thalweg_tls::Role::{self, Broker, Controller, Coordinator, Gateway};
use thalweg_types::ErrorCode;

use crate::error::Error;

const PACKAGE_PREFIX: &str = "/thalweg.internal.";

/// They register, and they pass on the requests of their clients.
const SERVING: &[Role] = &[Broker, Coordinator, Gateway];

/// The path behind [`PACKAGE_PREFIX`], and who may call it.
const ROWS: &[(&str, &[Role])] = &[
    ("raft.v1.Raft/AppendEntries", &[Controller]),
    ("raft.v1.Raft/Vote", &[Controller]),
    ("raft.v1.Raft/PreVote", &[Controller]),
    ("raft.v1.Raft/TransferLeader", &[Controller]),
    ("raft.v1.Raft/InstallSnapshot", &[Controller]),
    ("raft.v1.Raft/Identify", &[Controller]),
    // `thalweg doctor` asks these two with the certificate of any node.
    ("controller.v1.Controller/WatchMetadata", &Role::ALL),
    ("controller.v1.Controller/DescribeQuorum", &Role::ALL),
    ("controller.v1.Controller/RegisterNode", SERVING),
    ("controller.v1.Controller/Heartbeat", SERVING),
    ("controller.v1.Controller/HoldSession", SERVING),
    ("controller.v1.Controller/ReportClients", SERVING),
    ("controller.v1.Controller/AskTurn", &[Broker]),
    ("controller.v1.Controller/AlterPartitions", &[Broker]),
    ("controller.v1.Controller/ReportUnfitReplicas", &[Broker]),
    ("controller.v1.Controller/MoveLogStarts", &[Broker]),
    ("controller.v1.Controller/ChangeArchives", &[Broker]),
    ("controller.v1.Controller/ChangeBackups", &[Broker]),
    ("controller.v1.Controller/Restore", &[Broker]),
    ("controller.v1.Controller/AllocateProducerIds", &[Broker, Coordinator]),
    ("controller.v1.Controller/CreateTopics", SERVING),
    ("controller.v1.Controller/DeleteTopics", SERVING),
    ("controller.v1.Controller/RestoreTopic", &[Gateway]),
    ("controller.v1.Controller/CreatePartitions", SERVING),
    ("controller.v1.Controller/AlterConfigs", SERVING),
    ("controller.v1.Controller/AlterSecurity", SERVING),
    ("controller.v1.Controller/Reassign", SERVING),
    ("controller.v1.Controller/ElectPreferredLeaders", SERVING),
    ("controller.v1.Controller/ElectUncleanLeaders", SERVING),
    ("controller.v1.Controller/UpdateFeatures", SERVING),
    ("controller.v1.Controller/UnregisterNode", SERVING),
    // Kafka clients have no request for these.
    ("controller.v1.Controller/RequestShutdown", &[Gateway]),
    ("controller.v1.Controller/PlanMoves", &[Gateway]),
    ("controller.v1.Controller/CheckMoves", &[Gateway]),
    ("controller.v1.Controller/DescribeBalance", &[Gateway]),
    ("controller.v1.Controller/Rebalance", &[Gateway]),
    // A broker asks this for the stand-ins that it runs.
    ("controller.v1.Controller/Decommission", &[Broker, Gateway]),
    ("controller.v1.Controller/ListClients", &[Gateway]),
    ("controller.v1.Controller/Recover", &[Gateway]),
    ("controller.v1.Controller/DescribeMirrors", &[Gateway]),
    ("controller.v1.Controller/CreateMirrors", &[Gateway]),
    ("controller.v1.Controller/AlterMirrors", &[Gateway]),
    ("controller.v1.Controller/ReportMirrors", &[Gateway]),
    ("controller.v1.Controller/AddVoter", &[Gateway]),
    ("controller.v1.Controller/RemoveVoter", &[Gateway]),
    ("controller.v1.Controller/TransferLeadership", &[Gateway]),
    ("replication.v1.Replication/Replicate", &[Broker]),
    ("replication.v1.Replication/ReadReplica", &[Broker]),
    // A controller asks before it is made the whole quorum.
    ("replication.v1.Replication/Ping", &Role::ALL),
    // Brokers append their audit events and dead letters.
    ("broker.v1.Broker/Append", SERVING),
    // Brokers follow the schema registry.
    ("broker.v1.Broker/Fetch", SERVING),
    // A gateway sends an operator's abort.
    ("broker.v1.Broker/WriteMarkers", &[Coordinator, Gateway]),
    ("broker.v1.Broker/DescribeConfigs", &[Coordinator, Gateway]),
    ("broker.v1.Broker/CountLosses", &[Gateway]),
    ("broker.v1.Broker/InitProducer", &[Coordinator, Gateway]),
    ("broker.v1.Broker/DescribeLog", &[Coordinator]),
    ("broker.v1.Broker/DescribeProducers", &[Gateway]),
    ("broker.v1.Broker/FindOffset", SERVING),
    ("broker.v1.Broker/Share", &[Gateway]),
    ("broker.v1.Broker/AwaitShare", &[Gateway]),
    ("broker.v1.Broker/DescribeWindows", &[Gateway]),
    ("broker.v1.Broker/FindEpochEnds", &[Gateway]),
    ("broker.v1.Broker/FindKeys", &[Gateway]),
    ("broker.v1.Broker/WriteKey", &[Gateway]),
    ("broker.v1.Broker/DeleteRecords", &[Gateway]),
    ("broker.v1.Broker/DescribeMirroredLogs", &[Gateway]),
    ("broker.v1.Broker/AppendMirrored", &[Gateway]),
    ("broker.v1.Broker/DescribeStorage", &[Controller, Gateway]),
    ("broker.v1.Broker/MaintainReplicas", &[Gateway]),
    ("broker.v1.Broker/AwaitMetadata", &[Gateway]),
    ("broker.v1.Broker/ProbeBucket", &[Gateway, Broker]),
    ("broker.v1.Broker/DescribeBucket", &[Gateway]),
    ("broker.v1.Broker/ListBackups", &[Gateway]),
    ("broker.v1.Broker/CreateBackup", &[Gateway]),
    ("broker.v1.Broker/RestoreCluster", &[Gateway]),
    ("broker.v1.Broker/ReleaseHold", &[Gateway]),
    ("broker.v1.Broker/AdoptSource", &[Gateway]),
    ("broker.v1.Broker/VerifyBackups", &[Gateway]),
    ("broker.v1.Broker/RemoveFolder", &[Gateway]),
    ("broker.v1.Broker/EraseBackups", &[Gateway]),
    ("broker.v1.Broker/EraseReplicas", &[Gateway]),
    ("broker.v1.Broker/MendArchives", &[Broker]),
    // Before an unclean election, and before a planned change of leader or replicas.
    ("broker.v1.Broker/DescribeReplicas", &[Controller]),
    ("broker.v1.Broker/DrainLeaders", &[Controller]),
    // Other coordinators verify transactions.
    ("coordinator.v1.Coordinator/Call", SERVING),
    ("coordinator.v1.Coordinator/WriteMarker", &[Coordinator]),
    ("coordinator.v1.Coordinator/AbortTransaction", &[Gateway]),
];

/// The path of every method, and the roles that may call it.
pub fn rows() -> impl Iterator<Item = (String, &'static [Role])> {
    ROWS.iter().map(|(method, roles)| (format!("{PACKAGE_PREFIX}{method}"), *roles))
}

/// Refuses a caller whose role is not among those `allowed` to do `action`. A caller without a role came over a plain connection.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED`, with the role and the action.
pub fn require(role: Option<Role>, allowed: &[Role], action: impl Display) -> Result<(), Error> {
    let Some(role) = role.filter(|role| !allowed.contains(role)) else { return Ok(()) };
    let message = format!("a {role} may not {action}");
    Err(Error::new(ErrorCode::ClusterAuthorizationFailed, message).not_applied())
}

pub(crate) fn check(role: Role, path: &str) -> Result<(), Error> {
    let method = path.strip_prefix(PACKAGE_PREFIX);
    let row = ROWS.iter().find(|(known, _)| Some(*known) == method);
    require(Some(role), row.map_or(&[], |(_, roles)| roles), format_args!("call {path}"))
}
