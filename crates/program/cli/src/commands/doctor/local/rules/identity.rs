//! Compares the directory's identity with the cluster's metadata, to find a wrong disk, a lost disk or a duplicate.

use thalweg_doctor::Finding;
use thalweg_metadata_core::Image;
use thalweg_settings::Service;
use thalweg_types::{DirId, Uuid};

use crate::commands::doctor::local::Facts;
use crate::commands::doctor::local::controllers::{Controllers, Own};
use crate::commands::doctor::local::disk::Disk;

const CHECK: &str = "identity";

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(disk) = facts.disk.as_ref().filter(|disk| disk.problem.is_none()) else { return };
    let before = findings.len();
    match facts.service {
        Service::Standalone => standalone(disk, findings),
        Service::Broker => broker(disk, facts.controllers.as_ref(), findings),
        Service::Controller => controller(disk, facts.controllers.as_ref(), findings),
        Service::Coordinator | Service::Gateway | Service::Edge => return,
    }
    if findings.len() == before {
        let is_new = disk.logs.is_none() && disk.voter.is_none();
        let what = if is_new {
            "the data directory is new"
        } else {
            "the data directory belongs to this node"
        };
        findings.push(Finding::ok(CHECK, what));
    }
}

fn standalone(disk: &Disk, findings: &mut Vec<Finding>) {
    let holds_records = disk.logs.is_some_and(|meta| meta.cluster_id.is_some());
    match (holds_records, disk.voter.is_some()) {
        (true, false) => findings.push(Finding::error(
            CHECK,
            format!(
                "{} holds partition logs, but the cluster metadata is missing",
                disk.path.display()
            ),
            "mount the metadata directory, or restore it from a backup of this node",
        )),
        (false, true) if disk.logs.is_none() => findings.push(Finding::error(
            CHECK,
            format!(
                "{} holds cluster metadata, but the partition logs are missing",
                disk.path.display()
            ),
            "mount the log directory, or restore it from a backup of this node",
        )),
        _ => {}
    }
}

fn broker(disk: &Disk, controllers: Option<&Controllers>, findings: &mut Vec<Finding>) {
    let Some((image, own)) = known(controllers) else {
        if disk.logs.is_some() {
            let what = "cannot check which node the data directory belongs to: no controller \
                        returned the cluster metadata";
            findings.push(Finding::note(CHECK, what, ""));
        }
        return;
    };
    let Some(meta) = disk.logs else { return new_disk(image, own, findings) };
    if let (Some(found), Some(expected)) = (meta.cluster_id, image.cluster_id())
        && found != expected
    {
        findings.push(Finding::error(
            CHECK,
            format!(
                "the directory belongs to cluster {found}, but the controllers belong to cluster \
                 {expected}"
            ),
            "mount the correct disk, or fix cluster.controllers",
        ));
        return;
    }
    let given = image.node_id_of(meta.dir_id);
    match (meta.node_id, given) {
        (Some(node_id), None) => findings.push(Finding::error(
            CHECK,
            format!("the directory belongs to broker {node_id}, but is unknown to the cluster"),
            "either the broker was unregistered or the controllers have the wrong disks; find out \
             which before starting it",
        )),
        (Some(node_id), Some(given)) if node_id != given => findings.push(Finding::error(
            CHECK,
            format!(
                "the directory has broker id {node_id}, but the cluster registered it for broker \
                 {given}"
            ),
            "restore the directory's storage.meta from a backup, or start with an empty directory",
        )),
        (_, Some(given)) if image.node(given).is_none() => findings.push(Finding::note(
            CHECK,
            format!(
                "broker {given} was unregistered; it will rejoin with the same id and no \
                 partitions to serve"
            ),
            "",
        )),
        (_, Some(given)) if image.node(given).is_some_and(|node| !node.fenced) => {
            findings.push(Finding::warning(
                CHECK,
                format!("the directory belongs to broker {given}, which is live"),
                "ignore this if that broker is running here; otherwise this is a copy of its \
                 directory, and you must not run both",
            ));
        }
        _ => {}
    }
}

/// The directory is empty, so it may be replacing an earlier one.
fn new_disk(image: &Image, own: &Own, findings: &mut Vec<Finding>) {
    let same_place = image
        .nodes()
        .filter(|node| Some(node.role) == own.role)
        .find(|node| node.endpoints.iter().any(|endpoint| own.endpoints.contains(endpoint)));
    let Some(node) = same_place else { return };
    findings.push(if node.fenced {
        Finding::warning(
            CHECK,
            format!("the directory is empty, but broker {} previously used this address", node.id),
            format!(
                "if its disk is not mounted, mount it; if it is lost, start with \
                 --accept-empty-dir, then run `thalweg cluster reassign --empty-broker {0}` and \
                 `thalweg cluster unregister-broker {0}`",
                node.id
            ),
        )
    } else {
        Finding::error(
            CHECK,
            format!("broker {} is live at the address that this broker would advertise", node.id),
            "give each broker its own address; if that broker is this node, it is running with a \
             different data directory",
        )
    });
}

fn controller(disk: &Disk, controllers: Option<&Controllers>, findings: &mut Vec<Finding>) {
    let Some(Controllers { asked, own, .. }) = controllers else { return };
    let Some(id) = own.voter_id else { return };
    if let Some(found) = disk.voter.filter(|found| found.node_id != id) {
        findings.push(Finding::error(
            CHECK,
            format!("the directory belongs to controller {}, not controller {id}", found.node_id),
            "mount the correct disk, or fix controller.node_id",
        ));
        return;
    }
    let members = asked.iter().flat_map(|one| &one.answer).flat_map(|one| &one.quorum.members);
    let known = members.filter(|member| member.node_id == id).find_map(|member| {
        let bytes = <[u8; 16]>::try_from(&member.dir_id[..]).ok()?;
        Some(DirId(Uuid::from_bytes(bytes))).filter(|dir_id| !dir_id.is_zero())
    });
    let Some(known) = known.filter(|known| disk.voter.map(|own| own.dir_id) != Some(*known)) else {
        return;
    };
    let what = match disk.voter {
        None => format!(
            "the directory is empty, but controller {id} joined the quorum with directory {known}"
        ),
        Some(own) => {
            format!(
                "controller {id} joined the quorum with directory {known}, but this directory is \
                 {}",
                own.dir_id
            )
        }
    };
    findings.push(Finding::error(
        CHECK,
        what,
        "mount its disk; if the disk is lost, remove the controller from the quorum and add one \
         with a new id",
    ));
}

fn known(controllers: Option<&Controllers>) -> Option<(&Image, &Own)> {
    let controllers = controllers?;
    Some((controllers.image.as_deref()?, &controllers.own))
}
