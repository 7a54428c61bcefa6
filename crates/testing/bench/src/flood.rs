//! How long a well-behaved gRPC client waits while another one floods the server by HTTP/2's own means.
//!
//! One client calls DescribeCluster over and over, alone, beside a thread that only computes, and beside each flood in turn. Printed are the medians of the
//! p99 and their ratio to that without a flood. Client, flood and server share the machine.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_proto::admin::v1::DescribeClusterRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_testkit::Server;
use thalweg_testkit::http2::Http2;
use thalweg_testkit::http2::abuses::ABUSES;

use crate::compare::table::median;
use crate::error::Error;
use crate::figures::percentile;

/// Those of [`ABUSES`] that go on for as long as somebody wants.
const FLOODS: [&str; 5] = ["opened and reset", "CONTINUATION", "empty DATA", "SETTINGS", "PINGs"];

/// Connections that are opened at a time and say nothing.
const CONNECTIONS: usize = 100;

type Flood = Box<dyn Fn(SocketAddr) + Send + Sync>;

#[derive(Debug, Args)]
pub(crate) struct Floods {
    /// Duration of each flood.
    #[arg(default_value_t = 5)]
    seconds: u64,
    #[arg(default_value_t = 3)]
    rounds: u32,
}

pub(crate) fn run(&Floods { seconds, rounds }: &Floods) -> Result<(), Error> {
    let time = Duration::from_secs(seconds);
    let server = Server::start("flood figures").ok_or(Error::NoProgram)?;
    let address = server.grpc();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut client =
        AdminClient::new(runtime.block_on(async { thalweg_rpc::channel(&address.to_string()) })?);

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
    for (what, _, taken) in floods {
        let p99 = median(taken.iter().map(|time| time.as_secs_f64() * 1e3)).unwrap_or(f64::NAN);
        let ratio = p99 / *alone.get_or_insert(p99);
        println!("{what:<60} p99 {p99:7.2} ms  {ratio:5.1}");
    }
    Ok(())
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
    percentile(&times, 0.99).unwrap_or_default()
}
