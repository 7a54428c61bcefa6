//! Each rule on a machine where all is well but for one thing.

use std::sync::Arc;

use thalweg_controller::VoterIdentity;
use thalweg_doctor::Severity;
use thalweg_metadata_core::{
    Defaults, Endpoint, Image, NodeRole, Position, Record, Registration, samples,
};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_settings::{HostPort, Service};
use thalweg_storage::StorageMeta;
use thalweg_types::{ClusterId, ControllerEpoch, DirId, IncarnationId, LogIndex, NodeId, Uuid};

use super::*;
use crate::commands::doctor::local::controllers::{Controllers, Own};
use crate::commands::doctor::local::disk::Flush;

const ERROR: Severity = Severity::Error;
const WARNING: Severity = Severity::Warning;

fn uuid(byte: u8) -> Uuid {
    Uuid::from_bytes([byte; 16])
}

fn disk() -> Disk {
    Disk {
        path: "/data".into(),
        problem: None,
        total_bytes: 1_000,
        usable_bytes: 600,
        files_left_percent: Some(90),
        kind: Kind::Local("ext4"),
        flush: Some(Flush { median: Duration::from_millis(1), longest: Duration::from_millis(9) }),
        logs: None,
        voter: None,
    }
}

fn asked() -> Asked {
    let quorum = proto::DescribeQuorumResponse { leader_id: Some(1), ..Default::default() };
    let answer = Answer { quorum, clock_ahead_ms: -4, clock_error_ms: 2 };
    Asked { endpoint: HostPort { host: "ctl-1".to_owned(), port: 9190 }, answer: Ok(answer) }
}

/// A broker's machine, before its first start.
fn well() -> Facts {
    let controllers = Controllers { asked: vec![asked()], image: None, own: Own::default() };
    Facts {
        service: Service::Broker,
        disk: Some(disk()),
        listeners: vec![Listener {
            what: "Kafka",
            address: "127.0.0.1:9092".parse().unwrap(),
            problem: None,
        }],
        open_files_max: Some(OPEN_FILES_ENOUGH),
        connections_max: 1_000,
        advertised: vec![Advertised {
            key: "broker.kafka.advertised_host",
            host: "broker-1".to_owned(),
            addresses: vec!["10.0.0.7:0".parse().unwrap()],
        }],
        controllers: Some(controllers),
    }
}

fn troubles(facts: &Facts) -> Vec<(Severity, &'static str)> {
    let found = judge(facts).into_iter().filter(|finding| finding.severity > Severity::Note);
    found
        .map(|finding| {
            assert!(!finding.advice.is_empty(), "{finding:?}");
            (finding.severity, finding.check)
        })
        .collect()
}

fn with_disk(change: impl FnOnce(&mut Disk)) -> Vec<(Severity, &'static str)> {
    let mut facts = well();
    change(facts.disk.as_mut().unwrap());
    troubles(&facts)
}

#[test]
fn where_all_is_well_everything_is_told_to_be() {
    let findings = judge(&well());
    assert!(findings.iter().all(|one| one.severity == Severity::Ok), "{findings:?}");
    let checks: Vec<_> = findings.iter().map(|one| one.check).collect();
    for check in ["disk", "file system", "flush", "identity", "ports", "open files", "controllers"]
    {
        assert!(checks.contains(&check), "{check}: {checks:?}");
    }
}

