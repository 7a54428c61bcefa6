//! Scripts: transactions. Producers begin at 5,000 ms. Most scripts have one, which makes transfers: two writes and an end.

use thalweg_group_core as group_core;
use thalweg_txn_core::{Request, State, Transaction};
use thalweg_types::TransactionProtocol::{self, V1, V2};

use super::{Step, at, when};
use crate::coordinators::{Asking, Telling};
use crate::env::Trap;
use crate::message::{
    CLIENTS, Call, CallResult, FIRST_CONTROLLER, FIRST_COORDINATOR, Host, Message,
};
use crate::partition;
use crate::sim::{Crash, Sim};
use crate::transactions::{Life, Setup, Work, id_of, offsets_partition, state_partition};

/// Stages that are left of a transfer.
const BEFORE_SECOND_WRITE: usize = 2;
const BEFORE_END: usize = 1;
/// Of a copy under the second protocol: its outputs, its offset and its end.
const BEFORE_OUTPUTS: usize = 3;

pub(super) fn setup(producers: &[(TransactionProtocol, Work)]) -> Setup {
    Setup {
        producers: producers.to_vec(),
        timeout_ms: 3_000,
        id_expiration_ms: u64::MAX / 4,
        epochs_left: None,
        transactions_max: u64::MAX,
        aborts_at_will: false,
    }
}

/// What happens in every run in which a coordinator fails at some step.
pub(super) fn setup_of_steps() -> Setup {
    // The second transaction of the second protocol uses up its producer id.
    let setup = setup(&[(V2, Work::Copy), (V1, Work::Copy)]);
    Setup { transactions_max: 2, epochs_left: Some(2), ..setup }
}

/// Answers are lost, so batches are repeated at one leader and at the next. Meanwhile the sequences of plain producers wrap.
pub(super) fn retries() -> Vec<Step> {
    vec![
        at(0, |sim| sim.clients.begin_before_wrap()),
        at(6_000, |sim| sim.cut_link(sim.actors().leader, CLIENTS)),
        at(8_000, |sim| sim.kill_for_long(sim.actors().leader)),
        at(8_000, Sim::heal_network),
        at(11_000, |sim| sim.power_on(sim.actors().leader)),
        at(13_000, |sim| sim.env.network.repeats = 300),
        at(13_000, |sim| sim.env.network.strays = 300),
        when(15_000, |sim| sim.clients.have_wrapped(), |_| {}),
    ]
}

/// A copy of a commit arrives in the middle of the next transaction, which its producer then aborts.
pub(super) fn late_end() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::copying(is_end))),
        when(6_000, Sim::has_trapped, |sim| sim.stall(BEFORE_SECOND_WRITE)),
        when(6_000, Sim::is_stalled, |sim| sim.env.release_trapped()),
        at(8_500, Sim::abort_transaction),
    ]
}

/// Copies of the markers arrive when the next transaction has written all its records.
pub(super) fn late_marker() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::copying(is_marker))),
        when(6_000, Sim::has_trapped, |sim| sim.stall(BEFORE_END)),
        when(6_000, Sim::is_stalled, |sim| sim.env.release_trapped()),
        at(7_500, Sim::abort_transaction),
        when(7_500, |sim| sim.env.judge.counts.refused_markers > 0, |_| {}),
    ]
}

/// A transaction is aborted while its first batch is on its way, and another one while the coordinator's yes is (KAFKA-14884).
pub(super) fn late_write() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::holding(is_write))),
        when(6_000, Sim::has_trapped, Sim::abort_transaction),
        when(6_000, Sim::has_ended, |sim| sim.env.release_trapped()),
        at(8_000, |sim| sim.env.set_trap(Trap::holding(is_verdict))),
        when(8_000, Sim::has_trapped, Sim::abort_transaction),
        when(8_000, Sim::has_ended, |sim| sim.env.release_trapped()),
    ]
}

/// At the group's coordinator, a marker arrives again in the next transaction, and a yes arrives after the abort.
pub(super) fn late_offsets() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::copying(is_marker_for_offsets))),
        when(6_000, Sim::has_trapped, |sim| sim.stall(BEFORE_END)),
        when(6_000, Sim::is_stalled, |sim| sim.env.release_trapped()),
        at(8_000, Sim::abort_transaction),
        at(9_000, |sim| sim.env.set_trap(Trap::holding(is_verdict_for_offsets))),
        when(9_000, Sim::has_trapped, |sim| {
            sim.abort_transaction();
            sim.stall(BEFORE_OUTPUTS);
        }),
        when(9_000, Sim::has_ended, |sim| sim.env.release_trapped()),
        at(11_000, Sim::go_on),
    ]
}

/// A replaced coordinator's markers arrive in the next transaction, which has the same epoch.
pub(super) fn replaced_author() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::holding(is_marker))),
        when(6_000, Sim::has_trapped, |sim| {
            sim.env.close_trap();
            sim.stall(BEFORE_END);
            sim.fail_transaction_coordinator(Crash::CutOff);
        }),
        when(6_000, Sim::is_stalled, |sim| sim.env.release_trapped()),
        when(6_000, |sim| sim.env.judge.counts.refused_markers > 0, Sim::abort_transaction),
        at(12_000, Sim::heal_network),
    ]
}

/// Every broker is killed while a transaction is open. It is aborted afterwards.
pub(super) fn open_across_restart() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.stall(BEFORE_END)),
        when(6_000, Sim::is_stalled, |_| {}),
        at(7_000, Sim::power_off_all),
        at(7_200, Sim::power_on_all),
        at(12_000, Sim::abort_transaction),
    ]
}

