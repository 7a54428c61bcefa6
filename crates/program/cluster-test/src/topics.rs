//! Creates the run's topics, and looks up their leaders.

use thalweg_proto::admin::v1::{
    CreateTopicsRequest, DescribeTopicsRequest, NewTopic, PartitionDescription, ReplicaAssignment,
};
use thalweg_types::ErrorCode;

use crate::checks::{brokers, transactions};
use crate::names::Part;
use crate::run::Run;
use crate::step::{BROKER, CONTROLLER, Fault, Problem};

/// With the cluster's defaults instead, records could expire during a run, or be left in the bucket after it.
const CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("max.message.bytes", "1048588"),
    ("remote.storage.enable", "false"),
    ("retention.bytes", "-1"),
    // Two days, which is twice the longest load.
    ("retention.ms", "172800000"),
];

/// Keeps a topic where it was placed.
const BALANCE_CONFIG: &str = "thalweg.balance";

/// The topics of the checks.
pub(crate) const PARTS: [Part; 7] = [
    Part::Heartbeat,
    Part::Brokers,
    Part::Group,
    Part::Committed,
    Part::Aborted,
    Part::Queue,
    Part::Schema,
];

pub(crate) async fn create_for_checks(run: &Run<'_>) -> Result<(), Problem> {
    let topic = |part| match part {
        Part::Brokers => {
            let assigned = (0..).zip(brokers::assignments(run.cluster));
            let assigned =
                assigned.map(|(partition, replicas)| ReplicaAssignment { partition, replicas });
            let mut topic = new(run, part, 0);
            // Each broker must lead its partitions, also while the cluster is being rebalanced.
            topic.configs.insert(BALANCE_CONFIG.to_owned(), "false".to_owned());
            NewTopic { assignments: assigned.collect(), replication_factor: 0, ..topic }
        }
        Part::Committed | Part::Aborted => new(run, part, transactions::PARTITIONS.len()),
        Part::Heartbeat => {
            let mut topic = new(run, part, 1);
            // A live run must be able to write its heartbeat whenever another run can read it.
            topic.configs.insert("min.insync.replicas".to_owned(), "1".to_owned());
            topic
        }
        _ => new(run, part, 1),
    };
    create(run, PARTS.map(topic).into()).await
}

/// A topic whose replicas the controller places.
pub(crate) fn new(run: &Run<'_>, part: Part, partition_count: usize) -> NewTopic {
    NewTopic {
        name: run.names.of(part),
        partition_count: partition_count as u32,
        replication_factor: run.cluster.replication_factor() as u32,
        assignments: Vec::new(),
        configs: CONFIGS.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
    }
}

/// Returns when every partition has a leader.
pub(crate) async fn create(run: &Run<'_>, topics: Vec<NewTopic>) -> Result<(), Problem> {
    let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
    run.remains.borrow_mut().topics.extend(names.clone());
    let create = async || {
        let request = CreateTopicsRequest { topics: topics.clone(), validate_only: false };
        let created = run.gateway.admin().create_topics(request).await?.into_inner().topics;
        created.into_iter().try_for_each(|topic| match Fault::check(topic.error) {
            // An earlier attempt has created it.
            Err(fault) if fault.is(ErrorCode::TopicAlreadyExists) => Ok(()),
            other => other,
        })
    };
    run.steps.retried(CONTROLLER, "create the topics", create).await?;
    let led = async || match describe(run, names.clone()).await?.iter().find(|it| it.leader < 0) {
        Some(partition) => {
            Err(Fault::not_yet(format!("none of the brokers {:?} leads", partition.replicas)))
        }
        None => Ok(()),
    };
    run.steps.retried(BROKER, "find a leader for each partition", led).await
}

/// The partitions of these topics, in order.
pub(crate) async fn describe(
    run: &Run<'_>,
    names: Vec<String>,
) -> Result<Vec<PartitionDescription>, Fault> {
    let request = DescribeTopicsRequest { names, topic_ids: Vec::new() };
    let mut partitions = Vec::new();
    for topic in run.gateway.admin().describe_topics(request).await?.into_inner().topics {
        Fault::check(topic.error)?;
        partitions.extend(topic.partitions);
    }
    Ok(partitions)
}
