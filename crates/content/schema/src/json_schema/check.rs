//! Whether every value that is valid for a writer is valid for a reader.
//!
//! The check proves each of the reader's rules from a [`Case`], the rules that the writer's value is known to pass. `true` means proven and `false` only
//! not proven, so a writer's rule may always be ignored, and no step may conclude anything from a `false`.
//!
//! A claim about a member or an item is assumed while it is being proven. That ends recursion, and is sound because parts are smaller than their whole.

mod case;
mod containers;
mod same;
mod scalars;
mod unions;

use std::collections::{BTreeMap, BTreeSet};

use super::Step;
use super::meter::Meter;
use super::model::{ANY_STRING, ANYTHING, Id, Model, Node, Rule, Test};
use super::value::{ALL, weight};
use crate::limits::{Exhausted, FAULTS_MAX};
use crate::{Incompatibility, New};
use case::Case;

struct Check<'a> {
    /// The reader's, then the writer's.
    models: [&'a Model; 2],
    meter: Meter<'a>,
    new: New,
    same: BTreeMap<(ModelNode, ModelNode), bool>,
    claims: BTreeMap<Claim, bool>,
    /// The claims that count as true, oldest first. If one fails, the later ones may have relied on it.
    assumed: Vec<Claim>,
    /// The failed claims whose faults have been noted.
    explained: BTreeSet<Claim>,
    /// In a trial, faults are not noted and the first one ends it.
    trial: bool,
    path: String,
    faults: Vec<Incompatibility>,
}

/// A node of one of the two models.
type ModelNode = (usize, Id);
/// The claim that every value that is valid for all of the writer's nodes is valid for the reader's node.
type Claim = (Vec<ModelNode>, ModelNode);
type Proof = Result<bool, Exhausted>;

/// A rule of one of the two models.
#[derive(Clone, Copy)]
struct Placed<'a> {
    side: usize,
    rule: &'a Rule,
}

/// An incompatibility, before it is known which side can be changed.
struct Fault {
    rule: &'static str,
    fault: String,
    reader_cure: String,
    writer_cure: String,
}

pub(super) fn faults<'a>(
    reader: &'a Model,
    writer: &'a Model,
    new: New,
    meter: Meter<'a>,
) -> Result<Vec<Incompatibility>, Exhausted> {
    let (same, claims, assumed, explained, path, faults) = Default::default();
    let models = [reader, writer];
    let mut check =
        Check { models, meter, new, same, claims, assumed, explained, trial: false, path, faults };
    match check.claim(vec![(1, writer.top)], (0, reader.top)) {
        Ok(true) => Ok(Vec::new()),
        _ if check.faults.is_empty() => Err(Exhausted),
        _ => Ok(check.faults),
    }
}

impl<'a> Check<'a> {
    /// Only for the top, and for parts of the value at hand.
    fn claim(&mut self, writers: Vec<ModelNode>, reader: ModelNode) -> Proof {
        self.meter.spend(1 + writers.len())?;
        if reader.1 == ANYTHING || self.any(&writers, |it, writer| it.same(*writer, reader))? {
            return Ok(true);
        }
        let claim = (writers, reader);
        match self.claims.get(&claim) {
            Some(false) if !self.trial && !self.explained.contains(&claim) => {}
            Some(known) => return Ok(*known),
            None => {}
        }
        self.meter.enter()?;
        let before = self.assumed.len();
        self.claims.insert(claim.clone(), true);
        self.assumed.push(claim.clone());
        let case = self.extend(&Case::new(ALL), &claim.0)?;
        let holds = self.fits(&case, reader)?;
        if !holds {
            self.retract(claim, before);
        }
        self.meter.leave();
        Ok(holds)
    }

    fn retract(&mut self, claim: Claim, assumed_before: usize) {
        for later in self.assumed.drain(assumed_before..) {
            self.claims.remove(&later);
        }
        if !self.trial {
            self.explained.insert(claim.clone());
        }
        self.claims.insert(claim, false);
    }

    fn fits(&mut self, case: &Case<'a>, reader: ModelNode) -> Proof {
        if self.any(&case.nodes, |it, writer| it.same(*writer, reader))? {
            return Ok(true);
        }
        let mut holds = true;
        for rule in &self.node(reader).rules {
            self.meter.enter()?;
            holds &= self.passes(case, Placed { side: reader.0, rule })?;
            self.meter.leave();
            // After a change of type, the other faults would be noise.
            if !holds && (self.is_done() || case.kinds & rule.reach.some == 0) {
                break;
            }
        }
        Ok(holds)
    }

