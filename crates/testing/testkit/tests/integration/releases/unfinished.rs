//! A server whose upgrades were never finished. `releases/unfinished/make.sh` says what it holds.

use std::process::Command;

use thalweg_testkit::{Operator as _, Server, finish, wait_until};

use super::{has_programs, kept};

const TEST: &str = "an unfinished upgrade";
const RENAMED: [&str; 2] = ["__audit-renamed-1", "__schemas-renamed-1"];

fn assert_whole(server: &Server) {
    for topic in RENAMED {
        assert_eq!(server.ok(&format!("consume {topic} --from earliest")), "one\ntwo\nthree\n");
        wait_until("the group's offset has followed its topic", || {
            server.ok("group offsets readers").contains(&format!("{topic},0,2"))
        });
    }
}

#[test]
fn topics_with_reserved_names_are_renamed_whole_also_from_a_backup() {
    if !has_programs(TEST, &["zstd"]) {
        return;
    }
    let place = tempfile::tempdir().expect("a folder");
    let mut unpack = Command::new("tar");
    unpack.args(["--zstd", "--no-same-owner", "-xf"]).arg(kept("unfinished/standalone.tar.zst"));
    finish(unpack.current_dir(place.path()), b"").expect_success();
    let bucket = place.path().join("bucket");
    let settings = [
        ("bucket.url", bucket.to_str().expect("a path in UTF-8")),
        // The archive grows older every day.
        ("coordinator.groups.offsets_retention_ms", "576460752303423487"),
    ];
    // The restore comes first, while the old release's backup is the newest.
    let source = std::fs::read_dir(&bucket).unwrap().next().unwrap().unwrap().file_name();
    let Some(heir) = Server::start_with(TEST, &settings) else { return };
    heir.ok(&format!("cluster restore --from={} --execute", source.display()));
    assert_whole(&heir);
    drop(heir);

    let Some(mut server) = Server::start_in(TEST, place.path().join("data"), &settings) else {
        return;
    };

    assert!(server.json("cluster features").iter().all(|it| it["level"] == it["level_max"]));
    assert!(RENAMED.iter().all(|name| server.log().contains(name)), "{}", server.log());
    assert_whole(&server);
    wait_until("the transaction of the old protocol has timed out", || {
        !server.ok("txn list").to_lowercase().contains("ongoing")
    });
    finish(&mut server.command_of("produce orders"), b"four\n").expect_success();
    wait_until("readers get past it", || {
        server.ok("consume orders --from earliest") == "one\ntwo\nthree\nfour\n"
    });
    // The names are now the system's.
    let schema = place.path().join("order.avsc");
    std::fs::write(&schema, r#""string""#).expect("our own folder");
    server.ok(&format!("schema add orders-value {}", schema.display()));
    server.kill();
    server.restart();
    assert_whole(&server);
    assert!(server.ok("schema list").contains("orders-value"));
}
