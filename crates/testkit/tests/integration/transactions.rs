//! Transactions of real clients and tools on real processes.

mod coordinators;
pub(crate) mod requests;
mod tools;

use std::time::Duration;

use thalweg_testkit::transaction_loop;

/// `THALWEG_CLUSTER_SECONDS` adds random troubles for that long.
#[test]
fn every_client_processes_exactly_once_through_kills() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let seed = number("THALWEG_CLUSTER_SEED").unwrap_or(20);
    let time = Duration::from_secs(number("THALWEG_CLUSTER_SECONDS").unwrap_or(0));

    let Some(report) = transaction_loop("transactions under kills", seed, time) else { return };

    println!("seed {seed}\n{report}");
    report.verdict.expect_sound();
    assert!(report.verdict.failed > 3, "too few aborts to show that they stay unseen");
}