/// A second process takes the id. The first one then goes on: once with a write, once with a commit.
pub(super) fn zombie_producer() -> Vec<Step> {
    let start = |sim: &mut Sim| sim.transactional.iter_mut().for_each(|clients| clients.start(0));
    vec![
        at(6_000, |sim| sim.stall(BEFORE_SECOND_WRITE)),
        when(6_000, Sim::is_stalled, start),
        at(7_500, Sim::go_on),
        when(8_500, |sim| sim.env.history.counts.fenced == 1, |sim| sim.stall(BEFORE_END)),
        when(8_500, Sim::is_stalled, start),
        at(10_000, Sim::go_on),
        when(10_000, |sim| sim.env.history.counts.fenced == 2, |_| {}),
    ]
}

/// The commit is on its way when the transaction times out. The producer goes on without being fenced.
pub(super) fn timeout_during_commit() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.stall(BEFORE_END)),
        when(6_000, Sim::is_stalled, |sim| {
            sim.env.set_trap(Trap::holding(is_end));
            sim.go_on();
        }),
        when(9_000, |sim| sim.env.judge.counts.timeouts == 1, |sim| sim.env.release_trapped()),
        when(11_000, |sim| sim.is_ongoing() && sim.env.history.counts.fenced == 0, |_| {}),
    ]
}

/// The coordinator is killed when it has decided the last transaction of a producer id.
pub(super) fn epochs_used_up() -> Vec<Step> {
    let is_last = |sim: &Sim| sim.stored().is_some_and(|it| it.next_producer_id.is_some());
    vec![
        when(5_000, is_last, |sim| sim.fail_transaction_coordinator(Crash::Killed)),
        when(10_000, |sim| sim.is_ongoing() && sim.env.history.counts.fenced == 0, |_| {}),
    ]
}

/// The marker for the offsets is held up, and their coordinator is killed. Until the marker arrives, they cannot be fetched.
pub(super) fn pending_offsets() -> Vec<Step> {
    vec![
        at(6_000, |sim| sim.env.set_trap(Trap::holding(is_marker_for_offsets))),
        when(6_000, Sim::has_trapped, |_| {}),
        at(7_000, |sim| {
            if let Some(host) = sim.host_of_coordinator(&offsets_partition()) {
                sim.crash_coordinator(host, Crash::Killed);
            }
        }),
        at(7_500, |sim| sim.env.history.counts.unstable_fetches = 0),
        when(
            7_500,
            |sim| sim.env.history.counts.unstable_fetches > 3,
            |sim| sim.env.release_trapped(),
        ),
    ]
}

fn is_write(_: Host, message: &Message) -> bool {
    matches!(message, Message::Call { call: Call::Write(..), .. })
}

fn is_marker(_: Host, message: &Message) -> bool {
    matches!(message, Message::Call { call: Call::Mark(_), .. })
}

/// A coordinator's answer to a broker.
fn is_verdict(to: Host, message: &Message) -> bool {
    to < FIRST_CONTROLLER
        && matches!(message, Message::Answered { result: CallResult::Transacted(_), .. })
}

fn is_verdict_for_offsets(to: Host, message: &Message) -> bool {
    let Message::Answered { result: CallResult::Transacted(answer), .. } = message else {
        return false;
    };
    to >= FIRST_COORDINATOR && matches!(answer, Ok(Telling::Transactions(_)))
}

fn is_end(_: Host, message: &Message) -> bool {
    let Message::Transact(call) = message else { return false };
    matches!(&call.ask, Asking::Transactions(request) if matches!(**request, Request::End(_)))
}

fn is_marker_for_offsets(_: Host, message: &Message) -> bool {
    let Message::Transact(call) = message else { return false };
    matches!(&call.ask, Asking::Groups(it) if matches!(**it, group_core::Request::WriteMarker(_)))
}

impl Sim {
    // ---- Looking ----

    fn has_trapped(&self) -> bool {
        self.env.has_trapped()
    }

    fn is_stalled(&self) -> bool {
        self.transactional.iter().flat_map(|clients| &clients.lives).any(Life::is_stalled)
    }

    fn stored(&self) -> Option<&Transaction> {
        self.env.judge.stored(&id_of(0))
    }

    fn is_ongoing(&self) -> bool {
        self.stored().is_some_and(|stored| stored.state == State::Ongoing)
    }

    fn has_ended(&self) -> bool {
        self.stored().is_some_and(|stored| stored.state.is_idle())
    }

    fn host_of_coordinator(&self, name: &thalweg_types::TopicPartition) -> Option<Host> {
        let image = &self.quorum.image;
        partition::coordinator_of(image, partition::id_of(image, name)?)
    }

    // ---- Acting ----

    fn lives(&mut self) -> impl Iterator<Item = &mut Life> {
        self.transactional.iter_mut().flat_map(|clients| &mut clients.lives)
    }

    fn stall(&mut self, stages_left: usize) {
        self.env.fault(|| "the producer will stand still in a transaction".to_owned());
        self.lives().for_each(|life| life.stalls_with = Some(stages_left));
    }

    fn go_on(&mut self) {
        self.lives().for_each(|life| life.stalls_with = None);
    }

    fn abort_transaction(&mut self) {
        self.go_on();
        for life in self.transactional.iter_mut().flat_map(|clients| &mut clients.lives) {
            life.abort(&mut self.env);
        }
    }

    fn fail_transaction_coordinator(&mut self, how: Crash) {
        if let Some(host) = self.host_of_coordinator(&state_partition()) {
            self.crash_coordinator(host, how);
        }
    }
}
