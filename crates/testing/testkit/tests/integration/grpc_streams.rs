//! No stream of a real gRPC library ends because one side is faster than the other, and every record arrives once.
//!
//! Each case has a gateway of its own, and so its own quota, figures and link.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail as tests do")]

pub(crate) mod doors;
mod programs;
mod reading;
mod reconnecting;
mod writing;

use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::Instant;

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape};

const TEST: &str = "gRPC streams";

fn cluster(gateways: usize) -> Option<Cluster> {
    let shape = Shape::new(1, 1, gateways).coordinators(1).direct();
    Cluster::start(TEST, &shape.with("broker.offsets_topic_partitions", "1"))
}

fn gateways() -> impl Iterator<Item = Party> {
    (1..).map(Party::Gateway)
}

/// Starts a case on a thread of its own, so that its failure does not hide the outcomes of the others.
fn start_case<'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: String,
    case: impl FnOnce() + Send + 'scope,
) -> ScopedJoinHandle<'scope, ()> {
    let name = format!("{} {name}", thread::current().name().unwrap_or(TEST));
    let builder = thread::Builder::new().name(name.clone());
    let timed = move || {
        let began = Instant::now();
        case();
        println!("{name} passed in {:.1?}", began.elapsed());
    };
    builder.spawn_scoped(scope, timed).unwrap()
}

/// Waits for each case as the iterator yields it, so a lazy iterator runs them one by one.
fn expect_all<'scope>(cases: impl IntoIterator<Item = ScopedJoinHandle<'scope, ()>>) {
    let mut failures: Vec<_> = cases.into_iter().filter_map(|case| case.join().err()).collect();
    if let Some(failure) = failures.pop() {
        // A panic of its own would make a failure final that a slow machine has caused.
        std::panic::resume_unwind(failure);
    }
}
