//! The promises to users of earlier releases: what they stored opens, what they call is there, and a cluster is upgraded and secured while it serves.
//! `releases/README.md` says what is kept of each release.

mod unfinished;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_testkit::members::{Member, assert_commits_never_go_back, wait_until_read};
use thalweg_testkit::{
    Client, Cluster, Extent, Library, Release, Server, Shape, WayBack, finish, finish_repeatable,
    rolling_upgrade, skip,
};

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
    let cure = format!("`scripts/dev/build-old-releases {release}` builds the program");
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

/// One test, because the archives of clusters have their controllers' ports stored.
#[test]
fn what_earlier_releases_stored_opens_whole_but_not_beside_their_running_nodes() {
    let test = "stored data of earlier releases";
    if !has_programs(test, &["python3", "kcat", "zstd"]) {
        return;
    }
    let Some(server) = Server::prepare(test, &[]) else { return };
    let expect_success = |command: &mut Command| {
        // Each of its waits has a limit, so their sum needs none.
        let checked = command.arg(server.program()).output().expect("it starts");
        let said = [checked.stdout, checked.stderr].concat();
        assert!(checked.status.success(), "{command:?}: {}", String::from_utf8_lossy(&said));
    };
    for release in RELEASES {
        expect_success(Command::new(kept("check-fixture.sh")).arg(kept(release)));
    }
    let place = tempfile::tempdir().expect("a folder");
    let Some(old) = unpack_program(LAST, place.path()) else { return };
    let unfinished = kept(RELEASES[RELEASES.len() - 2]).join("cluster-secured.tar.zst");
    expect_success(Command::new("python3").arg("-B").args([
        kept("older_nodes.py"),
        unfinished,
        old,
    ]));
}

#[test]
fn what_the_last_release_offered_is_still_offered() {
    let test = "the surface of the last release";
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
    let promised = fs::read_to_string(kept(LAST).join("surface.txt")).unwrap();
    let gone: Vec<_> = promised.lines().filter(|line| !offered.contains(line)).collect();
    assert!(gone.is_empty(), "{LAST} offered, and this build does not: {gone:#?}");
}

#[test]
fn a_cluster_of_the_last_release_is_upgraded_under_load_and_loses_nothing() {
    upgrade_under_load(Extent::ThisBuild, WayBack::Controllers);
}

#[test]
#[ignore = "three rolling restarts take minutes; part of make soak"]
fn a_whole_cluster_goes_up_from_the_last_release_back_and_up_again_and_loses_nothing() {
    upgrade_under_load(Extent::ThisBuild, WayBack::AllNodes);
}

#[test]
#[ignore = "two rolling restarts take minutes; part of make soak"]
fn a_cluster_of_the_last_release_is_upgraded_and_secured_under_load_and_loses_nothing() {
    upgrade_under_load(Extent::Secured, WayBack::Controllers);
}

fn upgrade_under_load(extent: Extent, way_back: WayBack) {
    let test = "a rolling upgrade";
    let place = tempfile::tempdir().expect("a folder");
    let Some(program) = unpack_program(LAST, place.path()) else { return };
    let old = Release { program: &program, way_back };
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
    let mut commits = None;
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
        stages += 1;
        wait_until_read(&group, 1, stages);
        wait_until_read(&subscribers, 1, stages);
    });

    println!("{verdict}");
    verdict.expect_sound();
    assert!(verdict.acknowledged > 200, "{verdict}");
    group[0].leave();
    assert_commits_never_go_back(&group);
    commits.expect("there was a stage").assert_kept(cluster.kafka(1));
}
