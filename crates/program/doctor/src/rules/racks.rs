//! Racks that look mistyped, and racks whose few brokers must hold far more than the others.

use std::collections::BTreeMap;

use thalweg_notation::amounts::counted;

use super::ids;
use crate::facts::Facts;
use crate::finding::Finding;

const RENAME: &str = "if that is a mistake, correct broker.rack and restart the broker";

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let mut racks = BTreeMap::<&str, Vec<i32>>::new();
    for node in facts.cluster.nodes.iter().filter(|it| it.role == "broker" && !it.cordoned) {
        racks.entry(&node.rack).or_default().push(node.node_id);
    }
    let rackless = racks.remove("").unwrap_or_default();
    let Some((largest, most)) = racks.iter().max_by_key(|(_, brokers)| brokers.len()) else {
        return;
    };
    if !rackless.is_empty() {
        let what = format!(
            "no rack is set on {}, unlike on the others, so each counts as a rack of its own",
            ids("broker", &rackless)
        );
        findings.push(Finding::warning("racks", what, RENAME));
    }
    // With more racks than replicas, the balancer can pass a small rack over.
    let is_in_every_rack = facts
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|partition| partition.replication_factor() >= racks.len() + rackless.len());
    for (rack, brokers) in &racks {
        let size = |name: &str| (racks[name].len(), name.to_owned());
        let twin = racks.keys().find(|it| folded(it) == folded(rack) && size(it) > size(rack));
        if let Some(twin) = twin {
            let what = format!(
                "the rack {rack:?} of {} is spelt almost like {twin:?}, but counts as another",
                ids("broker", brokers)
            );
            findings.push(Finding::warning("racks", what, RENAME));
        } else if is_in_every_rack && 2 * brokers.len() <= most.len() {
            let what = format!(
                "the rack {rack:?} has only {}, and {largest:?} has {}, but partitions have a replica \
                 in every rack",
                ids("broker", brokers),
                counted(most.len(), "broker")
            );
            let advice = format!("{RENAME}; otherwise add brokers to that rack");
            findings.push(Finding::warning("racks", what, advice));
        }
    }
}

fn folded(rack: &str) -> String {
    rack.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
