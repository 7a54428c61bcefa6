//! Metrics of the cluster's health. They come from the metadata, so every gateway shows the same ones.

use thalweg_metadata_core::{Image, NodeRole};
use thalweg_metadata_feed::Feed;
use thalweg_telemetry::Registry;

use crate::admin::count_partitions;

/// Shows them in `registry` from now on.
pub fn register_cluster_metrics(registry: &Registry, feed: Feed) {
    registry.register_asked(move || figures(&feed.image()));
}

/// Name, explanation and value of each.
fn figures(image: &Image) -> [(&'static str, &'static str, i64); 11] {
    let (health, _) = count_partitions(image);
    let live = |role| {
        let nodes = image.nodes().filter(|node| node.role == role && !node.fenced);
        i64::try_from(nodes.count()).unwrap_or(i64::MAX)
    };
    let fenced = image.nodes().filter(|node| node.fenced).count();
    [
        ("cluster_partitions", "Partitions of all topics", health.total.into()),
        (
            "cluster_partitions_without_leader",
            "Partitions without a leader, which cannot be written or read",
            health.without_leader.into(),
        ),
        (
            "cluster_partitions_below_minimum",
            "Partitions with fewer in-sync replicas than min.insync.replicas, which reject \
             acks=all",
            health.below_minimum.into(),
        ),
        (
            "cluster_partitions_under_replicated",
            "Partitions that lack an in-sync replica, apart from those that a move is adding",
            health.under_replicated.into(),
        ),
        (
            "cluster_partitions_reassigning",
            "Partitions that are being reassigned",
            health.reassigning.into(),
        ),
        (
            "cluster_partitions_not_led_by_preferred",
            "Partitions whose leader is not the preferred leader",
            health.not_led_by_preferred.into(),
        ),
        (
            "cluster_brokers_live",
            "Brokers that are registered and not fenced",
            live(NodeRole::Broker),
        ),
        (
            "cluster_coordinators_live",
            "Coordinators that are registered and not fenced",
            live(NodeRole::Coordinator),
        ),
        (
            "cluster_gateways_live",
            "Gateways that are registered and not fenced",
            live(NodeRole::Gateway),
        ),
        (
            "cluster_nodes_fenced",
            "Registered nodes that are fenced",
            i64::try_from(fenced).unwrap_or(i64::MAX),
        ),
        (
            "cluster_metadata_index",
            "Index of the last metadata log entry that this gateway has applied",
            i64::try_from(image.position().index.0).unwrap_or(i64::MAX),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_image_has_figures_of_nothing() {
        for (name, _, value) in figures(&Image::default()) {
            assert_eq!(value, 0, "{name}");
        }
    }
}
