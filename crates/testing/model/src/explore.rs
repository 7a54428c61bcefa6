//! Goes through a scope, breadth first, so that what it finds is found by the fewest steps.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hash;

use stateright::{Checker, HasDiscoveries, Model};
use thalweg_invariants::Mutant;

use crate::protocol::{Protocol, Step};
use crate::scope::Scope;

/// What there is in a scope.
#[derive(Debug)]
pub struct Explored<S = Step> {
    /// Different ones.
    pub states: usize,
    /// Steps that lead to them.
    pub steps: usize,
    /// Of the longest shortest way to a state.
    pub depth: usize,
    /// Everything within the scope was seen, unless an invariant was found broken.
    pub is_complete: bool,
    /// Each invariant that was found broken, and how.
    pub broken: BTreeMap<&'static str, Vec<S>>,
    /// What must come about in the scope, and did not.
    pub missed: Vec<&'static str>,
}

/// Goes through a scope until everything is seen, an invariant is broken, or so many steps were taken.
pub fn explore(scope: Scope, bug: Option<Mutant>, steps_max: usize) -> Explored {
    search(Protocol { scope, bug }, scope.reaches, steps_max)
}

/// The same for any model. `reaches`: the properties that must hold somewhere.
pub(crate) fn search<M>(model: M, reaches: &[&'static str], steps_max: usize) -> Explored<M::Action>
where
    M: Model + Send + Sync + 'static,
    M::State: Hash + Clone + PartialEq + Send + Sync,
    M::Action: Clone + PartialEq,
{
    let checker = model
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .target_state_count(steps_max)
        .spawn_bfs()
        .join();
    let mut broken = BTreeMap::new();
    let mut reached = Vec::new();
    for (name, path) in checker.discoveries() {
        if checker.model().property(name).expectation.discovery_is_failure() {
            broken.insert(name, path.into_actions());
        } else {
            reached.push(name);
        }
    }
    Explored {
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        is_complete: checker.state_count() < steps_max,
        broken,
        missed: reaches.iter().copied().filter(|name| !reached.contains(name)).collect(),
    }
}

impl<S> Explored<S> {
    /// All of the scope was seen, no invariant was broken, and what must come about did.
    pub fn is_sound(&self) -> bool {
        self.is_complete && self.broken.is_empty() && self.missed.is_empty()
    }

    pub(crate) fn map<T>(self, wrap: fn(S) -> T) -> Explored<T> {
        let Self { states, steps, depth, is_complete, broken, missed } = self;
        let wrap_all = |(name, steps): (_, Vec<S>)| (name, steps.into_iter().map(wrap).collect());
        let broken = broken.into_iter().map(wrap_all).collect();
        Explored { states, steps, depth, is_complete, broken, missed }
    }
}

impl<S: fmt::Debug> fmt::Display for Explored<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { states, steps, depth, .. } = self;
        write!(f, "{states} states by {steps} steps, {depth} deep")?;
        if !self.is_complete {
            write!(f, ", not all")?;
        }
        for (invariant, steps) in &self.broken {
            write!(f, ", {invariant} broken by {} steps: {steps:?}", steps.len())?;
        }
        Ok(())
    }
}
