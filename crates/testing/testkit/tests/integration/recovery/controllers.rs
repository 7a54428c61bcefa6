//! Controllers whose disks are lost, or go back in time (C6, C7, C8).

use thalweg_testkit::under_load;

use super::*;

const COORDINATOR: Party = Party::Coordinator(1);
const CURE: &str = "thalweg cluster recover";

pub(super) fn start_waiting(cluster: &mut Cluster, brokers: &[Party]) {
    for broker in brokers {
        cluster.spawn(*broker);
        cluster.wait_readiness(*broker, false, CURE);
    }
}

/// Starts all nodes but the brokers, in the page's order for controllers whose disks differ in age.
fn start_newest_first(cluster: &mut Cluster, oldest_first: &[Party]) {
    let (older, majority) = oldest_first.split_at((oldest_first.len() - 1) / 2);
    start_together(cluster, &[majority, &[GATEWAY]].concat());
    wait_until("a controller is active", || cluster.ok("cluster quorum").contains("active"));
    start_together(cluster, &[older, &[COORDINATOR]].concat());
}

/// The page's steps, for brokers that wait.
pub(super) fn recover(cluster: &mut Cluster) -> String {
    wait_for_advice(cluster, CURE);
    let plan = follow(cluster, "recovery-plan", &[]).expect_success();
    assert!(plan.contains("Nothing was changed"), "{plan}");
    assert!(BROKERS.iter().all(|broker| !cluster.is_started(*broker)));
    follow(cluster, "recovery", &[]).expect_success();
    BROKERS.into_iter().for_each(|broker| cluster.wait_ready(broker));
    wait_in_sync(cluster);
    plan
}

/// Commits an offset and a transaction, which needs the coordinator's epochs and a new producer id.
pub(super) fn coordinate(
    cluster: &Cluster,
    client: Client,
    topic: &str,
    tag: &str,
) -> BTreeSet<String> {
    let mut transact = client.command(cluster.bootstrap(), "transact", &["writer", topic]);
    let said = finish(&mut transact, format!("send {topic} 0 {tag}\ncommit\n").as_bytes());
    assert!(said.expect_success().contains("committed"));
    cluster.ok(&format!("group reset readers --topic {topic} --to latest"));
    let mut written = write(cluster, topic, tag);
    written.insert(tag.to_owned());
    written
}

/// An ordinary week after a backup of the controllers, which then goes back. The brokers start in `order`.
fn restore_controllers(test: &str, count: usize, order: [Party; 3]) {
    let Some((mut cluster, client, _turn)) = start(test, count) else { return };
    let controllers = &CONTROLLERS[..count];
    let mut late = BTreeSet::new();
    cluster.ok("topic create gone --partitions 1");
    finish(&mut cluster.command_of("user add leaver"), b"a long password").expect_success();
    under_load(&mut cluster, client, |cluster, served| {
        controllers.iter().for_each(|controller| back_up(cluster, *controller));
        cluster
            .ok("topic create late --partitions 2 --replication-factor 2 --config retention.ms=-1");
        late.extend(coordinate(cluster, client, "late", "before"));
        cluster.ok("topic delete gone");
        cluster.ok("user delete leaver");
        cluster.terminate(order[1]);
        cluster.restart(order[1]);
        served();
        kill_all(cluster);
        controllers.iter().for_each(|controller| restore(cluster, *controller));
        start_newest_first(cluster, controllers);
        start_waiting(cluster, &order[..2]);

        let away = follow(cluster, "recovery", &[]).expect_failure();
        assert!(away.contains("are not waiting") && away.contains("--without"), "{away}");
        start_waiting(cluster, &order[2..]);
        let plan = recover(cluster);
        assert!(plan.contains("late") && plan.contains("gone") && !plan.contains("lack"), "{plan}");
        let again = follow(cluster, "recovery", &[]).expect_success();
        assert!(again.contains("Nothing to recover"), "{again}");
    });
    for round in 0..3 {
        late.extend(coordinate(&cluster, client, "late", &format!("after{round}")));
    }
    assert_eq!(read(&cluster, "late"), late);
    assert!(cluster.ok("config describe topic late").contains("retention.ms"));
    assert!(
        !cluster.ok("user list").contains("leaver") && !cluster.ok("topic list").contains("gone")
    );
    assert!(BROKERS.iter().all(|broker| strays(&cluster, *broker).is_empty()));
}

#[test]
fn restored_controllers_take_everything_back_from_the_brokers() {
    restore_controllers("restored controllers", 1, BROKERS);
}

