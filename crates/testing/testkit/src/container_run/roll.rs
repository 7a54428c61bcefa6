//! `scripts/rolling-restart` fails no call: not of the Kafka and gRPC clients of the usual load, and not of HTTP clients.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::TOPIC;
use crate::containers::Containers;
use crate::process::finish;

/// Runs the script while curl writes, over a new connection for each record and over one that it keeps.
///
/// # Panics
/// When the script or a write fails.
pub(super) fn restart_under_http_clients(containers: &Containers) {
    let url =
        format!("http://{}/v1/topics/{TOPIC}-http/records?create_topic=true", containers.http());
    let is_over = AtomicBool::new(false);
    let write = |per_connection: usize| {
        while !is_over.load(Ordering::Relaxed) {
            let mut curl = Command::new("curl");
            curl.args(["-sS", "--fail-with-body", "--fail-early", "--rate", "20/s", "-d", "x"]);
            finish(curl.args(vec![&url; per_connection]), b"").expect_success();
        }
    };
    thread::scope(|scope| {
        for per_connection in [1, 100] {
            scope.spawn(move || write(per_connection));
        }
        let restart =
            scope.spawn(|| containers.run_script("rolling-restart", &[]).expect_success());
        let outcome = restart.join();
        is_over.store(true, Ordering::Relaxed);
        outcome.expect("the script succeeds");
    });
}
