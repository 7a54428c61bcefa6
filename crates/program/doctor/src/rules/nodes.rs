//! Checks brokers and coordinators for missing nodes, and for problems with disks, limits or versions.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;

use super::{agreeing, ids, named};
use crate::facts::Facts;
use crate::finding::Finding;
use crate::limits::{OPEN_FILES_ENOUGH, SPACE_LITTLE_PERCENT, SPACE_SCARCE_PERCENT};

/// As DescribeCluster names them. All other listeners speak the Kafka protocol.
const GRPC_LISTENERS: [&str; 2] = ["internal", "public"];

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    presence(facts, findings);
    degraded(facts, findings);
    departed(facts, findings);
    listeners(facts, findings);
    for broker in &facts.storage.brokers {
        storage(broker, findings);
    }
    super::clocks::judge(facts, findings);
    versions(facts, findings);
    features(facts, findings);
}

fn of_role<'a>(facts: &'a Facts, role: &'a str) -> impl Iterator<Item = &'a proto::Node> {
    facts.cluster.nodes.iter().filter(move |node| node.role == role)
}

/// A client sees only the nodes that have its listener. It uses either brokers and coordinators, or gateways.
fn listeners(facts: &Facts, findings: &mut Vec<Finding>) {
    let live = facts.cluster.nodes.iter().filter(|node| !node.fenced);
    let (gateways, others): (Vec<_>, Vec<_>) = live.partition(|node| node.role == "gateway");
    for nodes in [others, gateways] {
        let endpoints = nodes.iter().flat_map(|node| &node.endpoints);
        let names = endpoints.map(|endpoint| endpoint.listener.as_str());
        let names = names.filter(|name| !GRPC_LISTENERS.contains(name));
        for name in names.collect::<BTreeSet<_>>() {
            let lacking =
                nodes.iter().filter(|node| node.endpoints.iter().all(|one| one.listener != name));
            let lacking: Vec<_> = lacking.map(|node| node.node_id).collect();
            if !lacking.is_empty() {
                findings.push(Finding::warning(
                    "listeners",
                    format!(
                        "clients of the listener {name} cannot reach {}",
                        ids("node", &lacking)
                    ),
                    "add the listener to their kafka.listeners setting, and restart them",
                ));
            }
        }
    }
}

fn presence(facts: &Facts, findings: &mut Vec<Finding>) {
    let brokers = |is_meant: &dyn Fn(&proto::Node) -> bool| {
        let meant = of_role(facts, "broker").filter(|node| is_meant(node));
        meant.map(|node| node.node_id).collect::<Vec<_>>()
    };
    let missed = brokers(&|node| node.fenced && node.replica_count > 0);
    if !missed.is_empty() {
        findings.push(Finding::error(
            "brokers",
            format!(
                "{} {} replicas",
                ids("broker", &missed),
                agreeing(&missed, "is offline and has", "are offline and have")
            ),
            format!(
                "start {} again, or scale back up; if a disk is lost, \
                 run `thalweg cluster replace-broker ID`; to remove a broker permanently, run \
                 `thalweg cluster decommission ID --wait`",
                amounts::counted(missed.len(), "broker")
            ),
        ));
    }
    let empty = brokers(&|node| node.fenced && node.replica_count == 0);
    if !empty.is_empty() {
        findings.push(Finding::note(
            "brokers",
            format!(
                "{} {} no replicas",
                ids("broker", &empty),
                agreeing(&empty, "is offline and has", "are offline and have")
            ),
            "if they will not return, run `thalweg cluster unregister-broker ID`",
        ));
    }
    let idle = brokers(&|node| node.cordoned && !node.fenced && node.replica_count == 0);
    if !idle.is_empty() {
        findings.push(Finding::note(
            "brokers",
            format!("{} {} cordoned and empty", ids("broker", &idle), agreeing(&idle, "is", "are")),
            "to give a broker load again, run `thalweg config unset broker ID cordoned.log.dirs`; \
             to remove it, run `thalweg cluster decommission ID --wait`",
        ));
    }
    let cordoned = brokers(&|node| node.cordoned && !node.fenced && node.replica_count > 0);
    if !cordoned.is_empty() {
        findings.push(Finding::note(
            "brokers",
            format!(
                "{} {} no new replicas",
                ids("broker", &cordoned),
                agreeing(&cordoned, "is cordoned and gets", "are cordoned and get")
            ),
            "to undo this, run `thalweg config unset broker ID cordoned.log.dirs`",
        ));
    }
    let live = brokers(&|node| !node.fenced).len();
    if live == 0 {
        findings.push(Finding::error(
            "brokers",
            "no live brokers",
            "start the brokers; check their logs and /readyz",
        ));
    } else if missed.is_empty() {
        findings.push(Finding::ok("brokers", format!("{live} live")));
    }
    findings.push(match of_role(facts, "coordinator").filter(|node| !node.fenced).count() {
        0 => Finding::error(
            "coordinators",
            "no live coordinators: consumer groups are unavailable",
            "start at least one `thalweg coordinator`, preferably two",
        ),
        1 if live > 1 => Finding::note(
            "coordinators",
            "only one live coordinator: if it fails, groups are unavailable until it is replaced",
            "run two or more",
        ),
        count => Finding::ok("coordinators", format!("{count} live")),
    });
}

