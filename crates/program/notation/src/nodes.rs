//! Nodes as the checks of a cluster name them, and the brokers that keep clients from writing.

use thalweg_proto::admin::v1::{BrokerStorage, Node};

use crate::amounts::counted;

/// The host at which other nodes reach it. In Compose that is its container's id.
pub fn host(node: &Node) -> Option<&str> {
    let internal = node.endpoints.iter().find(|endpoint| endpoint.listener == "internal");
    internal.or_else(|| node.endpoints.first()).map(|endpoint| endpoint.host.as_str())
}

/// `2 on HOST`. An id alone does not tell an operator which container or machine to look at.
pub fn id_and_host(node: &Node) -> String {
    let id = node.node_id;
    host(node).map_or_else(|| id.to_string(), |host| format!("{id} on {host}"))
}

/// One reason for each broker that leads partitions although its disk is full, because no other replica can take them over.
///
/// The controller does not degrade a cluster's only broker, so only `storage` shows that its disk is full.
pub fn full_leaders(nodes: &[Node], storage: &[BrokerStorage]) -> Vec<String> {
    let is_full = |node: &&Node| {
        node.degraded == "disk full"
            || storage.iter().any(|it| it.node_id == node.node_id && it.full)
    };
    let leaders = nodes.iter().filter(|node| !node.fenced && node.leader_count > 0);
    let reason = |node: &Node| {
        let (name, led) = (id_and_host(node), counted(node.leader_count, "partition"));
        format!("broker {name} leads {led}, but its disk is full")
    };
    leaders.filter(is_full).map(reason).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_proto::admin::v1::Endpoint;

    use super::*;

    #[test]
    fn a_full_disk_counts_only_while_its_broker_leads() {
        let endpoint = |listener: &str, host: &str| Endpoint {
            listener: listener.to_owned(),
            host: host.to_owned(),
            port: 1,
        };
        let node = |node_id, leader_count, degraded: &str| Node {
            node_id,
            leader_count,
            degraded: degraded.to_owned(),
            endpoints: vec![endpoint("kafka", "outside"), endpoint("internal", "inside")],
            ..Node::default()
        };
        let nodes = [
            node(1, 0, "disk full"),
            node(2, 1, "disk full"),
            node(3, 2, ""),
            node(4, 2, "disk slow"),
        ];
        let storage = [BrokerStorage { node_id: 3, full: true, ..BrokerStorage::default() }];
        assert_eq!(
            full_leaders(&nodes, &storage),
            [
                "broker 2 on inside leads 1 partition, but its disk is full",
                "broker 3 on inside leads 2 partitions, but its disk is full"
            ]
        );
    }
}
