//! The cluster of `deploy/bucket.yaml`: it uploads, scales, loses every volume but the bucket, and is restored.

use serde_json::Value;

use crate::client::kcat;
use crate::containers::{Containers, docker};
use crate::process::finish;

/// # Panics
/// When kcat is missing, a command fails, or a record does not come back.
pub fn bucket(containers: &Containers) {
    let ok = |line: &str| containers.thalweg(&Vec::from_iter(line.split(' '))).expect_success();
    containers.up_with("THALWEG_BUCKET", "1");
    ok("bucket check");
    ok("topic create orders --config remote.storage.enable=true --config local.retention.bytes=0");
    let records: String = (0..1_000).map(|number| format!("record {number}\n")).collect();
    let mut kcat = kcat(containers.kafka(), "containers with a bucket").expect("kcat is installed");
    finish(kcat.args(["-P", "-t", "orders", "-p", "0"]), records.as_bytes()).expect_success();
    ok("backup now");
    containers.run_script("scale-brokers", &["4"]).expect_success();
    assert_eq!(ok("consume orders --from earliest"), records);
    eprintln!("the records are uploaded, and a fourth broker has the bucket too");

    containers.down();
    let project = format!("label=com.docker.compose.project={}", containers.project());
    let volumes = docker(&["volume", "ls", "--quiet", "--filter", &project]);
    for volume in volumes.lines().filter(|name| !name.ends_with("_bucket")) {
        docker(&["volume", "rm", volume]);
    }
    containers.up(&[]);
    assert!(!ok("topic list").contains("orders"));
    let backups = ok("backup list --all-clusters --output json");
    let backups: Value = serde_json::from_str(&backups).expect("the output is JSON");
    let source = backups[0]["cluster_id"].as_str().expect("a backup is listed");
    ok(&format!("cluster restore --from {source} --execute"));
    assert_eq!(ok("consume orders --from earliest"), records);
    eprintln!("restored from the bucket alone");
}
