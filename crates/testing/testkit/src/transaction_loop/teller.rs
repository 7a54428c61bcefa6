//! One transactional client, driven by a thread. Each of its transactions makes a transfer and copies what is new in the ledger.
//!
//! It polls after its own transfer is stored, so a broker that shows open transactions would show this one. Every fifth transaction aborts.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;

use super::bank::{self, LEDGER};
use super::program::Program;
use crate::Dice;
use crate::client::Client;
use crate::history::Clock;
use crate::history::transactions::{Ending, Read, Record, Transaction, TransactionHistory};
use crate::wait::wait_repeatable;

const ABORT_EVERY: usize = 5;

/// A transaction stays open for up to this long after its poll, so that faults hit open ones and the load stays light.
const LINGER_MS_MAX: u64 = 100;

/// The test's end of the thread.
pub(super) struct Teller {
    /// Also its transactional id and its group.
    pub(super) name: &'static str,
    shared: Arc<Mutex<Shared>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    phase: Phase,
    crash: Option<Crash>,
    /// The thread has seen that the phase of transfers is over, and its last transfer has ended.
    only_copies: bool,
    transactions: Vec<Transaction>,
    reads: Vec<Read>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Transferring,
    Copying,
    Over,
}

/// When the client's process is killed. The next one has the same transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Crash {
    WhileOpen,
    WhileCommitting,
}

/// The thread's own state.
struct Work {
    name: &'static str,
    shared: Arc<Mutex<Shared>>,
    start: Box<dyn Fn() -> Program + Send>,
    program: Program,
    clock: Clock,
    dice: Dice,
}

impl Teller {
    pub(super) fn start(
        name: &'static str,
        client: Client,
        kafka: String,
        clock: Clock,
        dice: Dice,
    ) -> Self {
        let start = Box::new(move || {
            Program::start(name, &mut client.command(&kafka, "transact", &[name, LEDGER]), clock)
        });
        let shared = Arc::default();
        let work = Work { name, shared: Arc::clone(&shared), program: start(), start, clock, dice };
        Self { name, shared, thread: Some(thread::spawn(|| work.run())) }
    }

    /// The number of its next transaction that has not begun yet.
    pub(super) fn next_number(&self) -> usize {
        self.shared.lock().transactions.len() + 1
    }

    /// Its transactions from `number` on that have committed a transfer and at least one copy.
    pub(super) fn committed_from(&self, number: usize) -> Vec<String> {
        self.assert_working();
        let shared = self.shared.lock();
        let since = shared.transactions.iter().skip(number);
        let full = since.filter(|one| one.ending == Ending::Committed && one.writes.len() > 2);
        full.map(|transaction| transaction.name.clone()).collect()
    }

    /// Returns when the client has been killed.
    pub(super) fn crash(&self, crash: Crash) {
        self.shared.lock().crash = Some(crash);
        self.wait("has crashed", |shared| shared.crash.is_none());
    }

    pub(super) fn stop_transfers(&self) {
        self.shared.lock().phase = Phase::Copying;
        self.wait("has made its last transfer", |shared| shared.only_copies);
    }

    pub(super) fn finish(mut self, history: &mut TransactionHistory) {
        self.shared.lock().phase = Phase::Over;
        let ended = self.thread.take().expect("it is finished once").join();
        assert!(ended.is_ok(), "{} has given up", self.name);
        let mut shared = self.shared.lock();
        history.transactions.append(&mut shared.transactions);
        history.reads.append(&mut shared.reads);
    }

    fn wait(&self, what: &str, holds: impl Fn(&Shared) -> bool) {
        wait_repeatable(&format!("{} {what}", self.name), || {
            self.assert_working();
            holds(&self.shared.lock())
        });
    }

    pub(super) fn assert_working(&self) {
        let has_ended = self.thread.as_ref().is_none_or(JoinHandle::is_finished);
        assert!(!has_ended, "{} has given up", self.name);
    }
}

impl Drop for Teller {
    /// Also after a failure, no client process outlives the test.
    fn drop(&mut self) {
        self.shared.lock().phase = Phase::Over;
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl Work {
    fn run(mut self) {
        for number in 0.. {
            let phase = {
                let mut shared = self.shared.lock();
                shared.only_copies = shared.phase != Phase::Transferring;
                shared.phase
            };
            if phase == Phase::Over {
                break;
            }
            let transaction = self.transact(number, phase);
            self.shared.lock().transactions.push(transaction);
        }
    }

    fn transact(&mut self, number: usize, phase: Phase) -> Transaction {
        let name = format!("{}.{number}", self.name);
        let mut writes = Vec::new();
        if phase == Phase::Transferring {
            let transfer = bank::transfer(&name, &mut self.dice);
            self.send(transfer, &mut writes);
        }
        let (reads, _) = self.program.ask("poll");
        self.send(reads.iter().map(|read| bank::copy(&name, &read.record)), &mut writes);
        self.shared.lock().reads.extend(reads);
        thread::sleep(self.dice.milliseconds_below(LINGER_MS_MAX));
        let open_until = self.clock.now();
        let ending = self.end(number % ABORT_EVERY == ABORT_EVERY - 1);
        Transaction { name, writes, open_until, ending }
    }

    fn send(&mut self, records: impl IntoIterator<Item = Record>, writes: &mut Vec<Record>) {
        for record in records {
            let Record { place, text } = &record;
            self.program.say(&format!("send {} {} {text}", place.topic, place.partition));
            writes.push(record);
        }
    }

    fn end(&mut self, aborts: bool) -> Ending {
        let crash = self.shared.lock().crash;
        let ending = match crash {
            Some(Crash::WhileOpen) => Ending::Aborted,
            Some(Crash::WhileCommitting) => {
                self.program.say("commit");
                // About as long as a commit takes.
                thread::sleep(Duration::from_micros(self.dice.below(40_000)));
                Ending::Unknown
            }
            None => {
                return match self.program.ask(if aborts { "abort" } else { "commit" }).1.as_str() {
                    "committed" => Ending::Committed,
                    "aborted" => Ending::Aborted,
                    other => panic!("{} ended a transaction with {other:?}", self.name),
                };
            }
        };
        self.program.kill();
        self.program = (self.start)();
        self.shared.lock().crash = None;
        ending
    }
}