#[test]
#[ignore = "takes minutes"]
fn three_restored_controllers_do_so_in_any_order_of_the_brokers() {
    for order in orders(BROKERS) {
        restore_controllers("three restored controllers", 3, order);
    }
}

fn replace_voter(cluster: &mut Cluster, old: usize) {
    lose_disk(cluster, Party::Controller(old));
    cluster.wait_active_controller(Some(old));
    follow(cluster, "remove-voter", &[("OLD_ID", &old.to_string())]).expect_success();
    let number = cluster.replace_controller(old);
    let (new, id) = (Party::Controller(number), number.to_string());
    cluster.spawn(new);
    cluster.wait_readiness(new, false, "quorum");
    let address = cluster.internal(new).to_string();
    let quorum = follow(cluster, "add-voter", &[("NEW_ID", &id), ("NEW_ADDRESS", &address)]);
    assert!(quorum.expect_success().contains(&address));
    cluster.wait_ready(new);
}

#[test]
#[ignore = "takes half a minute"]
fn nodes_follow_the_quorum_through_the_replacement_of_all_its_voters() {
    let Some((mut cluster, client, _turn)) = start("all voters replaced", 3) else { return };
    under_load(&mut cluster, client, |cluster, served| {
        for old in 1..=3 {
            replace_voter(cluster, old);
            served();
        }
        let active = cluster.wait_active_controller(None);
        cluster.kill(Party::Controller(active));
        cluster.wait_active_controller(Some(active));
        // Its settings name none of the voters.
        cluster.terminate(BROKERS[0]);
        cluster.restart(BROKERS[0]);
        wait_in_sync(cluster);
    });
}

/// Two of three disks are lost after a topic was made, and `stop` ends all nodes. Then the disks' copies go back.
fn lose_a_majority(cluster: &mut Cluster, stop: fn(&mut Cluster)) {
    CONTROLLERS[1..].iter().for_each(|controller| back_up(cluster, *controller));
    cluster.ok("topic create late --partitions 1 --replication-factor 3");
    write(cluster, "late", "late");
    stop(cluster);
    for lost in &CONTROLLERS[1..] {
        lose_disk(cluster, *lost);
        restore(cluster, *lost);
    }
}

#[test]
#[ignore = "takes half a minute"]
fn a_survivor_that_starts_with_one_restored_controller_loses_nothing() {
    let Some((mut cluster, client, _turn)) = start("a lost majority", 3) else { return };
    under_load(&mut cluster, client, |cluster, served| {
        lose_a_majority(cluster, kill_all);
        start_newest_first(cluster, &[CONTROLLERS[2], CONTROLLERS[1], CONTROLLERS[0]]);
        start_together(cluster, &BROKERS);
        served();
        // A minority needs no care, even while its leader remembers what it had.
        let follower = cluster.wait_active_controller(None) % 2 + 2;
        cluster.terminate(Party::Controller(follower));
        restore(cluster, Party::Controller(follower));
        cluster.restart(Party::Controller(follower));
        wait_until("the quorum is whole", || doctor(cluster).1.contains("loss of 1 of 3 voters"));
    });
    assert_eq!(read(&cluster, "late").len(), 30);
}

#[test]
#[ignore = "takes half a minute"]
fn a_survivor_that_starts_last_stops_and_is_replaced() {
    let Some((mut cluster, client, _turn)) = start("a survivor starts last", 3) else { return };
    under_load(&mut cluster, client, |cluster, _| {
        // Only a clean end is sure to store what the survivor has applied. The next test has the other case.
        lose_a_majority(cluster, stop_all);
        start_together(cluster, &[&CONTROLLERS[1..], &[COORDINATOR, GATEWAY]].concat());
        cluster.spawn(CONTROLLERS[0]);
        assert!(!cluster.wait_end(CONTROLLERS[0]).success());
        let said = cluster.log(CONTROLLERS[0]);
        assert!(said.contains("another history") && said.contains("start it again"), "{said}");
        lose_disk(cluster, CONTROLLERS[0]);
        cluster.restart(CONTROLLERS[0]);
        start_waiting(cluster, &BROKERS);
        recover(cluster);
    });
    assert_eq!(read(&cluster, "late").len(), 30);
}

