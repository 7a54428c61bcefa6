//! The first check: the cluster's nodes and feature versions, as the run finds them.

use thalweg_notation::amounts::counted;
use thalweg_notation::nodes::{full_leaders, id_and_host};
use thalweg_proto::admin::v1::{
    BrokerStorage, DescribeClusterRequest, DescribeClusterResponse, DescribeFeaturesRequest,
    DescribeQuorumResponse, DescribeStorageRequest, Node,
};

use crate::gateway::Gateway;
use crate::log::Finding;
use crate::quorum;
use crate::run::Test;
use crate::step::{BROKER, CONTROLLER, COORDINATOR, Fault, GATEWAY, Problem, Steps};

/// Enough to lose a broker and still have each record twice.
const REPLICATION_FACTOR_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) id: String,
    pub(crate) nodes: Vec<Node>,
    /// `None` if it could not be described.
    pub(crate) quorum: Option<DescribeQuorumResponse>,
}

pub(crate) async fn describe(gateway: &Gateway) -> Result<DescribeClusterResponse, Fault> {
    Ok(gateway.admin().describe_cluster(DescribeClusterRequest {}).await?.into_inner())
}

/// Waits until every partition of the cluster takes writes. The run's own topics say nothing about that, because they avoid brokers that
/// are down.
pub(crate) async fn await_writable(
    gateway: &Gateway,
    steps: &Steps,
) -> Result<DescribeClusterResponse, Problem> {
    let look = async || {
        let cluster = describe(gateway).await?;
        let partitions = cluster.partitions.unwrap_or_default();
        let count = partitions.without_leader.max(partitions.below_minimum);
        let mut reasons = full_leaders(&cluster.nodes, &only_storage(gateway, &cluster).await);
        if count > 0 {
            reasons.insert(0, format!("{} cannot be written", counted(count, "partition")));
            reasons.extend(missing_brokers(&cluster.nodes));
        }
        if reasons.is_empty() {
            return Ok(cluster);
        }
        Err(Fault::not_yet(format!("{}; see `thalweg doctor`", reasons.join("; "))))
    };
    steps.outlast(BROKER, "the cluster is not ready", look).await
}

/// The disk of a cluster's only broker, whose state the nodes do not show. The run needs no permission to see it, and so goes on without.
async fn only_storage(gateway: &Gateway, cluster: &DescribeClusterResponse) -> Vec<BrokerStorage> {
    if live(&cluster.nodes, BROKER).count() != 1 {
        return Vec::new();
    }
    let described = gateway.admin().describe_storage(DescribeStorageRequest::default()).await;
    described.map(|it| it.into_inner().brokers).unwrap_or_default()
}

fn missing_brokers(nodes: &[Node]) -> impl Iterator<Item = String> {
    let down = nodes.iter().filter(|node| node.fenced && node.replica_count > 0);
    down.map(|node| {
        let (name, held) = (id_and_host(node), counted(node.replica_count, "replica"));
        format!("broker {name} is down, and holds {held}")
    })
}

pub(crate) fn live<'a>(nodes: &'a [Node], role: &'a str) -> impl Iterator<Item = &'a Node> {
    nodes.iter().filter(move |node| node.role == role && !node.fenced)
}

/// Why a live broker must get no replica of the test.
pub(crate) fn exemption(broker: &Node) -> Option<&'static str> {
    if broker.shutting_down {
        Some("it is shutting down")
    } else {
        broker.cordoned.then_some("it is cordoned, and so takes no new replicas")
    }
}

impl Survey {
    pub(crate) async fn take(test: &Test<'_>, steps: &Steps) -> Result<Self, Problem> {
        let gateway = &test.gateway;
        // A wrong address or password is reported at once, as by any other command.
        let first = async {
            let answer = gateway.admin().describe_features(DescribeFeaturesRequest {}).await;
            answer.map_err(|status| Fault::wrong((test.explain)(status)))
        };
        steps.once(GATEWAY, "call the gateway", first).await?;
        let with_controller = async || match describe(gateway).await?.controller_id {
            Some(_) => Ok(()),
            None => Err(Fault::not_yet("no controller is active")),
        };
        steps.retried(CONTROLLER, "find the active controller", with_controller).await?;
        let with_brokers = async || {
            let cluster = describe(gateway).await?;
            if live(&cluster.nodes, BROKER).any(|broker| exemption(broker).is_none()) {
                Ok(cluster)
            } else {
                Err(Fault::not_yet("every broker is down, cordoned or shutting down"))
            }
        };
        steps.retried(BROKER, "find a live broker", with_brokers).await?;
        let cluster = await_writable(gateway, steps).await?;
        Ok(Self {
            id: cluster.cluster_id,
            nodes: cluster.nodes,
            quorum: quorum::describe(gateway, steps).await,
        })
    }

    /// The brokers that the run puts replicas on. There is at least one.
    pub(crate) fn brokers(&self) -> Vec<i32> {
        let usable = live(&self.nodes, BROKER).filter(|broker| exemption(broker).is_none());
        usable.map(|broker| broker.node_id).collect()
    }

    pub(crate) fn replication_factor(&self) -> usize {
        self.brokers().len().min(REPLICATION_FACTOR_MAX)
    }

    /// The replicas of a partition that the broker at this index of [`Self::brokers`] leads.
    pub(crate) fn replicas(&self, index: usize) -> Vec<i32> {
        self.brokers().into_iter().cycle().skip(index).take(self.replication_factor()).collect()
    }

    pub(crate) fn silent_controllers(&self) -> Vec<u64> {
        self.quorum.iter().flat_map(quorum::silent_voters).collect()
    }

    /// These do not fail the run, because it shall show that a cluster works without one of its brokers or controllers.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let controllers = self.silent_controllers().into_iter().map(quorum::warning);
        missing_brokers(&self.nodes).chain(controllers).collect()
    }
}

impl Finding for Survey {
    fn detail(&self) -> String {
        let counts = [BROKER, COORDINATOR, GATEWAY]
            .map(|role| (live(&self.nodes, role).count(), role))
            .into_iter()
            // A standalone server's gateway is not a node.
            .filter(|(count, role)| *count > 0 || *role != GATEWAY);
        let unchecked = self.quorum.is_none().then(|| "controllers not checked".to_owned());
        let counts = counts.map(|(count, role)| counted(count, role));
        counts.chain(unchecked).collect::<Vec<_>>().join(", ")
    }
}
