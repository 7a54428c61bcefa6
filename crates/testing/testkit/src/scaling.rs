//! Tools for tests that add and remove brokers: an uneven load, and measurements of where it is.
//!
//! The measurements come from the brokers' sizes and counters and from the partitions' replica lists. The balancer is only asked
//! whether it has finished.

mod moves;
mod spread;
mod traffic;

use std::time::UNIX_EPOCH;

pub use moves::Moves;
pub use spread::Spread;
pub use traffic::Traffic;

/// `THALWEG_CLUSTER_SEED`, or else a new seed. It is printed.
pub fn seed() -> u64 {
    let given = std::env::var("THALWEG_CLUSTER_SEED").ok().and_then(|text| text.parse().ok());
    let seed = given.unwrap_or_else(|| UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    eprintln!("to repeat: THALWEG_CLUSTER_SEED={seed}");
    seed
}
