//! Commands that remove and replace brokers, run by a user who cannot see their replicas.

use std::thread;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, finish, wait_repeatable};

use super::OPERATE;
use super::stage::{ADMIN, BLIND};
use crate::shell::{Shell, assert_says};

const CONFIGURE: &str = "alter-configs --cluster";

/// A cluster with the topic `secret`, of which each broker has a partition. The blind user may only operate the cluster.
/// The function makes a command line for a user.
fn operated(
    test: &str,
    broker_count: usize,
    replica_count: usize,
) -> Option<(Cluster, Shell, impl Fn(&str, &str) -> String + use<>)> {
    let folder = tempfile::tempdir().expect("a folder");
    let [first_user, password] = ["first-user", "password"].map(|name| folder.path().join(name));
    std::fs::write(&first_user, "admin:a test password").expect("the folder is ours");
    std::fs::write(&password, "a test password").expect("the folder is ours");
    let shape = Shape::new(1, broker_count, 1)
        .short_sessions()
        .with("gateway.grpc.protocol", "SASL_PLAINTEXT")
        .with("security.first_user", &format!("file:{}", first_user.display()));
    let cluster = Cluster::start(test, &shape)?;
    let shell = Shell(cluster.grpc(1));
    let by = move |user: &str, line: &str| {
        format!("{line} --user {user} --password-file {}/password", folder.path().display())
    };
    shell.until(&by(ADMIN, "whoami"), "User:admin");
    shell.ok(&by(ADMIN, &format!("user add {BLIND} --new-password-file {}", password.display())));
    shell.ok(&by(ADMIN, &format!("acl allow {BLIND} {OPERATE}")));
    let factor = format!("--replication-factor {replica_count}");
    shell.ok(&by(ADMIN, &format!("topic create secret -p {broker_count} {factor}")));
    Some((cluster, shell, by))
}

#[test]
fn a_decommission_moves_the_replicas_that_its_user_cannot_see() {
    let Some((mut cluster, shell, by)) = operated("a hidden replica", 4, 1) else { return };
    let holders = || {
        let described = shell.json(&by(ADMIN, "topic describe secret"));
        let partitions = described[0]["partitions"].as_array().expect("a list").clone();
        Vec::from_iter(partitions.into_iter().map(|it| it["replicas"][0].clone()))
    };
    shell.ok(&by(BLIND, "cluster features --latest"));
    let [stopping, leaving] = [3, 4].map(|broker| cluster.id_of_broker(broker));
    assert!(holders().contains(&leaving.into()));

    shell.ok(&by(BLIND, &format!("cluster decommission {leaving} --wait")));

    assert!(cluster.wait_end(Party::Broker(4)).success());
    assert!(!holders().contains(&leaving.into()));
    shell.ok(&by(BLIND, &format!("cluster shutdown-broker {stopping}")));
    assert!(cluster.wait_end(Party::Broker(3)).success());
    let waited = shell.fails(&by(BLIND, "cluster wait --timeout 1s"), 1);
    assert_says(&waited, "cannot be written");
}

#[test]
fn a_hidden_partition_without_a_leader_fails_doctor_and_an_election_of_all() {
    let Some((mut cluster, shell, by)) = operated("a hidden partition", 2, 1) else { return };
    let id = cluster.id_of_broker(2);

    cluster.kill(Party::Broker(2));

    shell.until(&by("admin", "doctor"), "no leader: secret");
    let doctor = shell.fails(&by(BLIND, "doctor"), 1);
    assert_says(&doctor, "partitions of topics that you may not describe have no leader");
    let refusal = shell.fails(&by(BLIND, "cluster elect --unclean --all --accept-data-loss"), 1);
    assert_says(&refusal, "nothing was changed: more partitions have no leader than you see");
    assert!(!refusal.contains("secret"), "{refusal}");

    let unregister = format!("cluster unregister-broker {id}");
    let said = shell.fails(&by(BLIND, &unregister), 0);
    assert_says(&said, &format!("broker {id} still had "));
    assert_says(&said, "before you wipe its disk");
}

#[test]
fn fit_and_replace_broker_check_both_permissions_first_and_move_hidden_replicas() {
    let Some((mut cluster, shell, by)) = operated("hidden replicas", 4, 2) else { return };
    let change = |verb, grant| shell.ok(&by(ADMIN, &format!("acl {verb} {BLIND} {grant}")));
    let holders = || {
        let described = shell.json(&by(ADMIN, "topic describe secret"));
        let partitions = described[0]["partitions"].as_array().expect("a list").iter();
        let replicas = partitions.flat_map(|it| it["replicas"].as_array().expect("a list"));
        Vec::from_iter(replicas.filter_map(|it| it.as_i64()))
    };
    let blind = |line: &str, code| {
        let said = shell.fails(&by(BLIND, line), code);
        assert!(!said.contains("secret"), "{line}: {said}");
        said
    };
    let broker_count = || {
        let nodes = shell.json(&by(ADMIN, "cluster nodes"));
        nodes.as_array().expect("a list").iter().filter(|it| it["role"] == "broker").count()
    };
    let [lost, leaving] = [2, 4].map(|broker| cluster.id_of_broker(broker));
    let kept = [1, 2, 3].map(|broker| cluster.kafka(broker).to_string());
    let fit = format!("cluster fit --keep {}", kept.join(","));
    let end = format!("{fit} --finish");

    assert_says(&blind(&end, 2), "still hold replicas");
    blind(&fit, 0);
    assert!(!holders().contains(&leaving));
    cluster.terminate(Party::Broker(4));
    assert_says(&blind(&end, 1), "lacks AlterConfigs");
    assert_eq!(broker_count(), 4);
    change("allow", CONFIGURE);
    blind(&end, 0);
    assert_eq!(broker_count(), 3);

    let (broker, replace) = (Party::Broker(2), format!("cluster replace-broker {lost}"));
    cluster.kill(broker);
    std::fs::remove_dir_all(cluster.data_directory(broker)).expect("the folder is ours");
    change("remove", OPERATE);
    shell.until(&by(BLIND, &replace), "lacks Alter on");
    cluster.spawn(broker);
    assert_eq!(cluster.wait_end(broker).code(), Some(1), "the empty disk was admitted");
    change("allow", OPERATE);
    let mut replacing = shell.command(&by(BLIND, &replace));
    let replacing = thread::spawn(move || finish(&mut replacing, b""));
    // As a supervisor does, which starts it again after each refusal.
    wait_repeatable("the disk is admitted", || {
        cluster.spawn(broker);
        wait_repeatable("it is ready or refused", || {
            cluster.is_started(broker) || !cluster.is_running(broker)
        });
        cluster.is_running(broker) || cluster.wait_end(broker).success()
    });
    let replaced = replacing.join().expect("it does not panic");
    assert!(!replaced.stderr.contains("secret"), "{}", replaced.stderr);
    assert_says(&replaced.expect_success(), "gone");
    assert!(holders().len() == 8 && !holders().contains(&lost), "{:?}", holders());
}