#[test]
fn disks_are_judged_by_room_kind_and_speed() {
    assert_eq!(with_disk(|disk| disk.usable_bytes = 100), [(WARNING, "disk")]);
    assert_eq!(with_disk(|disk| disk.usable_bytes = 30), [(ERROR, "disk")]);
    assert_eq!(with_disk(|disk| disk.files_left_percent = Some(1)), [(WARNING, "disk")]);
    assert_eq!(with_disk(|disk| disk.files_left_percent = None), []);
    assert_eq!(with_disk(|disk| disk.problem = Some("no".to_owned())), [(ERROR, "disk")]);
    for kind in [Kind::Memory, Kind::Layered, Kind::Remote("NFS")] {
        assert_eq!(with_disk(|disk| disk.kind = kind), [(WARNING, "file system")]);
    }
    let flush = |median, longest| {
        let ms = Duration::from_millis;
        with_disk(|disk| disk.flush = Some(Flush { median: ms(median), longest: ms(longest) }))
    };
    assert_eq!(flush(30, 40), [(WARNING, "flush")]);
    assert_eq!(flush(1, 900), [(WARNING, "flush")]);
    assert_eq!(flush(600, 900), [(ERROR, "flush")]);
}

#[test]
fn ports_limits_and_addresses_are_tried() {
    for problem in [ErrorKind::AddrInUse, ErrorKind::PermissionDenied, ErrorKind::AddrNotAvailable]
    {
        let mut facts = well();
        facts.listeners[0].problem = Some(problem);
        assert_eq!(troubles(&facts), [(ERROR, "ports")]);
    }
    let mut facts = well();
    facts.open_files_max = Some(20_000);
    assert_eq!(troubles(&facts), [(WARNING, "open files")]);
    facts.connections_max = 20_000;
    facts.disk = None;
    assert_eq!(troubles(&facts), [(WARNING, "open files")], "more than it may open");
    facts.open_files_max = Some(256);
    assert_eq!(troubles(&facts), [(ERROR, "open files")]);
    let mut facts = well();
    facts.advertised[0].addresses.clear();
    assert_eq!(troubles(&facts), [(WARNING, "addresses")]);
    facts.advertised[0].addresses = vec!["127.0.0.1:0".parse().unwrap()];
    assert_eq!(troubles(&facts), [(WARNING, "addresses")], "the controllers are elsewhere");
    facts.controllers.as_mut().unwrap().asked[0].endpoint.host = "localhost".to_owned();
    assert_eq!(troubles(&facts), []);
}

#[test]
fn one_controller_must_answer_and_know_who_is_active() {
    let mut facts = well();
    let controllers = facts.controllers.as_mut().unwrap();
    let endpoint = HostPort { host: "ctl-2".to_owned(), port: 9190 };
    controllers.asked.push(Asked { endpoint, answer: Err("refused".to_owned()) });
    assert_eq!(troubles(&facts), [(WARNING, "controllers")]);
    facts.controllers.as_mut().unwrap().asked.remove(0);
    assert_eq!(troubles(&facts), [(ERROR, "controllers")]);

    let answer = |change: fn(&mut Answer)| {
        let mut facts = well();
        change(facts.controllers.as_mut().unwrap().asked[0].answer.as_mut().unwrap());
        troubles(&facts)
    };
    assert_eq!(answer(|answer| answer.quorum.leader_id = None), [(ERROR, "controllers")]);
    assert_eq!(answer(|answer| answer.clock_ahead_ms = 9_000), [(WARNING, "clock")]);
    assert_eq!(
        answer(|answer| (answer.clock_ahead_ms, answer.clock_error_ms) = (2_500, 2_000)),
        []
    );
}

/// A cluster with broker 4, whose disk and address are known.
fn cluster(fenced: bool) -> Arc<Image> {
    let mut image = Image::default();
    let position = Position { index: LogIndex(7), controller_epoch: ControllerEpoch(1) };
    let (node_id, dir_id) = (NodeId(4), DirId(uuid(4)));
    let registration = Registration {
        node_id,
        dir_id,
        incarnation: IncarnationId(uuid(5)),
        broker_epoch: None,
        endpoints: vec![endpoint()],
        fenced,
        ..samples::registration(1)
    };
    let records = [
        Record::ClusterCreated { cluster_id: ClusterId(uuid(1)), defaults: Defaults::Replicated },
        Record::NodeIdAllocated { dir_id, node_id },
        Record::NodeRegistered(registration),
    ];
    for record in &records {
        image.apply(position, record);
    }
    Arc::new(image)
}

