//! Transactions of all client libraries and of Kafka Streams at once, on a cluster whose processes are killed.
//!
//! Three tellers make transfers and copy the ledger, Streams counts its words, and an auditor follows all three topics (`bank.rs`). Before
//! each fault, during it and after it, every one of them must commit new work. In the end a fresh reader drains the topics, and
//! [`check_transactions`] and the bank's own checks judge the history.

mod bank;
mod program;
mod teller;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

pub use program::Program;

use tempfile::TempDir;
use thalweg_dice::Dice;
use thalweg_kafka::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::checker::{Verdict, check_transactions};
use crate::client::{Client, Library};
use crate::cluster::{Cluster, Shape};
use crate::history::Clock;
use crate::history::transactions::{Read, TransactionHistory};
use crate::network::Party;
use crate::operator::Operator as _;
use crate::process::finish;
use crate::wait::{wait_repeatable, wait_until};
use crate::wire::Connection;
use bank::{COPIES, COUNTS, LEDGER, PARTITIONS, TOPICS};
use teller::{Crash, Teller};

/// The name of each teller, its library, and whether that raises the epoch with every end (protocol 2).
const TELLERS: [(&str, Library, bool); 3] = [
    ("java", Library::Java, true),
    ("franz-go", Library::FranzGo, true),
    ("librdkafka", Library::Librdkafka, false),
];

/// The last record of each partition, outside any transaction. A reader gets it only when nothing before it is open.
const END: &str = "end";

/// Long enough for another node to take over.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
enum Trouble {
    /// It stays down until everybody has committed without it.
    Kill(Party),
    /// It comes back at once, with the partitions that it had.
    Restart(Party),
    /// It stands still, and wakes up after it was replaced.
    Pause(Party),
    Clients(Crash),
}

/// What happened, and the judgement of it.
#[derive(Debug)]
pub struct TransactionReport {
    pub verdict: Verdict,
    /// Each trouble, and when everybody had got over it.
    troubles: Vec<(Trouble, Duration)>,
}

struct Run {
    tellers: Vec<Teller>,
    streams: Program,
    auditor: Auditor,
    cluster: Cluster,
    _streams_state: TempDir,
}

/// A reader of all topics.
struct Auditor {
    program: Program,
    reads: Vec<Read>,
}

/// Kills a broker, each coordinator and the tellers once. Then adds random troubles until `time` has passed. `None`, with a recorded skip
/// of `test`, when a program is missing.
///
/// # Panics
/// When a client gives up, commits nothing for a minute, or speaks the wrong transaction protocol.
pub fn transaction_loop(test: &str, seed: u64, time: Duration) -> Option<TransactionReport> {
    let (clock, mut dice) = (Clock::new(), Dice::new(seed));
    let mut run = Run::start(test, clock, &mut dice)?;
    run.wait_for_commits();
    run.assert_protocols();
    let leader = run.cluster.partition(LEDGER, 0)["leader"].as_i64().expect("it has a leader");
    let mut planned = [
        Trouble::Kill(Party::Broker(run.cluster.broker_with_id(leader))),
        Trouble::Kill(Party::Coordinator(1)),
        Trouble::Clients(Crash::WhileOpen),
        Trouble::Kill(Party::Coordinator(2)),
    ]
    .into_iter();
    let mut troubles = Vec::new();
    while let Some(trouble) =
        planned.next().or_else(|| (clock.now() < time).then(|| Trouble::random(&mut dice)))
    {
        // Shown when the run fails.
        println!("{:.1?}: {trouble:?}", clock.now());
        run.suffer(trouble);
        troubles.push((trouble, clock.now()));
    }
    Some(TransactionReport { verdict: run.judge(test, clock)?, troubles })
}

impl Trouble {
    fn random(dice: &mut Dice) -> Self {
        let party = match dice.below(2) {
            0 => Party::Broker(1 + dice.below(3) as usize),
            _ => Party::Coordinator(1 + dice.below(2) as usize),
        };
        match dice.below(9) {
            0..3 => Self::Kill(party),
            3..5 => Self::Restart(party),
            5..7 => Self::Pause(party),
            7 => Self::Clients(Crash::WhileOpen),
            _ => Self::Clients(Crash::WhileCommitting),
        }
    }
}

