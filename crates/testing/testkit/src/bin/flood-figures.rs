//! `flood-figures [SECONDS [ROUNDS]]`: how long a well-behaved gRPC client waits while another one floods the server by HTTP/2's own means.
//!
//! One client calls DescribeCluster over and over, alone, beside a thread that only computes, and beside each flood in turn, SECONDS (5) each, ROUNDS (3) times. Printed are the medians of the
//! p99 and their ratio to that without a flood. Client, flood and server share the machine. `THALWEG_BIN` names the program.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, thread};

use thalweg_proto::admin::v1::DescribeClusterRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_testkit::Server;
use thalweg_testkit::http2::Http2;
use thalweg_testkit::http2::abuses::ABUSES;

/// Those of [`ABUSES`] that go on for as long as somebody wants.
const FLOODS: [&str; 5] = ["opened and reset", "CONTINUATION", "empty DATA", "SETTINGS", "PINGs"];

/// Connections that are opened at a time and say nothing.
const CONNECTIONS: usize = 100;

type Flood = Box<dyn Fn(SocketAddr) + Send + Sync>;

fn main() -> ExitCode {
    let numbers: Vec<u64> = env::args().skip(1).filter_map(|word| word.parse().ok()).collect();
    let time = Duration::from_secs(numbers.first().copied().unwrap_or(5));
    let rounds = numbers.get(1).copied().unwrap_or(3);
    let Some(server) = Server::start("flood figures") else { return ExitCode::from(2) };
    let address = server.grpc();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let mut client = runtime.block_on(async {
        AdminClient::new(thalweg_rpc::channel(&address.to_string()).expect("an address"))
    });

    // What a busy neighbour costs who says nothing to the server.
    let computing: Flood = Box::new(|_| {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(10) {}
    });
    let mut floods: Vec<(&str, Option<Flood>, Vec<Duration>)> = vec![
        ("none", None, Vec::new()),
        ("a thread that only computes", Some(computing), Vec::new()),
    ];
    for word in FLOODS {
        let abuse = ABUSES.iter().find(|abuse| abuse.what.contains(word)).expect("it is there");
        let act = abuse.act;
        let flood: Flood = Box::new(move |address| drop(act(address)));
        floods.push((abuse.what, Some(flood), Vec::new()));
    }
    let connections: Flood =
        Box::new(|address| drop([(); CONNECTIONS].map(|()| Http2::silent(address))));
    floods.push(("connections opened and closed", Some(connections), Vec::new()));

    for _ in 0..rounds {
        for (_, flood, taken) in &mut floods {
            let call = || {
                let call = client.describe_cluster(DescribeClusterRequest {});
                runtime.block_on(call).expect("it is answered");
            };
            taken.push(beside(flood.as_ref(), address, time, call));
        }
    }
    let mut alone = None;
    for (what, _, mut taken) in floods {
        taken.sort_unstable();
        let p99 = taken[taken.len() / 2].as_secs_f64() * 1e3;
        let ratio = p99 / *alone.get_or_insert(p99);
        println!("{what:<60} p99 {p99:7.2} ms  {ratio:5.1}");
    }
    ExitCode::SUCCESS
}

/// The p99 of calls while the flood goes on.
fn beside(
    flood: Option<&Flood>,
    address: SocketAddr,
    time: Duration,
    mut call: impl FnMut(),
) -> Duration {
    let is_over = AtomicBool::new(false);
    let mut times = Vec::new();
    thread::scope(|scope| {
        if let Some(flood) = flood {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    flood(address);
                }
            });
        }
        let end = Instant::now() + time;
        while Instant::now() < end {
            let begun = Instant::now();
            call();
            times.push(begun.elapsed());
        }
        is_over.store(true, Ordering::Relaxed);
    });
    times.sort_unstable();
    times[times.len() * 99 / 100]
}
