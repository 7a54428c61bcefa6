//! The steps for Compose in docs/guides/replace-disk.md: a broker and controllers lose their files, and no record is lost.

use serde_json::Value;

use super::compose::CLI;
use crate::containers::Checkout;
use crate::documents::script;
use crate::wait_until;

const PAGE: &str = "docs/guides/replace-disk.md";
const PROJECT: &str = "thalweg-test-lost-files";

/// # Panics
/// When a command of the guide fails, or the cluster is not whole afterwards.
pub fn lost_files(image: &str) {
    let mut clone = Checkout::new(PROJECT, image);
    for (name, port) in Checkout::other_ports() {
        clone.choose(&name, &port);
    }
    clone.run("docker compose up --detach --wait");
    clone.run(&format!("seq 1000 | {CLI} produce numbers --create-topic"));

    delete(&clone, "brokers", "broker-2");
    let mut dead = None;
    wait_until("a broker has noticed", || {
        let nodes = clone.run(&format!("{CLI} cluster nodes"));
        dead = nodes.lines().find(|it| it.contains("disk dead")).map(str::to_owned);
        dead.is_some()
    });
    let row = dead.expect("it was waited for");
    let id = row.split_whitespace().next().expect("the first column");
    let (host, _) = row.split("://").nth(1).and_then(|it| it.split_once(':')).expect("an endpoint");
    clone.expect_refusal(host);
    let steps = script(PAGE, "compose-broker");
    let printed = clone.run(&format!("OLD_ID={id} CONTAINER={host}\n{steps}"));
    assert!(printed.trim_end().ends_with("gone"), "{printed}");

    clone.run(&own(&script(PAGE, "compose-controller")));
    expect_three_voters(&clone);
    clone.run(&own("docker compose down; docker volume rm thalweg_controller-1; docker compose up --detach --wait"));
    expect_three_voters(&clone);

    clone.run(&own("docker compose rm --stop --force controller-2 controller-3
                    docker volume rm thalweg_controller-2 thalweg_controller-3"));
    clone.run(&script("docs/guides/recovery.md", "compose-force-quorum"));
    expect_three_voters(&clone);

    // Without the first controller, only the new ones can make a majority.
    clone.run("scripts/rolling-restart controller-3; docker compose down");
    clone.run("docker compose up --detach --wait; docker compose stop controller-1");
    clone.run(&format!("{CLI} topic create after; docker compose up --detach --wait"));
    let read = clone.run(&format!("{CLI} consume numbers | sort -n"));
    assert!(read == clone.run("seq 1000"), "{} records are there", read.lines().count());
    let topic = clone.run(&format!("{CLI} topic describe numbers --output json"));
    let topic: Value = serde_json::from_str(&topic).expect("JSON");
    assert_eq!(
        topic[0]["partitions"][0]["in_sync_replicas"].as_array().map(Vec::len),
        Some(3),
        "{topic}"
    );

    clone.run("docker compose down --volumes");
    clone.assert_nothing_is_left();
}

fn own(commands: &str) -> String {
    commands.replace("thalweg_", &format!("{PROJECT}_"))
}

fn expect_three_voters(clone: &Checkout) {
    wait_until("the quorum is whole", || {
        clone.run(&format!("{CLI} doctor || true")).contains("loss of 1 of 3 voters")
    });
}

/// The image has no shell, so this takes the base of its build.
fn delete(clone: &Checkout, volume: &str, files: &str) {
    let base = "$(sed -n 's/^ARG RUST_IMAGE=//p' deploy/Dockerfile)";
    let mounted = format!("--volume {PROJECT}_{volume}:/data {base}");
    clone.run(&format!("docker run --rm --network none {mounted} sh -c 'rm -r /data/{files}'"));
}