impl Run {
    fn start(test: &str, clock: Clock, dice: &mut Dice) -> Option<Self> {
        let clients = TELLERS.map(|(_, library, _)| Client::find(library, test));
        let [Some(java), Some(go), Some(_)] = clients else { return None };
        let shape = Shape::new(1, 3, 1)
            .short_sessions()
            .returning_leaders()
            .coordinators(2)
            .with("coordinator.groups.initial_rebalance_delay_ms", "0")
            .with("broker.default_replication_factor", "3")
            .with("broker.offsets_topic_partitions", "4")
            .with("broker.transactions_topic_partitions", "4");
        let cluster = Cluster::start(test, &shape)?;
        for topic in TOPICS {
            cluster.ok(&format!("topic create {topic} --partitions {PARTITIONS}"));
        }
        let mut tellers = Vec::new();
        for ((name, library, _), client) in TELLERS.into_iter().zip(clients) {
            let kafka = match library {
                // It can hang when the broker that stands for its group leaves the metadata (docs/reference/compatibility.md).
                Library::Librdkafka => cluster.gateway_bootstrap(),
                _ => cluster.bootstrap(),
            };
            let dice = Dice::new(dice.below(u64::MAX));
            tellers.push(Teller::start(name, client?, kafka, clock, dice));
        }
        let state = tempfile::tempdir().expect("a temporary directory");
        let arguments = [LEDGER, "streams", &state.path().to_string_lossy(), COUNTS];
        let mut count = java.command(cluster.bootstrap(), "count-words", &arguments);
        // RocksDB unpacks its library, and a killed process would leave it behind.
        count.env("ROCKSDB_SHAREDLIB_DIR", state.path());
        let streams = Program::start("Streams", &mut count, clock);
        let auditor = Auditor::start("auditor", go, &cluster.bootstrap(), clock);
        Some(Self { tellers, streams, auditor, cluster, _streams_state: state })
    }

    fn suffer(&mut self, trouble: Trouble) {
        match trouble {
            Trouble::Kill(party) | Trouble::Restart(party) => {
                self.cluster.kill(party);
                if matches!(trouble, Trouble::Kill(_)) {
                    self.wait_for_commits();
                }
                self.cluster.restart(party);
            }
            Trouble::Pause(party) => {
                self.cluster.pause(party);
                std::thread::sleep(PAUSE);
                self.cluster.resume(party);
            }
            Trouble::Clients(crash) => self.tellers.iter().for_each(|teller| teller.crash(crash)),
        }
        // The next trouble may take another replica.
        wait_repeatable("all replicas are in sync", || {
            let name = "thalweg_cluster_partitions_under_replicated";
            self.cluster.metric(Party::Gateway(1), name) == 0.0
        });
        self.wait_for_commits();
    }

    /// Waits until each teller has committed a transaction that begins after this call, and Streams has committed its count of that one.
    fn wait_for_commits(&mut self) {
        let numbers: Vec<_> = self.tellers.iter().map(Teller::next_number).collect();
        let known = self.auditor.reads.len();
        for (teller, number) in self.tellers.iter().zip(numbers) {
            let what = format!("{} has committed", teller.name);
            wait_repeatable(&what, || !teller.committed_from(number).is_empty());
            let counted = format!("{} 2", teller.committed_from(number)[0]);
            wait_until(&format!("Streams has committed {counted:?}"), || {
                self.streams.assert_running();
                bank::texts(&self.auditor.catch_up()[known..], COUNTS).any(|text| text == counted)
            });
        }
    }

    /// With protocol 2 the epoch counts the transactions. With protocol 1 it only counts starts and failures.
    fn assert_protocols(&self) {
        const COMMITS: usize = 6;
        for (teller, (name, _, raises_epochs)) in self.tellers.iter().zip(TELLERS) {
            wait_repeatable("a few transactions have committed", || {
                teller.committed_from(0).len() >= COMMITS
            });
            let mut epoch = None;
            wait_until("the transactional id is described", || {
                epoch = self.epoch_of(name);
                epoch.is_some()
            });
            // A client may learn of protocol 2 only during its first transaction.
            assert_eq!(epoch >= Some(COMMITS - 1), raises_epochs, "{name} has epoch {epoch:?}");
        }
    }

