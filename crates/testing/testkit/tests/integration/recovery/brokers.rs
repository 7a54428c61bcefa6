//! Brokers whose disks are lost, or go back in time (R20).

use std::time::Duration;

use thalweg_testkit::under_load;

use super::*;

const RESTORED: Party = Party::Broker(1);

/// How the cluster goes down, and the order in which its brokers come back.
type Round = (fn(&mut Cluster), [Party; 3]);

/// The copy of one broker goes back while the whole cluster is down, once for each order in which the brokers start.
fn restore_a_broker(test: &str, rounds: &[Round]) {
    let Some((mut cluster, client, _turn)) = start(test, 1) else { return };
    under_load(&mut cluster, client, |cluster, served| {
        back_up(cluster, RESTORED);
        for (end, order) in rounds {
            served();
            end(cluster);
            restore(cluster, RESTORED);
            start_together(cluster, &[Party::Controller(1), Party::Coordinator(1), GATEWAY]);
            for broker in order {
                cluster.restart(*broker);
            }
            assert!(cluster.whole_log(RESTORED).contains("restored from a copy"));
            wait_in_sync(cluster);
        }
    });
    assert!(BROKERS.iter().all(|broker| strays(&cluster, *broker).is_empty()));
}

#[test]
fn a_restored_broker_does_not_lead_and_nothing_is_lost() {
    // The second to register is the first that a crash leaves eligible.
    restore_a_broker("a restored broker", &[(kill_all, orders(BROKERS)[2])]);
}

#[test]
#[ignore = "takes minutes"]
fn a_restored_broker_loses_nothing_in_any_order() {
    let ends = [kill_all, stop_all];
    let rounds = ends.into_iter().flat_map(|end| orders(BROKERS).map(|order| (end, order)));
    restore_a_broker("a restored broker, in all orders", &rounds.collect::<Vec<_>>());
}

#[test]
#[ignore = "takes half a minute"]
fn a_lost_disk_is_replaced_and_what_only_it_had_is_named() {
    let Some((mut cluster, client, _turn)) = start("a lost disk", 1) else { return };
    let (lost, old_id) = (Party::Broker(3), cluster.id_of_broker(3).to_string());
    cluster.ok("topic create single --partitions 1 --replication-factor 1");
    cluster.ok(&format!("cluster reassign single:0={old_id} --wait"));
    write(&cluster, "single", "only");
    under_load(&mut cluster, client, |cluster, _| {
        lose_disk(cluster, lost);
        wait_for_advice(cluster, "thalweg cluster decommission ID --wait");
        cluster.set(lost, "broker.accept_empty_dir", "true");
        cluster.restart(lost);

        let stuck = follow(cluster, "replace-disk", &[("OLD_ID", &old_id)]).expect_failure();
        assert!(stuck.contains("single:0") && stuck.contains("elect --unclean"), "{stuck}");
        let plan = follow(cluster, "unclean-plan", &[]);
        assert!(String::from_utf8_lossy(&plan.stdout).contains("records from 0 on are lost"));
        assert!(plan.expect_failure().contains("nothing was changed"));
        follow(cluster, "unclean", &[]).expect_success();
        follow(cluster, "replace-disk", &[("OLD_ID", &old_id)]).expect_success();
        wait_in_sync(cluster);
    });
    assert_eq!(write(&cluster, "single", "after"), read(&cluster, "single"));
    assert!(!doctor(&cluster).1.contains("offline"));
}

#[test]
#[ignore = "takes half a minute"]
fn restored_brokers_wait_for_an_election_that_takes_the_longest_log() {
    let Some((mut cluster, _, _turn)) = start("all brokers restored", 1) else { return };
    cluster.ok("topic create orders --partitions 3 --replication-factor 3");
    let mut copied = BTreeSet::new();
    for broker in BROKERS {
        copied.extend(write(&cluster, "orders", &broker.to_string().replace(' ', "")));
        back_up(&mut cluster, broker);
    }
    write(&cluster, "orders", "lost");
    BROKERS.into_iter().for_each(|broker| cluster.kill(broker));
    BROKERS.into_iter().for_each(|broker| restore(&cluster, broker));
    start_together(&mut cluster, &BROKERS);

    wait_for_advice(&cluster, "thalweg cluster elect --unclean --all");
    follow(&cluster, "unclean", &[]).expect_success();
    wait_in_sync(&cluster);
    copied.extend(write(&cluster, "orders", "after"));
    assert_eq!(read(&cluster, "orders"), copied);
}

#[test]
#[ignore = "takes half a minute"]
fn the_snapshot_of_a_running_broker_cuts_nothing_and_is_deposed() {
    let Some((mut cluster, _, _turn)) = start("a snapshot", 1) else { return };
    cluster.ok("topic create orders --partitions 1 --replication-factor 3");
    let mut written = write(&cluster, "orders", "before");
    cluster.pause(RESTORED);
    copy(&cluster, "back-up", &cluster.data_directory(RESTORED));
    cluster.resume(RESTORED);
    wait_in_sync(&cluster);
    written.extend(write(&cluster, "orders", "since"));
    // The page's limit: the replicas write down that the records are committed.
    std::thread::sleep(Duration::from_secs(4));
    kill_all(&mut cluster);
    restore(&cluster, RESTORED);
    start_together(&mut cluster, &[Party::Controller(1), Party::Coordinator(1), GATEWAY]);
    for broker in orders(BROKERS)[2] {
        cluster.restart(broker);
    }

    wait_for_advice(&cluster, "has committed records that their leader lacks: orders:0");
    cluster.terminate(RESTORED);
    for halted in &BROKERS[1..] {
        cluster.terminate(*halted);
        cluster.restart(*halted);
    }
    follow(&cluster, "unclean", &[]).expect_success();
    cluster.restart(RESTORED);
    wait_in_sync(&cluster);
    assert_eq!(read(&cluster, "orders"), written);
}

#[test]
#[ignore = "takes half a minute"]
fn a_copy_does_not_start_beside_its_original() {
    let Some((mut cluster, client, _turn)) = start("a copy on two nodes", 1) else { return };
    under_load(&mut cluster, client, |cluster, served| {
        back_up(cluster, RESTORED);
        let other = Party::Broker(2);
        cluster.terminate(other);
        let own = cluster.data_directory(other);
        copy(cluster, "back-up", &own);
        let backup = cluster.data_directory(RESTORED).with_extension("backup");
        follow(cluster, "restore", &[("DATA_DIR", &own), ("BACKUP", &backup)]).expect_success();
        cluster.spawn(other);
        cluster.wait_readiness(other, false, "another process has an active session");
        served();
        cluster.kill(other);
        restore(cluster, other);
        cluster.restart(other);
    });
}