    fn passes(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        let kinds = case.kinds & !reader.rule.reach.every;
        if kinds == 0 || self.any(&case.rules, |it, writer| it.same_rule(*writer, reader))? {
            return Ok(true);
        }
        if reader.rule.test == Test::All {
            return self.all(reader.children(), |it, child| it.fits(case, child));
        }
        let case = Case { kinds, ..self.copy(case)? };
        if case.unions.is_empty() {
            return self.follows(&case, reader);
        }
        self.passes_in_branches(case, reader)
    }

    /// Proves a rule without looking into the writer's unions.
    fn follows(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        if case.values().is_some() && self.stray(case, Some(reader))?.is_none() {
            return Ok(true);
        }
        match &reader.rule.test {
            Test::Type(kinds) => self.types(case, *kinds),
            Test::Values(_) => self.values(case, reader),
            Test::Limit(limit) => self.limit(case, reader.rule.keyword, limit),
            Test::MultipleOf(divisor) => Ok(self.multiple(case, divisor)),
            Test::Required(names) => self.required(case, names),
            Test::Members { .. } => self.members(case, reader),
            Test::Dependent(name) => self.dependent(case, reader, name),
            Test::Items { .. } => self.items(case, reader),
            Test::Any | Test::One => self.union(case, reader),
            _ => {
                Ok(self.attempt(|it| it.implies(case, reader))? || self.changed(case, reader.rule))
            }
        }
    }

    /// The few cases in which one of the remaining rules follows from a different rule.
    fn implies(&mut self, case: &Case<'a>, reader: Placed<'a>) -> Proof {
        match &reader.rule.test {
            Test::Format { name, optional: true } => {
                let binding = Test::Format { name: name.clone(), optional: false };
                self.meter.spend(reader.rule.weight * case.rules.len().max(1))?;
                Ok(case.tests().any(|it| *it == binding))
            }
            Test::Not => self.excludes(case, reader.child(0)),
            Test::Unique => Ok(case.items_max().is_some_and(|max| max <= 1)),
            Test::Names => {
                let known = case.like(reader.rule).map(|it| it.child(0));
                self.claim(known.chain([(1, ANY_STRING)]).collect(), reader.child(0))
            }
            _ => Ok(false),
        }
    }

    fn node(&self, (side, id): ModelNode) -> &'a Node {
        &self.models[side].nodes[id]
    }

    fn at(&mut self, step: Step<'_>, prove: impl FnOnce(&mut Self) -> Proof) -> Proof {
        let before = if self.trial { self.path.len() } else { step.append_to(&mut self.path) };
        let holds = prove(self);
        self.path.truncate(before);
        holds
    }

    fn attempt(&mut self, prove: impl FnOnce(&mut Self) -> Proof) -> Proof {
        let outer = std::mem::replace(&mut self.trial, true);
        let holds = prove(self);
        self.trial = outer;
        holds
    }

    /// Goes on after a fault while more can be noted.
    fn all<T>(
        &mut self,
        list: impl IntoIterator<Item = T>,
        mut prove: impl FnMut(&mut Self, T) -> Proof,
    ) -> Proof {
        let mut holds = true;
        for each in list {
            self.meter.spend(1)?;
            holds &= prove(self, each)?;
            if !holds && self.is_done() {
                break;
            }
        }
        Ok(holds)
    }

    /// Notes no faults.
    fn any<T>(
        &mut self,
        list: impl IntoIterator<Item = T>,
        mut prove: impl FnMut(&mut Self, T) -> Proof,
    ) -> Proof {
        let (outer, mut holds) = (std::mem::replace(&mut self.trial, true), false);
        for each in list {
            self.meter.spend(1)?;
            holds = prove(self, each)?;
            if holds {
                break;
            }
        }
        self.trial = outer;
        Ok(holds)
    }

    fn is_done(&self) -> bool {
        self.trial || self.faults.len() >= FAULTS_MAX
    }

    /// Records a fault and always returns false. `word` gets the names of the reader and the writer.
    fn fault(&mut self, word: impl FnOnce(&str, &str) -> Fault) -> bool {
        if self.is_done() || self.meter.spend(weight(&self.path)).is_err() {
            return false;
        }
        let Fault { rule, fault, reader_cure, writer_cure } = match self.new {
            New::Reader => word("the new schema", "the old schema"),
            New::Writer => word("the old schema", "the new schema"),
        };
        let cure = if self.new == New::Reader { reader_cure } else { writer_cure };
        let found = Incompatibility { path: self.path.clone(), rule, fault, cure };
        if !self.faults.contains(&found) {
            self.faults.push(found);
        }
        false
    }
}

impl<'a> Placed<'a> {
    fn child(self, at: usize) -> ModelNode {
        (self.side, self.rule.children[at])
    }

    fn children(self) -> impl Iterator<Item = ModelNode> + use<'a> {
        self.rule.children.iter().map(move |id| (self.side, *id))
    }
}
