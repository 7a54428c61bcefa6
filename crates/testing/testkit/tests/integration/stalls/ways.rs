//! Readers that stall, in each of the ways to read. Their records are small, so none of them may be ended.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use thalweg_proto::common::v1::Compression;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, wait_until};

use super::backlog::Backlog;
use super::calls::{LARGE_WINDOW, SMALL_WINDOW};
use super::gateway::{self, Gateway, wait_until_steady};
use super::readers::{Readers, Way, count_served};
use super::{KEPT_BYTES_MAX, MIB, READER_BYTES_MAX, shape};

const BUDGET: usize = 8 * MIB;

/// For the budgets, the fetches that are under way, and what the allocator keeps.
const SHARED_BYTES_MAX: usize = 28 * MIB;

const PACKED: Backlog =
    Backlog { topic: "packed", compression: Compression::Zstd, ..Backlog::USUAL };

/// An HTTP response stalls only after it has filled its socket. Few large records cost less to convert than many small ones.
const LONG: Backlog = Backlog {
    topic: "long",
    batches: 3,
    batch_records: 90,
    record_bytes: 10_000,
    ..Backlog::USUAL
};

struct Case {
    name: &'static str,
    way: Way,
    backlog: Backlog,
    /// A quota holds the readers back, and not their windows.
    has_quota: bool,
    /// Some readers take so many records at full speed before they stall, so the gateway takes them for fast.
    first_records: i64,
}

const fn case(name: &'static str, way: Way, backlog: Backlog) -> Case {
    Case { name, way, backlog, has_quota: false, first_records: 0 }
}

const CASES: [Case; 12] = [
    case("reads", Way::Read, Backlog::USUAL),
    case("streams", Way::FetchStream, Backlog::USUAL),
    Case { first_records: 1_200, ..case("once-fast", Way::FetchStream, Backlog::USUAL) },
    case("compressed", Way::FetchStream, PACKED),
    Case { has_quota: true, ..case("quota", Way::FetchStream, Backlog::USUAL) },
    case("members", Way::Subscribe, Backlog::USUAL),
    case("paced-members", Way::PacedSubscribe, Backlog::USUAL),
    case("workers", Way::Receive, Backlog::USUAL),
    case("fetches", Way::Fetch, Backlog::USUAL),
    case("takes", Way::Take, Backlog::USUAL),
    case("events", Way::Events, LONG),
    case("pages", Way::Pages, LONG),
];

#[test]
fn stalled_readers_of_every_kind_take_bounded_memory_and_lose_nothing() {
    run_cases(60);
}

#[test]
#[ignore = "needs the optimised server; `make soak` runs it"]
fn so_do_a_thousand_of_every_kind() {
    run_cases(1_000);
}

fn run_cases(reader_count: usize) {
    let shape = shape(1, BUDGET).coordinators(1);
    let Some(mut cluster) = gateway::start("stalls::ways", &shape) else { return };
    for backlog in [Backlog::USUAL, PACKED, LONG] {
        cluster.ok(&backlog.creation());
        backlog.write(&mut Gateway::of(&cluster, 1).client(LARGE_WINDOW));
    }
    let mut failed = Vec::new();
    for case in CASES {
        // A process has only one peak of memory.
        cluster.kill(Party::Gateway(1));
        let budget = case.budget(reader_count).to_string();
        cluster.set(Party::Gateway(1), "gateway.grpc.unsent_bytes_max", &budget);
        cluster.restart(Party::Gateway(1));
        if catch_unwind(AssertUnwindSafe(|| case.run(&cluster, reader_count))).is_err() {
            println!("{} failed with {:?}", case.name, Gateway::of(&cluster, 1).figures());
            failed.push(case.name);
        }
    }
    assert!(failed.is_empty(), "these cases have failed: {failed:?}");
}

impl Case {
    /// An event stream has no window, so a stalled one keeps its last piece. The defaults give each twice this room.
    fn budget(&self, reader_count: usize) -> usize {
        if self.way == Way::Events { BUDGET.max(reader_count * (128 << 10)) } else { BUDGET }
    }

    fn run(&self, cluster: &Cluster, reader_count: usize) {
        let (name, gateway, began) = (self.name, Gateway::of(cluster, 1), Instant::now());
        let readers = |window_bytes| Readers::new(&gateway, window_bytes, self.way, self.backlog);
        let before = gateway.data_bytes_peak();

        let mut slow = readers(if self.has_quota { LARGE_WINDOW } else { SMALL_WINDOW });
        if self.has_quota {
            cluster.ok("quota set --for-client-id limited consumer_byte_rate=10kB");
            slow.client.headers.push(("thalweg-client-id", "limited".into()));
        }
        let mut stalled = slow.open(name, reader_count);
        for reader in stalled.iter_mut().step_by(3).filter(|_| self.first_records > 0) {
            slow.read_until(reader, self.first_records).unwrap();
        }
        let served_min = if self.has_quota { 1 } else { reader_count };
        wait_until("the readers are served", || count_served(&mut stalled) >= served_min);
        wait_until_steady("nothing is fetched any more", || gateway.figures().fetched_bytes);
        let (figures, stalled_at) = (gateway.figures(), began.elapsed());
        readers(LARGE_WINDOW).read_all(&format!("fast {name}"));

        let grown = gateway.data_bytes_peak().saturating_sub(before);
        println!(
            "{name}: {} MiB more; stalled after {stalled_at:.1?}, read after {:.1?}; {figures:?}",
            grown / MIB,
            began.elapsed()
        );
        // Nothing is kept for workers, and paced members all stand at their first record.
        let is_kept = !matches!(self.way, Way::Receive | Way::Take | Way::PacedSubscribe);
        let shared_bytes_max = SHARED_BYTES_MAX + if is_kept { KEPT_BYTES_MAX } else { 0 };
        assert!(grown < shared_bytes_max + reader_count * READER_BYTES_MAX, "too much memory");
        figures.assert_within(self.budget(reader_count), 2 * MIB);
        // The case does not last long enough to see the readers ended that such calls wait for.
        assert_eq!(figures.waiting_calls, 0, "calls wait for memory");

        assert!(count_served(&mut stalled) >= served_min);
        if self.has_quota {
            // Without the quota, all others would fill their large windows.
            stalled.truncate(1);
            cluster.ok("quota delete --for-client-id limited");
        }
        // The first has come while memory was plentiful, and the last when it was short.
        for index in [0, stalled.len() - 1].into_iter().take(stalled.len()) {
            slow.read_to_end(&mut stalled[index]).unwrap();
        }
        assert_eq!(gateway.figures().ended_calls, 0);
        drop(stalled);
        gateway.wait_until_nothing_is_held();
    }
}
