//! The cluster outlives its controllers (R11), and gets them back when they have lost their disks (C2, C10).

use std::time::{Duration, Instant};

use thalweg_testkit::cluster::get;
use thalweg_testkit::{assert_in_time, under_load};

use super::controllers::{coordinate, recover, start_waiting};
use super::*;

const SURVIVOR: Party = CONTROLLERS[2];

fn force_quorum(cluster: &Cluster, flags: &[&str]) -> Finished {
    let mut command = cluster.bare_command(SURVIVOR);
    command.arg("--data-dir").arg(cluster.data_directory(SURVIVOR));
    finish(command.arg("--force-quorum").args(flags), b"")
}

fn wait_for_three_voters(cluster: &Cluster) {
    wait_until("the quorum is whole", || doctor(cluster).1.contains("loss of 1 of 3 voters"));
}

/// Returns when a change of the metadata is refused for lack of a quorum, which must then take no time.
fn wait_for_refusals(cluster: &Cluster) {
    let is_refused = || run(cluster, "topic create refused").stderr.contains("have no quorum");
    wait_until("changes are refused", is_refused);
    let began = Instant::now();
    assert!(is_refused());
    assert_in_time!(
        began.elapsed() < Duration::from_secs(3),
        "the refusal took {:?}",
        began.elapsed()
    );
}

/// New clients write, commit a transaction, read as a group and work off a queue.
fn use_everything(cluster: &Cluster, client: Client, tag: &str) -> BTreeSet<String> {
    let written = coordinate(cluster, client, "jobs", tag);
    for reader in ["--group members", "--queue workers"] {
        let read = cluster.ok(&format!("consume jobs {reader} --count {}", written.len()));
        assert_eq!(read.lines().map(str::to_owned).collect::<BTreeSet<_>>(), written, "{reader}");
    }
    written
}

#[test]
fn clients_go_on_while_two_controllers_lose_their_disks_and_the_survivor_becomes_the_quorum() {
    let Some((mut cluster, client, _turn)) = start("two controllers lost", 3) else { return };
    let mut written = BTreeSet::new();
    cluster.ok("topic create jobs --partitions 3");
    cluster.ok("queue create workers --topic jobs");
    finish(&mut cluster.command_of("user add ann"), b"a long password").expect_success();
    under_load(&mut cluster, client, |cluster, served| {
        written.extend(use_everything(cluster, client, "before"));
        let running = force_quorum(cluster, &["--accept-data-loss"]).expect_failure();
        assert!(running.contains("stop this controller first"), "{running}");
        cluster.terminate(SURVIVOR);
        let needless = force_quorum(cluster, &["--accept-data-loss"]).expect_failure();
        assert!(needless.contains("start this controller as usual"), "{needless}");
        cluster.restart(SURVIVOR);
        wait_for_three_voters(cluster);

        for lost in &CONTROLLERS[..2] {
            lose_disk(cluster, *lost);
        }
        CONTROLLERS[..2].iter().for_each(|empty| cluster.spawn(*empty));
        wait_for_refusals(cluster);
        wait_for_advice(cluster, "no quorum");
        served();
        written.extend(use_everything(cluster, client, "during"));
        for party in [BROKERS[0], Party::Coordinator(1), GATEWAY] {
            assert!(cluster.readiness(party).0, "{party}: {}", cluster.readiness(party).1);
        }

        cluster.terminate(SURVIVOR);
        let asked = force_quorum(cluster, &[]);
        let plan = String::from_utf8_lossy(&asked.stdout).into_owned();
        assert!(plan.contains("disks: 1, 2.") && plan.contains("none has later"), "{plan}");
        assert!(asked.expect_failure().contains("nothing was changed"));
        force_quorum(cluster, &["--accept-data-loss"]).expect_success();
        cluster.restart(SURVIVOR);
        wait_for_three_voters(cluster);

        // A minority needs no command. Without it, the two new disks are the majority.
        lose_disk(cluster, SURVIVOR);
        cluster.restart(SURVIVOR);
        wait_for_three_voters(cluster);
        written.extend(use_everything(cluster, client, "after"));
    });
    assert_eq!(read(&cluster, "jobs"), written);
    assert!(cluster.ok("user list").contains("ann"));
    wait_until("doctor tells of the outage", || doctor(&cluster).1.contains("had no quorum for"));
    let history = cluster.ok("audit list --kind cluster,outage");
    assert!(history.contains("controller-elected") && !history.contains("node-down"), "{history}");
}

#[test]
#[ignore = "takes half a minute"]
fn a_broker_that_dies_without_a_quorum_stops_only_the_writes_that_need_it() {
    let Some((mut cluster, _, _turn)) = start("a broker dies without a quorum", 1) else { return };
    let [one, two, three] = [1, 2, 3].map(|number| cluster.id_of_broker(number));
    for (topic, replicas) in
        [("spared", format!("{one},{two}")), ("needy", format!("{one},{two},{three}"))]
    {
        cluster.ok(&format!("topic create {topic} --partitions 1 --replication-factor 1"));
        // The first move settles the leader.
        cluster.ok(&format!("cluster reassign {topic}:0={one} --wait"));
        cluster.ok(&format!("cluster reassign {topic}:0={replicas} --wait"));
    }
    let mut needy = write(&cluster, "needy", "before");
    wait_in_sync(&cluster);
    cluster.kill(CONTROLLERS[0]);
    wait_for_refusals(&cluster);
    cluster.kill(BROKERS[2]);

    assert_eq!(write(&cluster, "spared", "during"), read(&cluster, "spared"));
    let refused =
        finish(&mut cluster.command_of("produce needy --delivery-timeout 3s"), b"refused")
            .expect_failure();
    assert!(refused.contains("no quorum"), "{refused}");
    assert_eq!(cluster.ok("consume needy --follow --count 30").lines().count(), 30);
    wait_until("the gateway says that writes lack a broker", || {
        get(cluster.http(GATEWAY), "/readyz?cluster").is_ok_and(|it| it.contains("cannot reach"))
    });

    cluster.restart(CONTROLLERS[0]);
    needy.extend(write(&cluster, "needy", "after"));
    assert_eq!(read(&cluster, "needy"), needy);
    let told = format!("writes also lacked broker {three}");
    wait_until("the history names it", || cluster.ok("audit list --kind outage").contains(&told));
}

#[test]
#[ignore = "takes half a minute"]
fn what_a_forced_survivor_has_missed_comes_back_from_the_brokers() {
    let Some((mut cluster, client, _turn)) = start("a survivor is behind", 3) else { return };
    under_load(&mut cluster, client, |cluster, _| {
        cluster.terminate(SURVIVOR);
        cluster.wait_active_controller(Some(3));
        cluster.ok("topic create late --partitions 3 --replication-factor 3");
        coordinate(cluster, client, "late", "late");
        CONTROLLERS[..2].iter().for_each(|lost| lose_disk(cluster, *lost));
        wait_for_refusals(cluster);

        let said = force_quorum(cluster, &["--accept-data-loss"]).expect_success();
        assert!(said.contains("Later metadata is on 3 brokers"), "{said}");
        start_together(cluster, &CONTROLLERS);
        let others = [Party::Coordinator(1), GATEWAY];
        BROKERS
            .iter()
            .chain(&others)
            .for_each(|party| assert!(!cluster.wait_end(*party).success()));
        start_together(cluster, &others);
        start_waiting(cluster, &BROKERS);
        assert!(recover(cluster).contains("late"));
        wait_for_three_voters(cluster);
    });
    assert_eq!(read(&cluster, "late").len(), 31);
}
