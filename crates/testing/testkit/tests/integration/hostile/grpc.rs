//! What is done to the gRPC socket, and what a well-behaved client beside it notices.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use thalweg_proto::admin::v1::DescribeClusterRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_rpc::channel;
use thalweg_testkit::http2::Http2;
use thalweg_testkit::http2::abuses::ABUSES;
use thalweg_testkit::{Server, too_slow};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use crate::hostile::resident_bytes_at_rest;
use crate::hostile::wire::PATIENCE;

/// How much more the server may hold after all of it.
const GROWTH_BYTES_MAX: u64 = 96 * 1024 * 1024;

/// And at any time in between: a flood is read as fast as it comes until it is found to be one.
const PEAK_GROWTH_BYTES_MAX: u64 = 192 * 1024 * 1024;

/// A client that behaves, on a connection of its own.
struct Caller {
    runtime: Runtime,
    client: AdminClient<Channel>,
    times: Vec<Duration>,
}

impl Caller {
    fn at(address: SocketAddr) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let client = runtime.block_on(async {
            AdminClient::new(channel(&address.to_string()).expect("an address"))
        });
        Self { runtime, client, times: Vec::new() }
    }

    fn call(&mut self) -> Result<(), String> {
        let begin = Instant::now();
        let call = self.client.describe_cluster(DescribeClusterRequest {});
        let answer = self.runtime.block_on(async { tokio::time::timeout(PATIENCE, call).await });
        self.times.push(begin.elapsed());
        match answer {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(status.to_string()),
            Err(_) => too_slow(format_args!("a call has no answer within {PATIENCE:?}")),
        }
    }

    /// 99 of 100 round trips since the last call of this took no longer.
    fn take_p99(&mut self) -> Duration {
        let mut times = std::mem::take(&mut self.times);
        times.sort_unstable();
        times.get(times.len() * 99 / 100).or_else(|| times.last()).copied().unwrap_or_default()
    }
}

#[test]
fn every_abuse_of_http_2_ends_by_itself_and_harms_nobody() {
    let Some(mut server) = Server::start("abuse of HTTP/2") else { return };
    let address = server.grpc();
    let mut caller = Caller::at(address);
    for _ in 0..50 {
        caller.call().expect("answered");
    }
    let alone = caller.take_p99();
    let before = server.resident_bytes();
    let mut wrong = Vec::new();
    for abuse in ABUSES {
        let hostile = std::thread::spawn(move || {
            let begin = Instant::now();
            ((abuse.act)(address), begin.elapsed())
        });
        while !hostile.is_finished() {
            caller.call().unwrap_or_else(|error| panic!("{}: {error}", abuse.what));
        }
        let (outcome, took) = hostile.join().expect("no panic");
        assert!(server.is_running(), "{}: the server has ended\n{}", abuse.what, server.log());
        // The connection it had, and a new one.
        caller.call().unwrap_or_else(|error| panic!("{}: {error}", abuse.what));
        Caller::at(address).call().unwrap_or_else(|error| panic!("{}: {error}", abuse.what));
        println!("{}: {outcome}, {took:?}", abuse.what);
        if !abuse.expected.contains(&outcome.as_str()) {
            wrong.push(format!("{}: {outcome} (expected one of {:?})", abuse.what, abuse.expected));
        }
    }
    let beside = caller.take_p99();
    let after = resident_bytes_at_rest(&server, before + GROWTH_BYTES_MAX);
    let peak = server.resident_bytes_peak();
    println!(
        "{} cases; 99 of 100 calls within {alone:?} before, {beside:?} beside them; resident: {} MiB before, {} after, {} at most",
        ABUSES.len(),
        before >> 20,
        after >> 20,
        peak >> 20
    );
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    assert!(after < before + GROWTH_BYTES_MAX, "memory grew from {before} to {after} bytes");
    assert!(peak < before + PEAK_GROWTH_BYTES_MAX, "memory grew from {before} to {peak} bytes");
}

#[test]
fn connections_that_say_nothing_take_up_no_places_for_long() {
    let settings =
        [("gateway.grpc.connections_max", "40"), ("gateway.grpc.connections_per_ip_max", "30")];
    let Some(mut server) = Server::start_with("silent connections", &settings) else { return };
    let address = server.grpc();
    let mut caller = Caller::at(address);
    caller.call().expect("answered");
    let mut silent: Vec<_> = (0..100).map(|_| Http2::silent(address)).collect();
    // All but the share of one address are closed at once, and who was there before is served.
    let closed = silent
        .iter_mut()
        .filter_map(|one| one.is_closed_within(Duration::from_millis(250)).then_some(()));
    let closed = closed.count();
    assert!(closed >= 70, "{closed} of 100 were closed");
    caller.call().expect("answered");
    // The others are not listened to for ever.
    let deadline = Instant::now() + 4 * PATIENCE;
    loop {
        match Caller::at(address).call() {
            Ok(()) => break,
            Err(error) => assert!(Instant::now() < deadline, "no place is given back: {error}"),
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    assert!(server.is_running());
}
