//! All memory of a gateway, added up. docs/internals/reading.md has the table, and says what is left out.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use thalweg_login::{LogLimit, Memory, Room};
use thalweg_rpc::unsent::Budget;
use thalweg_settings::{Service, Settings};

const MIB: usize = 1 << 20;

/// Stands in for a limit that the system does not tell.
const PLENTY_BYTES: u64 = 16 << 30;

/// One call on the widest topic fits into this.
const CALLS_BYTES_MIN: usize = 16 * MIB;

/// Of the process's share, for the first connections. Each listener leaves half to the others, so a full gateway still answers its probes.
const FIRST_CONNECTIONS_BYTES: usize = 4 * MIB;

/// In bytes. A share that this kind of node does not have is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shares {
    limit: usize,
    /// The program, the metadata, some connections, and what the allocator keeps.
    process: usize,
    /// The budgets of a standalone node's broker.
    broker: usize,
    kafka_requests: usize,
    kafka_responses: usize,
    pub(super) fetch_sessions: usize,
    grpc_requests: usize,
    pub(super) http_bodies: usize,
    /// Batches that their broker has not answered.
    pub(super) appends: usize,
    responses: usize,
    /// Records that are being fetched.
    pub(super) gathered: usize,
    /// Records that were read ahead. Those on their way to a queue's workers have as much again.
    pub(super) fetched: usize,
    /// Records that are kept for the next fetch.
    pub(super) kept: usize,
    /// Calls and their partitions, and connections.
    pub(super) calls: usize,
}

/// Counts connections, and the work on Kafka's requests, in the budget for calls. Each kind is a user of its own there.
#[derive(Debug)]
struct Listeners {
    first: Budget,
    calls: Budget,
    logged: LogLimit,
}

/// The room of a gateway's listeners.
pub(super) fn room(calls: &Budget) -> Room {
    let first = Budget::new(FIRST_CONNECTIONS_BYTES);
    Room::new(Listeners { first, calls: calls.clone(), logged: LogLimit::default() })
}

impl Memory for Listeners {
    fn take(&self, what: &'static str, bytes: usize) -> Option<Arc<dyn Debug + Send + Sync>> {
        let user = what.into();
        for budget in [&self.first, &self.calls] {
            let mut share = budget.share(&user);
            if share.try_resize(bytes) {
                return Some(Arc::new(share));
            }
        }
        let suppressed = self.logged.admit(Instant::now())?;
        tracing::warn!(
            suppressed,
            needed_kib = bytes >> 10,
            budget_kib = self.calls.figures().bytes_max >> 10,
            "closing a connection, because the memory for calls has no more room for {what}; give \
             the gateway more memory, or add gateways"
        );
        None
    }
}

impl Shares {
    /// A share that has a setting is taken from there. Its default follows the same limit.
    pub(super) fn of(settings: &Settings, service: Service) -> Self {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let limit = size(settings.memory_bytes.unwrap_or(PLENTY_BYTES));
        let own = limit / size(service.gateway_parts());
        let (grpc, kafka, broker) =
            (&settings.gateway.grpc, &settings.gateway.kafka, &settings.broker);
        // Beside a broker, a gateway has no Kafka listener, and its records take no route.
        let if_routed = |bytes: usize| if service == Service::Standalone { 0 } else { bytes };
        let fetched = (own / 64).min(grpc.unsent_bytes_max / 2);
        // One broker may have half. That must hold gRPC's largest request, and more than Kafka's listener lets in, whose clients should wait.
        let appends = grpc.request_bytes_max.max(kafka.request_bytes_max / 3 * 8);
        let of_broker = [
            size(broker.tail_bytes_max),
            size(broker.cleaner.map_bytes_max.min(broker.tail_bytes_max)),
            size(broker.producer_state_bytes_max),
            broker.kafka.request_bytes_max,
            broker.kafka.unsent_bytes_max,
        ];
        let others = Self {
            limit,
            process: 32 * MIB + limit / 32,
            broker: if service == Service::Standalone { total(of_broker) } else { 0 },
            kafka_requests: if_routed(kafka.request_bytes_max),
            kafka_responses: if_routed(kafka.unsent_bytes_max),
            fetch_sessions: if_routed((own / 128).min(32 * MIB)),
            grpc_requests: thalweg_rpc::request_memory_bytes(grpc.request_bytes_max),
            // With 1 GiB, the largest body still fits.
            http_bodies: (own / 48).min(64 * MIB),
            appends: if_routed(appends.min(256 * MIB)),
            responses: grpc.unsent_bytes_max,
            gathered: if_routed(fetched),
            fetched,
            kept: if_routed((own / 64).min(64 * MIB)),
            calls: 0,
        };
        // Calls get the rest, so a setting that is raised takes its memory from them.
        let calls = limit.saturating_sub(others.sum()).min(limit / 2);
        Self { calls: calls.max(limit / 16).max(CALLS_BYTES_MIN), ..others }
    }

