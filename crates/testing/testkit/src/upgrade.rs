//! A cluster of the previous release under load from both protocols, upgraded node by node as docs/guides/upgrading.md says: first to this build,
//! then to one that supports one feature level more. The same two rounds of restarts secure it, as docs/guides/security.md says.
//! Before the levels are raised, nodes go back to the old release and up again.

mod elections;
mod securing;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::assert_in_time;
use crate::checker::{Verdict, check};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::cluster_loop::{TOPIC, create_topic};
use crate::load::crowd::{Crowd, Target};
use crate::members::{Member, What};
use crate::network::Party;
use crate::node::{PATIENCE, program};
use crate::process::{Finished, finish};
use crate::rate::Rate;
use crate::wait::wait_until;
use securing::{Round, Securing};

const FEATURE: &str = "thalweg.version";

/// This build's highest level of it.
const LEVEL: i16 = 6;

/// How far an upgrade goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// To this build, whose nodes take up TLS.
    ThisBuild,
    /// On to the next build, with TLS required, users and rights.
    Secured,
}

/// Which nodes go back to the old release and up again, before the levels are raised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WayBack {
    /// A broker, a coordinator, and then all controllers. Whenever the controllers are of both releases, the one that is alone with its
    /// release is elected.
    Controllers,
    /// The whole cluster, with the same elections. In each of them a controller catches up by a snapshot of the other release.
    AllNodes,
}

/// The release that an upgrade starts from.
#[derive(Debug, Clone, Copy)]
pub struct Release<'a> {
    pub program: &'a Path,
    pub way_back: WayBack,
}

/// Starts a prepared cluster with the release `old` and upgrades it. `between` is called before the first process is replaced and after
/// each. The cluster has three brokers, a coordinator and two gateways.
///
/// # Panics
/// If a process does not stop cleanly or come back, a replica does not catch up, a client gives up, a level rises too early,
/// controllers of two releases form no quorum, or the cluster does not end up secured.
pub fn rolling_upgrade(
    cluster: &mut Cluster,
    client: Client,
    old: Release<'_>,
    extent: Extent,
    between: impl FnMut(&Cluster),
) -> Verdict {
    let new = program().expect("the cluster was prepared with it");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let next = next_build(&new, folder.path());
    let securing = Securing::new(&new, folder.path());
    let mut parties = cluster.parties();
    parties.sort_by_key(|party| matches!(party, Party::Gateway(_)));
    parties.iter().for_each(|party| cluster.set_program(*party, old.program.to_owned()));
    let controllers: Vec<_> = cluster.controllers().into_iter().map(Party::Controller).collect();
    let (broker, coordinator) = (vec![Party::Broker(1)], vec![Party::Coordinator(1)]);
    // Each group goes back together. The number is that of the changes which a voter has missed before an election.
    let (returning, missed) = match old.way_back {
        WayBack::Controllers => (vec![broker, coordinator, controllers], 0),
        WayBack::AllNodes => (vec![parties.clone()], elections::CHANGES_FOR_A_SNAPSHOT),
    };
    cluster.start_all();
    create_topic(cluster, 3);
    let target = Target { client, kafka: cluster.bootstrap(), grpc: cluster.grpc(1) };
    let (history, complaints) = Crowd::new(TOPIC, Rate::for_program()).under(&target, |crowd| {
        let between = RefCell::new(between);
        let join = |protocol| Member::join(&client, &target.kafka, TOPIC, protocol, protocol);
        let members = RefCell::new(Vec::from(["range", "consumer"].map(join)));
        let serve = |cluster: &Cluster| {
            crowd.wait_for_all();
            members.borrow().iter().for_each(wait_for_commit);
            between.borrow_mut()(cluster);
        };
        serve(cluster);
        let programs = RefCell::new(BTreeMap::from_iter(
            cluster.controllers().into_iter().map(|number| (number, old.program.to_owned())),
        ));
        let replace = |cluster: &mut Cluster, party: Party, program: &Path| {
            come_back(cluster, party, program);
            if let Party::Controller(number) = party {
                programs.borrow_mut().insert(number, program.to_owned());
                if let Some(lone) = alone_with_its_release(&programs.borrow(), old.program) {
                    return elections::elect(cluster, lone, missed, serve);
                }
            }
            serve(cluster);
        };
        let upgrade = |cluster: &mut Cluster, program: &Path, level: Option<i16>, round| {
            for party in &parties {
                level.inspect(|level| assert_level_waits_for(cluster, *party, *level));
                assert!(cluster.terminate(*party).success(), "{}", cluster.log(*party));
                securing.configure(cluster, *party, round);
                replace(cluster, *party, program);
            }
        };
        upgrade(cluster, &new, None, Round::Migrate);
        for group in &returning {
            let back = group.iter().rev().map(|party| (*party, old.program));
            let up = group.iter().map(|party| (*party, new.as_path()));
            for (party, program) in back.chain(up) {
                assert!(cluster.terminate(party).success(), "{}", cluster.log(party));
                replace(cluster, party, program);
            }
        }
        let gated = ["config", "set", "cluster", "thalweg.acks.one=leader"];
        let refusal = run(cluster, &gated).expect_failure();
        assert!(refusal.contains(&format!("{FEATURE}={LEVEL}")), "{refusal}");
        finish_levels(cluster, LEVEL);
        run(cluster, &gated).expect_success();
        run(cluster, &["config", "unset", "cluster", "thalweg.acks.one"]).expect_success();
        serve(cluster);
        for party in [Party::Broker(1), Party::Coordinator(1)] {
            // The old program may not know the settings.
            cluster.unset(party);
            assert_fails_to_start(cluster, party, old.program);
            securing.configure(cluster, party, Round::Migrate);
            come_back(cluster, party, &new);
        }
        serve(cluster);
        members.take().iter_mut().for_each(Member::leave);
        Securing::wait_until_migrated(cluster);
        if extent == Extent::ThisBuild {
            return;
        }

        upgrade(cluster, &next, Some(LEVEL + 1), Round::Require);
        finish_levels(cluster, LEVEL + 1);
        for party in [Party::Broker(2), Party::Controller(1)] {
            assert_fails_to_start(cluster, party, &new);
            come_back(cluster, party, &next);
        }
        securing.turn_on_rights(cluster, || crowd.wait_for_all());
    });
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    check(&history)
}