/// A crash takes the last moments from the stored state. The survivor then cannot tell the lost entries from ones that were never committed.
#[test]
#[ignore = "takes half a minute"]
fn a_survivor_that_forgot_applying_the_lost_changes_follows_and_the_brokers_bring_them_back() {
    let Some((mut cluster, client, _turn)) = start("a survivor forgets", 3) else { return };
    under_load(&mut cluster, client, |cluster, _| {
        lose_a_majority(cluster, kill_all);
        let state = cluster.data_directory(CONTROLLERS[0]).join("metadata/state");
        std::fs::remove_dir_all(state).expect("our own folder");
        start_together(cluster, &[&CONTROLLERS[1..], &[COORDINATOR, GATEWAY]].concat());
        cluster.restart(CONTROLLERS[0]);
        start_waiting(cluster, &BROKERS);
        assert!(recover(cluster).contains("late"));
        // From here on, no change is committed without the survivor.
        cluster.kill(CONTROLLERS[1]);
        cluster.wait_active_controller(Some(2));
        cluster.ok("topic create after --partitions 1");
    });
    assert_eq!(read(&cluster, "late").len(), 30);
}

#[test]
#[ignore = "takes half a minute"]
fn nodes_that_outlive_a_restore_of_the_controllers_end_and_say_why() {
    let Some((mut cluster, client, _turn)) = start("nodes outlive a restore", 1) else { return };
    under_load(&mut cluster, client, |cluster, served| {
        back_up(cluster, CONTROLLERS[0]);
        // A node that has seen nothing since the copy would rightly go on, so every node works on a later topic.
        cluster.ok("topic create late --partitions 3 --replication-factor 3");
        coordinate(cluster, client, "late", "before");
        served();
        cluster.kill(CONTROLLERS[0]);
        restore(cluster, CONTROLLERS[0]);
        cluster.restart(CONTROLLERS[0]);
        for party in [&BROKERS[..], &[COORDINATOR, GATEWAY]].concat() {
            assert!(!cluster.wait_end(party).success());
            assert!(cluster.log(party).contains(CURE), "{}", cluster.log(party));
        }
        start_together(cluster, &[COORDINATOR, GATEWAY]);
        start_waiting(cluster, &BROKERS);
        recover(cluster);
    });
}

#[test]
#[ignore = "takes half a minute"]
fn a_cluster_comes_back_from_copies_made_one_node_at_a_time() {
    let Some((mut cluster, client, _turn)) = start("everything restored", 3) else { return };
    cluster.ok("topic create orders --partitions 3 --replication-factor 3");
    let (nodes, mut copied) = ([CONTROLLERS, BROKERS].concat(), BTreeSet::new());
    for (number, node) in nodes.iter().enumerate() {
        copied.extend(coordinate(&cluster, client, "orders", &format!("copy{number}")));
        back_up(&mut cluster, *node);
    }
    write(&cluster, "orders", "lost");
    kill_all(&mut cluster);
    for node in nodes {
        lose_disk(&mut cluster, node);
        restore(&cluster, node);
    }
    start_newest_first(&mut cluster, &CONTROLLERS);
    start_waiting(&mut cluster, &BROKERS);

    assert!(recover(&mut cluster).contains("may lack records"));
    copied.extend(coordinate(&cluster, client, "orders", "after"));
    assert_eq!(read(&cluster, "orders"), copied);
}

#[test]
#[ignore = "takes half a minute"]
fn a_disk_that_survived_wins_over_restored_ones_that_started_before_it() {
    let Some((mut cluster, _, _turn)) = start("a late survivor", 1) else { return };
    cluster.ok("topic create orders --partitions 1 --replication-factor 3");
    let mut kept = write(&cluster, "orders", "first");
    stop_all(&mut cluster);
    let restored = [CONTROLLERS[0], BROKERS[0], BROKERS[1]];
    restored.iter().for_each(|it| copy(&cluster, "back-up", &cluster.data_directory(*it)));
    cluster.start_all();
    wait_in_sync(&cluster);
    kept.extend(write(&cluster, "orders", "second"));
    kill_all(&mut cluster);
    restored.iter().for_each(|it| restore(&cluster, *it));
    start_together(&mut cluster, &[&restored[..], &[COORDINATOR, GATEWAY]].concat());
    start_waiting(&mut cluster, &BROKERS[2..]);

    assert!(follow(&cluster, "recovery", &[]).expect_failure().contains("restart them"));
    for running in &BROKERS[..2] {
        cluster.terminate(*running);
        start_waiting(&mut cluster, &[*running]);
    }
    assert!(follow(&cluster, "recovery", &[]).expect_failure().contains("--accept-data-loss"));
    cluster.ok("cluster recover --execute --accept-data-loss");
    BROKERS.into_iter().for_each(|broker| cluster.wait_ready(broker));
    wait_in_sync(&cluster);
    kept.extend(write(&cluster, "orders", "after"));
    assert_eq!(read(&cluster, "orders"), kept);
    assert_eq!(BROKERS.map(|broker| strays(&cluster, broker).len()), [1, 1, 0]);
}