    fn epoch_of(&self, id: &str) -> Option<usize> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let described: DescribeTransactionsResponse = runtime.block_on(async {
            let gateway = Connection::open(self.cluster.gateway_kafka(1), "test").await;
            gateway.ok()?.call(0, request).await.ok()
        })?;
        let state = described.transaction_states.first().filter(|state| state.error_code == 0)?;
        usize::try_from(state.producer_epoch).ok()
    }

    /// Lets everybody finish the ledger, then reads all topics afresh through the gateway.
    fn judge(mut self, test: &str, clock: Clock) -> Option<Verdict> {
        self.tellers.iter().for_each(Teller::stop_transfers);
        write_ends(&self.cluster, LEDGER);
        self.wait_for_processing();
        let mut history = TransactionHistory::default();
        self.tellers.into_iter().for_each(|teller| teller.finish(&mut history));
        self.streams.stop();
        write_ends(&self.cluster, COPIES);
        write_ends(&self.cluster, COUNTS);
        let go = Client::find(Library::FranzGo, test)?;
        let mut fresh = Auditor::start("drain", go, &self.cluster.gateway_bootstrap(), clock);
        for topic in TOPICS {
            wait_until(&format!("no transaction is open in {topic}"), || fresh.has_ends(topic));
        }

        // Streams' records and the ends are not the tellers'.
        let is_tellers = |read: &Read| read.record.place.topic != COUNTS && !is_end(read);
        history.reads.append(&mut self.auditor.reads);
        history.reads.retain(is_tellers);
        history.drained = fresh.reads.iter().filter(|read| is_tellers(read)).cloned().collect();
        let mut verdict = check_transactions(&history);
        // The ends of the ledger are inputs like any other.
        fresh.reads.retain(|read| read.record.place.topic == LEDGER || !is_end(read));
        bank::check(&fresh.reads, &TELLERS.map(|(name, ..)| name), &mut verdict);
        Some(verdict)
    }

    /// Waits until the ends of the ledger are copied and counted. They are last in their partitions, so all else has been read before.
    fn wait_for_processing(&mut self) {
        wait_until("the ledger is copied to its ends", || {
            self.tellers.iter().for_each(Teller::assert_working);
            let copies = bank::texts(self.auditor.catch_up(), COPIES).filter_map(bank::parse_copy);
            let ends: BTreeSet<_> = copies.filter(|(_, entry)| entry.starts_with(END)).collect();
            ends.len() == TELLERS.len() * PARTITIONS as usize
        });
        // Words change partitions on their way, so the ends tell nothing here.
        wait_until("all words are counted", || {
            self.streams.assert_running();
            self.auditor.has_ends(LEDGER) && {
                let reads = &self.auditor.reads;
                let words = bank::texts(reads, LEDGER).flat_map(|entry| entry.split(' '));
                bank::texts(reads, COUNTS).count() >= words.count()
            }
        });
    }
}

impl Auditor {
    fn start(name: &str, client: Client, kafka: &str, clock: Clock) -> Self {
        let program = Program::start(name, &mut client.command(kafka, "follow", &TOPICS), clock);
        Self { program, reads: Vec::new() }
    }

    /// Everything that it has read so far.
    fn catch_up(&mut self) -> &[Read] {
        self.reads.extend(self.program.take_reads());
        &self.reads
    }

    fn has_ends(&mut self, topic: &str) -> bool {
        let ends = self.catch_up().iter().filter(|read| is_end(read));
        ends.filter(|read| read.record.place.topic == topic).count() == PARTITIONS as usize
    }
}

fn end_of(partition: i32) -> String {
    format!("{END}{partition}")
}

fn is_end(read: &Read) -> bool {
    read.record.text == end_of(read.record.place.partition)
}

fn write_ends(cluster: &Cluster, topic: &str) {
    for partition in 0..PARTITIONS {
        let mut produce = cluster.command_of(&format!("produce {topic} --partition {partition}"));
        finish(&mut produce, format!("{}\n", end_of(partition)).as_bytes()).expect_success();
    }
}

impl fmt::Display for TransactionReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Verdict { acknowledged, failed, unknown, unknown_applied, drained, .. } = self.verdict;
        for (trouble, time) in &self.troubles {
            writeln!(f, "{time:>7.1?}  over: {trouble:?}")?;
        }
        write!(
            f,
            "{acknowledged} committed with {drained} records, {failed} aborted, {unknown} unknown ({unknown_applied} applied)"
        )
    }
}
