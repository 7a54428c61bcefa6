//! Every way in which one partition's remote log can go, within bounds.
//!
//! There are two models, because their product would be too large. `bucket` has the objects, backups, garbage collection and a restore, and no records.
//! `replicas` has the records and the local logs, and takes an upload as one step. Both call the rules of
//! [`tiered-storage-core`](thalweg_tiered_storage_core) and the controller's checks.

mod bucket;
mod replicas;
mod scope;

use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};

use stateright::{Model, Property};
use thalweg_invariants::{Mutant, Plant};
use thalweg_types::{ClusterId, Uuid};

use crate::explore::{Explored, search};
use crate::oracle::Broken;
pub use scope::{Bounds, BucketBounds, QUICK, ReplicaBounds, Scope, THOROUGH, Trust, named};

/// As docs/internals/rules.md names them; and the assumption that no core panics.
const INVARIANTS: [&str; 8] = ["O3", "O4", "O5", "O6", "O7", "X6", "I1", "unexpected"];

const CLUSTER: ClusterId = ClusterId(Uuid::from_bytes([1; 16]));

/// One thing that happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Bucket(bucket::Step),
    Replicas(replicas::Step),
}

/// Goes through a scope until everything is seen, an invariant is broken, or so many steps were taken.
pub fn explore(scope: Scope, bug: Option<Mutant>, steps_max: usize) -> Explored<Step> {
    let reaches = scope.reaches;
    match scope.bounds {
        Bounds::Bucket(bounds) => {
            search(Protocol::<bucket::State> { bounds, bug }, reaches, steps_max).map(Step::Bucket)
        }
        Bounds::Replicas(bounds) => {
            let protocol = Protocol::<replicas::State> { bounds, bug };
            search(protocol, reaches, steps_max).map(Step::Replicas)
        }
    }
}

/// The state of either model. It holds what is left of its bounds.
trait World: Clone + Hash {
    type Bounds: Copy;
    type Step;

    /// What a scope can ask to see.
    const SIGHTS: [Sight<Self>; 3];

    fn new(bounds: Self::Bounds) -> Self;
    fn steps(&self, steps: &mut Vec<Self::Step>);
    /// Takes a step, and judges the result.
    fn take(&mut self, step: Self::Step) -> Result<(), Broken>;
}

type Sight<W> = (&'static str, fn(&W) -> bool);

struct Protocol<W: World> {
    bounds: W::Bounds,
    bug: Option<Mutant>,
}

impl<W: World> Model for Protocol<W> {
    type State = Result<W, Broken>;
    type Action = W::Step;

    fn init_states(&self) -> Vec<Self::State> {
        vec![Ok(W::new(self.bounds))]
    }

    fn actions(&self, state: &Self::State, steps: &mut Vec<W::Step>) {
        if let Ok(world) = state {
            world.steps(steps);
        }
    }

    fn next_state(&self, state: &Self::State, step: W::Step) -> Option<Self::State> {
        let _plant = self.bug.map(Plant::new);
        let mut next = state.clone().ok()?;
        let taken = catch_unwind(AssertUnwindSafe(|| next.take(step)));
        Some(taken.unwrap_or(Err("unexpected")).map(|()| next))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Self::always::<0>(),
            Self::always::<1>(),
            Self::always::<2>(),
            Self::always::<3>(),
            Self::always::<4>(),
            Self::always::<5>(),
            Self::always::<6>(),
            Self::always::<7>(),
            Self::sometimes::<0>(),
            Self::sometimes::<1>(),
            Self::sometimes::<2>(),
        ]
    }
}

impl<W: World> Protocol<W> {
    fn always<const AT: usize>() -> Property<Self> {
        Property::<Self>::always(
            INVARIANTS[AT],
            |_, state| !matches!(state, Err(it) if *it == INVARIANTS[AT]),
        )
    }

    fn sometimes<const AT: usize>() -> Property<Self> {
        Property::<Self>::sometimes(W::SIGHTS[AT].0, |_, it| it.as_ref().is_ok_and(W::SIGHTS[AT].1))
    }
}

fn require(holds: bool, invariant: Broken) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err(invariant) }
}
