//! Commands that have done nothing, or only a part, must not report success.

use std::fs;
use std::process::Command;

use serde_json::json;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Server, Shape, finish, reserve_port, wait_until};

use crate::shell::{Shell, assert_says};

#[test]
fn a_backup_without_any_topics_records_is_not_complete() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create plain");

    let said = shell.fails("backup now", 1);
    assert!(said.contains("has no topic's records") && !said.contains("complete"), "{said}");
    assert_says(&shell.fails("backup list", 0), "new backups have no topic's records");
    let listed = page(&server, "/backups");
    assert!(listed.contains("may have no records") && !listed.contains(">complete<"), "{listed}");

    shell.ok("config set topic plain remote.storage.enable=true");
    assert_says(&shell.ok("backup now"), "is complete.");
}

#[test]
fn a_compacted_topic_grows_only_with_consent() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create prices -p 3 -c cleanup.policy=compact");
    let count = || shell.json("topic list")[0]["partitions"].take();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("topics.toml");
    let topics = "[[topics]]\nname = 'new'\n[[topics]]\nname = 'prices'\npartitions = 5";
    fs::write(&file, topics).unwrap();
    let (add, apply) =
        ("topic add-partitions prices --partitions", format!("apply {}", file.display()));

    assert_says(&shell.fails(&format!("{add} 4"), 1), "topic prices is compacted");
    assert_says(&shell.fails(&format!("{add} 2"), 1), "INVALID_PARTITIONS");
    assert_says(&shell.fails(&apply, 1), "nothing was changed: the keys of 1 compacted topic");
    let preview = page(&server, "/topic/add-partitions?topic=prices&partitions=4&preview=yes");
    for part in ["keeps its old value", "To confirm, type", "--accept-data-loss"] {
        assert_says(&preview, part);
    }
    assert_eq!(count(), 3);

    shell.ok(&format!("{add} 4 --accept-data-loss"));
    assert_eq!(count(), 4);
    assert_says(&shell.ok(&format!("{apply} --accept-data-loss")), "done     change topic prices");

    // A policy that the topic inherits counts too.
    let by_default =
        "[configs]\n'log.cleanup.policy' = 'compact'\n[[topics]]\nname = 'new'\npartitions = 9";
    fs::write(&file, by_default).unwrap();
    assert_says(&shell.fails(&apply, 1), "nothing was changed: the keys of 1 compacted topic");
    shell.ok("config set cluster log.cleanup.policy=compact --accept-data-loss");
    shell.until("config describe topic new", "compact");
    assert_says(&shell.fails("topic add-partitions new --partitions 9", 1), "is compacted");
}

#[test]
fn a_logout_that_revokes_nothing_fails_and_keeps_the_token_for_the_next() {
    let (home, nowhere) = (tempfile::tempdir().unwrap(), reserve_port());
    let issuer = format!("https://{}", nowhere.local_addr().unwrap());
    let logins = home.path().join("thalweg/logins");
    fs::create_dir_all(&logins).unwrap();
    let profile =
        format!("[shop]\nbootstrap = '127.0.0.1:1'\nissuer = '{issuer}'\nclient_id = 'cli'");
    fs::write(home.path().join("thalweg/profiles.toml"), profile).unwrap();
    let log_out = |code| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(["logout", "--profile", "shop"]).env_clear();
        let finished = finish(command.env("XDG_CONFIG_HOME", home.path()), b"");
        assert_eq!(finished.status.code(), Some(code), "{}", finished.stderr);
        finished.stderr
    };

    for refresh_token in ["first", "second"] {
        let login = json!({
            "issuer": issuer, "client_id": "cli", "token": "access", "refresh_token": refresh_token,
            "received": 1, "lifetime": 300,
        });
        fs::write(logins.join("shop.json"), login.to_string()).unwrap();
        assert_says(&log_out(1), "its refresh token is not revoked");
        assert!(!logins.join("shop.json").exists());
    }
    assert_says(&log_out(1), "shop.retired to give up");
    let kept = fs::read_to_string(logins.join("shop.retired")).unwrap();
    assert!(
        kept.contains("first") && kept.contains("second") && !kept.contains("access"),
        "{kept}"
    );
    fs::remove_file(logins.join("shop.retired")).unwrap();
    log_out(0);
}

#[test]
fn a_former_coordinator_is_no_broker_and_a_dead_controller_is_named() {
    let shape = Shape::new(3, 1, 1)
        .coordinators(1)
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start("claims about nodes", &shape) else { return };
    let shell = Shell(cluster.grpc(1));
    let coordinator = |cluster: &Cluster| {
        let nodes = cluster.json("cluster nodes");
        nodes.into_iter().find(|it| it["role"] == "coordinator").map(|it| it["node_id"].clone())
    };
    let former = coordinator(&cluster).expect("it runs");
    cluster.terminate(Party::Coordinator(1));
    wait_until("it is unregistered", || coordinator(&cluster).is_none());
    cluster.restart(Party::Coordinator(1));

    let said = shell.fails(&format!("cluster decommission {former} --wait"), 2);
    assert_says(&said, &format!("there is no broker {former}"));
    let said = shell.ok(&format!("cluster unregister-broker {former} --disk-gone"));
    assert_says(&said, "not registered");

    let active = cluster.wait_active_controller(None);
    let dead = if active == 1 { 2 } else { 1 };
    cluster.kill(Party::Controller(dead));
    wait_until("the test warns of it", || {
        shell.fails("cluster test", 0).contains(&format!("controller {dead} does not respond"))
    });
}

/// A page of the console.
fn page(server: &Server, path: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", &format!("http://{}{path}", server.http())]);
    finish(&mut curl, b"").expect_success()
}
