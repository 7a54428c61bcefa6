//! The promises to users of earlier releases: what they stored opens, what they call is there, and a cluster is upgraded and secured while it serves.
//! `releases/README.md` says what is kept of each release.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_testkit::members::{Member, assert_commits_never_go_back, wait_until_read};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{
    Client, Cluster, Extent, Folder, Library, Release, Server, Shape, WayBack, finish,
    finish_repeatable, rolling_upgrade, skip,
};

use crate::offsets_topic::OFFSETS;
use crate::offsets_topic::commits::Commits;

const RELEASES: &[&str] = &["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"];
const LAST: &str = RELEASES[RELEASES.len() - 1];

fn kept(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(name)
}

/// Unpacks the program of a release into `folder`. Records a skip if it is missing.
///
/// The gate has only the last release, so a test that needs another one belongs to `make soak`.
pub(crate) fn unpack_program(release: &str, folder: &Path) -> Option<PathBuf> {
    let test = format!("an upgrade from {release}");
    let cure = format!("`scripts/build-old-releases {release}` builds the program");
    let Some(programs) = std::env::var_os("THALWEG_RELEASES").filter(|it| !it.is_empty()) else {
        skip(&test, &format!("THALWEG_RELEASES is not set; {cure}"));
        return None;
    };
    let packed =
        Path::new(&programs).join(format!("{release}/thalweg-{}.zst", std::env::consts::ARCH));
    if !packed.is_file() {
        skip(&test, &format!("{} is missing; {cure}", packed.display()));
        return None;
    }
    if !has_programs(&test, &["zstd"]) {
        return None;
    }
    let program = folder.join("thalweg");
    finish(Command::new("zstd").arg("-d").arg(packed).arg("-o").arg(&program), b"")
        .expect_success();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("our own file");
    Some(program)
}

/// Records a skip for the first program that is missing.
fn has_programs(test: &str, programs: &[&str]) -> bool {
    let missing = programs.iter().find(|name| Command::new(name).arg("-V").output().is_err());
    missing.inspect(|name| skip(test, &format!("{name} is not installed"))).is_none()
}

#[test]
#[ignore = "needs the program of an older release than the last; part of make soak"]
fn a_list_of_a_gateway_that_does_not_mark_filtered_ones_is_whole_only_for_an_admin() {
    let (test, folder) = ("lists of release 0.5.0", tempfile::tempdir().expect("a folder"));
    let Some(old) = unpack_program("0.5.0", folder.path()) else { return };
    let Some(files) = Files::new(test) else { return };
    let settings = files.settings();
    let settings = Vec::from_iter(settings.iter().map(|(key, value)| (*key, value.as_str())));
    let Some(mut server) = Server::prepare(test, &settings) else { return };
    let new = server.program().to_owned();
    server.set_program(old);
    server.restart();
    // The commands are this build's.
    server.set_program(new);
    let secure = SecureServer { server, files };
    let run = |user, line: &str| {
        finish(&mut secure.command(user, ADMIN_PASSWORD, &Vec::from_iter(line.split(' '))), b"")
    };
    let password = secure.files.write("password", ADMIN_PASSWORD);
    run(ADMIN, &format!("user add ann --new-password-file {password}")).expect_success();
    run(ADMIN, "acl allow ann alter --cluster").expect_success();
    run(ADMIN, "topic create unseen").expect_success();

    assert_eq!(run(ADMIN, "topic list").stderr, "");
    let doubt = "your permissions may hide some topics";
    assert!(run("ann", "topic list").stderr.contains(doubt));
    let refusal = run("ann", "erase --accept-data-loss").expect_failure();
    assert!(refusal.contains("nothing was erased") && refusal.contains(doubt), "{refusal}");
}

#[test]
fn what_earlier_releases_stored_opens_whole() {
    let test = "stored data of earlier releases";
    if !has_programs(test, &["python3", "kcat", "zstd"]) {
        return;
    }
    let Some(server) = Server::start(test) else { return };
    for release in RELEASES {
        let mut check = Command::new(kept("check-fixture.sh"));
        // Each of its waits has a limit, so their sum needs none.
        let checked = check.arg(kept(release)).arg(server.program()).output().expect("it starts");
        let said = [checked.stdout, checked.stderr].concat();
        assert!(checked.status.success(), "{release}: {}", String::from_utf8_lossy(&said));
    }
}

#[test]
fn what_earlier_releases_offered_is_still_offered() {
    let test = "the surface of earlier releases";
    let Some(server) = Server::start(test).filter(|_| has_programs(test, &["python3"])) else {
        return;
    };
    let mut list = Command::new("python3");
    list.arg(kept("surface.py"))
        .arg(server.program())
        .arg(kept("../../../.."))
        .args([server.http(), server.kafka()].map(|address| address.to_string()));
    let listed = finish_repeatable(&mut list, b"").expect_success();
    let offered: BTreeSet<_> = listed.lines().collect();
    for release in RELEASES {
        let promised = fs::read_to_string(kept(release).join("surface.txt")).unwrap();
        let gone: Vec<_> = promised.lines().filter(|line| !offered.contains(line)).collect();
        assert!(gone.is_empty(), "{release} offered, and this build does not: {gone:#?}");
    }
}