    pub(super) fn log(&self) {
        let rows = self.rows().into_iter().filter(|(_, bytes)| *bytes > 0);
        let rows: Vec<_> =
            rows.map(|(name, bytes)| format!("{name} {}", mebibytes(bytes))).collect();
        let (sum_mib, limit_mib) = (mebibytes(self.sum()), mebibytes(self.limit));
        tracing::info!(sum_mib, limit_mib, shares_mib = rows.join(", "), "memory budgets set");
        if self.sum() > self.limit {
            tracing::warn!(
                sum_mib,
                limit_mib,
                "the memory budgets exceed the limit, so a heavy load can end this process; lower \
                 the settings that end in bytes_max, or give it more memory"
            );
        }
    }

    fn sum(&self) -> usize {
        total(self.rows().map(|(_, bytes)| bytes))
    }

    fn rows(&self) -> [(&'static str, usize); 14] {
        [
            ("process", self.process),
            ("broker", self.broker),
            ("Kafka requests", self.kafka_requests),
            ("Kafka responses", self.kafka_responses),
            ("fetch sessions", self.fetch_sessions),
            ("gRPC requests", self.grpc_requests),
            ("HTTP bodies", self.http_bodies),
            ("unanswered batches", self.appends),
            ("gRPC and HTTP responses", self.responses),
            ("being fetched", self.gathered),
            ("read ahead", self.fetched),
            ("acquisitions", self.fetched),
            ("kept records", self.kept),
            ("calls and their partitions", self.calls),
        ]
    }
}

/// Some settings have no upper bound.
fn total(sizes: impl IntoIterator<Item = usize>) -> usize {
    sizes.into_iter().fold(0, usize::saturating_add)
}

fn mebibytes(bytes: usize) -> usize {
    bytes.saturating_add(MIB / 2) / MIB
}

#[cfg(test)]
mod tests {
    use thalweg_settings::Layers;

    use super::*;

    fn load(service: Service, limit_mib: u64, unsent_mib: Option<usize>) -> Settings {
        let layers = Layers::new()
            .flag("cluster.controllers", "--controllers", Some("127.0.0.1:1"))
            .flag("standalone.data_dir", "--data-dir", Some("data"))
            .flag("gateway.grpc.unsent_bytes_max", "--unsent", unsent_mib.map(|it| it * MIB));
        layers.memory(Some(limit_mib << 20)).load(service).unwrap().settings
    }

    fn gateway(limit_mib: u64) -> Shares {
        Shares::of(&load(Service::Gateway, limit_mib, None), Service::Gateway)
    }

    #[test]
    fn the_defaults_fit_into_every_limit() {
        for (service, least_mib) in [(Service::Gateway, 128), (Service::Standalone, 384)] {
            for limit_mib in (least_mib..8_192).step_by(64).chain([65_536, 1 << 20]) {
                let shares = Shares::of(&load(service, limit_mib, None), service);
                assert!(shares.sum() <= shares.limit, "{service:?}: {shares:?}");
            }
        }
    }

