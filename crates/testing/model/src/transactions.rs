//! Every way in which one producer's transactions over two partitions can go, within bounds.
//!
//! The rules are the real ones: the coordinator is a [`Transactions`](thalweg_txn_core::Transactions), and each partition is a
//! [`PartitionLog`](thalweg_log_core::PartitionLog) with its [`Guards`](thalweg_log_core::Guards).
//!
//! ```text
//!   producer ── Add, End, Init ──► coordinator ── Marker ──► partition
//!      │                            ▲       └──── Yes ─────►   │  ▲
//!      │                            └──────────── Question ────┘  │
//!      └─────────────────────────── Batch ────────────────────────┘
//! ```
//!
//! The network is the set of all calls that were ever sent. Any of them can arrive next, so each may be lost, repeated, or late by any
//! amount. That includes the markers of a coordinator that has been replaced.
//!
//! A coordinator's decision is committed in the step that makes it. This loses no behaviour: its runtime lets nothing leave before the
//! commit, so a decision that is never committed looks like a lost call. The simulator tests that runtime, and also what is left out here:
//! offsets, replication, several batches for one partition, and calls that wait in the coordinator.

mod coordinator;
mod oracle;
pub(crate) mod partition;
mod producer;
mod scope;
mod state;

use std::panic::{AssertUnwindSafe, catch_unwind};

use stateright::{Model, Property};
use thalweg_invariants::{Mutant, Plant};
use thalweg_types::TransactionResult;

use crate::explore::{Explored, search};
pub use scope::{QUICK, Scope, THOROUGH, named};
use state::State;
pub use state::{Call, Reply, Step};

/// As docs/internals/rules.md names them; and the assumption that no core panics.
const INVARIANTS: [&str; 12] =
    ["T1", "T2", "T3", "T4", "T5", "T6", "T7", "T8", "X6", "V5", "I1", "unexpected"];

/// Goes through a scope until everything is seen, an invariant is broken, or so many steps were taken.
pub fn explore(scope: Scope, bug: Option<Mutant>, steps_max: usize) -> Explored<Step> {
    search(Protocol { scope, bug }, scope.reaches, steps_max)
}

#[derive(Debug, Clone)]
struct Protocol {
    scope: Scope,
    bug: Option<Mutant>,
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let _plant = self.bug.map(Plant::new);
        vec![State::new(&self.scope)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.broken.is_none() {
            state.steps(&self.scope, steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let _plant = self.bug.map(Plant::new);
        let mut next = state.clone();
        if catch_unwind(AssertUnwindSafe(|| next.take(step, &self.scope))).is_err() {
            next.broken = Some("unexpected");
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            always::<0>(),
            always::<1>(),
            always::<2>(),
            always::<3>(),
            always::<4>(),
            always::<5>(),
            always::<6>(),
            always::<7>(),
            always::<8>(),
            always::<9>(),
            always::<10>(),
            always::<11>(),
            Property::sometimes(scope::ALL_COMMIT, |protocol: &Self, state: &State| {
                let all = 0..protocol.scope.writes.len();
                state.is_at_rest() && state.count(TransactionResult::Commit) == all.len()
            }),
            Property::sometimes(scope::ABORTED_RANGE, |_, state: &State| {
                state.partitions.iter().any(|partition| !partition.aborted.is_empty())
            }),
            Property::sometimes(scope::TWO_AUTHORS, |_, state: &State| {
                let [one, other] = state.partitions.each_ref().map(|it| it.last_author());
                one.zip(other).is_some_and(|(one, other)| one != other)
            }),
            Property::sometimes(scope::FENCED, |_, state: &State| state.producer.is_fenced()),
            Property::sometimes(scope::NEW_ID, |_, state: &State| {
                let mut logged = state.oracle.logged.iter();
                logged.any(|logged| logged.producer.id != coordinator::FIRST_PRODUCER_ID)
            }),
        ]
    }
}

/// The invariant with this place in the list holds.
fn always<const AT: usize>() -> Property<Protocol> {
    Property::always(INVARIANTS[AT], |_, state: &State| state.broken != Some(INVARIANTS[AT]))
}
