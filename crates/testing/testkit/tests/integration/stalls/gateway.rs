//! A gateway as its operator sees it: by its metrics, and by the memory of its process.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Server, Shape, wait_until};

use super::calls::Client;

pub(super) struct Gateway {
    pub(super) http: SocketAddr,
    grpc: SocketAddr,
    process_id: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Figures {
    pub(super) unsent_bytes: usize,
    pub(super) unsent_bytes_max: usize,
    pub(super) read_ahead_bytes: usize,
    pub(super) calls_bytes: usize,
    pub(super) calls_bytes_max: usize,
    pub(super) waiting_calls: usize,
    pub(super) ended_calls: usize,
    pub(super) fetched_bytes: usize,
}

/// The unoptimised server has glibc's allocator, whose arena for each thread would make its memory depend on the number of cores.
pub(super) fn start(test: &str, shape: &Shape) -> Option<Cluster> {
    let mut cluster = Cluster::prepare(test, shape)?;
    for number in 1..=shape.gateways {
        cluster.set_variable(Party::Gateway(number), "MALLOC_ARENA_MAX", Some("1"));
    }
    cluster.start_all();
    Some(cluster)
}

impl Gateway {
    /// Its clients take no way through the cluster's proxy, which has buffers of its own.
    pub(super) fn of(cluster: &Cluster, number: usize) -> Self {
        let party = Party::Gateway(number);
        let grpc = cluster.listener_itself(party, "grpc");
        Self { http: cluster.http(party), grpc, process_id: cluster.process_id(party) }
    }

    pub(super) fn within(server: &Server) -> Self {
        Self { http: server.http(), grpc: server.grpc(), process_id: server.process_id() }
    }

    pub(super) fn client(&self, window_bytes: u32) -> Client {
        Client::new(self.grpc, window_bytes)
    }

    pub(super) fn figures(&self) -> Figures {
        let metrics = get(self.http, "/metrics").unwrap();
        // A missing metric fails `assert_within`, after the memory has been judged.
        let figure =
            |name| number_after(&metrics, &format!("thalweg_gateway_{name} ")).unwrap_or(0);
        Figures {
            unsent_bytes: figure("unsent_bytes"),
            unsent_bytes_max: figure("unsent_bytes_max"),
            read_ahead_bytes: figure("read_ahead_bytes"),
            calls_bytes: figure("calls_bytes"),
            calls_bytes_max: figure("calls_bytes_max"),
            waiting_calls: figure("calls_waiting_for_memory"),
            ended_calls: figure("stalled_calls_ended_total"),
            fetched_bytes: figure("fetched_bytes_total"),
        }
    }

    pub(super) fn resident_bytes_peak(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process_id)).unwrap();
        number_after(&status, "VmHWM:").unwrap() << 10
    }

    /// Without the program's own pages. A debug build maps up to 9 MiB more of them when it serves its first call.
    pub(super) fn data_bytes_peak(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process_id)).unwrap();
        (number_after(&status, "VmHWM:").unwrap() - number_after(&status, "RssFile:").unwrap())
            << 10
    }

    pub(super) fn wait_until_nothing_is_held(&self) {
        wait_until("the memory of readers that have gone is free", || {
            let Figures { unsent_bytes, read_ahead_bytes, waiting_calls, .. } = self.figures();
            unsent_bytes + read_ahead_bytes + waiting_calls == 0
        });
    }
}

impl Figures {
    /// One user may have half of each budget. Checking and counting are two steps, so `excess_bytes` are allowed for.
    #[track_caller]
    pub(super) fn assert_within(&self, budget: usize, excess_bytes: usize) {
        assert_eq!(self.unsent_bytes_max, budget);
        assert!(self.unsent_bytes <= budget / 2 + excess_bytes, "{self:?}");
        assert!(self.read_ahead_bytes <= budget / 4 + excess_bytes, "{self:?}");
    }
}

fn number_after(text: &str, name: &str) -> Option<usize> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Waits until `look` has returned the same for a second. If the machine stalls meanwhile, the test only looks too early.
#[track_caller]
pub(super) fn wait_until_steady<T: PartialEq>(what: &str, mut look: impl FnMut() -> T) {
    let mut last = (look(), Instant::now());
    wait_until(what, || {
        std::thread::sleep(Duration::from_millis(250));
        let seen = look();
        if seen != last.0 {
            last = (seen, Instant::now());
        }
        last.1.elapsed() >= Duration::from_secs(1)
    });
}