#[test]
fn a_cluster_of_the_last_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load(LAST, Extent::ThisBuild, WayBack::Controllers);
}

#[test]
#[ignore = "three rolling restarts take minutes; part of make soak"]
fn a_whole_cluster_goes_up_from_the_last_release_back_and_up_again_and_loses_nothing() {
    upgrade_under_load(LAST, Extent::ThisBuild, WayBack::AllNodes);
}

#[test]
#[ignore = "only the last release is upgraded for every change; part of make soak"]
fn a_cluster_of_the_fifth_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load("0.5.0", Extent::ThisBuild, WayBack::TwoNodes);
}

#[test]
#[ignore = "only the last release is upgraded for every change; part of make soak"]
fn a_cluster_of_the_fourth_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load("0.4.0", Extent::ThisBuild, WayBack::TwoNodes);
}

#[test]
#[ignore = "only the last release is upgraded for every change; part of make soak"]
fn a_cluster_of_the_third_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load("0.3.0", Extent::ThisBuild, WayBack::TwoNodes);
}

#[test]
#[ignore = "only the last release is upgraded for every change; part of make soak"]
fn a_cluster_of_the_second_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load("0.2.0", Extent::ThisBuild, WayBack::TwoNodes);
}

#[test]
#[ignore = "two rolling restarts take minutes; part of make soak"]
fn a_cluster_of_the_first_release_is_upgraded_and_secured_under_load_and_loses_nothing() {
    upgrade_under_load("0.1.0", Extent::Secured, WayBack::TwoNodes);
}

fn upgrade_under_load(release: &str, extent: Extent, way_back: WayBack) {
    let test = "a rolling upgrade";
    let place = tempfile::tempdir().expect("a folder");
    let Some(program) = unpack_program(release, place.path()) else { return };
    let is_before = |later| RELEASES.iter().take_while(|it| **it != later).any(|it| *it == release);
    let old = Release {
        program: &program,
        lacks_security_2: is_before("0.3.0"),
        is_first: is_before("0.2.0"),
        way_back,
    };
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some(grpc) = Client::find(Library::PythonGrpc, test) else { return };
    let mut shape = Shape::new(3, 3, 2)
        .coordinators(1)
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.default_replication_factor", "3");
    if way_back == WayBack::AllNodes {
        shape = shape.with("controller.snapshot_after_entries", "100");
    }
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };

    // Beside the load, a group of each door reads one more record at every stage.
    let (mut group, mut subscribers, mut stages) = (Vec::new(), Vec::new(), 0);
    let (mut commits, mut configs) = (None, Vec::new());
    let verdict = rolling_upgrade(&mut cluster, client, old, extent, |cluster| {
        if group.is_empty() {
            finish(&mut cluster.command(&["topic", "create", "stages"]), b"").expect_success();
            group.push(Member::join(&client, cluster.bootstrap(), "stages", "readers", "range"));
            // The second gateway will take logins only.
            subscribers.push(Member::join(&grpc, cluster.grpc(1), "stages", "grpc", "consumer"));
            let commits = commits.insert(Commits::begin(cluster, cluster.kafka(1), 10));
            (0..40).for_each(|_| commits.round());
        }
        finish(&mut cluster.command(&["produce", "stages"]), b"next\n").expect_success();
        if old.is_first {
            assert_offsets_are_cleaned_once_no_broker_is_old(cluster, stages);
        }
        let mut describe =
            cluster.command(&["config", "describe", "broker", "--all", "--output", "json"]);
        configs = finish(&mut describe, b"").stdout;
        stages += 1;
        wait_until_read(&group, 1, stages);
        wait_until_read(&subscribers, 1, stages);
    });

    println!("{verdict}");
    verdict.expect_sound();
    assert!(verdict.acknowledged > 200, "{verdict}");
    let described: serde_json::Value = serde_json::from_slice(&configs).expect("it is JSON");
    let configs = described[0]["configs"].as_array().expect("a list");
    let leaders_return = configs.iter().find(|it| it["name"] == "auto.leader.rebalance.enable");
    let at_creation = if is_before("0.4.0") { "false" } else { "true" };
    assert_eq!(leaders_return.expect("it is listed")["value"], at_creation, "the defaults stay");
    group[0].leave();
    assert_commits_never_go_back(&group);
    commits.expect("there was a stage").assert_kept(cluster.kafka(1));
}

fn assert_offsets_are_cleaned_once_no_broker_is_old(cluster: &Cluster, upgraded: i64) {
    for broker in cluster.brokers() {
        let folder = Folder::new(&cluster.data_directory(Party::Broker(broker)), OFFSETS, 0);
        // The controllers are upgraded first, then the brokers.
        if upgraded < (cluster.controllers().len() + cluster.brokers().len()) as i64 {
            assert_eq!(folder.clean_end(), 0, "only {upgraded} nodes are upgraded");
        } else {
            folder.wait_clean_to(1);
        }
    }
}