    #[test]
    fn a_gibibyte_has_room_for_all_streams_and_for_the_largest_request_of_each_kind() {
        let (settings, shares) = (load(Service::Gateway, 1_024, None), gateway(1_024));
        assert!(shares.calls >= 410 * MIB, "{shares:?}");
        let gateway = &settings.gateway;
        for bytes in
            [gateway.grpc.request_bytes_max / 2, gateway.kafka.frame_bytes_max, shares.appends / 2]
        {
            assert!(bytes >= thalweg_rpc::REQUEST_BYTES_MAX);
        }
        assert!(shares.http_bodies / 5 * 4 >= 16 * MIB);
    }

    #[test]
    fn connections_fill_the_budget_for_calls_and_leave_room_for_calls_and_probes() {
        for (limit_mib, has_tls, count) in
            [(256, false, 3_300), (1_024, false, 16_900), (1_024, true, 6_300)]
        {
            let calls = thalweg_gateway::calls_budget(gateway(limit_mib).calls);
            let room = room(&calls);
            let fill =
                |what| Vec::from_iter(std::iter::from_fn(|| room.take_connection(what, has_tls)));
            let first = fill("Kafka connections");
            assert_eq!(first.len() / 100 * 100, count, "{limit_mib} MiB: {}", first.len());
            let mut call = calls.share(&"a user".into());
            assert!(call.free_bytes() > 4 * MIB && call.try_resize(call.free_bytes()));
            let others = ["gRPC connections", "Kafka requests"].map(fill);
            assert!(fill("HTTP connections").len() >= 4);
            assert!(calls.figures().bytes <= calls.figures().bytes_max);
            drop((first, call, others));
            assert_eq!(calls.figures().bytes, 0);
        }
    }

    #[test]
    fn a_gibibyte_has_room_for_all_grpc_connections_with_a_stream_each() {
        let calls = thalweg_gateway::calls_budget(gateway(1_024).calls);
        let room = room(&calls);
        let open: Option<Vec<_>> =
            (0..10_000).map(|_| room.take_connection("gRPC connections", false)).collect();
        assert!(open.is_some());
        assert!(calls.share(&"a user".into()).try_resize(10_000 * (17 << 10)));
    }

    #[test]
    fn a_large_machine_has_the_full_sizes_and_half_of_its_memory_for_calls() {
        let Shares { kept, http_bodies, appends, fetched, calls, .. } = gateway(16_384);
        assert_eq!(
            [kept, http_bodies, appends, fetched, calls].map(mebibytes),
            [64, 64, 256, 128, 8_192]
        );
    }

    #[test]
    fn a_raised_setting_takes_from_the_calls_until_the_sum_shows_that_it_does_not_fit() {
        let raised = |mib| Shares::of(&load(Service::Gateway, 1_024, Some(mib)), Service::Gateway);
        assert_eq!(raised(256).calls, gateway(1_024).calls - 128 * MIB);
        assert_eq!((raised(1_024).responses, raised(1_024).calls), (1_024 * MIB, 64 * MIB));
        assert!(raised(1_024).sum() > 1_024 * MIB);
    }

    #[test]
    fn the_table_of_the_internals_is_true() {
        let page = include_str!("../../../../docs/internals/reading.md");
        let columns = [256, 1_024, 8_192].map(|limit_mib| gateway(limit_mib).rows());
        for (index, (name, _)) in columns[0].iter().enumerate().filter(|(_, row)| row.1 > 0) {
            let [small, usual, large] = columns.map(|rows| mebibytes(rows[index].1));
            let row = format!("| {name} | {small} | {usual} | {large} |");
            assert!(page.contains(&row), "{row}");
        }
    }
}
