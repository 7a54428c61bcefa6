//! `thalweg sample`.

use thalweg_testkit::{Watched, wait_until};

use crate::shell::{Shell, assert_says};

const SETTINGS: [(&str, &str); 1] = [("broker.offsets_topic_partitions", "1")];

#[test]
fn two_copies_fill_a_cluster_through_its_restart_and_leave_nothing() {
    let Some((mut server, shell)) = Shell::standalone(&SETTINGS) else { return };
    server.kill();
    let mut copies = [(); 2].map(|()| Watched::start(&mut shell.command("sample")));
    server.restart();
    shell.until("dlq show sample-mailers", r#""topic":"sample-emails""#);
    assert_says(&shell.ok("consume sample-orders --count 1 --decode"), r#""customer":"#);

    server.terminate();
    server.restart();
    let orders = || shell.ok("consume sample-orders --format %o\\n").lines().count() as i64;
    shell.until("consume sample-orders --count 1 --decode", "customer");
    let before = orders();
    wait_until("the group has committed new orders", || {
        std::thread::sleep(std::time::Duration::from_secs(1));
        let lag = shell.json("group lag sample-billing");
        let partitions = lag[0]["partitions"].as_array().expect("a list").iter();
        partitions.filter_map(|it| it["committed_offset"].as_i64()).sum::<i64>() > before
    });
    assert_says(&shell.fails("sample --remove", 1), "nothing was removed");

    for copy in &mut copies {
        assert!(copy.terminate().success());
    }
    shell.ok("sample --remove");
    for listing in ["topic list", "group list", "schema list", "export"] {
        let left = shell.ok(listing);
        assert!(!left.contains("sample"), "{left}");
    }
    assert_says(&shell.ok("sample --remove"), "there is no sample data");
}

#[test]
fn a_users_things_with_the_samples_names_stay_as_they_are() {
    let Some((_server, shell)) = Shell::standalone(&SETTINGS) else { return };
    let schema = tempfile::Builder::new().suffix(".avsc").tempfile().expect("a temporary file");
    std::fs::write(&schema, r#""string""#).expect("the file is ours");
    let state = || ["export", "group list", "schema list"].map(|listing| shell.ok(listing));

    // The sample checks these in the opposite order, so each is named in its turn.
    for (command, thing) in [
        ("topic create sample-emails", "topic sample-emails"),
        (
            &format!("schema add sample-orders-value {}", schema.path().display()),
            "subject sample-orders-value",
        ),
        ("queue create sample-mailers --topic sample-emails", "queue sample-mailers"),
        ("group reset sample-billing --topic sample-emails --to earliest", "group sample-billing"),
    ] {
        shell.ok(command);
        let before = state();
        assert_says(&shell.fails("sample", 1), &format!("{thing} was not made by"));
        assert_says(&shell.ok("sample --remove"), &format!("kept {thing}"));
        assert_eq!(state(), before);
    }
    assert_eq!(shell.ok("consume sample-emails"), "");
}