fn degraded(facts: &Facts, findings: &mut Vec<Finding>) {
    for node in of_role(facts, "broker").filter(|node| !node.degraded.is_empty()) {
        let returns = |remedy| {
            format!(
                "{remedy}; healthy replicas serve meanwhile, and the broker returns automatically"
            )
        };
        let advice = match node.degraded.as_str() {
            "disk dead" => "repair the disk and restart the broker, or give it a new disk with \
                            `thalweg cluster replace-broker`; with automatic balancing, its \
                            replicas move to other brokers after the repair delay"
                .to_owned(),
            "disk full" => returns("free space on its disk"),
            "clock wrong" => returns("correct its machine's clock"),
            "cut off" => {
                returns("check the network between its internal address and the other brokers'")
            }
            _ => returns("check its disk, and what else uses it"),
        };
        let what = format!("broker {} is degraded: {}", node.node_id, node.degraded);
        findings.push(Finding::error("brokers", what, advice));
    }
}

fn departed(facts: &Facts, findings: &mut Vec<Finding>) {
    let each = facts.cluster.departed.iter().map(|it| format!("{} ({})", it.node_id, it.address));
    let departed: Vec<_> = each.collect();
    if !departed.is_empty() {
        findings.push(Finding::note(
            "brokers",
            format!(
                "{} {} may still hold records",
                ids("broker", &departed),
                agreeing(&departed, "has departed, and its disk", "have departed, and their disks")
            ),
            "once a disk is wiped, run `thalweg cluster unregister-broker ID --disk-gone`",
        ));
    }
}

fn storage(broker: &proto::BrokerStorage, findings: &mut Vec<Finding>) {
    let id = broker.node_id;
    if let Some(error) = &broker.error {
        findings.push(Finding::error(
            "route",
            format!("broker {id} does not respond to the gateway: {}", error.message),
            "make sure that gateways can reach its internal address; check its log and /readyz",
        ));
        return;
    }
    if broker.failed {
        let reason = broker.problems.first().map_or("see its log", String::as_str);
        findings.push(Finding::error(
            "disk",
            format!("broker {id} cannot write to {}: {reason}", broker.log_dir),
            "fix the cause and restart the broker; other in-sync replicas take over until then",
        ));
        return;
    }
    if !broker.halted.is_empty() {
        findings.push(Finding::error(
            "restore",
            format!(
                "broker {id} has committed records that their leader lacks: {}",
                named(&broker.halted)
            ),
            format!(
                "the leader's disk was rolled back to an older state: stop that broker, restart \
                 broker {id}, then run `thalweg cluster elect --unclean --all`"
            ),
        ).naming(&broker.halted));
    }
    for problem in &broker.problems {
        let advice = "fix the cause; the broker retries every second";
        findings.push(Finding::error("disk", format!("broker {id} {problem}"), advice));
    }
    if let (Some(total), Some(usable)) = (broker.total_bytes, broker.usable_bytes) {
        let percent = usable.saturating_mul(100) / total.max(1);
        let what =
            format!("broker {id}: {} of {} free", amounts::bytes(usable), amounts::bytes(total));
        let advice = "lower retention, use a larger disk, or add brokers on other disks and run \
                      `thalweg cluster rebalance`";
        findings.push(match percent {
            _ if broker.full => {
                Finding::error("disk", format!("{what}, so it refuses records"), advice)
            }
            ..SPACE_SCARCE_PERCENT => Finding::error("disk", what, advice),
            SPACE_SCARCE_PERCENT..SPACE_LITTLE_PERCENT => Finding::warning("disk", what, advice),
            _ => Finding::ok("disk", what),
        });
    }
    if broker.stray_count > 0 {
        let strays = amounts::counted(broker.stray_count, "stray replica");
        findings.push(Finding::note(
            "strays",
            format!("broker {id} keeps {strays} of {}", amounts::bytes(broker.stray_bytes)),
            "the broker deletes redundant ones after thalweg.delete.grace.ms, or when its disk \
             fills; a *-stray folder that stays may hold records that no replica has, so check it \
             before you delete it",
        ));
    }
    if let Some(files) = broker.open_files_max.filter(|files| *files < OPEN_FILES_ENOUGH) {
        findings.push(Finding::warning(
            "open files",
            format!("broker {id} has an open file limit of {files}"),
            format!("raise its limit (ulimit -n, LimitNOFILE) to {OPEN_FILES_ENOUGH} or more"),
        ));
    }
}

fn versions(facts: &Facts, findings: &mut Vec<Finding>) {
    let told = facts.storage.brokers.iter().filter(|broker| broker.error.is_none());
    let brokers = told.map(|broker| (&*broker.version, format!("broker {}", broker.node_id)));
    let nodes = Vec::from_iter(brokers.chain([(&*facts.storage.version, "the gateway".into())]));
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (version, node) in nodes.into_iter().filter(|(version, _)| !version.is_empty()) {
        all.entry(version).or_default().push(node);
    }
    let each = all.iter().map(|(version, nodes)| format!("{version} ({})", named(nodes)));
    findings.push(match &Vec::from_iter(all.keys())[..] {
        [] => return,
        [version] => Finding::ok(
            "versions",
            format!("this gateway and the brokers that responded run {version}"),
        ),
        _ => Finding::warning(
            "versions",
            format!("nodes run different versions: {}", named(&Vec::from_iter(each))),
            "finish the upgrade before raising feature versions",
        ),
    });
}

fn features(facts: &Facts, findings: &mut Vec<Finding>) {
    for feature in &facts.features {
        let proto::FeatureDescription { name, level, level_max, .. } = feature;
        if level > level_max {
            findings.push(Finding::error(
                "features",
                format!(
                    "feature {name} is at version {level}, but the gateway supports at most \
                     {level_max}"
                ),
                format!(
                    "upgrade every node to a version that supports it, or run `thalweg cluster \
                     features {name}={level_max} --downgrade`"
                ),
            ));
        } else if level < level_max {
            findings.push(Finding::note(
                "features",
                format!("feature {name} is at version {level} of {level_max}"),
                format!(
                    "once every node is on this release, run `thalweg cluster features \
                     {name}={level_max}`"
                ),
            ));
        }
    }
}