/// The controller that alone runs `old`, or that alone does not.
fn alone_with_its_release(programs: &BTreeMap<usize, PathBuf>, old: &Path) -> Option<usize> {
    let (older, newer): (Vec<_>, Vec<_>) = programs.keys().partition(|it| programs[it] == old);
    [older, newer].into_iter().find(|side| side.len() == 1).map(|side| side[0])
}

/// Waits until the member has committed records that it had not read before the call.
fn wait_for_commit(member: &Member) {
    let known = member.events().len();
    wait_until("a member of a group reads and commits", || {
        let mut news = member.events().into_iter().skip(known).map(|event| event.what);
        news.any(|what| matches!(what, What::Got(_)))
            && news.any(|what| matches!(what, What::Committed(_)))
    });
}

/// A program that is `build` with one more level. Only debug builds read the variable.
fn next_build(build: &Path, folder: &Path) -> PathBuf {
    let path = folder.join("next");
    std::os::unix::fs::symlink(build, folder.join("next.build")).expect("a new folder");
    let script =
        format!("#!/bin/sh\nexport THALWEG_TEST_NEXT_LEVEL={FEATURE}\nexec \"$0.build\" \"$@\"\n");
    fs::write(&path, script).expect("a new folder");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("our own file");
    path
}

fn run(cluster: &Cluster, arguments: &[&str]) -> Finished {
    finish(&mut cluster.command(arguments), b"")
}

fn assert_level_waits_for(cluster: &Cluster, party: Party, level: i16) {
    let refusal =
        run(cluster, &["cluster", "features", &format!("{FEATURE}={level}")]).expect_failure();
    let named = match party {
        Party::Broker(_) => "broker ",
        Party::Coordinator(_) => "coordinator ",
        Party::Gateway(_) => "gateway ",
        // The active controller may itself be too old to know the level.
        _ => FEATURE,
    };
    assert!(refusal.contains(named), "before {party} is upgraded: {refusal}");
}

fn finish_levels(cluster: &Cluster, level: i16) {
    let table = run(cluster, &["cluster", "features", "--latest"]).expect_success();
    assert_eq!(level_in(&table), Some(level), "{table}");
}

/// In what `thalweg cluster features` prints.
fn level_in(table: &str) -> Option<i16> {
    let row = table.lines().find_map(|line| line.trim().strip_prefix(FEATURE))?;
    row.split_whitespace().next()?.parse().ok()
}

/// There is no way back to the `older` program.
fn assert_fails_to_start(cluster: &mut Cluster, party: Party, older: &Path) {
    assert!(cluster.terminate(party).success(), "{}", cluster.log(party));
    cluster.set_program(party, older.to_owned());
    cluster.spawn(party);
    assert!(!cluster.wait_end(party).success());
    let log = cluster.log(party);
    assert!(log.contains("the cluster runs feature ") && log.contains(" at level "), "{log}");
}

/// Starts a stopped node with `program`, and waits until it has caught up.
fn come_back(cluster: &mut Cluster, party: Party, program: &Path) {
    cluster.set_program(party, program.to_owned());
    cluster.restart(party);
    wait_in_sync(cluster);
}

fn wait_in_sync(cluster: &Cluster) {
    let begun = Instant::now();
    while cluster.metric(Party::Gateway(1), "thalweg_cluster_partitions_under_replicated") > 0.0 {
        assert_in_time!(begun.elapsed() < PATIENCE, "replicas stay out of sync");
        std::thread::sleep(Duration::from_millis(50));
    }
}