fn endpoint() -> Endpoint {
    Endpoint { listener: Endpoint::KAFKA.to_owned(), host: "broker-1".to_owned(), port: 9092 }
}

fn broker(fenced: bool, logs: Option<StorageMeta>) -> Facts {
    let mut facts = well();
    facts.disk.as_mut().unwrap().logs = logs;
    let controllers = facts.controllers.as_mut().unwrap();
    controllers.image = Some(cluster(fenced));
    controllers.own =
        Own { role: Some(NodeRole::Broker), endpoints: vec![endpoint()], voter_id: None };
    facts
}

fn meta(cluster: u8, node: i32, dir: u8) -> Option<StorageMeta> {
    Some(StorageMeta {
        cluster_id: Some(ClusterId(uuid(cluster))),
        node_id: Some(NodeId(node)),
        dir_id: DirId(uuid(dir)),
    })
}

#[test]
fn a_broker_is_told_when_its_disk_is_foreign_unknown_copied_or_gone() {
    assert_eq!(troubles(&broker(true, meta(1, 4, 4))), [], "it comes back");
    assert_eq!(troubles(&broker(true, meta(2, 4, 4))), [(ERROR, "identity")], "another cluster's");
    assert_eq!(troubles(&broker(true, meta(1, 6, 6))), [(ERROR, "identity")], "not known");
    assert_eq!(troubles(&broker(true, meta(1, 6, 4))), [(ERROR, "identity")], "another number");
    assert_eq!(troubles(&broker(false, meta(1, 4, 4))), [(WARNING, "identity")], "it is live");
    assert_eq!(troubles(&broker(true, None)), [(WARNING, "identity")], "it was another disk");
    assert_eq!(troubles(&broker(false, None)), [(ERROR, "identity")], "two at one address");
    let mut elsewhere = broker(false, None);
    elsewhere.controllers.as_mut().unwrap().own.endpoints[0].port = 9093;
    assert_eq!(troubles(&elsewhere), []);
}

#[test]
fn a_controller_is_told_when_its_disk_is_not_the_one_it_votes_with() {
    let controller = |voter: Option<VoterIdentity>| {
        let mut facts = well();
        facts.service = Service::Controller;
        facts.disk.as_mut().unwrap().voter = voter;
        let controllers = facts.controllers.as_mut().unwrap();
        controllers.own.voter_id = Some(2);
        let dir_id = uuid(9).as_bytes().to_vec();
        let member =
            proto::QuorumMember { node_id: 2, dir_id: dir_id.into(), ..Default::default() };
        controllers.asked[0].answer.as_mut().unwrap().quorum.members = vec![member];
        troubles(&facts)
    };
    let voter = |node_id, dir| Some(VoterIdentity { node_id, dir_id: DirId(uuid(dir)) });
    assert_eq!(controller(voter(2, 9)), []);
    assert_eq!(controller(voter(3, 9)), [(ERROR, "identity")]);
    assert_eq!(controller(voter(2, 8)), [(ERROR, "identity")]);
    assert_eq!(controller(None), [(ERROR, "identity")]);
}

#[test]
fn a_node_of_its_own_needs_both_halves() {
    let standalone = |logs, voter| {
        let mut facts = well();
        facts.service = Service::Standalone;
        facts.controllers = None;
        let disk = facts.disk.as_mut().unwrap();
        (disk.logs, disk.voter) = (logs, voter);
        troubles(&facts)
    };
    let voter = Some(VoterIdentity { node_id: 1, dir_id: DirId(uuid(9)) });
    assert_eq!(standalone(None, None), []);
    assert_eq!(standalone(meta(1, 1, 1), voter), []);
    assert_eq!(standalone(meta(1, 1, 1), None), [(ERROR, "identity")]);
    assert_eq!(standalone(None, voter), [(ERROR, "identity")]);
}
